"""Readers: classes that follow the log and cause effects in the outside world, such as e-mail or rows in a database.

A `Reader` causes each effect at least once. A `Sink` commits its effects together with a checkpoint, and so causes each
exactly once. `sequencer.reading` runs both, and `MemoryLog.read` tests them. See docs/guides/readers.md.
"""

from sequencer.reader._checkpoint import Checkpoint
from sequencer.reader._errors import CheckpointMoved, EffectRefused, Retry, StopReading
from sequencer.reader._reader import Delivery, Reader, Sink, handles

__all__ = [
    "Checkpoint",
    "CheckpointMoved",
    "Delivery",
    "EffectRefused",
    "Reader",
    "Retry",
    "Sink",
    "StopReading",
    "handles",
]
