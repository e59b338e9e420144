"""What the pages read from the cluster. All browsers share the answers, so more of them cost the leader no more."""

import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Final

from sequencer._problems import in_shell, respell, step_of
from sequencer._project import ServiceEntry
from sequencer.admin import Admin, ClusterStatus, Connection
from sequencer.catalogue.decoding import CatalogueTypes
from sequencer.catalogue.values import Catalogue
from sequencer.cli.doctor import diagnose_here
from sequencer.cli.output import adapt_advice, current_platform, spelling
from sequencer.cli.web.past_state import PastState
from sequencer.errors import FailedError, SequencerError
from sequencer.monitoring import Monitor, Report
from sequencer.replay._follower_log import FollowerLog
from sequencer.state_machine.message_types import MessageTypes

_IDLE_S: Final = 30.0
_CATALOGUE_WAIT_S: Final = 2.0
_CLUSTER_DIGITS: Final = 8


class Recent[T]:
    """Calls a function again only if its last result is older than some seconds."""

    def __init__(self, read: Callable[[], T], age_max_s: float) -> None:
        self._read, self._age_max_s, self._lock = read, age_max_s, threading.Lock()
        self._last: tuple[float, T] | None = None

    def __call__(self, *, is_fresh: bool = False) -> T:
        """Return the result."""
        with self._lock:
            if is_fresh or self._last is None or time.monotonic() - self._last[0] > self._age_max_s:
                found = self._read()
                self._last = time.monotonic(), found
            return self._last[1]


class _Rates:
    """Runs a `Monitor` only while somebody looks at its reports, because it follows the whole log."""

    def __init__(self, connection: Connection, flags: str) -> None:
        self._connection, self._flags = connection, flags
        self._stack, self._lock = ExitStack(), threading.RLock()
        self._monitor: Monitor | None = None
        self._idle = threading.Timer(_IDLE_S, self.close)

    def report(self) -> Report:
        with self._lock:
            self._idle.cancel()
            try:
                if self._monitor is None:
                    monitor = Monitor(self._connection, command_options=self._flags)
                    self._monitor = self._stack.enter_context(monitor)
                    # The first rates need an interval.
                    found = next(monitor.reports(0.5))
                else:
                    found = self._monitor.report()
            except SequencerError:
                self.close()
                raise
            self._idle = threading.Timer(_IDLE_S, self.close)
            self._idle.daemon = True
            self._idle.start()
            return found

    def close(self) -> None:
        with self._lock:
            self._monitor = None
            self._stack.close()


class Source:
    """One cluster; the arguments are those of `ConsoleServer`.

    Attributes:
        status, types, report, diagnosis: Return what `status`, `schema list`, `top` and `doctor` would print.
    """

    def __init__(
        self,
        connection: Connection,
        services: dict[str, ServiceEntry],
        flags: str,
        types: MessageTypes | None,
    ) -> None:
        self.admin, self.services, self.flags = Admin(connection), services, flags
        self.past = PastState()
        self._own = types
        self._types, self._rates = CatalogueTypes(Catalogue(), self._own), _Rates(connection, flags)
        self.status = Recent(self._read_status, 1.0)
        self.types = Recent(self._read_types, 5.0)
        self.report = Recent(self._rates.report, 1.0)
        self.diagnosis = Recent(lambda: diagnose_here(connection, flags), 3.0)

    def close(self) -> None:
        """End the background work."""
        self.past.close()
        self._rates.close()

    @property
    def connection(self) -> Connection:
        """The connection, with the addresses of the members."""
        return self.admin.resolved()

    @property
    def cluster(self) -> str:
        """The start of the cluster's UUID, by which a link says where its position belongs."""
        return self.admin.resolved().cluster[:_CLUSTER_DIGITS]

    def check_cluster(self, named: str, position: int) -> None:
        """Raise a `FailedError` if a link is for another cluster, unless a restore has continued its log there."""
        restores = (one for found in self.status().statuses for one in found.retention.restores)
        ancestors = {one.ancestor[:_CLUSTER_DIGITS] for one in restores if position < one.position}
        if named and named not in {self.cluster, *ancestors}:
            raise FailedError(
                f"This link is for cluster {named}…, and this console shows cluster {self.cluster}…. Open it in a "
                "console for that cluster."
            )

    def log(self, reaching: int = 0) -> FollowerLog:
        """Return the log up to the cached commit position. Ask the nodes again unless that lies beyond `reaching`."""
        log = FollowerLog(self.connection, self.status())
        return log if reaching < log.committed else FollowerLog(self.connection, self.status(is_fresh=True))

    def command(self, command: str, *arguments: object) -> str:
        """Return a command as the user must type it."""
        return spelling(self.flags)(step_of([*command.split(), *map(str, arguments)])).strip("`")

    def advice(self, text: str) -> str:
        """Return the text of an error, with its commands as the user must type them."""
        if current_platform() is not None or self.flags in text:
            return adapt_advice(text)
        return respell(text, in_shell(self.flags))

    def _read_status(self) -> ClusterStatus:
        return self.admin.status() if self.admin.connection.admin_endpoints else ClusterStatus(())

    def _read_types(self) -> CatalogueTypes:
        # Without a leader, the last catalogue still decodes the log.
        with suppress(SequencerError):
            if (
                catalogue := self.admin.schemas.catalogue(timeout_s=_CATALOGUE_WAIT_S)
            ) != self._types.catalogue:
                self._types = CatalogueTypes(catalogue, self._own)
        names = {service.id: service.name for one in self.status().statuses for service in one.services}
        self._types.services = self._types.services | names
        return self._types
