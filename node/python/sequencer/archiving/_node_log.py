"""Reads spans of the committed log from the nodes, for comparisons and repairs."""

from collections.abc import Iterator
from typing import Final

from sequencer import _native
from sequencer.backup import LogPiece
from sequencer.client.refusals import ConnectionErrors
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import UnavailableError
from sequencer.types import Position

_WAIT_S: Final = 5.0


class NodeLog:
    """The log as the leader has it. All methods block, and use the subscription of the client.

    Args:
        addresses: Addresses of the nodes, for error messages.
    """

    def __init__(
        self, client: _native.Client, addresses: list[str], *, environment: Environment = SYSTEM
    ) -> None:
        self._client = client
        self._errors = ConnectionErrors(addresses)
        self._clock = environment.clock.monotonic

    def commit(self) -> Position:
        """Return the end of the committed log.

        Raises:
            UnavailableError: No leader answers.
        """
        return next(self._follow(None))[1]

    def read(self, first: Position, end: Position) -> Iterator[LogPiece]:
        """Yield the log between two positions, as far as it is committed and not trimmed.

        If no frame begins at `first`, nothing is yielded.

        Raises:
            UnavailableError: No leader answers.
        """
        for piece, commit in self._follow(first):
            if piece.frames and piece.at < end:
                yield piece._replace(frames=piece.frames[: end - piece.at], end=min(piece.end, end))
            if piece.end >= min(end, commit):
                return

    def _follow(self, first: Position | None) -> Iterator[tuple[LogPiece, Position]]:
        self._client.subscribe(first, at="leader")
        has_read, until_s = False, self._clock() + _WAIT_S
        try:
            while (left_s := until_s - self._clock()) > 0:
                for event in self._client.poll(left_s):
                    match event:
                        case ("frames", at, term, commit, frames):
                            yield LogPiece(at, term, frames, Position(at + len(frames))), commit
                            has_read, until_s = True, self._clock() + _WAIT_S
                        case ("subscription_ended", "trimmed", start) if not has_read:
                            self._client.subscribe(start, at="leader")
                        case ("subscription_ended", _, _) if first is not None:
                            return
                        case ("connected", _, _, address):
                            self._errors.connected(address)
                        case ("disconnected", _, address, kind, message):
                            self._errors.note(address, kind, message)
                        case _:
                            pass
        finally:
            self._client.unsubscribe()
        raise UnavailableError(f"No leader sends the log: {self._errors.describe()}.", retry_after_s=1.0)
