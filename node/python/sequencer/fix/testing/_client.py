"""The counterparty of a test. It keeps the numbers of its session, and asks for what it has missed."""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Self, cast

from sequencer._native import seal_fix
from sequencer.errors import ConfigError
from sequencer.fix._mapping import Encoded
from sequencer.fix._message import FixMessage
from sequencer.fix.testing._strict import MappingError
from sequencer.state_machine import MisuseError

if TYPE_CHECKING:
    from sequencer.fix._acceptor import Acceptor
    from sequencer.fix.testing._host import Host

_ENVELOPE: Final = {
    "8": "BeginString",
    "9": "BodyLength",
    "10": "CheckSum",
    "34": "MsgSeqNum",
    "35": "MsgType",
    "49": "SenderCompID",
    "52": "SendingTime",
    "56": "TargetCompID",
    "122": "OrigSendingTime",
}
_TRAILER_BYTES: Final = len(b"10=000\x01")


class _Wire(asyncio.Transport):
    """The gateway's end of a connection."""

    def __init__(self, protocol: asyncio.Protocol, on_data: Callable[[bytes], None]) -> None:
        super().__init__({"peername": ("127.0.0.1", 0)})
        self.protocol, self._on_data, self._is_closed = protocol, on_data, False

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self.protocol = cast(asyncio.Protocol, protocol)

    def write(self, data: bytes | bytearray | memoryview) -> None:
        asyncio.get_running_loop().call_soon(self._on_data, bytes(data))

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            asyncio.get_running_loop().call_soon(lambda: self.protocol.connection_lost(None))

    abort = close

    def is_closing(self) -> bool:
        return self._is_closed

    def can_write_eof(self) -> bool:
        return False

    def pause_reading(self) -> None:
        """A message is passed on only when the gateway has finished the one before it."""

    resume_reading = pause_reading


