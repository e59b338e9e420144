"""`sequencer reader`: options and output of the commands that run readers, show them, and give them orders.

The work is done by `sequencer.reading` and `sequencer.admin`.
"""

__all__: list[str] = []
