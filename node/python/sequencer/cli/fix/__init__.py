"""`sequencer fix`: options and output of the commands that show and change FIX sessions.

The work is done by `sequencer.fix`, which loads slowly, so each command imports it itself.
"""

__all__: list[str] = []
