"""Publishes the marks and commands of a source, and knows its offsets.

Invariant: the log gets a prefix of each batch, and a publisher is never used after a batch has failed. The cluster
drops what follows a refused message, but would admit a later batch, whose mark would then hide the dropped records. The
next publisher takes its offsets from the log.
"""

from collections.abc import Mapping, Sequence
from typing import Final, Self

import msgspec

from sequencer._problems import Step
from sequencer.client import Positions
from sequencer.client.messages import encoding_of
from sequencer.connectors.kafka._history import find_sources, read_offsets
from sequencer.connectors.kafka._marks import Mark, Offsets, Summary, TopicOffsets, apply_mark
from sequencer.connectors.kafka._obstacles import (
    MOVE,
    Obstacle,
    Place,
    bad_record,
    begin_at,
    is_passed,
    shared,
    shared_subject,
)
from sequencer.errors import ConfigError, RejectedError, SessionClosedError
from sequencer.reader import Retry, StopReading
from sequencer.reading import Turn
from sequencer.types import Position

_IDLE_BYTES: Final = 1 << 20
_IDLE_NS: Final = 60 * 10**9
"""Without records, the cursor follows the log after so many bytes, or after this time."""
_TICKETS_MAX: Final = 8
"""A successor may meet the obstacles of several partitions in another order."""
_USED_SPARE: Final = 16
"""A summary keeps so many fingerprints, and two more for each topic."""


class Unregistered(Retry):
    """The cluster does not know the schema of a command yet. The service may be starting."""

    def __init__(self, refusal: Exception, command: msgspec.Struct, turn: Turn) -> None:
        super().__init__(
            f"{refusal} The source goes on when a service that handles the command has registered."
        )
        self._schema, self._turn, self._ordered = encoding_of(type(command))[:2], turn, turn.facts.ordered

    async def lasts(self, turn: Turn) -> bool:
        """Ask the leader, since each attempt to publish leaves a mark in the log. An order asks for an attempt."""
        if turn is not self._turn or turn.facts.ordered != self._ordered:
            return False
        # Each page lists all schemas.
        (schema, version), page = self._schema, await turn.client._facts().lookup("inputs", "0")
        return page is not None and not any(row[0] == schema and row[1] >= version for row in page["schemas"])


