"""Tells the cluster how much of its log each store has, so that the nodes can trim it.

Below cluster version 4, the stores share one hold, and a report names the log that all of them have. The refusals of
the leader show which kind of report it takes. `_share` says which archivers may move or release the shared hold.

Invariant: behind its first report, the hold of a store moves forward only while a cluster can be restored from it.
"""

import logging
from collections import defaultdict
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, Protocol

import msgspec

from sequencer import _native
from sequencer._records._bodies import archived_body, replaced_body, store_body, stored_body
from sequencer.archiving._share import Share
from sequencer.backup import Span
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)
REPORT_BYTES: Final = 16 << 20
"""Amount of log between two reports. Each report is a frame of the log, which is copied, too."""
_RETRY_TURNS: Final = 50
_LEADERLESS_TURNS: Final = 50
_REPEAT_TURNS: Final = 30
"""Turns after which a hold is taken again. That adds no frame, and tells a new leader the archiver's release."""
_BELOW_VERSION_4: Final = frozenset({"not_finalized", "reserved_kind"})
_Reply = dict[str, Any]


class HeldStore(Protocol):
    """A store, as its reports see it."""

    @property
    def name(self) -> str:
        """Name of the store in the log."""

    @property
    def is_failing(self) -> bool:
        """Whether the store takes nothing at the moment."""

    @property
    def is_restorable(self) -> bool:
        """Whether its last check found that a cluster can be restored from it."""

    @property
    def share(self) -> Share:
        """Whether the shared hold stands for the store."""

    @property
    def sees_shared_hold(self) -> bool:
        """Whether the stored log shows that the cluster has a shared hold."""

    def stored_from(self, needed: Position) -> Span | None:
        """Return log that the store has, and that begins at or before a position; None if that is unknown."""


@dataclass
class _Topic:
    """A kind of request, of which one at a time is under way."""

    is_asked: bool = False
    pause_until: int = 0


@dataclass
class _Hold(_Topic):
    needed: Position | None = None
    """Position from which the store holds the log; None until the leader has named it."""
    reported_first: Position | None = None
    repeat_at: int = 0
    is_answered: bool = False


