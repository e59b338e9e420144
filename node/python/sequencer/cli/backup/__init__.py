"""`sequencer backup`: options and output of the commands that write and use the copy of the log.

The work is done by `sequencer.backup`, `sequencer.archiving` and `sequencer.admin`.
"""

__all__: list[str] = []
