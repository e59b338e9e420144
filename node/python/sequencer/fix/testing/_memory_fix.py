"""The gateway of a test, with its counterparties and its time."""

import os
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, Self

import msgspec
from msgspec.structs import replace

from sequencer._native import FixDictionary
from sequencer.errors import ConfigError
from sequencer.fix._config import CounterpartyConfig, FixConfig
from sequencer.fix._gateway import FixGateway
from sequencer.fix._message import Counterparty
from sequencer.fix.testing._client import MemoryClient
from sequencer.fix.testing._host import Host
from sequencer.fix.testing._strict import MappingError, StrictTranslator
from sequencer.gateway.loader import read_config
from sequencer.state_machine import MisuseError
from sequencer.testing import MemoryLog

_PROBE_PAUSE_NS: Final = 100_000_000
"""The gateway asks the log for its time at most once in this period of the steady clock."""


class MemoryFix:
    """A FIX gateway on a `MemoryLog`. Use it in a `with` block.

    Session logic and translation are those of production. In addition, the call that runs a method of the mapping
    raises its exception, and raises `MappingError` if the method is not pure or its result does not fit the dictionary.

    Args:
        log: The log, with the services that the mapping needs.
        gateway: Class of the gateway.
        config: Its TOML file, or a `FixConfig`. Port, TLS, passwords and allow-lists are ignored, so a test needs no
            secrets.

    Raises:
        ConfigError: The configuration or a dictionary is invalid.
        MappingError: A method receives a message that no dictionary has.
    """

    def __init__(
        self, log: MemoryLog, gateway: type[FixGateway], config: str | os.PathLike[str] | FixConfig
    ) -> None:
        if FixGateway not in getattr(gateway, "__mro__", ()):
            raise MisuseError(
                f"`gateway` must be a class derived from FixGateway, not {gateway!r}", path="MemoryFix"
            )
        self.log, self._gateway = log, gateway(_without_admission(config))
        self._host = Host(log, self._gateway)
        self._clients: dict[str, MemoryClient] = {}
        self._skew_ns, self._is_running = 0, False
        strict = [StrictTranslator(it, self._dictionary, self._host._fail) for it in gateway.mappings]
        vars(self._gateway).update(
            _translators={it.version: it for it in strict},
            clocks=lambda: (log.time_ns, log.time_ns + self._skew_ns),
        )

    def __enter__(self) -> Self:
        try:
            self._host.start()
            self._check_receivers()
        except BaseException:
            if hasattr(self._gateway, "_acceptor"):
                self._host.stop()
            raise
        self._is_running = True
        return self

    def __exit__(self, kind: type[BaseException] | None, *rest: object) -> None:
        try:
            # Outputs since the last call are checked too. An error that the test has seen is not raised again.
            if kind is None and self._host._error is None:
                self._settle()
        finally:
            self._is_running = False
            self._host.stop()

    @property
    def commands(self) -> list[msgspec.Struct]:
        """All commands that the gateway has published, in order."""
        self._settle()
        return list(self._host.commands)

    @property
    def now(self) -> datetime:
        """Time of the log, for fields such as TransactTime."""
        return datetime.fromtimestamp(0, UTC) + timedelta(microseconds=self.log.time_ns // 1000)

    def log_on(self, name: str) -> MemoryClient:
        """Log a counterparty on, by its name in the configuration. As `MemoryClient.log_on`."""
        self._settle()
        acceptor = self._gateway._acceptor
        if name not in (parties := acceptor.setup.parties):
            names = ", ".join(parties) or "none"
            raise ConfigError(
                f"No counterparty is named {name!r}. The configuration has: {names}.", path="name"
            )
        if name not in self._clients:
            self._clients[name] = MemoryClient(name, self._host, acceptor)
        return self._clients[name].log_on()

    def advance(self, seconds: float) -> None:
        """Let time pass in the log. Grace periods and schedules end at their own time within it.

        Raises:
            ValueError: The step is negative.
        """
        end_ns = self.log.time_ns + round(seconds * 1e9)
        self._settle()
        while due := [one for one in self._deadlines() if self.log.time_ns < one <= end_ns]:
            self.log.advance(ns=min(due) - self.log.time_ns)
            self._skew_ns += _PROBE_PAUSE_NS
            self._settle()
        self.log.advance(ns=end_ns - self.log.time_ns)
        self._settle()

    def _settle(self) -> None:
        if not self._is_running:
            raise MisuseError("use it inside `with MemoryFix(...) as fix:`", path="MemoryFix")
        self._host.settle()

    def _deadlines(self) -> list[int]:
        acceptor, deadlines = self._gateway._acceptor, []
        for name, party in acceptor.setup.parties.items():
            session, grace_s = acceptor.state.sessions[name], party.config.cancel_on_disconnect_s
            deadlines.append(session.ends_ns)
            if session.terms.schedule is not None:
                deadlines.append(session.terms.schedule.end_after(self.log.time_ns))
            if grace_s is not None and session.left_ns is not None:
                deadlines.append(session.left_ns + int(grace_s * 1e9))
        return deadlines

    def _dictionary(self, counterparty: Counterparty) -> FixDictionary:
        state = self._gateway._acceptor.state
        # A drop copy appears under the name of its original.
        every = (one.terms for one in state.sessions.values())
        copies = (terms for terms in every if any(one is counterparty for _, one in terms.dialect.originals))
        return state.dictionary(next(copies, state.sessions[counterparty.name].terms))

    def _check_receivers(self) -> None:
        parties = self._gateway._acceptor.setup.parties.values()
        dictionaries = [self._dictionary(party.counterparty) for party in parties]
        for translator in self._gateway._translators.values():
            for name in translator.receivers:
                if dictionaries and not any(one.find_message(name) for one in dictionaries):
                    raise MappingError(
                        f"{translator.name} receives {name}, but no dictionary has such a message. Correct the name in "
                        "`@receives`, or add the message to the dictionary."
                    )


def _without_admission(given: str | os.PathLike[str] | FixConfig) -> FixConfig:
    config = given if isinstance(given, FixConfig) else read_config(Path(given), FixConfig)
    assert isinstance(config, FixConfig)  # noqa: S101  # for the type checker
    folder = Path() if isinstance(given, FixConfig) else Path(given).parent

    def opened(one: CounterpartyConfig) -> CounterpartyConfig:
        names = [one.dictionary] if isinstance(one.dictionary, str) else one.dictionary
        files = tuple(str(folder / name) for name in names)
        # The client confirms each message by itself, and sends no heartbeats.
        one = replace(one, confirm_every_s=0, heartbeat_s_min=0)
        return replace(
            one, dictionary=files, username="", password="", password_file="", allow=None, certificate_name=""
        )

    return replace(
        config,
        host="127.0.0.1",
        tls=None,
        counterparties={name: opened(it) for name, it in config.counterparties.items()},
    )
