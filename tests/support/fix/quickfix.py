"""Runs QuickFIX/J as an initiator or as an acceptor. One JVM serves any number of sessions."""

import contextlib
import struct
import subprocess
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Self

from sequencer.local.setup import free_ports
from support.fix import jars
from support.fix.wire import ACCEPTOR, Message, to_bytes
from support.processes.dev_cluster import WAIT_S
from support.processes.maven import FRUGAL
from support.processes.needs import need

_STORE_PASSWORD = "not-secret"  # noqa: S105  # Java opens no key store without one.


@dataclass(frozen=True)
class Terms:
    """The terms of one session, from the side of the counterparty.

    Attributes:
        comp_id: CompID of the counterparty. It also names the session.
        target: CompID of the acceptor.
        uses_next_expected: Whether logons have NextExpectedMsgSeqNum.
        settings: Further settings of QuickFIX/J, such as `{"HeartBtInt": 1}` or another `DataDictionary`.
    """

    comp_id: str
    version: str = "FIX.4.4"
    target: str = ACCEPTOR
    username: str | None = None
    password: str | None = None
    uses_next_expected: bool = False
    settings: Mapping[str, object] = field(default_factory=dict)


@dataclass(frozen=True)
class Event:
    """Something that happened in a session of the initiator.

    Attributes:
        kind: `in` and `out` for each message on the wire; `delivered` for an application message that QuickFIX/J has
            validated and passed on; `logon` and `logout`; `note` and `error` for lines of its log.
        time_ns: Comparable with `time.monotonic_ns`.
    """

    kind: str
    time_ns: int
    data: bytes


