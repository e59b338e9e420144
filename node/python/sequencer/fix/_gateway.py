"""The base class of FIX gateways."""

import asyncio
import logging
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from pathlib import Path
from typing import ClassVar, Final

import msgspec
from prometheus_client.core import Metric

from sequencer.client import Restore
from sequencer.errors import ConfigError
from sequencer.fix._acceptor import Acceptor
from sequencer.fix._answers import answer
from sequencer.fix._archive import Archive
from sequencer.fix._archiving import Archiving, finish
from sequencer.fix._config import FixConfig
from sequencer.fix._facts import Facts
from sequencer.fix._handshake import Handshake
from sequencer.fix._mapping import Mapping, Translator, translators_of
from sequencer.fix._metrics import metrics_of, read_values
from sequencer.fix._requests import KIND
from sequencer.fix._setup import Setup, Stamps, read_stamps
from sequencer.gateway import DemoteReason, Gateway, LogMessage, Note, Notice
from sequencer.gateway.loader import read_config
from sequencer.state_machine import MisuseError

_LOG = logging.getLogger(__name__)
RELOAD_EVERY_S: Final = 0.5
_SAMPLE_EVERY_NS: Final = 10**9
_BACKLOG: Final = 1024


class FixGateway(Gateway):
    """A FIX acceptor. Derive a class that lists its mappings, and run it with `sequencer gateway`.

    Class attributes:
        mappings: The versions of the mapping that this code has. The log says which one each session uses.

    Attributes:
        config_trouble: Why the changed configuration is not in use; empty if it is.
    """

    mappings: ClassVar[Sequence[type[Mapping]]] = ()
    needs_history = False
    config_type = FixConfig
    request_kind = KIND
    _uncompared = ("notices", "earlier_skip", "keeps_all_unsent", "graces")
    _translators: ClassVar[dict[int, Translator]] = {}

    def __init_subclass__(cls) -> None:
        cls._translators = translators_of(cls.mappings, f"{cls.__qualname__}.mappings")
        cls.messages = (
            Note,
            Notice,
            *dict.fromkeys(one for it in cls._translators.values() for one in it.classes),
        )

    def __init__(self, config: msgspec.Struct | None = None) -> None:
        super().__init__(config)
        if not self._translators:
            raise MisuseError("list at least one class in `mappings`", path=type(self).__qualname__)
        if not isinstance(config, FixConfig):
            raise MisuseError("the configuration must be a FixConfig", path=type(self).__qualname__)
        self._first_config, self._facts = config, Facts()
        self._stamps: Stamps = {}
        self._temporary: tempfile.TemporaryDirectory[str] | None = None
        self._unsent: dict[str, int] = {}
        self._copies: list[Archiving] = []
        self._was_active = False
        self._sampled_ns = self._reloads = 0
        self.config_trouble = ""

    @staticmethod
    def clocks() -> tuple[int, int]:
        """Return the wall clock and a steady clock, in nanoseconds. A test may replace this method."""
        return time.time_ns(), time.monotonic_ns()

    def _save_failure(self) -> str:
        return self._acceptor.store.failures.why

    async def _take_leave(self) -> None:
        await self._acceptor.leave()

    async def on_start(self) -> None:
        """Read the files, and open the port."""
        setup = self._read_setup()
        listener = self.link.listen(setup.config.host, setup.config.port, active_only=True)
        if (directory := self.link.directory) is None:
            self._temporary = tempfile.TemporaryDirectory(prefix="sequencer-fix-")
            directory = Path(self._temporary.name)
        self._acceptor = Acceptor(
            self.link, self._facts, self._translators, setup, directory / "fix", self.clocks
        )
        self._server = await asyncio.get_running_loop().create_server(
            lambda: Handshake(self._acceptor), sock=listener, backlog=_BACKLOG
        )
        if self.config_path is not None:
            self.link.spawn(self._keep_reloading())
        for store, cluster, group in self._stores:
            self._copies.append(Archiving(self._acceptor, Archive(store, cluster, group)))
            self.link.spawn(self._copies[-1].keep_copying())

    def on_log_message(self, message: LogMessage) -> None:
        """Apply a record, a command, an output or a notice."""
        self._acceptor.state.apply(message)

    def on_batch_end(self) -> None:
        """Send the new messages."""
        self._acceptor.on_batch_end()

    def on_cluster_restored(self, restore: Restore) -> None:
        """Hold all sessions. After a switchover, the active gateway releases them."""
        self._acceptor.duties.before_restore(restore)
        self._acceptor.state.on_restore(restore)

    def _on_restore(self, is_lossless: Callable[[], Awaitable[bool]]) -> None:
        self.link.spawn(self._acceptor.duties.resume_if(is_lossless))

    def on_promote(self, role_epoch: int) -> None:
        """Accept logons, and continue the connections that have outlasted an election."""
        self._was_active = True
        self._acceptor.on_promote(role_epoch)

    def on_demote(self, reason: DemoteReason) -> None:
        """Close the connections if another gateway takes over."""
        self._acceptor.on_demote(reason)

    def on_tick(self) -> None:
        """Check heartbeats, schedules and grace periods."""
        self._acceptor.tick()
        # The thread of the metrics must not call a session of the native module, which this thread may be using.
        if (now_ns := self.clocks()[1]) >= self._sampled_ns + _SAMPLE_EVERY_NS:
            self._sampled_ns = now_ns
            self._unsent = {name: one.unsent for name, one in self._acceptor.connections.items()}

    async def on_request(self, request: bytes) -> bytes | None:
        """Carry out a request of `FixAdmin`."""
        return await answer(self._acceptor, request, self.config_trouble)

    async def on_stop(self) -> None:
        """Close the port, and write the remaining messages."""
        self._server.close()
        self._acceptor.close_all("The gateway stops.")
        if self._was_active and self._copies:
            await finish(self._copies)
        if self._temporary is None:
            self._acceptor.store.flush()
        else:
            self._temporary.cleanup()

    def snapshot(self) -> bytes | None:
        """Return the sessions; None while one is in doubt, so that corrected code starts from an earlier snapshot."""
        # fault: snapshot-is-saved-in-doubt
        return None if self._acceptor.state.doubts else msgspec.msgpack.encode(self._facts)

    def restore(self, state: bytes) -> None:
        """Restore the sessions."""
        self._facts = msgspec.msgpack.decode(state, type=Facts)

    def start_trouble(self) -> str:
        """Name a version of the mapping that a session uses and this code lacks."""
        for session in list(self._facts.sessions.values()):
            if (version := session.terms.mapping) not in self._translators:
                return f"the FIX session {session.name} uses version {version} of the mapping, which this code lacks"
        return ""

    def metrics(self) -> Iterable[Metric]:
        """Return the metrics of the sessions."""
        if not hasattr(self, "_acceptor"):
            return ()
        values = read_values(
            self._acceptor, self._unsent, has_config_trouble=bool(self.config_trouble), reloads=self._reloads
        )
        return metrics_of(values, self.metric_labels)

    def _read_setup(self, before: Setup | None = None) -> Setup:
        config: msgspec.Struct = self._first_config
        # Each stamp is taken before its file is read, so a change in between is seen at the next look.
        stamps = self._stamps = read_stamps([] if self.config_path is None else [self.config_path])
        if self.config_path is not None:
            config = read_config(self.config_path, FixConfig)
        assert isinstance(config, FixConfig)  # noqa: S101  # for the type checker
        return Setup(config, self.config_path, self._translators, stamps, self.clocks()[0], before)

    async def _keep_reloading(self) -> None:
        seen = self._stamps
        while True:
            await asyncio.sleep(RELOAD_EVERY_S)
            before, seen = seen, await asyncio.to_thread(read_stamps, self._stamps)
            # Half of a file may be valid, and would end sessions. So it must have rested for one look.
            if seen == self._stamps or seen != before:
                continue
            try:
                setup = await asyncio.to_thread(self._read_setup, self._acceptor.setup)
            except ConfigError as error:
                self.config_trouble = str(error)
                _LOG.error("The FIX gateway keeps its earlier configuration. %s", error)
                continue
            self.config_trouble = ""
            if (setup.config.host, setup.config.port) != (self._first_config.host, self._first_config.port):
                _LOG.warning("The new host and port of the FIX gateway apply after a restart.")
            _LOG.info(
                "the configuration was read again", extra={"facts": {"counterparties": len(setup.parties)}}
            )
            self._acceptor.use(setup)
            self._reloads += 1
