"""`sequencer service`: options and output of the commands that run and change services.

The work is done by `sequencer.service` and `sequencer.admin`.
"""

__all__: list[str] = []
