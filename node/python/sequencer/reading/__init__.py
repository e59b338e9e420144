"""Runs one instance of a reader against a cluster: its role, its cursor, its retries and its metrics.

Of the instances of a reader, one is active and the others wait. `sequencer.reader` has the classes that users derive
from. A `Source` uses the same role and cursor to bring records into the log. docs/internals/readers.md has the
invariants.
"""

from sequencer.reading._host import ReaderHost, run_reader
from sequencer.reading._settings import ReaderSettings
from sequencer.reading._turn import Source, Turn

__all__ = ["ReaderHost", "ReaderSettings", "Source", "Turn", "run_reader"]
