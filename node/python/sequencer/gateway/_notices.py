"""Lets the native reader deliver notices, to the gateways that list `Notice` in their messages.

The reader selects frames by schema id, and a notice shares the id 0 with notes, heartbeats and checks. So for such a
gateway it passes on all frames without a schema, and `NoticeSorter` takes the place of the gateway and sorts them.

Invariant: the gateway and the host get the same calls as without a sorter, in the same order, and the notices.
"""

from collections.abc import Callable
from typing import Final, NoReturn

from sequencer.gateway._decoding import Decoder
from sequencer.gateway._gateway import Gateway, LogMessage
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import KIND, PAYLOAD
from sequencer.types import FrameKind

_UNUSED_VERSION: Final = 0xFFFF


def _never(_: bytes) -> NoReturn:
    raise ValueError("a frame without a schema has no class")


class NoticeSorter:
    """Is both the decoder and the gateway of a native reader.

    Args:
        on_frame: Gets the messages that gateways send to each other.
        look: Is called at the end of a batch that had such a message.

    Attributes:
        others: Number of frames that the reader has counted as messages, and that the gateway did not get.
    """

    make, kinds, prefix = staticmethod(Decoder.make), Decoder.kinds, Decoder.prefix
    note_prefix = None

    def __init__(
        self, gateway: Gateway, decoder: Decoder, on_frame: Callable[[Input], None], look: Callable[[], None]
    ) -> None:
        self._gateway, self._decoder, self._on_frame, self._look = gateway, decoder, on_frame, look
        self.current = {**decoder.current, 0: (_UNUSED_VERSION, _never)}
        self.others = 0
        self._has_delivered = self._must_look = False

    def message(self, found: Input) -> LogMessage | Input:
        """Decode a frame, or return it unchanged if it is not for the gateway."""
        return self._decoder.message(found) or found

    def on_log_message(self, message: LogMessage | Input) -> None:
        """Pass a result of `message` to the gateway or the host, or drop it."""
        if isinstance(message, LogMessage):
            self._has_delivered = True
            self._gateway.on_log_message(message)
            return
        self.others += 1
        if message[KIND] == FrameKind.MESSAGE and message[PAYLOAD].startswith(self.prefix):
            self._end_run()
            self._must_look = True
            self._on_frame(message)

    def on_batch_end(self) -> None:
        """End a batch."""
        self._end_run()
        if self._must_look:
            self._must_look = False
            self._look()

    def _end_run(self) -> None:
        if self._has_delivered:
            self._has_delivered = False
            self._gateway.on_batch_end()
