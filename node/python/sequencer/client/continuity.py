"""The one way to follow the log. It polls nothing: `_subscription` and `_blocking_feed` drive it, as does a replica.

Invariant: the reader gets each frame from its position on, once and in order, or an end that says why not. Only a
reader that has asked for a partial log gets past a frame that a node leaves out.
Invariant: the reader gets frames only from a node that has the newest frame which the reader got before, and the anchor
of the state from which it continues.

1. After a lost connection, and for a given anchor, the subscription begins at that frame instead of behind it.
2. If the node sends another frame, or none begins there, the subscription ends with the reason `other_history`.
3. A shorter log proves nothing, because the node may lag. The subscription then follows the end of the log until that
   passes the anchor, or until a frame before the anchor is younger than it: timestamps in one log never fall.
4. A frame that is trimmed, or left out of a partial log, cannot be compared. It counts as present.
5. After the end `trimmed`, `bridge` looks for the missing log in object stores, and `read_stored` returns it. The last
   stored frame is then the one that the nodes must have.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from sequencer import _native
from sequencer._records._anchors import OTHER_HISTORY, Anchor, anchor_at, anchor_before
from sequencer._records._log_piece import LogPiece
from sequencer.client.refusals import (
    CLUSTER_GONE,
    ConnectionErrors,
    NotStoredError,
    UnreadStoreError,
    ended_error,
    no_frame_at,
)
from sequencer.environment import Environment
from sequencer.errors import SequencerError, SubscriptionEndedError
from sequencer.types import Position, Term

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent
    from sequencer.backup import ArchivedLog

_REFUSED: Final = "refused"


class ContinuousSubscription:
    """The subscription of a native client. All events of that client must pass through `check`.

    Args:
        errors: Gets the errors of all connections of the client.
        at, verify, schemas: As `subscribe` of the native client takes them. With `schemas`, the log is partial.
        is_partial: Accept that a node leaves out the frames that the identity may not read.
        outlasts_refusals: Once a node has sent log, keep trying while all nodes refuse the credentials, which may be in
            the middle of a change.
        stores: Returns the log in the object stores; None without stores.

    Attributes:
        position: Position of the next frame; None until a node has named the end of its log.
        is_confirmed: Whether the current node has passed the check, and has begun to send.
        follows_end: Whether the subscription waits at the end of a log that is too short for the check.
        bypassed: Returns the position up to which native code has read without `check`, and without a gap.
    """

    def __init__(
        self,
        native: _native.Client,
        errors: ConnectionErrors,
        *,
        at: str,
        verify: bool = True,
        schemas: Sequence[int] | None = None,
        is_partial: bool = False,
        outlasts_refusals: bool = False,
        stores: Callable[[], ArchivedLog] | None = None,
    ) -> None:
        self._native = native
        self.errors = errors
        self._at = at
        self._verify = verify
        self.schemas = schemas
        self._is_whole = not is_partial and schemas is None
        self._outlasts_refusals = outlasts_refusals
        self._stores, self.has_stores = stores, stores is not None
        self._stored: ArchivedLog | None = None
        self._purpose = "leader" if at == "leader" else "reader"
        self.position: Position | None = None
        self._after: Anchor | None = None
        self._newest: tuple[bytes, Position] = b"", Position(0)
        self._is_newest_proved = True
        self._unproved: list[Anchor] = []
        self._is_open = self._is_replaced = self._has_read = False
        self.is_confirmed = self.follows_end = False
        self.bypassed: Callable[[], int] = lambda: 0

    @property
    def newest(self) -> Anchor | None:
        """The frame with the highest position that the reader has got."""
        frames, at = self._newest
        return anchor_before(frames, at, at + len(frames))

    @property
    def anchor(self) -> Anchor | None:
        """The frame in front of the next one, if it is known."""
        return next((one for one in (self._after, self.newest) if one and one.end == self.position), None)

    def subscribe(self, position: Position | None, after: Anchor | None = None) -> None:
        """Read from a position on, or from the end, if the log has the frame `after`."""
        self.position, self._after, self._is_open, self._stored = position, after, True, None
        self._begin()

    def unsubscribe(self) -> None:
        """Read nothing until the next `subscribe`."""
        self._is_open, self._is_replaced, self._stored = False, True, None
        self._is_newest_proved = self.is_confirmed = self.follows_end = False
        self._native.unsubscribe()

    def note(self, frames: bytes, at: Position) -> None:
        """Note frames that the reader has got from elsewhere; the next `subscribe` looks for the last of them."""
        self.advance(frames, at)
        self._is_newest_proved = False

    def check(self, events: Iterable[NativeEvent]) -> Iterator[NativeEvent]:
        """Yield the events of one poll, without repeated frames, and without those of a replaced subscription.

        Whatever ends the subscription arrives as `subscription_ended`; `error` turns that event into an exception.
        """
        self._is_replaced = False
        for event in events:
            match event:
                case ("frames" | "subscription_ended", *_) if self._is_replaced:
                    pass
                case ("frames", at, term, commit, frames) if self._unproved:
                    yield from self._compare(at, term, commit, frames)
                case ("frames", at, _, _, frames):
                    if at != self.position and (hidden := self._hidden_before(at)) is not None:
                        yield self._end("hidden", hidden)
                        continue
                    self.advance(frames, at)
                    self.is_confirmed = self._is_newest_proved = self._has_read = True
                    yield event
                case ("subscription_ended", reason, position):
                    yield from self._on_ended(event, reason, position)
                case ("connected", _, _, address):
                    self.errors.connected(address)
                    yield event
                case ("disconnected", purpose, address, kind, message):
                    # The native client closes the connection of a subscription that has ended.
                    if purpose == self._purpose and kind != "unneeded":
                        self._on_disconnected()
                    yield event
                    self.errors.note(address, kind, message)
                    if (lasting := self.errors.lasting()) is not None and (
                        lasting.kind in CLUSTER_GONE or not (self._outlasts_refusals and self._has_read)
                    ):
                        self._refusal = lasting
                        yield self._end(_REFUSED, Position(0))
                case _:
                    yield event

    def error(self, reason: str, position: Position) -> SequencerError:
        """Return the exception for the event `subscription_ended` that `check` has just yielded."""
        return self._refusal if reason == _REFUSED else ended_error(self.position, reason, position)

    def forget(self) -> None:
        """Do not look for the frames that were read so far: the reader has kept nothing of them."""
        self._newest = b"", Position(0)

    def advance(self, frames: bytes, at: Position) -> None:
        """Note the newest frames of the reader. `check` does so for the events that pass through it."""
        self.position = Position(at + len(frames))
        end = self._newest[1] + len(self._newest[0])
        if frames:
            self._after = None
        if at > end or (frames and self.position >= end):
            self._newest = frames, at

    # The step from stores to nodes. These methods block, and do not use the native client, so any thread may call them.

    @property
    def reads_store(self) -> bool:
        """Whether the next piece comes from `read_stored`; no event announces it."""
        return self._stored is not None

    def bridge(self, start: Position, begin: Position | None = None) -> bool:
        """Look in the stores for the log up to the start of the nodes' log; return False if none has it.

        Args:
            begin: Where a reader without a state wants to begin, instead of `position`.

        Raises:
            SubscriptionEndedError: As for `ArchivedLog.open`.
        """
        begin, after = (self.position, self.anchor) if begin is None else (begin, None)
        if self._stores is None or begin is None or not (stored := self._stores()).open(begin, start, after):
            return False
        self.position, self._stored = begin, stored
        return True

    def bridge_or_raise(self, end: SequencerError) -> None:
        """Continue in a store if a trim has ended the subscription.

        Raises:
            NotStoredError: The stores have only a later part of the missing log.
            UnreadStoreError: A store cannot be read, or looks wiped.
            SequencerError: As for `bridge`; in all other cases, `end`.
        """
        if not isinstance(end, SubscriptionEndedError) or end.reason != "trimmed":
            raise end
        if self.bridge(end.position):
            return
        if self._stores is None or self.position is None:
            raise end
        text = f"The nodes have trimmed the log at position {self.position}, and a store cannot be read, or is empty."
        unread = UnreadStoreError(text, reason="trimmed", position=end.position)
        try:
            stores = self._stores()
            is_wiped = (first := stores.first(end.position)) is None and stores.looks_wiped()
        except SequencerError as error:
            raise unread from error
        if first is None:
            raise unread if is_wiped else end
        if first <= self.position:
            raise unread
        raise NotStoredError(
            f"The log cannot be read from position {self.position} on (trimmed): the stores and the nodes have it "
            f"without a gap only from {first} on.",
            reason="trimmed",
            position=first,
        )

    def read_stored(self) -> LogPiece | None:
        """Return the next piece from a store. After the last one, return None: the caller subscribes at `position`.

        A piece without frames covers positions that a restore has left out.
        """
        # The libraries for stores load slowly, and few subscriptions need them.
        from sequencer.backup._log_archive import NoFrameError

        try:
            piece = None if self._stored is None else self._stored.read()
        except NoFrameError as error:
            raise no_frame_at(error.position) from None
        if piece is not None:
            if piece.frames:
                self.note(piece.frames, piece.at)
            self.position = piece.end
        return piece

    # Gaps and histories.

    def _hidden_before(self, at: Position) -> Position | None:
        """Return the position of the first frame that the reader would miss if it continued `at`."""
        if not self._is_whole or self.position is None:
            return None
        expected = Position(max(self.position, self.bypassed()))
        return expected if at > expected else None

    def _begin(self) -> None:
        wanted = (None if self._is_newest_proved else self.newest, self._after)
        self._unproved = list(dict.fromkeys(filter(None, wanted)))
        self._ask()

    def _ask(self) -> None:
        self._is_replaced, self.follows_end, self.is_confirmed = True, False, False
        begin = self._unproved[0].at if self._unproved else self.position
        self._native.subscribe(begin, at=self._at, verify=self._verify, schemas=self.schemas)

    # fault: replica-runs-on-in-another-log
    def _on_disconnected(self) -> None:
        # The native client repeats a request by itself, and remembers which nodes it has tried.
        is_asked = bool(self._unproved) and self._unproved[0] == (self.newest or self._after)
        self._is_newest_proved = self.is_confirmed = False
        if self._is_open and not is_asked and (self._newest[0] or self._after):
            self._begin()

    def _compare(self, at: Position, term: Term, commit: Position, frames: bytes) -> Iterator[NativeEvent]:
        anchor, found = self._unproved[0], anchor_at(frames, at, at)
        if self.follows_end:
            if at + len(frames) > anchor.at:
                self._ask()
            elif found is not None and found.time_ns > anchor.time_ns:
                yield self._end(OTHER_HISTORY, anchor.at)
        elif at > anchor.at and self._is_whole:
            yield self._end("hidden", anchor.at)
        elif at == anchor.at and (found != anchor or self._differs_from_newest(anchor, frames)):
            if found is not None:
                yield self._end(OTHER_HISTORY, anchor.at)
        elif at == anchor.at and self._unproved == [anchor] and anchor.end == self.position:
            size = anchor.end - at
            term = _native.decode_frames(frames[:size], at=at, previous_term=term)[0].term
            self._unproved = []
            self.advance(frames, at)
            self.is_confirmed = self._is_newest_proved = self._has_read = True
            yield "frames", anchor.end, term, commit, frames[size:]
        else:
            self._pass()

    def _differs_from_newest(self, anchor: Anchor, frames: bytes) -> bool:
        """Compare the bytes too, where the subscription still has those of the anchor."""
        known, at = self._newest
        return anchor == self.newest and not frames.startswith(known[anchor.at - at :])

    def _on_ended(self, event: NativeEvent, reason: str, position: Position) -> Iterator[NativeEvent]:
        if not self._unproved or reason not in ("trimmed", "no_such_position"):
            self._is_open = self._is_newest_proved = self.is_confirmed = False
            yield event
        elif reason == "trimmed":
            self._pass()
        elif position >= self._unproved[0].at:
            yield self._end(OTHER_HISTORY, self._unproved[0].at)
        else:
            self._is_replaced = self.follows_end = True
            is_chosen = self._at != "any" and not self._at.startswith("near:")
            self._native.subscribe(None, at=self._at if is_chosen else "leader", verify=self._verify)

    def _pass(self) -> None:
        del self._unproved[0]
        self._ask()

    def _end(self, reason: str, position: Position) -> NativeEvent:
        self.unsubscribe()
        return "subscription_ended", reason, position


def stored_log(
    urls: Sequence[str], cluster: str, environment: Environment
) -> Callable[[], ArchivedLog] | None:
    """Return the argument `stores` of a subscription for some URLs."""

    def open_stores() -> ArchivedLog:
        from sequencer.backup import ArchivedLog, LogArchive
        from sequencer.backup._store_race import silent_last
        from sequencer.object_store import ObjectStore

        return ArchivedLog(
            [LogArchive(ObjectStore(url, environment=environment), cluster=cluster) for url in urls],
            silent_last,
        )

    return open_stores if urls else None