class Publisher:
    """See the module's description; `recover` makes one.

    Attributes:
        offsets: The next offset of each partition.
        used: As in `Summary`.
    """

    def __init__(self, turn: Turn, offsets: dict[str, TopicOffsets], summary: Summary, at: int) -> None:
        self._turn, self.offsets, self._tickets, self._recovered_at = turn, offsets, summary.tickets, at
        self.used = summary.used
        self._noted_ns, self._is_sound = 0, True
        self._claims: list[str] = []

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
        publisher = cls(turn, await read_offsets(turn, name, summary, turn.cursor, end), summary, end)
        publisher._note(end)
        return publisher

    def can_continue(self, turn: Turn) -> bool:
        """Return whether it belongs to this turn, and each of its batches was committed whole."""
        return self._turn is turn and self._is_sound

    async def begin(self, new: Offsets, given: Mapping[str, int]) -> None:
        """Begin new topics at the given offsets, or at a deleted source's offsets if an administrator orders that.

        The claim enters the log before the search. So the later of two new sources finds the other. Inherited
        offsets keep the id of their topic, so a mirror still needs a move. `given` has fingerprints for `used`.

        Raises:
            Obstacle: Another source has read one of the topics.
        """
        turn, mark = self._turn, begin_at(new)
        self._claims = [topic.id for topic in new.values()]
        self._note(turn.cursor)
        inherited: dict[str, TopicOffsets] = {}
        used: list[int] = []
        why = ""
        for other in await find_sources(turn, new, await turn.store()):
            named = {
                topic: f"topic {topic}"
                if is_same
                else f"another topic named {topic}, of which this one may be a copy"
                for topic, is_same in other.topics.items()
            }
            if not other.deleted_at:
                raise shared(
                    mark,
                    given,
                    f"The source {other.name} already reads {min(named.values())}",
                    Step(
                        "once you have stopped that source and run {command},", "reader delete", (other.name,)
                    ),
                    retry=f"to continue at the offsets of {other.name}",
                )
            offsets = await read_offsets(turn, other.name, other.summary, other.cursor, other.deleted_at)
            used += other.summary.used
            for topic in named.keys() & offsets.keys():
                inherited[topic], why = (
                    offsets[topic],
                    f"The deleted source {other.name} has read {named[topic]}",
                )
        ticket = self._tickets.get(shared_subject(mark))
        if ticket is not None and not inherited:
            why = f"Another source was found for topic {', '.join(new)[:300]}, but the nodes no longer have its offsets"
            raise shared(mark, given, why, retry="to look again")
        if inherited and (ticket is None or ticket > turn.facts.ordered or ticket in turn.facts.skips):
            raise shared(mark, given, why, retry="to continue at its offsets")
        # The offsets that were given for a mirror are still to be used, by its move.
        used += [one for topic, one in given.items() if inherited.get(topic, new[topic]).id == new[topic].id]
        await self._use(used)
        await self.publish(begin_at({**new, **inherited}))
        self._tickets.pop(shared_subject(mark), None)
        self._claims = []
        self._note(turn.cursor)

    async def publish(self, mark: Mark, commands: Sequence[msgspec.Struct] = ()) -> None:
        """Publish a mark and its commands, and wait until all are committed. A mark that changes nothing is left out.

        Raises:
            Obstacle: A command is invalid, or the cluster refuses it.
            Unregistered: See there.
        """
        turn, positions, offsets = self._turn, Positions(), apply_mark(self.offsets, mark, len(commands))
        if offsets == self.offsets and not commands:
            if turn.facts.end - turn.cursor > _IDLE_BYTES or turn.facts.now_ns - self._noted_ns > _IDLE_NS:
                self._note(turn.facts.end)
            return
        async with turn.busy:
            self._is_sound = False
            try:
                await turn.session.publish_many([mark.encode(), *commands], into=positions)
            except SessionClosedError:
                raise
            except (RejectedError, ConfigError) as error:
                index = len(positions) - 1
                if index >= 0 and isinstance(error, RejectedError) and error.kind == "unknown_schema":
                    raise Unregistered(error, commands[index], turn) from error
                raise _refusal(mark, index, error) from error
            turn.counts["messages"] += len(commands)
            self.offsets, self._is_sound = offsets, True
            self._tickets = {key: one for key, one in self._tickets.items() if not is_passed(key, offsets)}
            self._note(turn.facts.end)

    async def skip_if_ordered(self, obstacle: Obstacle) -> bool:
        """Go past an obstacle if an order says so, and return whether one has. Of several orders, the newest counts."""
        remedies = {obstacle.subject: obstacle.remedy} | {
            key: one.remedy for key, one in obstacle.moves.items()
        }
        offered = {self._tickets[key]: remedy for key, remedy in remedies.items() if key in self._tickets}
        if not (ordered := [offered[ticket] for ticket in self._turn.facts.skips if ticket in offered]):
            return False
        await self._use(obstacle.given)
        await self.publish(ordered[-1])
        self._tickets = {key: ticket for key, ticket in self._tickets.items() if key not in remedies}
        self._note(self._turn.cursor)
        return True

    def stop_at(self, obstacle: Obstacle) -> StopReading:
        """Note a ticket for each remedy of an obstacle, and return the exception that stops the source there."""
        # The positions behind the first lie inside the same cursor record, so no other ticket has them.
        own = {
            key: self._tickets.get(key, self._recovered_at + index)
            for index, key in enumerate((obstacle.subject, *obstacle.moves))
        }
        self._keep(own)
        ticket = own[obstacle.subject]
        return obstacle.as_problem(self._turn.settings.name, ticket).error(StopReading, position=ticket)

    async def ticket_for(self, place: Place) -> int:
        """Note and return the ticket of a record that the source will try again."""
        ticket = self._tickets.get(place.subject) or await self._turn.store()
        self._keep({place.subject: ticket})
        return ticket

    def skipped(self) -> set[str]:
        """Return the subjects for which a skip is ordered."""
        return {key for key, ticket in self._tickets.items() if ticket in self._turn.facts.skips}

    def _keep(self, own: dict[str, int]) -> None:
        others = [one for one in self._tickets.items() if one[0] not in own and not one[0].startswith(MOVE)]
        self._tickets = dict([*others, *own.items()][-_TICKETS_MAX:])
        self._note(self._turn.cursor)

    async def _use(self, given: Sequence[int]) -> None:
        """Store fingerprints. They precede their mark, so no prefix of the log has the mark without them."""
        if given:
            room = _USED_SPARE + 2 * max(len(self.offsets) + len(self._claims), len(given) // 2)
            self.used = [*(one for one in self.used if one not in given), *dict.fromkeys(given)][-room:]
            self._note(self._turn.cursor)
            await self._turn.store()

    def _note(self, cursor: Position) -> None:
        """Give the turn the offsets as of a position, in front of which no batch is unfinished."""
        turn = self._turn
        summary = Summary(
            (turn.session.id, turn.facts.role_epoch), self.offsets, self._tickets, self._claims, self.used
        )
        turn.cursor, turn.data = max(turn.cursor, cursor), summary.encode()
        self._noted_ns = turn.facts.now_ns


def _refusal(mark: Mark, index: int, error: RejectedError | ConfigError) -> Exception:
    """Return the exception for the refused command with this index; -1 stands for the mark."""
    kind = error.kind if isinstance(error, RejectedError) else ""
    if index < 0:
        return StopReading(
            f"The cluster refuses the marks of this source, which are messages without a schema: "
            f"{str(error).rstrip('.')}. Permit its identity to publish schema 0; lower `batch_size` "
            "if they are too large."
        )
    # The text of this refusal may quote a value.
    why = "a value does not match its field" if kind == "invalid_message" else str(error)
    run, offset = [(run, offset) for run in mark.runs for offset in run.offsets][index]
    return bad_record(
        Place(mark.topics[run.topic], run.partition, offset), f"has a command that is refused: {why}"
    )