class ArchiveReports:
    """Reports of one archiver.

    Args:
        client: Client with the role `operator` that is used for nothing else.
        report_bytes: Amount of log between two reports of a store.
        takes_over: See `ArchiverSettings`.
    """

    def __init__(
        self, client: _native.Client, *, report_bytes: int = REPORT_BYTES, takes_over: bool = False
    ) -> None:
        self._client = client
        self._report_bytes = report_bytes
        self._turns = 0
        self._asked: dict[int, tuple[_Topic, Callable[[_Reply], None]]] = {}
        self._sent: dict[int, Callable[[_Reply], None]] = {}
        self._has_names = True
        self._holds = defaultdict[str, _Hold](_Hold)
        self._shared = _Hold()
        self._owns_shared = takes_over
        """Whether this archiver may move or release the shared hold."""
        self._is_shared_released = False
        self._closing = _Topic()
        self._closed_for = set[Hashable]()
        """Replacements for which the cluster was closed. It may have been opened since, and replaced by another."""
        self._has_warned = self._has_explained = False

    def has_asked(self, store: str) -> bool:
        """Return whether a store has its hold, or cannot get one. Without a leader, a follower has log to rescue."""
        hold = self._holds[store] if self._has_names else self._shared
        return hold.is_answered or self._has_warned or self._turns > _LEADERLESS_TURNS

    def send(self, body: bytes, on_reply: Callable[[_Reply], None]) -> None:
        """Send a `cluster_version` command for another part of the archiver. A later `turn` passes on the reply."""
        self._sent[self._client.command(FrameKind.CLUSTER_VERSION, body)] = on_reply

    def trim(self, floor: Position, on_done: Callable[[], None]) -> None:
        """Request a trim once. After a failure, the leader names that log again."""
        tag = self._client.command(
            FrameKind.TRIM_FLOOR, _native.encode_body(FrameKind.TRIM_FLOOR, floor=floor)
        )
        self._sent[tag] = lambda reply: on_done() if reply.get("outcome") else None

    def turn(
        self,
        position: Position,
        wait_s: float,
        *,
        replaced_by: Hashable | None = None,
        stores: Sequence[HeldStore] = (),
        is_unfenced: bool = False,
    ) -> None:
        """Send the reports that are due, and process answers for at most `wait_s`.

        Args:
            position: All stores have the log up to here.
            wait_s: Longest time.
            replaced_by: Names the cluster that replaces this one. Each new value closes this one.
            stores: From cluster version 4 on, these report instead of `position`.
            is_unfenced: Whether the cluster is known to be open. Only then may a store report that it is empty.
        """
        self._turns += 1
        if replaced_by is None:
            self._closed_for.clear()
        elif replaced_by not in self._closed_for:
            self._ask(
                self._closing, FrameKind.RETENTION, replaced_body(), partial(self._on_closed, replaced_by)
            )
        self._owns_shared = self._owns_shared or not stores or any(one.share.is_noted for one in stores)
        if stores and self._has_names:
            self._report_stores(stores, is_unfenced=is_unfenced)
        else:
            for store in stores:
                store.share.is_granted = self._owns_shared
            # A report of position 0 moves no hold, but takes one if there is none.
            self._report_shared(position if self._owns_shared else Position(0))
        if any(one.sees_shared_hold for one in stores) if self._has_names else self._shared.is_answered:
            self._explain_shared(stores)
        for event in self._client.poll(wait_s):
            match event:
                case ("answer", tag, answer) if tag in self._asked:
                    self._note(*self._asked.pop(tag), msgspec.json.decode(answer, type=_Reply))
                case ("answer_lost", tag) if tag in self._asked:
                    self._asked.pop(tag)[0].is_asked = False
                case ("answer", tag, answer) if tag in self._sent:
                    self._sent.pop(tag)(msgspec.json.decode(answer, type=_Reply))
                case ("answer_lost", tag) if tag in self._sent:
                    self._sent.pop(tag)({"is_retryable": True})
                case ("disconnected", _, _, "not_authorized" as kind, message):
                    self._warn(f"{message} ({kind})")
                case ("disconnected", _, _, "wrong_cluster" | "restored" | "unsupported_version", _):
                    # The readers of the log get the same refusal, and end the process.
                    self._has_warned = True
                case _:
                    pass

    def _report_stores(self, stores: Sequence[HeldStore], *, is_unfenced: bool) -> None:
        kind = FrameKind.CLUSTER_VERSION
        for store in stores:
            hold = self._holds[store.name]
            # A store that fails does not take its hold again, so that an administrator can release it.
            if hold.needed is None or (self._turns >= hold.repeat_at and not store.is_failing):
                self._ask(hold, kind, store_body("store_added", store.name), partial(self._on_added, hold))
            elif (span := store.stored_from(hold.needed)) is not None and not store.is_failing:
                is_new = span.first != hold.reported_first and span.end != hold.needed
                # A fence takes a store without log for a new one, which cannot have lost a replacement.
                is_allowed = is_unfenced or span.first < span.end
                # A first report cannot wait for a check, for the same reason.
                is_allowed &= store.is_restorable or not span.first < hold.needed < span.end
                if is_allowed and (is_new or span.end - hold.needed >= self._report_bytes):
                    self._ask(
                        hold, kind, stored_body(store.name, *span), partial(self._on_stored, hold, span)
                    )
        have_holds = all(self._holds[one.name].needed is not None for one in stores)
        if have_holds and self._owns_shared and not self._is_shared_released:
            self._ask(self._shared, kind, store_body("store_released", ""), self._on_shared_released)

    def _report_shared(self, position: Position) -> None:
        hold = self._shared
        if hold.needed is not None and position < hold.needed + self._report_bytes:
            if self._turns < hold.repeat_at:
                return
            position = hold.needed
        self._ask(hold, FrameKind.RETENTION, archived_body(position), partial(self._on_archived, position))

    def _ask(self, topic: _Topic, kind: FrameKind, body: bytes, on_done: Callable[[_Reply], None]) -> None:
        if not topic.is_asked and self._turns >= topic.pause_until:
            topic.is_asked = True
            self._asked[self._client.command(kind, body)] = topic, on_done

    def _note(self, topic: _Topic, on_done: Callable[[_Reply], None], reply: _Reply) -> None:
        topic.is_asked, refusal = False, reply.get("refusal")
        if refusal is None:
            on_done(reply)
        elif refusal in _BELOW_VERSION_4 and topic is not self._shared and isinstance(topic, _Hold):
            self._has_names = False
        elif refusal == "store_gap" and isinstance(topic, _Hold):
            topic.needed = Position(reply["facts"]["needed"])
        else:
            self._has_names = self._has_names or refusal == "store_unnamed"
            topic.pause_until = self._turns + (
                1 if refusal in {"not_leader", "store_unnamed"} else _RETRY_TURNS
            )
            if not reply.get("is_retryable") and refusal != "store_unnamed":
                self._warn(str(reply.get("message")))

    def _on_closed(self, replaced_by: Hashable, _reply: _Reply) -> None:
        self._closed_for.add(replaced_by)
        _LOG.error("another cluster replaces this one, which refuses all messages from now on")

    def _on_added(self, hold: _Hold, reply: _Reply) -> None:
        # For a new hold, only the answer to a repeat names the position.
        hold.is_answered, hold.needed = True, reply.get("last")
        hold.repeat_at = self._turns + _REPEAT_TURNS
        if reply["outcome"] == "admitted":
            hold.reported_first = None

    def _on_stored(self, hold: _Hold, span: Span, _reply: _Reply) -> None:
        # A hold that moves back stops at the trim floor, which only the leader knows.
        is_forward = hold.needed is not None and hold.needed <= span.end
        hold.reported_first, hold.needed = span.first, span.end if is_forward else None

    def _on_shared_released(self, _reply: _Reply) -> None:
        self._is_shared_released = True

    def _on_archived(self, position: Position, reply: _Reply) -> None:
        hold = self._shared
        self._owns_shared = self._owns_shared or reply["outcome"] == "admitted"
        hold.is_answered, hold.needed, hold.repeat_at = True, position, self._turns + _REPEAT_TURNS

    def _explain_shared(self, stores: Sequence[HeldStore]) -> None:
        """Say once that the shared hold stays where it is."""
        if (
            not self._owns_shared
            and not self._has_explained
            and all(one.share.is_noted is False for one in stores)
        ):
            self._has_explained = True
            facts = {"next": "if those are no longer used, restart this archiver with --take-over"}
            _LOG.warning("the nodes keep the log for earlier stores", extra={"facts": facts})

    def _warn(self, why: str) -> None:
        if not self._has_warned:
            self._has_warned = True
            facts = {"why": why, "next": "use credentials with the role operator"}
            _LOG.warning("the nodes are not told what is stored", extra={"facts": facts})
