"""FIX messages and a plain socket, for tests that choose every byte. It shares no code with the product.

In the text of fields, `|` stands for SOH, and each character for one byte.
"""

import re
import socket
import ssl
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cached_property
from typing import Self

from support.processes.dev_cluster import WAIT_S

VERSIONS = ("FIX.4.4", "FIX.4.2", "FIXT.1.1")
ACCEPTOR = "DESK"
"""CompID of the acceptors in tests."""
SESSION_TYPES = frozenset("012345A")
_DATA_AFTER = {90: 91, 93: 89, 95: 96, 212: 213, 354: 355}
"""Tags of lengths, and of the data fields that they announce."""
_START = re.compile(rb"8=FIXT?\.\d\.\d\x019=(\d+)\x01")


@dataclass(frozen=True)
class Message:
    """A complete message. `message[11]` is the first value of a tag."""

    raw: bytes

    @cached_property
    def fields(self) -> list[tuple[int, str]]:
        """Return all tags and values in their order."""
        text, at, fields = self.raw.decode("latin-1"), 0, []
        while at < len(text):
            equals = text.index("=", at)
            tag = int(text[at:equals])
            is_data = bool(fields) and _DATA_AFTER.get(fields[-1][0]) == tag
            end = equals + 1 + int(fields[-1][1]) if is_data else text.index("\x01", equals)
            fields.append((tag, text[equals + 1 : end]))
            at = end + 1
        return fields

    @cached_property
    def _first(self) -> dict[int, str]:
        return dict(reversed(self.fields))

    def __getitem__(self, tag: int) -> str:
        assert tag in self._first, f"no tag {tag} in {self}"
        return self._first[tag]

    def get(self, tag: int) -> str | None:
        """Return the first value of a tag, if there is one."""
        return self._first.get(tag)

    @property
    def type(self) -> str:
        """Return MsgType."""
        return self[35]

    @property
    def number(self) -> int:
        """Return MsgSeqNum."""
        return int(self[34])

    @property
    def is_possible_duplicate(self) -> bool:
        """Return whether PossDupFlag is set."""
        return self.get(43) == "Y"

    @property
    def content(self) -> list[tuple[int, str]]:
        """Return the fields that a resend must not change."""
        return [field for field in self.fields if field[0] not in (9, 10, 43, 52, 122, 369)]

    def __repr__(self) -> str:
        return self.raw.decode("latin-1").replace("\x01", "|")


def timestamp(offset_s: float = 0) -> str:
    """Return the current time with milliseconds, as FIX writes it."""
    return (datetime.now(UTC) + timedelta(seconds=offset_s)).strftime("%Y%m%d-%H:%M:%S.%f")[:-3]


def to_bytes(text: str) -> bytes:
    """Return the bytes that a text of fields stands for."""
    return text.replace("|", "\x01").encode("latin-1")


def with_checksum(start: bytes, error: int = 0) -> bytes:
    """Append CheckSum to all other fields of a message."""
    return start + b"10=%03d\x01" % ((sum(start) + error) % 256)


def frame(version: str, fields: str) -> bytes:
    """Put BeginString, BodyLength and CheckSum around fields, such as `35=0|34=2|...|`."""
    return with_checksum(to_bytes(f"8={version}|9={len(fields)}|{fields}"))


def order(client_id: str, *, side: str = "1", symbol: str = "ABC", price: str = "10.25") -> str:
    """Return the fields of a NewOrderSingle that is valid in all versions."""
    return f"35=D|11={client_id}|21=1|55={symbol}|54={side}|60={timestamp()}|38=100|40=2|44={price}|"


class Peer:
    """One connection to an acceptor. It sends only what it is told to, and checks the framing of what it receives.

    Attributes:
        next_out: MsgSeqNum of the next message of `send`.
    """

    def __init__(
        self,
        port: int,
        comp_id: str,
        version: str = "FIX.4.4",
        *,
        target: str = ACCEPTOR,
        next_out: int = 1,
        host: str = "127.0.0.1",
        tls: ssl.SSLContext | None = None,
    ) -> None:
        self.comp_id, self.version, self.target, self.next_out = comp_id, version, target, next_out
        self.socket = socket.create_connection((host, port), timeout=WAIT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self._buffer = bytearray()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection without a Logout."""
        self.socket.close()

    def encode(self, fields: str) -> bytes:
        """Return the next message. `fields` begins with MsgType, and lacks ids, number and SendingTime."""
        kind, _, rest = fields.partition("|")
        header = f"{kind}|34={self.next_out}|49={self.comp_id}|52={timestamp()}|56={self.target}|"
        self.next_out += 1
        return frame(self.version, header + rest + ("" if rest.endswith("|") or not rest else "|"))

    def send(self, *messages: str) -> None:
        """Send messages in one write; see `encode`."""
        self.socket.sendall(b"".join(map(self.encode, messages)))

    def log_on(self, fields: str = "", *, heartbeat_s: int = 30) -> Message | None:
        """Send a Logon with further fields, and return the reply; None if the acceptor closes the connection."""
        version = "1137=9|" if self.version == "FIXT.1.1" else ""
        self.send(f"35=A|98=0|108={heartbeat_s}|{version}{fields}")
        return self.receive()

    def receive(self, timeout_s: float = WAIT_S) -> Message | None:
        """Return the next message; None if the acceptor has closed the connection.

        Raises:
            TimeoutError: No message has arrived in time.
        """
        deadline = time.monotonic() + timeout_s
        while (message := self._take()) is None:
            self.socket.settimeout(max(deadline - time.monotonic(), 0.001))
            try:
                piece = self.socket.recv(1 << 16)
            except ConnectionError:
                piece = b""
            if not piece:
                return None
            self._buffer += piece
        return message

    def _take(self) -> Message | None:
        start = _START.match(self._buffer)
        if start is None:
            assert len(self._buffer) < 32, f"no message begins here: {self._buffer[:200]!r}"
            return None
        end = start.end() + int(start[1])
        if len(self._buffer) < end + 7:
            return None
        raw = bytes(self._buffer[: end + 7])
        del self._buffer[: end + 7]
        assert raw == with_checksum(raw[:end]), f"wrong length or checksum: {raw!r}"
        return Message(raw)
