"""The moments to which a cluster can be restored, as its status shows them.

The status has no positions, and no end of a range that still grows, because each change is written to the API.
"""

from datetime import UTC, datetime, timedelta
from typing import Final

from sequencer_operator.api.cluster_status import ServiceWindow, TimeRange
from sequencer_operator.plan.backup_facts import BackupFacts, Window
from sequencer_operator.plan.conditions import write_time

_RANGES_MAX: Final = 16
_SERVICES_MAX: Final = 64
_OPEN: Final = datetime.max.replace(tzinfo=UTC)


def cluster_window(found: BackupFacts | None) -> list[TimeRange] | None:
    """Return the ranges of the whole cluster; None if they are unknown."""
    return None if found is None or found.window is None else _joined(found.window)


def service_windows(found: BackupFacts | None) -> list[ServiceWindow]:
    """Return the ranges of the services that differ from those of the cluster."""
    ranges: dict[str, Window] = {}
    for one in () if found is None else found.services:
        ranges[one.name] = ranges.get(one.name, ()) + one.window
    windows = (ServiceWindow(name=name, window=_joined(window)) for name, window in sorted(ranges.items()))
    return [one for one in windows if one.window != cluster_window(found)][:_SERVICES_MAX]


def describe_window(found: BackupFacts) -> str:
    """Return the sentence for a cluster whose newest log can be restored."""
    window = cluster_window(found)
    if not window:
        return "The cluster can be restored from the stores."
    gaps = " Older moments have gaps: see status.backup.window." if len(window) > 1 else ""
    return f"The cluster can be restored to any moment since {window[-1].first}.{gaps}"


def _joined(window: Window) -> list[TimeRange]:
    """Join the ranges of all stores, and round them inwards to seconds, so that each shown moment works."""
    joined: list[tuple[datetime, datetime]] = []
    for first, last in sorted((first, last or _OPEN) for first, last in window):
        if joined and first <= joined[-1][1]:
            joined[-1] = joined[-1][0], max(joined[-1][1], last)
        else:
            joined.append((first, last))
    rounded = (
        ((first + timedelta(microseconds=999_999)).replace(microsecond=0), last) for first, last in joined
    )
    return [
        TimeRange(first=write_time(first), last=None if last == _OPEN else write_time(last))
        for first, last in rounded
        if first <= last
    ][-_RANGES_MAX:]