class MemoryClient:
    """One counterparty; `MemoryFix.log_on` returns it. Each call returns when gateway and services have finished.

    It returns application messages, Reject and Logout, without ids, numbers and times of the header. So a test can
    compare them with a `FixMessage` of its own.
    """

    def __init__(self, name: str, host: Host, acceptor: Acceptor) -> None:
        self._name, self._host, self._acceptor = name, host, acceptor
        self._session = acceptor.state.sessions[name]
        self._dictionary = acceptor.state.dictionary(self._session.terms)
        self._wire: _Wire | None = None
        self._day, self._next_in, self._next_out = self._session.day, 1, 1
        self._is_leaving = False
        self._received: list[FixMessage] = []

    @property
    def is_connected(self) -> bool:
        """Whether it is logged on."""
        return self._wire is not None and not self._wire.is_closing()

    def send(self, message: FixMessage | str) -> list[FixMessage]:
        """Send a message, which may be invalid, and return the result of `take`.

        Args:
            message: A `FixMessage`, or text with tags or names, such as `35=D|11=a|Side=1`. Ids, number, time, length
                and checksum are set anew, so the text may come from a log.

        Raises:
            MappingError: The mapping breaks a rule. Its own exceptions, and those of `MemoryLog`, are raised unchanged.
            MisuseError: The message cannot be encoded, or the client is not logged on.
        """
        try:
            encoded = self._parse(message) if isinstance(message, str) else self._encode(message)
        except ValueError as error:
            raise MisuseError(f"{message!r} cannot be sent: {error}", path=self._name) from None
        self._host.settle()
        if not self.is_connected:
            raise MisuseError(f"it is not logged on; call `log_on`. {self._last_event()}", path=self._name)
        with self._host.running():
            self._write(encoded)
        return self.take()

    def take(self) -> list[FixMessage]:
        """Return the messages that have arrived since the last call, such as the fill of a resting order. As `send`."""
        self._host.settle()
        taken, self._received = self._received, []
        return taken

    def disconnect(self) -> None:
        """Lose the connection. The grace period of `cancel_on_disconnect_s` begins."""
        self._host.settle()
        with self._host.running():
            if self._wire is not None:
                self._wire.close()

    def log_out(self) -> None:
        """End the connection with a Logout. The grace period begins too."""
        self._is_leaving = True
        self._received = [one for one in self.send("35=5") if one != FixMessage("Logout")]

    def log_on(self) -> Self:
        """Log on again, unless it is connected. `take` then returns what it has missed, with PossDupFlag.

        Raises:
            ConfigError: The gateway refuses it, for example outside its schedule.
        """
        self._host.settle()
        if self.is_connected:
            return self
        if self._day != self._session.day:
            self._day, self._next_in = self._session.day, 1
        self._next_out, self._is_leaving = self._session.next_in, False
        config = self._acceptor.setup.parties[self._name].config
        version = f"|1137={config.appl_ver_id}" if config.version == "FIXT.1.1" else ""
        subs = "".join(f"|{tag}={one}" for tag, one in ((50, config.sub_id), (57, config.our_sub_id)) if one)
        with self._host.running():
            self._wire = _Wire(self._host.loop.make_protocol(), self._on_data)
            self._wire.protocol.connection_made(self._wire)
            self._write(self._parse(f"35=A{subs}|98=0|108=0{version}"))
        if self._wire.is_closing():
            raise ConfigError(
                f"{self._name} cannot log on. {self._last_event()} The time is that of the log: set it with "
                "`MemoryLog(start_ns=...)`, or call `advance`.",
                path=f"counterparties.{self._name}",
            )
        return self

    def _last_event(self) -> str:
        return self._acceptor.last_events.get(self._name, (0, ""))[1]

    def _encode(self, message: FixMessage) -> Encoded:
        return self._dictionary.encode(message.type, message)

    def _parse(self, text: str) -> Encoded:
        code, body = "", ""
        for field in filter(str.strip, text.replace("\x01", "|").split("|")):
            key, has_value, value = field.lstrip().partition("=")
            tag = key if key.isdecimal() else str(self._dictionary.find_tag(key) or "")
            if not (tag and has_value):
                raise ValueError(f"{field!r} must be a tag or a name in the dictionary, `=`, and a value")
            if tag == "35":
                code = (self._dictionary.find_message(value) or (value,))[0]
            elif tag not in _ENVELOPE and tag != "43":
                body += f"{tag}={value}\x01"
        if not code:
            raise ValueError("it needs a MsgType, as in `35=D|11=a`")
        return code.encode("latin-1"), body.encode(
            "utf-8" if self._session.terms.dialect.is_utf8 else "latin-1"
        )

    def _write(self, encoded: Encoded) -> None:
        if self._wire is not None and self.is_connected:
            party, number = self._session.terms.counterparty, self._next_out
            self._next_out += 1
            ids = party.version, party.comp_id, party.our_comp_id
            self._wire.protocol.data_received(
                seal_fix(ids, *encoded, number=number, sending_ns=self._host.log.time_ns)
            )

    def _on_data(self, data: bytes) -> None:
        while data:
            version, length, _ = data[:64].split(b"\x01", 2)
            end = len(version) + len(length) + 2 + int(length[2:]) + _TRAILER_BYTES
            text, data = data[:end], data[end:]
            try:
                self._on_message(self._dictionary.decode(text))
            except ValueError as error:
                shown = text.decode("latin-1").replace("\x01", "|")
                raise MappingError(
                    f"The dictionary of {self._name} does not allow {shown}: {error} Correct the `reason` of the "
                    "refusal, or the dictionary of both sides."
                ) from None

    def _on_message(self, message: FixMessage) -> None:
        code, number = message["MsgType"], message["MsgSeqNum"]
        if code == "A" and number > self._next_in:
            self._write(self._parse(f"35=2|7={self._next_in}|16=0"))
            return
        self._next_in = max(self._next_in, message.get("NewSeqNo", number + 1))
        # An answer to a TestRequest would prove the same, but would shift the numbers that a test sees in rejects.
        if self._day == self._session.day:
            self._acceptor.delivered_below[self._name] = self._next_in
        if code == "5" and not self._is_leaving:
            self._write(self._parse("35=5"))
        if code not in ("A", "4"):
            for name in _ENVELOPE.values():
                message.pop(name, None)
            for name, own in zip(
                ("TargetSubID", "SenderSubID"), self._session.terms.identity.sub_ids, strict=True
            ):
                if message.get(name) == own:
                    del message[name]
            self._received.append(message)
