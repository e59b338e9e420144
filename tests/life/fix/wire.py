"""FIX messages as plain text, and a TCP connection in memory. Nothing here uses the product."""

import time
from functools import lru_cache

from life.story import require

_SOH = "\x01"


@lru_cache(maxsize=256)
def _second(seconds):
    return time.strftime("%Y%m%d-%H:%M:%S", time.gmtime(seconds))


def stamp(time_ns):
    """Return a UTCTimestamp. Such texts have the order of their times."""
    return f"{_second(time_ns // 10**9)}.{time_ns // 10**6 % 1000:03}"


def seal(version, fields):
    """Return the message with these pairs of tag and value."""
    body = "".join(f"{tag}={value}{_SOH}" for tag, value in fields)
    data = f"8={version}{_SOH}9={len(body)}{_SOH}{body}".encode()
    return data + b"10=%03d\x01" % (sum(data) % 256)


def fields_of(data):
    """Return the values of some fields by their tags."""
    return {
        int(tag): value for tag, _, value in (one.partition("=") for one in data.decode().split(_SOH)[:-1])
    }


def take_messages(buffer):
    """Remove the whole messages from the front of a buffer, and return their fields."""
    found = []
    while 0 <= (at := buffer.find(b"\x0110=")) <= len(buffer) - 8:
        message = fields_of(buffer[: at + 8])
        assert int(message[10]) == sum(buffer[: at + 1]) % 256, f"wrong checksum: {message}"
        assert int(message[9]) == at + 1 - buffer.find(b"35="), f"wrong length: {message}"
        found.append(message)
        del buffer[: at + 8]
    return found


class Pipe:
    """A connection. It is the gateway's transport, and the client calls `send` and `cut`.

    Args:
        client: Has `on_bytes`, `on_end` and `is_reading`.
        on_write: Is shown all that the gateway writes.

    Attributes:
        garbles: Whether a byte of the client's next message is changed.
    """

    def __init__(self, host, client, on_write):
        self.host, self._ground, self._client, self._on_write = host, host.ground, client, on_write
        self.garbles = False
        self._up, self._down = bytearray(), bytearray()
        self._is_due = self._is_paused = self._is_full = self._is_ending = False
        self._is_client_gone = self._is_server_gone = False
        self._protocol = None
        host.pipes.append(self)
        host.run(host.port.take, self, self.get_extra_info("peername"))

    def accept(self, factory):
        """Give the connection to the gateway."""
        self._protocol = factory()
        self._protocol.connection_made(self)
        self.wake()

    # The client's side.

    def send(self, data):
        """Send bytes to the gateway."""
        if self.garbles:
            self.garbles, data = False, bytearray(data)
            data[self._ground.dice.randrange(len(data))] ^= self._ground.dice.choice((1, 2, 8))
        self._up += data
        self.wake()

    def cut(self, *, is_noticed=True):
        """End the client's side. A part of its bytes is lost, and the gateway may never learn of the end."""
        del self._up[self._ground.dice.randint(0, 2 * len(self._up)) :]
        self._client, self._is_client_gone = None, is_noticed
        self.wake()

    # The gateway's side: the methods of `asyncio.Transport`.

    def get_extra_info(self, name):
        """Return the client's address."""
        return ("127.0.0.1", 50_000) if name == "peername" else None

    def set_protocol(self, protocol):
        """Pass the events to another protocol."""
        self._protocol = protocol

    def is_closing(self):
        """Return whether the gateway has closed its side."""
        return self._is_server_gone

    def pause_reading(self):
        """Hold back the client's bytes, and its end."""
        self._is_paused = True

    def resume_reading(self):
        """Pass them on again."""
        self._is_paused = False
        self.wake()

    def write(self, data):
        """Send bytes to the client."""
        require(not self._is_ending, "a closed socket gets nothing", f"{self.host.name} writes to one")
        require(not self._is_full, "a slow reader has no queue", f"{self.host.name} writes to a full socket")
        self._on_write(data)
        self._down += data
        if not self._is_full and len(self._down) > self._ground.setting.socket_bytes:
            self._is_full = True
            self._ground.counts["full sockets"] += 1
            self._protocol.pause_writing()
        self.wake()

    def can_write_eof(self):
        """Return True, as a plain socket does."""
        return True

    def write_eof(self):
        """Let the client read the rest, and then the end."""
        self._is_ending = True
        self.wake()

    def abort(self):
        """Close the gateway's side. A part of its bytes is lost."""
        if not self._is_server_gone:
            self._is_server_gone = self._is_ending = True
            del self._down[self._ground.dice.randint(0, len(self._down)) :]
            self.host.pipes.remove(self)
            if self._protocol is not None:
                # A transport reports this in the next turn of its loop, and other sockets may come first.
                hop_s = self._ground.setting.hop_s
                self.host.run(self._ground.call_later, hop_s, lambda: self._protocol.connection_lost(None))
            self.wake()

    close = abort

    # The network.

    def wake(self):
        """Move bytes soon."""
        if not self._is_due:
            self._is_due = True
            self._ground.soon(self._move)

    def _move(self):
        self._is_due = False
        if self._client is not None and self._client.is_reading:
            if self._down:
                self._client.on_bytes(self._take(self._down))
            elif self._is_ending:
                self._client.on_end()
        if self._protocol is not None and self.host.is_running and not self._is_server_gone:
            self.host.run(self._serve)

    def _serve(self):
        if self._is_full and len(self._down) <= self._ground.setting.socket_bytes // 4:
            self._is_full = False
            self._protocol.resume_writing()
        if self._up and not self._is_paused:
            self._protocol.data_received(self._take(self._up))
        elif self._is_client_gone and (self._down or not self._is_paused):
            self.abort()

    def _take(self, buffer):
        data = bytes(buffer[: self._ground.dice.choice((30, 200, 1500, 65_536, 65_536, 65_536))])
        del buffer[: len(data)]
        if buffer or self._is_ending or self._is_client_gone:
            self.wake()
        return data
