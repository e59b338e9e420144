"""Blocking client for programs without asyncio: the names of `sequencer.client`, without `await`.

The asyncio client runs in a separate thread, which ends when the client is closed. This package connects that thread
with its callers. Errors, positions and batches are the same. Any number of threads may use one client.
"""

from sequencer._native import Frame
from sequencer.client._batch import Batch
from sequencer.client._positions import Positions
from sequencer.client._queries import RawAnswer
from sequencer.client._restores import Restore
from sequencer.client._typed import Received
from sequencer.client.blocking._client import Client, connect
from sequencer.client.blocking._session import Session
from sequencer.client.blocking._subscription import Batches, Frames, Messages
from sequencer.types import QueryAnswer

__all__ = [
    "Batch",
    "Batches",
    "Client",
    "Frame",
    "Frames",
    "Messages",
    "Positions",
    "QueryAnswer",
    "RawAnswer",
    "Received",
    "Restore",
    "Session",
    "connect",
]
