"""Publishes the marks and commands of a source, and knows its offsets.

Invariant: the log gets a prefix of each batch, and a publisher is never used after a failure. The cluster drops what
follows a refused message, but would admit a later batch, whose mark would then hide the dropped records. The next
publisher takes its offsets from the log.
"""

import contextlib
from collections.abc import Sequence
from typing import Final, Self

import msgspec

from sequencer.client import Positions
from sequencer.connectors.kafka._marks import Fold, Mark, Summary, TopicOffsets, apply_mark
from sequencer.connectors.kafka._obstacles import Obstacle, bad_record
from sequencer.errors import ConfigError, RejectedError, SessionClosedError, SubscriptionEndedError
from sequencer.gateway._settings import group_id
from sequencer.reader import Retry, StopReading
from sequencer.reading import Turn
from sequencer.types import Position

_IDLE_BYTES: Final = 1 << 20
_IDLE_NS: Final = 60 * 10**9
"""Without records, the cursor follows the log after so many bytes, or after this time."""
_TICKETS_MAX: Final = 8
"""A successor may meet the obstacles of several partitions in another order."""


class Publisher:
    """See the module's description; `recover` makes one.

    Attributes:
        offsets: The next offset of each partition.
    """

    def __init__(
        self, turn: Turn, offsets: dict[str, TopicOffsets], tickets: dict[str, int], at: int
    ) -> None:
        self._turn, self.offsets, self._tickets, self._recovered_at = turn, offsets, tickets, at
        self._noted_ns = 0

    @classmethod
    async def recover(cls, turn: Turn) -> Self:
        """Wait until nothing is in flight, and read the offsets from the log.

        Raises:
            StopReading: The reader was no Kafka source so far, or the log behind its cursor cannot be read.
        """
        name = turn.settings.name
        if (summary := Summary.decode(turn.data)) is None:
            raise StopReading(
                f"Another kind of reader has the name {name}. Give this source a name of its own."
            )
        await turn.session.flush()
        end = await turn.store()
        fold = Fold(summary, group_id(name))
        try:
            async with contextlib.aclosing(turn.client.subscribe(_readable(turn))) as frames:
                async for frame in frames:
                    if frame.at >= end:
                        break
                    fold.add(frame)
        except SubscriptionEndedError as error:
            raise StopReading(
                f"The offsets of this source are in the log from position {turn.cursor} on, which it cannot read "
                f"({error.reason}). Give it the stores of the cluster with --store."
            ) from error
        publisher = cls(turn, fold.offsets(), summary.tickets, end)
        publisher._note(end)
        return publisher

    async def publish(self, mark: Mark, commands: Sequence[msgspec.Struct] = ()) -> None:
        """Publish a mark and its commands, and wait until all are committed. A mark that changes nothing is left out.

        Raises:
            Obstacle: A command is invalid, or the cluster refuses it.
        """
        turn, positions, offsets = self._turn, Positions(), apply_mark(self.offsets, mark, len(commands))
        if offsets == self.offsets and not commands:
            if turn.facts.end - turn.cursor > _IDLE_BYTES or turn.facts.now_ns - self._noted_ns > _IDLE_NS:
                self._note(turn.facts.end)
            return
        async with turn.busy:
            try:
                await turn.session.publish_many([mark.encode(), *commands], into=positions)
            except SessionClosedError:
                raise
            except (RejectedError, ConfigError) as error:
                raise _refusal(mark, len(positions) - 1, error) from error
            turn.counts["messages"] += len(commands)
            self.offsets = offsets
            self._note(turn.facts.end)

    async def skip_if_ordered(self, obstacle: Obstacle) -> bool:
        """Go past an obstacle if an order says so, and return whether one has."""
        if self._tickets.get(obstacle.subject) not in self._turn.facts.skips:
            return False
        await self.publish(obstacle.remedy)
        del self._tickets[obstacle.subject]
        self._note(self._turn.cursor)
        return True

    def stop_at(self, obstacle: Obstacle) -> StopReading:
        """Note a ticket for an obstacle, and return the exception that stops the source there."""
        if obstacle.subject not in self._tickets:
            self._tickets = dict(
                [*self._tickets.items(), (obstacle.subject, self._recovered_at)][-_TICKETS_MAX:]
            )
            self._note(self._turn.cursor)
        ticket = self._tickets[obstacle.subject]
        return StopReading(obstacle.advice(self._turn.settings.name, ticket), position=ticket)

    def _note(self, cursor: Position) -> None:
        """Give the turn the offsets as of a position, in front of which no batch is unfinished."""
        turn = self._turn
        summary = Summary((turn.session.id, turn.facts.role_epoch), self.offsets, self._tickets)
        turn.cursor, turn.data = max(turn.cursor, cursor), summary.encode()
        self._noted_ns = turn.facts.now_ns


def _readable(turn: Turn) -> int:
    """Return the cursor, moved over the positions that a restore has left out."""
    cursor = turn.cursor
    for restore in turn.facts.restores:
        if restore.position <= cursor <= restore.start:
            cursor = restore.start
    return cursor


def _refusal(mark: Mark, index: int, error: RejectedError | ConfigError) -> Exception:
    """Return the exception for the refused command with this index; -1 stands for the mark."""
    kind = error.kind if isinstance(error, RejectedError) else ""
    if index < 0:
        return StopReading(
            f"The cluster refuses the marks of this source, which are messages without a schema: {error} Permit its "
            "identity to publish schema 0; lower `batch_size` if they are too large."
        )
    if kind == "unknown_schema":
        # The service may be starting.
        return Retry(f"{error} The source goes on when a service that handles the command has registered.")
    # The text of this refusal may quote a value.
    why = "a value does not match its field" if kind == "invalid_message" else str(error)
    run, offset = [(run, offset) for run in mark.runs for offset in run.offsets][index]
    return bad_record(mark.topics[run.topic], run.partition, offset, f"has a command that is refused: {why}")
