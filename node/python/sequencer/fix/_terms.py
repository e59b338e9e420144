"""What the log says about a counterparty, so that all gateways of a group treat it alike."""

from collections.abc import Iterable
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from sequencer.fix._message import Counterparty
from sequencer.fix._schedule import Schedule

NEVER: Final = "never"


class Dialect(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    """How a session differs from a plain one; see `CounterpartyConfig`."""

    sub_id: str = ""
    our_sub_id: str = ""
    is_utf8: bool = False
    has_microseconds: bool = False
    reset_at: str = ""
    copies: tuple[str, ...] = ()
    """Names of the counterparties whose reports a drop copy gets."""
    originals: tuple[tuple[int, Counterparty], ...] = ()
    """Version of the mapping and counterparty for each of them, from the terms in force; see `Terms.copying`."""


PLAIN: Final = Dialect()


class Identity(NamedTuple):
    """What a Logon begins with."""

    ids: tuple[str, str, str]
    """BeginString, SenderCompID and TargetCompID."""
    sub_ids: tuple[str, str]
    """SenderSubID and TargetSubID. A session with an empty one takes any."""

    def takes(self, logon: Identity) -> bool:
        """Return whether a Logon belongs to this session."""
        pairs = zip(self.sub_ids, logon.sub_ids, strict=True)
        return self.ids == logon.ids and all(own in ("", sent) for own, sent in pairs)

    def overlaps(self, other: Identity) -> bool:
        """Return whether one Logon could belong to both sessions."""
        return self.ids == other.ids and all(
            "" in pair or pair[0] == pair[1] for pair in zip(self.sub_ids, other.sub_ids, strict=True)
        )


class Terms(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Everything that decides which messages a session gets, and their content."""

    party: Counterparty | tuple[Counterparty, Dialect]
    """Release 0.3.0 would pass over a further field, and serve the session wrongly. It stops at this pair."""
    dictionary: str
    """Digest of the dictionary."""
    mapping: int
    schedule: Schedule | None

    @property
    def counterparty(self) -> Counterparty:
        """What the mapping knows of it."""
        return self.party[0] if isinstance(self.party, tuple) else self.party

    @property
    def dialect(self) -> Dialect:
        """Its dialect."""
        return self.party[1] if isinstance(self.party, tuple) else PLAIN

    @property
    def identity(self) -> Identity:
        """What its Logon begins with."""
        one, dialect = self.counterparty, self.dialect
        return Identity((one.version, one.comp_id, one.our_comp_id), (dialect.sub_id, dialect.our_sub_id))

    @property
    def codec(self) -> tuple[str, bool, bool]:
        """What decides the bytes of a message."""
        dialect = self.dialect
        return self.dictionary, dialect.is_utf8, dialect.has_microseconds

    @property
    def recipients(self) -> tuple[tuple[int, Counterparty], ...]:
        """With which versions of the mapping, and for whom, its reports are computed."""
        return self.dialect.originals if self.dialect.copies else ((self.mapping, self.counterparty),)

    def copying(self, others: Iterable[Terms]) -> Terms:
        """Return the terms of a drop copy with those of its originals. It keeps its version of FIX, and its options."""
        own = self.counterparty
        originals = tuple(
            (
                one.mapping,
                replace(
                    one.counterparty, version=own.version, options=one.counterparty.options | own.options
                ),
            )
            for one in others
        )
        return replace(self, party=(own, replace(self.dialect, originals=originals)))

    def reset_after(self, time_ns: int) -> int:
        """Return the time of the next scheduled reset; 0 for none.

        Raises:
            ValueError: `reset_at` is no time.
        """
        at = self.dialect.reset_at
        if self.schedule is None or at == NEVER:
            return 0
        return (Schedule(at, at, self.schedule.zone) if at else self.schedule).end_after(time_ns)
