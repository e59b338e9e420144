"""Keeps a subscription on one history of the log.

Invariant: the reader gets frames only from a node that has the newest frame which the reader got before, and the anchor
of the state from which it continues.

1. After a lost connection, and for a given anchor, the subscription begins at that frame instead of behind it.
2. If the node sends another frame, or none begins there, the subscription ends with the reason `other_history`.
3. A shorter log proves nothing, because the node may lag. The subscription then follows the end of the log until that
   passes the anchor, or until a frame before the anchor is younger than it: timestamps in one log never fall.
4. A frame that is trimmed, hidden from the identity or left out by a filter cannot be compared. It counts as present.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from sequencer import _native
from sequencer._anchors import OTHER_HISTORY, Anchor, anchor_at, anchor_before
from sequencer.types import Position, Term

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent


class ContinuousSubscription:
    """The subscription of a native client. All events of that client must pass through `check`.

    Args:
        at, verify, schemas: As `subscribe` of the native client takes them.

    Attributes:
        is_confirmed: Whether the current node has passed the check, and has begun to send.
        missing: The anchor that has ended the subscription.
    """

    def __init__(
        self, native: _native.Client, *, at: str, verify: bool = True, schemas: Sequence[int] | None = None
    ) -> None:
        self._native = native
        self._at = at
        self._verify = verify
        self._schemas = schemas
        self._purpose = "leader" if at == "leader" else "reader"
        self._position: Position | None = None
        self._after: Anchor | None = None
        self._newest: tuple[bytes, Position] = b"", Position(0)
        self._is_newest_proved = True
        self._unproved: list[Anchor] = []
        self._is_open = self._is_replaced = self._follows_end = False
        self.is_confirmed = False
        self.missing: Anchor | None = None

    @property
    def newest(self) -> Anchor | None:
        """The frame with the highest position that the reader has got."""
        frames, at = self._newest
        return anchor_before(frames, at, at + len(frames))

    @property
    def anchor(self) -> Anchor | None:
        """The frame in front of the next one, if it is known."""
        return next((one for one in (self._after, self.newest) if one and one.end == self._position), None)

    def subscribe(self, position: Position | None, after: Anchor | None = None) -> None:
        """Read from a position on, or from the end, if the log has the frame `after`."""
        self._position, self._after, self._is_open = position, after, True
        self._begin()

    def unsubscribe(self) -> None:
        """Read nothing until the next `subscribe`."""
        self._is_open, self._is_replaced, self.is_confirmed = False, True, False
        self._is_newest_proved = False
        self._native.unsubscribe()

    def note(self, frames: bytes, at: Position) -> None:
        """Note frames that the reader has got from elsewhere; the next `subscribe` looks for the last of them."""
        self.advance(frames, at)
        self._is_newest_proved = False

    def check(self, events: "Iterable[NativeEvent]") -> "Iterator[NativeEvent]":
        """Yield the events of one poll, without repeated frames, and without those of a replaced subscription."""
        self._is_replaced = False
        for event in events:
            match event:
                case ("frames" | "subscription_ended", *_) if self._is_replaced:
                    pass
                case ("frames", at, _, _, frames) if not self._unproved:
                    self.advance(frames, at)
                    self.is_confirmed = self._is_newest_proved = True
                    yield event
                case ("frames", at, term, commit, frames):
                    yield from self._compare(at, term, commit, frames)
                case ("subscription_ended", reason, position):
                    yield from self._on_ended(event, reason, position)
                # The native client closes the connection of a subscription that has ended.
                case ("disconnected", self._purpose, _, kind, _) if kind != "unneeded":
                    self._on_disconnected()
                    yield event
                case _:
                    yield event

    def advance(self, frames: bytes, at: Position) -> None:
        """Note the newest frames of the reader. `check` does so for the events that pass through it."""
        self._position = Position(at + len(frames))
        end = self._newest[1] + len(self._newest[0])
        if frames:
            self._after = None
        if at > end or (frames and self._position >= end):
            self._newest = frames, at

    def _begin(self) -> None:
        wanted = (None if self._is_newest_proved else self.newest, self._after)
        self._unproved = list(dict.fromkeys(filter(None, wanted)))
        self._ask()

    def _ask(self) -> None:
        self._is_replaced, self._follows_end, self.is_confirmed = True, False, False
        begin = self._unproved[0].at if self._unproved else self._position
        self._native.subscribe(begin, at=self._at, verify=self._verify, schemas=self._schemas)

    def _on_disconnected(self) -> None:
        # The native client repeats a request by itself, and remembers which nodes it has tried.
        is_asked = bool(self._unproved) and self._unproved[0] == (self.newest or self._after)
        self._is_newest_proved = self.is_confirmed = False
        if self._is_open and not is_asked and (self._newest[0] or self._after):
            self._begin()

    def _compare(self, at: Position, term: Term, commit: Position, frames: bytes) -> "Iterator[NativeEvent]":
        anchor, found = self._unproved[0], anchor_at(frames, at, at)
        if self._follows_end:
            if at + len(frames) > anchor.at:
                self._ask()
            elif found is not None and found.time_ns > anchor.time_ns:
                yield self._fail()
        elif at == anchor.at and found != anchor:
            if found is not None:
                yield self._fail()
        elif at == anchor.at and self._unproved == [anchor] and anchor.end == self._position:
            size = anchor.end - at
            term = _native.decode_frames(frames[:size], at=at, previous_term=term)[0].term
            self._unproved = []
            self.advance(frames, at)
            self.is_confirmed = self._is_newest_proved = True
            yield "frames", anchor.end, term, commit, frames[size:]
        else:
            self._pass()

    def _on_ended(self, event: "NativeEvent", reason: str, position: Position) -> "Iterator[NativeEvent]":
        if not self._unproved or reason not in ("trimmed", "no_such_position"):
            self._is_open = self._is_newest_proved = self.is_confirmed = False
            yield event
        elif reason == "trimmed":
            self._pass()
        elif position >= self._unproved[0].at:
            yield self._fail()
        else:
            self._is_replaced = self._follows_end = True
            is_chosen = self._at != "any" and not self._at.startswith("near:")
            self._native.subscribe(None, at=self._at if is_chosen else "leader", verify=self._verify)

    def _pass(self) -> None:
        del self._unproved[0]
        self._ask()

    def _fail(self) -> "NativeEvent":
        missing = self.missing = self._unproved[0]
        self.unsubscribe()
        return "subscription_ended", OTHER_HISTORY, missing.at
