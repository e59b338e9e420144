"""What the log says about the sessions of a group. A snapshot holds these values, and `FixState` changes them."""

from typing import Final

import msgspec

from sequencer.client import Restore
from sequencer.fix._mapping import Encoded
from sequencer.fix._records import Mark
from sequencer.fix._terms import Terms
from sequencer.fix._unsent import Unsent
from sequencer.types import Position

_SKIP_PER_RESTORE: Final = 1_000_000
_SKIP_PER_S: Final = 1000
_SKIP_MAX: Final = 1_000_000_000
"""Many engines keep a number in 31 bits."""
_RESTORE_BYTES: Final = 1 << 42
"""Each restore begins its log this far behind the one before, also if a later restore loses that log."""
_AFTERMATH_NS: Final = 86_400 * 10**9


class Change(msgspec.Struct, frozen=True, array_like=True):
    """What decides the messages of a session from a position on, besides the records of that session."""

    position: Position
    terms: Terms
    restored_at: int = 0
    """Position of the last restore."""
    skipped: int = 0
    """Outgoing numbers that a restore skips here."""
    time_ns: int = 0
    carried: tuple[Encoded, ...] = ()
    """Unsent messages that get new numbers, behind all other entries of this position."""


class LastRestore(msgspec.Struct, array_like=True):
    """The last restore. It also concerns sessions and days whose first record it has lost, and that begin again."""

    position: int = 0
    time_ns: int = 0
    skipped: int = 0
    holds_until_ns: int = 0
    """A session that begins earlier is held. The first release ends that."""


class SessionState(msgspec.Struct, kw_only=True):
    """One session."""

    name: str
    day: Position
    """Position at which the numbers were last reset."""
    previous_day: int = 0
    changes: list[Change]
    """The terms at that position, and each change since."""
    written_ns: int = 0
    ends_ns: int = 0
    next_in: int = 1
    next_out: int = 1
    digest: int = 0
    last_position: int = 0
    """Position of the day's last entry."""
    checked_digest: int = 0
    """The digest at the last `Check`."""
    is_unconfirmed: bool = False
    """Whether the next `Check` must state that digest."""
    is_logged_on: bool = False
    left_ns: int | None = None
    """When the counterparty left, until it returns or its orders are cancelled."""
    is_held: bool = False
    is_held_by_restore: bool = False
    held_for: str = ""
    """Why the gateway holds it by itself: the counterparty has not reset its numbers."""
    restored_ns: int = 0
    restored_below: int = 0
    """Lowest number of a Logon since the restore. That is the first one, unless the counterparty has reset."""
    reset_ns: int = 0
    """Until when orders may have run under the numbers before; 0 if the counterparty has asked for the reset."""
    old_next_in: int = 0
    """The next incoming number before the reset. A counterparty that has not reset logs on with at least this one."""
    first_logon: int = 0
    """Lowest number of a Logon of the day."""
    logons: int = 0
    """Logons since the reset, or since the last hold."""
    is_reconciled: bool = False
    """Whether a person has released it after `held_for`."""
    has_asked_for_unsent: bool | msgspec.UnsetType = msgspec.UNSET
    """Set from `Step.asks_for_unsent` until an incoming number counts. Otherwise a snapshot lacks it, as in 0.3.0."""
    unsent: Unsent = msgspec.field(default_factory=Unsent)
    unwritten: int | msgspec.UnsetType = msgspec.UNSET
    """Number of the oldest report that no connection has got, as far as the log knows. Needs `keeps_all_unsent`."""
    discarded: int = 0
    """At most this many unsent messages have found no room, and got no new number.

    The count lasts until the end of a day with a Logon.
    """

    @property
    def terms(self) -> Terms:
        """The current terms."""
        return self.changes[-1].terms


class Unsettled(msgspec.Struct, frozen=True, array_like=True):
    """A notice about a command, which may be the order of a counterparty."""

    position: Position
    cause: Position
    service: int
    is_skip: bool


class Facts(msgspec.Struct, kw_only=True):
    """The content of a snapshot."""

    sessions: dict[str, SessionState] = {}
    dictionaries: dict[str, bytes] = {}
    announced: tuple[Mark, int, int, int] | None = None
    """A mark that waits for its command, with the source, epoch and sequence that this must have."""
    checked_at: Position = Position(0)
    time_ns: int = 0
    """Time of the last record. Which other messages a gateway reads depends on its code."""
    removed_ns: int = 0
    """When a session was last removed. A new one may have its counterparty."""
    restore: LastRestore = msgspec.field(default_factory=LastRestore)
    notices: list[Unsettled] | msgspec.UnsetType = msgspec.UNSET
    """The notices that no step has settled, oldest first. Without any, a snapshot equals that of release 0.3.0."""
    earlier_skip: int | msgspec.UnsetType = msgspec.UNSET
    """See the function of that name. Records repeat it, because release 0.3.0 has numbered its log without."""
    keeps_all_unsent: bool | msgspec.UnsetType = msgspec.UNSET
    """As the last `Check` has stated it."""
    graces: dict[str, float] | msgspec.UnsetType = msgspec.UNSET
    """Each session's last `cancel_on_disconnect_s`, so that its orders are also cancelled when it leaves the file."""


def earlier_skip(restore: Restore) -> int:
    """Return the numbers for the restores that this one keeps. A session or day that begins again skips them too."""
    return _SKIP_PER_RESTORE * (restore.ancestor_end // _RESTORE_BYTES)


def last_restore(restore: Restore, record_ns: int) -> LastRestore:
    """Decide how many outgoing numbers a restore skips: more than any lost history has used or skipped itself.

    Args:
        record_ns: Time of the last record in front of it; 0 for none.
    """
    time_ns = restore.timestamp_ns
    # fault: lost-restores-are-not-counted
    restores = max(1, restore.position // _RESTORE_BYTES - restore.ancestor_end // _RESTORE_BYTES)
    lost_s = max(0, time_ns - (record_ns or time_ns)) // 10**9
    skipped = min(_SKIP_PER_RESTORE * restores + _SKIP_PER_S * lost_s, _SKIP_MAX)
    return LastRestore(restore.position, time_ns, skipped, time_ns + _AFTERMATH_NS)
