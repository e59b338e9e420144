"""A map whose entries expire in log time, such as the answers to recent requests by their keys.

1. A lookup compares the entry's end with the time of the input, and changes nothing. So it is right in validators and
   queries, and however long no handler has run.
2. Each `put` queues its key and its end, and frees a few entries from the front of the queue if they have expired.
3. An entry at the front that outlives the new one goes to the back, so that it blocks nothing. With one `keep`, there
   is none. Earlier releases left it there, and replicas must agree, so this needs a strict epoch.

Invariant: the fields are the whole state, so a restored map frees the same entries at the same inputs. Digests cover
their names and the name of this module.
"""

from collections import deque
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime, timedelta
from typing import Protocol, Self, TypeVar

import msgspec

from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine.log_time import duration_ns, to_ns

W = TypeVar("W")

_FREED_MAX = 8
"""Entries that one `put` frees at most. This bounds its time after a pause, and still shrinks the map."""
END_MAX_NS = 2**63 - 1


class Timed(Protocol):
    """Source of the log's time: a `Moment`, a `Context`, or the `LogMessage` of a gateway."""

    @property
    def time_ns(self) -> int:
        """Time of the current input, in ns since the Unix epoch."""


def _may_reorder(ctx: Timed) -> bool:
    return bool(getattr(ctx, "_is_strict", True))


def end_at(until: datetime, path: str) -> int:
    """Return the end of entries that expire at a time.

    Raises:
        MisuseError: The time has no zone.
    """
    if until.utcoffset() is None:
        raise MisuseError(f"`until` needs a time zone, which {until} lacks", path=path)
    return min(to_ns(until), END_MAX_NS)


def end_after(now_ns: int, keep: object, path: str) -> int:
    """Return the end of an entry that is kept for a span.

    Raises:
        MisuseError: The span is not a positive `timedelta`.
    """
    if not isinstance(keep, timedelta) or keep < timedelta.resolution:
        text = f"`keep` must be a positive timedelta, such as timedelta(days=1), not {keep!r}"
        raise MisuseError(text, path=path)
    return min(now_ns + duration_ns(keep), END_MAX_NS)


class ExpiringMap[K, V](msgspec.Struct):
    """State that forgets its entries after a span of log time.

    Declare it with its types, as in `answers: ExpiringMap[str, Booked | Refused]`, and assign `ExpiringMap()` in
    `__init__`. An expired entry is invisible at once. Later calls of `put` free its memory, so the map never holds more
    entries than were put within the longest `keep`.
    """

    _entries: dict[K, tuple[int, V]] = msgspec.field(default_factory=dict)
    _keys: deque[K] = msgspec.field(default_factory=deque)
    _ends_ns: deque[int] = msgspec.field(default_factory=deque)

    @classmethod
    def of(cls, entries: Mapping[K, V], *, until: datetime) -> Self:
        """Create a map whose entries all expire at one time, for a method marked with `migrates`."""
        end_ns = end_at(until, "ExpiringMap.of")
        return cls(
            {key: (end_ns, value) for key, value in entries.items()},
            deque(entries),
            deque([end_ns] * len(entries)),
        )

    def converted(self, convert: Callable[[V], W]) -> ExpiringMap[K, W]:
        """Return a map with converted values and the same times of expiry, for a method marked with `migrates`."""
        entries = {key: (end_ns, convert(value)) for key, (end_ns, value) in self._entries.items()}
        return ExpiringMap(entries, deque(self._keys), deque(self._ends_ns))

    def get(self, key: K, moment: Timed) -> V | None:
        """Return the value of a key; None if there is none, or if it has expired at the time of `moment`."""
        entry = self._entries.get(key)
        return entry[1] if entry is not None and moment.time_ns < entry[0] else None

    def items(self, moment: Timed) -> Iterator[tuple[K, V]]:
        """Yield the keys and values that have not expired, in the order of their last `put`."""
        now_ns = moment.time_ns
        return ((key, value) for key, (end_ns, value) in self._entries.items() if now_ns < end_ns)

    def put(self, key: K, value: V, ctx: Timed, *, keep: timedelta) -> None:
        """Store a value until `ctx.time + keep`, in place of the key's earlier one. Call it in handlers and timers.

        Raises:
            MisuseError: `keep` is not a positive `timedelta`.
        """
        now_ns, entries, ends_ns = ctx.time_ns, self._entries, self._ends_ns
        end_ns = end_after(now_ns, keep, "ExpiringMap.put")
        for _ in range(min(_FREED_MAX, len(ends_ns))):
            if now_ns < ends_ns[0] and (ends_ns[0] <= end_ns or not _may_reorder(ctx)):
                break
            oldest, queued_ns = self._keys.popleft(), ends_ns.popleft()
            # The key may have been removed, or put again with another end.
            if (entry := entries.get(oldest)) is not None and entry[0] <= now_ns:
                del entries[oldest]
            elif entry is not None and entry[0] == queued_ns:
                self._keys.append(oldest)
                ends_ns.append(queued_ns)
        entries.pop(key, None)
        entries[key] = end_ns, value
        self._keys.append(key)
        ends_ns.append(end_ns)

    def discard(self, key: K) -> None:
        """Remove a key, if the map has it. Call it in handlers and timers."""
        self._entries.pop(key, None)

    @property
    def stored(self) -> int:
        """Number of entries in memory, including expired ones that are not freed yet."""
        return len(self._entries)

    def __repr__(self) -> str:
        return f"ExpiringMap({self._entries!r})"

    def __contains__(self, key: object) -> bool:
        raise MisuseError(
            "whether a key has expired depends on the time; use `get(key, moment)`", path="ExpiringMap"
        )
