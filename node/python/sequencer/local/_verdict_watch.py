"""Notices when verdicts begin and end, for `sequencer dev`."""

from typing import Final

from sequencer.admin import ClusterStatus
from sequencer.local.events import DevEvent, ProjectNotice, ReplicasStarted, VerdictChanged
from sequencer.performance.values import UNKNOWN, PerformanceVerdict, VerdictIdentity, VerdictKind

_SUPERVISED: Final = (VerdictKind.READER_ABSENT, VerdictKind.READER_OFF)
"""`sequencer dev` starts the readers, and says itself why one does not run."""


class VerdictWatch:
    """Remembers the verdicts that hold. `options` select the cluster in the commands of their advice."""

    def __init__(self, options: str = "") -> None:
        self._options = options
        self._holding: dict[VerdictIdentity, PerformanceVerdict] = {}
        self._removed: set[str] = set()

    def is_news(self, event: DevEvent) -> bool:
        """Take note of an event. Return False for a verdict on a service that was stopped because it left the list."""
        match event:
            case ProjectNotice(kind="removed", name=name):
                self._removed.add(name)
            case ReplicasStarted(service=name):
                self._removed.discard(name)
            case VerdictChanged(verdict=verdict):
                return verdict.service not in self._removed
        return True

    def changes(self, cluster: ClusterStatus) -> list[VerdictChanged]:
        """Return the changes since the last call. A verdict does not end while its subject is unknown."""
        if cluster.judge is None:
            return []
        # The nodes of a local cluster share their disk, so their verdicts on it count as one.
        now = {one.identity: one for one in cluster.verdicts(self._options) if one.kind not in _SUPERVISED}
        unknown = {(one.name, "") for one in cluster.figures if one.state == UNKNOWN}
        unknown |= {("", one.name) for one in cluster.readers() if one.state in (UNKNOWN, *_SUPERVISED)}
        ended = [
            key
            for key, one in self._holding.items()
            if key not in now and (one.service, one.reader) not in unknown
        ]
        begun = {key: one for key, one in now.items() if key not in self._holding}
        # A service or reader that goes from one verdict to the next has not recovered, so only the new one is news.
        troubled = {
            (one.service, one.reader, one.replica) for one in begun.values() if one.service or one.reader
        }
        gone = [self._holding.pop(key) for key in ended]
        self._holding |= begun
        return [
            *(
                VerdictChanged(verdict=one, holds=False)
                for one in gone
                if (one.service, one.reader, one.replica) not in troubled
            ),
            *(VerdictChanged(verdict=one, holds=True) for one in begun.values()),
        ]
