"""Connection to one client: limits its messages, sends messages to it, and closes it.

The gateway never waits for a client: messages go into the buffer of the socket at once. A client that does not read is
disconnected when this buffer is full, or when the client has read nothing for the timeout of a ping. (The library's own
pings and its closing handshake wait until the client reads, and so would never end.)
"""

import time
from collections.abc import Callable, Coroutine
from typing import Any, Final

import msgspec
from websockets.asyncio.server import ServerConnection
from websockets.frames import Frame, Opcode
from websockets.protocol import Event, State

from exchange.ws.config import WsConfig
from exchange.ws.protocol import CloseCode, Problem, encode

FLOOD_BURSTS: Final = 10
CLOSE_S: Final = 1.0
"""Maximum time without reading while a connection closes, and for the answer to the close message, in s."""


def frame_of(message: msgspec.Struct) -> bytes:
    """Encode a message as one frame."""
    return Frame(Opcode.TEXT, encode(message)).serialize(mask=False)


class Socket(ServerConnection):
    """Connection of the library, whose messages can be processed in the call that has received them.

    Invariant: messages are processed in order. `shortcut` gets one only while `read` waits and the queue is empty.

    Attributes:
        shortcut: Gets an unfragmented text message, and returns whether it has processed it. If not, `read` returns it.
    """

    shortcut: Callable[[bytes], bool] | None = None
    _is_waiting = False
    _queued = 0

    async def read(self) -> str | bytes:
        """Wait for the next message, like `recv`."""
        self._is_waiting = True
        try:
            message = await self.recv()
        finally:
            self._is_waiting = False
        self._queued -= 1
        return message

    def process_event(self, event: Event) -> None:
        """Offer a message to `shortcut`; leave everything else to the library."""
        if isinstance(event, Frame) and event.opcode in (Opcode.TEXT, Opcode.BINARY):
            is_next = self._is_waiting and not self._queued and event.fin and event.opcode is Opcode.TEXT
            if is_next and self.shortcut is not None and self.shortcut(bytes(event.data)):
                return
            self._queued += 1
        super().process_event(event)


class Connection:
    """See the module's description.

    Attributes:
        account: Account of the client; 0 before its login.
        client: Number by which the client recognizes the decisions on its own commands.
        is_welcome: The client has received `welcome`, and gets all new messages.
        was_welcome: The client has received `welcome` at least once.
        last_execution: Number of the last execution that the client has seen, from its login, or from the messages sent
            before it had to wait.
        wants_balances: The client has asked for `balance` in its login.
        executions_to: Number of the newest execution sent to the client.
        subscriptions: Instruments that the client follows, each with the number of the last increment sent.
        refused_to: Highest key of a command that was refused here.
    """

    def __init__(self, socket: ServerConnection, config: WsConfig) -> None:
        self._socket = socket
        self._config = config
        self._tokens = float(config.burst)
        self._at_s = time.monotonic()
        self._bad = 0
        self._is_ending = False
        self._written = 0
        self._asked = 0
        self._largest = 0
        self._taken = 0
        self._taken_s = self._at_s
        self.account = 0
        self.client = 0
        self.is_welcome = False
        self.was_welcome = False
        self.last_execution: int | None = None
        self.wants_balances = False
        self.executions_to = 0
        self.refused_to = 0
        self.subscriptions: dict[int, int] = {}

    @property
    def is_open(self) -> bool:
        """Whether messages may still be sent."""
        return not self._is_ending

    @property
    def is_flooded(self) -> bool:
        """Whether the client has sent far more messages than the limits allow."""
        return self._tokens < -FLOOD_BURSTS * self._config.burst

    def takes(self) -> bool:
        """Count a message, and return whether it is within the rate. Refused messages count as well."""
        now_s = time.monotonic()
        earned = (now_s - self._at_s) * self._config.messages_per_s
        self._at_s = now_s
        self._tokens = min(self._config.burst, self._tokens + earned) - 1.0
        return self._tokens >= 0

    def is_bad(self) -> bool:
        """Count an invalid message, and return whether there were too many."""
        self._bad += 1
        return self._bad > self._config.bad_messages_max

    def send(self, *messages: msgspec.Struct) -> None:
        """Send messages in one write."""
        self.send_frame(b"".join(map(frame_of, messages)))

    def refuse(self, problem: Problem) -> None:
        """Refuse a command for good. A copy may follow, which the client has sent after a second `welcome`."""
        self.refused_to = max(self.refused_to, problem.cl_ord_id)
        self.send(problem)

    def send_frame(self, frame: bytes) -> None:
        """Send frames of `frame_of`. Frames of a server have no mask, so one frame can serve thousands of clients."""
        socket, size = self._socket, len(frame)
        if self._is_ending or socket.protocol.state is not State.OPEN:
            return
        # Write whole frames, as the library does, so that frames are never interleaved.
        socket.transport.write(frame)
        self._written += size
        if size > self._largest:
            self._largest = size
        if (unread := socket.transport.get_write_buffer_size()) and self._is_full(unread):
            self.cut()

    async def drained(self) -> None:
        """Wait until the client has read most of the buffer, or is gone."""
        try:
            await self._socket.drain()
        except OSError:
            # The client is gone, which the task that reads from it detects.
            return

    def is_quiet(self) -> bool:
        """Return whether nothing was sent since the previous call."""
        before, self._asked = self._asked, self._written
        return before == self._written

    def check(self) -> None:
        """Disconnect the client if it does not read. Must be called periodically."""
        now_s, unread = time.monotonic(), self._socket.transport.get_write_buffer_size()
        taken = self._written - unread
        if not unread or taken > self._taken:
            self._taken, self._taken_s = taken, now_s
            return
        patience_s = CLOSE_S if self._is_ending else self._config.ping_timeout_s
        if now_s - self._taken_s > patience_s or self._is_full(unread):
            self.cut()

    def cut(self) -> None:
        """Abort the connection without a close message, since the client does not read. It sees a reset."""
        self._is_ending = True
        self._socket.transport.abort()

    def end(self, code: CloseCode, why: str) -> Coroutine[Any, Any, None]:
        """Stop sending, and return a coroutine that closes the connection.

        The client receives the reason after all earlier messages. `check` disconnects a client that does not read them.
        """
        self._is_ending = True
        return self._end(code, why)

    async def _end(self, code: CloseCode, why: str) -> None:
        await self.drained()
        await self._socket.close(code, why)

    def _is_full(self, unread: int) -> bool:
        # A book or a list of orders may be larger than the limit, and must still be delivered.
        return unread > self._config.send_buffer_bytes_max + self._largest
