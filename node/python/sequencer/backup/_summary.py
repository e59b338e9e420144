"""Summary of the positions and times to which a stored cluster can be restored."""

from contextlib import suppress
from datetime import datetime

import msgspec

from sequencer.backup._log_archive import LogArchive
from sequencer.backup._notes import CrashNote, known_damage
from sequencer.backup._origin import read_origin
from sequencer.backup._replacement import replacement_of
from sequencer.backup._restorable import StoredCluster
from sequencer.backup._window import RestorableRange, ServiceWindow
from sequencer.errors import ConfigError, CorruptionError, UnsupportedError


class Summary(msgspec.Struct, frozen=True, kw_only=True):
    """Ranges to which a cluster can be restored. `start`, `end`, `first` and `last` describe the newest one."""

    cluster: str
    store: str
    start: int
    end: int
    first: datetime | None
    """Time of the first frame in that range; None if there is no such range."""
    last: datetime | None
    restored_from: str | None
    """Cluster whose log this one continues."""
    restored_at: int | None
    """End of the part that belongs to that cluster."""
    ranges: tuple[RestorableRange, ...] = ()
    """All ranges, oldest first."""
    log_end: int = 0
    """End of the stored log. `latest` can be restored only if the newest range ends here."""
    stored: tuple[tuple[int, int], ...] = ()
    """Start and end of each stored range of the log without a gap, whether it can be restored or not."""
    obstacle: str = ""
    """Why `latest` cannot be restored; otherwise empty."""
    services: tuple[ServiceWindow, ...] = ()
    """The points of each service and gateway group that exists at the end."""
    mode: str | None = None
    """`copy`, `replacement` or `drill` for a restored cluster; None if a release before 0.3.0 has restored it."""
    replaced_by: str | None = None
    """Cluster that replaces this one, whether its restore has finished or not."""
    has_check_crashed: bool = False
    """Whether the archiver's last check of this store has ended with an unexpected error."""
    warning: str = ""
    """Why a named reader could not continue after a restore of `latest`; otherwise empty."""
    damaged: tuple[str, ...] = ()
    """Objects that the archiver or `verify` has found damaged, and that are neither repaired nor accepted."""


def summarize(archive: LogArchive) -> Summary:
    """Summarize the copy of one cluster in one store.

    Raises:
        ConfigError: The store has no log of this cluster, or a key is missing.
        CorruptionError, UnsupportedError: The origin of a restored cluster cannot be read.
        UnavailableError, NotAuthorizedError: The store does not answer.
    """
    damage = known_damage(archive.store, archive.cluster)
    stored = StoredCluster([archive.store], archive.cluster, damaged=damage.parts)
    window = stored.window()
    newest = window.ranges[-1] if window.ranges else None
    origin = read_origin(archive.store, archive.cluster)
    replaced_by = None
    # `verify` reports a record that cannot be read.
    with suppress(ConfigError, CorruptionError, UnsupportedError):
        replaced_by = replacement_of(archive.store, archive.cluster)
    return Summary(
        cluster=archive.cluster,
        store=str(archive.store.location),
        start=0 if newest is None else newest.start,
        end=0 if newest is None else newest.end,
        first=None if newest is None else newest.first,
        last=None if newest is None else newest.last,
        restored_from=None if origin is None else origin.cluster,
        restored_at=None if origin is None else origin.position,
        ranges=window.ranges,
        log_end=stored.end,
        stored=tuple(stored.runs()),
        obstacle=window.obstacle,
        warning=window.warning,
        services=window.services,
        mode=None if origin is None else origin.mode,
        replaced_by=replaced_by,
        has_check_crashed=CrashNote(archive.store, archive.cluster).read(),
        damaged=damage.names,
    )
