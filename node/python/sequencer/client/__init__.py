"""Client library: publish messages, subscribe to the log, and query services.

`Client` is for asyncio; `sequencer.client.blocking` has the same classes for other programs. Clients reconnect and
resend by themselves: each acknowledged message is in the log once and in order, and subscriptions read the log in order
and without gaps, across node failures.
"""

from sequencer._native import Frame
from sequencer.client._batch import Batch
from sequencer.client._client import Client, connect
from sequencer.client._positions import Positions
from sequencer.client._queries import RawAnswer
from sequencer.client._restores import Restore
from sequencer.client._session import Session
from sequencer.client._typed import Received
from sequencer.types import QueryAnswer

__all__ = [
    "Batch",
    "Client",
    "Frame",
    "Positions",
    "QueryAnswer",
    "RawAnswer",
    "Received",
    "Restore",
    "Session",
    "connect",
]