class _Jvm:
    def __init__(
        self, directory: Path, main: str, sections: Sequence[Mapping], *arguments: object, is_frugal: bool
    ):
        directory.mkdir(parents=True, exist_ok=True)
        lines = []
        for index, section in enumerate(sections):
            lines += [
                "[SESSION]" if index else "[DEFAULT]",
                *(f"{key}={value}" for key, value in section.items()),
            ]
        settings = directory / "settings.cfg"
        settings.write_text("\n".join(lines) + "\n", encoding="utf-8")
        self.directory = directory
        self._errors = directory / "errors.log"
        command = jars.java(main, settings, *arguments, is_frugal=is_frugal)
        with self._errors.open("ab") as errors:
            self.process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors
            )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Kill the JVM."""
        self.process.kill()
        self.process.wait(WAIT_S)
        self._after_exit()
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.close()
        self.process.stdout.close()

    def _after_exit(self) -> None:
        pass


class Acceptor(_Jvm):
    """An acceptor that acknowledges each order with one ExecutionReport. It listens when the constructor returns.

    Args:
        store: `memory`, `file`, or `synced` for a file store that syncs each write.
        is_logged: Whether to write messages and events into `directory`.
        is_frugal: False for a benchmark.
    """

    def __init__(
        self,
        directory: Path,
        sessions: Sequence[Terms],
        *,
        store: str = "memory",
        is_logged: bool = False,
        is_frugal: bool = True,
    ) -> None:
        self.port = free_ports(1)[0]
        files = {"FileStorePath": directory / "store"}
        common = {
            "ConnectionType": "acceptor",
            "SocketAcceptAddress": "127.0.0.1",
            "SocketAcceptPort": self.port,
            # A busy host can exceed the default of 2 s.
            "LogoutTimeout": 10,
            **{"memory": {}, "file": files, "synced": files | {"FileStoreSync": "Y"}}[store],
            **({"FileLogPath": directory / "log"} if is_logged else {}),
        }
        sections = [
            _section(terms, terms.target, terms.comp_id)
            | ({"Password": terms.password} if terms.password else {})
            for terms in sessions
        ]
        super().__init__(directory, "Acceptor", [common, *sections], is_frugal=is_frugal)
        if self.process.stdout.readline() != b"listening\n":
            self.close()
            raise AssertionError(f"The acceptor has not started:\n{self._errors.read_text()}")

    def is_connected(self, comp_id: str) -> bool:
        """Return whether the session of a counterparty still has a connection. Not thread-safe."""
        self.process.stdin.write(f"{comp_id}\n".encode())
        self.process.stdin.flush()
        return {b"true\n": True, b"false\n": False}[self.process.stdout.readline()]


class Session:
    """One session of an initiator.

    Attributes:
        events: Everything that has happened so far.
        received: All messages that have arrived, repeats and those of the session layer included.
        delivered: The application messages that QuickFIX/J has validated and passed on, each once and in order.
        logons: Number of completed logons.
    """

    def __init__(self, initiator: "Initiator", terms: Terms) -> None:
        self.terms = terms
        self.events: list[Event] = []
        self.received: list[Message] = []
        self.delivered: list[Message] = []
        self.logons = 0
        self.is_logged_on = False
        self._initiator = initiator

    def send(self, *messages: str) -> None:
        """Send messages, such as `35=D|11=a|...|`. Without a connection they are stored, and resent on request."""
        self._initiator.command("send", self, *(text.removesuffix("|") + "|" for text in messages))

    def log_out(self) -> None:
        """Log out, and stay away until `log_on`."""
        self._initiator.command("logout", self, "")
        self.wait(lambda: not self.is_logged_on, "a logout")

    def log_on(self) -> None:
        """Wait until the session is logged on."""
        self._initiator.command("logon", self, "")
        self.wait(lambda: self.is_logged_on, "a logon")

    def disconnect(self) -> None:
        """Close the connection without a Logout. The session connects again."""
        self._initiator.command("disconnect", self, "")

    def expect_next(self, number: int) -> None:
        """Set the next incoming number. After a lower one, QuickFIX/J asks for a resend, and delivers it again."""
        self._initiator.command("expect", self, str(number))

    def wait(self, condition: Callable[[], object], what: str) -> None:
        """Wait until a condition holds. It is checked after each event, and the limit counts from the last delivery."""
        with self._initiator.changed:
            while True:
                count = len(self.delivered)
                self._initiator.changed.wait_for(lambda: condition() or self._initiator.has_ended, WAIT_S)
                if condition():
                    return
                if self._initiator.has_ended or len(self.delivered) == count:
                    raise AssertionError(
                        f"{self.terms.comp_id} waited in vain for {what}.\n{self._explain()}"
                    )

    def of(self, kind: str) -> list[Event]:
        """Return the events of one kind."""
        return [event for event in self.events[:] if event.kind == kind]

    def stored(self) -> dict[int, Message]:
        """Read QuickFIX/J's message store, which has the messages that this session has sent, by their numbers."""
        terms = self.terms
        start = self._initiator.directory / "store" / f"{terms.version}-{terms.comp_id}-{terms.target}"
        index, body = Path(f"{start}.header").read_bytes(), Path(f"{start}.body").read_bytes()
        entries = struct.iter_unpack(">iqi", index[: len(index) // 16 * 16])
        return {
            number: Message(body[at : at + size]) for number, at, size in entries if at + size <= len(body)
        }

    def note(self, event: Event) -> None:
        """Record an event."""
        self.events.append(event)
        match event.kind:
            case "in":
                self.received.append(Message(event.data))
            case "delivered":
                self.delivered.append(Message(event.data))
            case "logon" | "logout":
                self.is_logged_on = event.kind == "logon"
                self.logons += self.is_logged_on

    def _explain(self) -> str:
        last = [f"{event.kind} {Message(event.data)!r}" for event in self.events[-25:]]
        return "\n".join([*last, (self._initiator.directory / "errors.log").read_text()[-2000:]])


class Initiator(_Jvm):
    """An initiator with a file store. It validates what it receives with QuickFIX/J's dictionaries.

    `initiator["ACME"]` is a session. All sessions connect at once. A new initiator continues from the same files.

    Args:
        ports: Ports of the acceptors, which each session tries in turn.
        reconnect_ms: Time between attempts to connect.
        tls: Result of `tls_settings`.
        is_frugal: False for a benchmark.
    """

    def __init__(
        self,
        directory: Path,
        ports: Sequence[int],
        sessions: Sequence[Terms],
        *,
        host: str = "127.0.0.1",
        reconnect_ms: int = 20,
        tls: Mapping[str, object] | None = None,
        is_frugal: bool = True,
    ) -> None:
        common = {
            "ConnectionType": "initiator",
            "HeartBtInt": 30,
            "ReconnectInterval": 0,
            "FileStorePath": directory / "store",
            **(tls or {}),
        }
        for index, port in enumerate(ports):
            common |= {f"SocketConnectHost{index or ''}": host, f"SocketConnectPort{index or ''}": port}
        sections = []
        for terms in sessions:
            secrets = [
                f"{tag}={text}" for tag, text in ((553, terms.username), (554, terms.password)) if text
            ]
            tags = {f"LogonTag{index or ''}": text for index, text in enumerate(secrets)}
            sections.append(_section(terms, terms.comp_id, terms.target) | tags)
        self.sessions = {terms.comp_id: Session(self, terms) for terms in sessions}
        self.changed = threading.Condition()
        self.has_ended = False
        self._writing = threading.Lock()
        super().__init__(directory, "Initiator", [common, *sections], reconnect_ms, is_frugal=is_frugal)
        self._reader = threading.Thread(target=self._read, args=(self.process.stdout,), daemon=True)
        self._reader.start()

    def __getitem__(self, comp_id: str) -> Session:
        return self.sessions[comp_id]

    def command(self, word: str, session: Session, *texts: str) -> None:
        """Send one command of `Initiator.java` for each text."""
        lines = (f"{word} {session.terms.comp_id} {len(text)}\n".encode() + to_bytes(text) for text in texts)
        with self._writing:
            self.process.stdin.write(b"".join(lines))
            self.process.stdin.flush()

    def _after_exit(self) -> None:
        self._reader.join(WAIT_S)

    def _read(self, events: IO[bytes]) -> None:
        while (line := events.readline()).endswith(b"\n"):
            kind, comp_id, length, time_ns = line.decode().split()
            event = Event(kind, int(time_ns), events.read(int(length)))
            with self.changed:
                self.sessions[comp_id].note(event)
                self.changed.notify_all()
        with self.changed:
            self.has_ended = True
            self.changed.notify_all()


def tls_settings(
    directory: Path, authority: Path, certificate: Path | None = None, key: Path | None = None
) -> dict:
    """Convert PEM files into Java's stores, and return the settings of an initiator that uses them."""
    directory.mkdir(parents=True, exist_ok=True)
    trusted, own = directory / "trusted.p12", directory / "own.p12"
    keytool = [need("keytool", package="openjdk-25-jdk-headless"), *(f"-J{option}" for option in FRUGAL)]
    keytool += [
        "-importcert",
        "-noprompt",
        "-file",
        authority,
        "-keystore",
        trusted,
        "-storepass",
        _STORE_PASSWORD,
    ]
    subprocess.run(keytool, capture_output=True, check=True, timeout=WAIT_S)
    if certificate is not None:
        export = [need("openssl", package="openssl"), "pkcs12", "-export", "-in", certificate, "-inkey", key]
        subprocess.run(
            [*export, "-out", own, "-passout", f"pass:{_STORE_PASSWORD}"], check=True, timeout=WAIT_S
        )
    return {
        "SocketUseSSL": "Y",
        "SocketTrustStore": trusted,
        "SocketTrustStorePassword": _STORE_PASSWORD,
        "SocketKeyStore": trusted if certificate is None else own,
        "SocketKeyStorePassword": _STORE_PASSWORD,
    }


def _section(terms: Terms, sender: str, target: str) -> dict[str, object]:
    files = [str(path) for path in jars.dictionaries(terms.version)]
    if any(key.startswith(("Validate", "AllowUnknown")) for key in terms.settings):
        # QuickFIX/J keeps these settings in the dictionary, which all sessions with the same path share.
        files = [f"/.{path}" for path in files]
    dictionaries = (
        {"TransportDataDictionary": files[0], "AppDataDictionary": files[1], "DefaultApplVerID": "FIX.5.0SP2"}
        if terms.version == "FIXT.1.1"
        else {"DataDictionary": files[0]}
    )
    return {
        "BeginString": terms.version,
        "SenderCompID": sender,
        "TargetCompID": target,
        "NonStopSession": "Y",
        "SocketTcpNoDelay": "Y",
        "EnableNextExpectedMsgSeqNum": "Y" if terms.uses_next_expected else "N",
        **dictionaries,
        **terms.settings,
    }
