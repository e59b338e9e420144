"""Readers that connect the log to other systems. Each connector is a module of its own, and imports no other.

What all readers share, such as roles, cursors and retries, belongs in `sequencer.reader` and `sequencer.reading`.
"""

__all__: list[str] = []
