"""The reasons for which a source stops until a person decides. Nothing here does I/O."""

import hashlib
import zlib
from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from sequencer._problems import Problem, Step
from sequencer._records._reader_records import Way
from sequencer.connectors.kafka._marks import Mark, Offsets, Run, TopicOffsets

MOVE: Final = "move "
"""Beginning of the subject of each move."""
_SHOWN_MAX: Final = 4


class Place(NamedTuple):
    """Where a record is. `topic` is a name and an id."""

    topic: tuple[str, str]
    partition: int
    offset: int

    @property
    def subject(self) -> str:
        """The subject of its ticket."""
        return f"record {self.topic[1]} {self.partition} {self.offset}"

    def __str__(self) -> str:
        return f"record at offset {self.offset} of topic {self.topic[0]}, partition {self.partition},"


def is_passed(subject: str, offsets: Offsets) -> bool:
    """Return whether a subject is that of a record in front of these offsets."""
    match subject.split():
        case "record", topic_id, partition, offset:
            ends = next((one.next for one in offsets.values() if one.id == topic_id), [])
            return int(partition) < len(ends) and int(offset) < ends[int(partition)]
    return False


class Move(NamedTuple):
    """A way into another topic of the same name, for `sequencer reader move`."""

    topic: str
    way: Way
    remedy: Mark
    is_advised: bool


class Obstacle(Exception):
    """A source cannot go on without losing something.

    Attributes:
        subject: The same whenever the source meets this obstacle again.
        sentence: What is wrong. It enters the log, so it contains nothing of a record but its place.
        retry: When `sequencer reader retry` helps.
        skip: What `sequencer reader skip` does.
        remedy: The mark that does so.
        first: Steps that a retry needs, which continue its sentence.
        moves: Further remedies, by subjects of their own.
        given: Fingerprints of the `first_offsets` that are out of date after any remedy.
        may_pass: Whether another attempt may succeed without a change.
    """

    def __init__(
        self,
        subject: str,
        sentence: str,
        *first: Step,
        retry: str,
        skip: str,
        remedy: Mark,
        moves: Mapping[str, Move] | None = None,
        given: Sequence[int] = (),
        may_pass: bool = False,
    ) -> None:
        super().__init__(sentence)
        self.subject, self.sentence, self.first = subject, sentence, first
        self.retry, self.skip, self.remedy = retry, skip, remedy
        self.moves, self.given, self.may_pass = moves or {}, given, may_pass

    def as_problem(self, name: str, ticket: int) -> Problem:
        """Return the problem of the reader `name`."""
        retry = Step(f"Run {{command}} {self.retry},", "reader retry", (name,))
        skip = Step(f"or {{command}} to {self.skip}.", "reader skip", (name, str(ticket)))
        moves = [
            Step(
                "If it is a copy with the same offsets", "reader move", (name, one.topic, "--offsets", "kept")
            )
            if one.way is Way.KEPT
            else Step("To go on at `first_offsets`", "reader move", (name, one.topic, "--offsets", "given"))
            for one in self.moves.values()
            if one.is_advised
        ]
        return Problem(
            "source_blocked", self.sentence, {"subject": self.subject}, (*moves, retry, *self.first, skip)
        )


def bad_record(place: Place, why: str, *, may_pass: bool = False) -> Obstacle:
    """Return the obstacle for a record without a valid command."""
    return Obstacle(
        place.subject,
        f"The {place} {why[:400].rstrip('.')}.",
        retry="once the cause is gone",
        skip="leave out this record",
        remedy=Mark([place.topic], [Run(0, place.partition, [], place.offset + 1)]),
        may_pass=may_pass,
    )


def move_subject(topic: str, way: Way) -> str:
    """Return the beginning of the subject of a move."""
    return f"{MOVE}{topic} {way} "


def fingerprint(topic: str, given: list[int]) -> int:
    """Return the number by which a source recognises the `first_offsets` of a topic."""
    return zlib.crc32(repr((topic, given)).encode())


def reuses_offsets(subject: str, used: Collection[int]) -> bool:
    """Return whether the move with this subject goes to `first_offsets` that were meant for an earlier one."""
    _, _, way, *_, last = subject.split()
    return way == Way.GIVEN and last in map(str, used)


def why_unfit(offsets: Sequence[int], earliest: Sequence[int], latest: Sequence[int]) -> str:
    """Return why a topic cannot be read from these offsets; empty if it can."""
    if len(offsets) != len(earliest):
        return f"they are for {len(offsets)} partitions, and the topic has {len(earliest)}"
    for partition, (offset, low, high) in enumerate(zip(offsets, earliest, latest, strict=True)):
        if not low <= offset <= high:
            return f"partition {partition} reaches from {low} to {high}, which excludes {offset}"
    return ""


def recreated(
    name: str,
    topic_id: str,
    earliest: Sequence[int],
    latest: Sequence[int],
    *,
    known: TopicOffsets,
    given: list[int] | None,
    used: Collection[int] = (),
) -> Obstacle:
    """Return the obstacle for a topic with another id than the known one.

    Invariant: the subject of a move names both topics and all offsets, so its order applies to no other move.
    """
    ways: dict[Way, list[int] | None] = {
        Way.KEPT: known.next + [0] * (len(earliest) - len(known.next)),
        Way.GIVEN: given,
    }
    moves, notes = {}, []
    for way, offsets in ways.items():
        if offsets is None:
            notes.append("For other offsets, set `first_offsets`.")
        elif why := why_unfit(offsets, earliest, latest):
            notes.append(f"The {way} offsets do not fit: {why}.")
        else:
            shown = ", ".join(map(str, offsets[:_SHOWN_MAX])) + " and more" * (len(offsets) > _SHOWN_MAX)
            digest = hashlib.sha256(repr((known.id, known.next, topic_id, offsets)).encode()).hexdigest()[:16]
            subject = f"{move_subject(name, way)}{digest} {fingerprint(name, offsets)}"
            if is_old := reuses_offsets(subject, used):
                notes.append("`first_offsets` is from an earlier start or move: set it anew for this one.")
            else:
                notes.append(f"The {way} offsets are {shown}.")
            moves[subject] = Move(name, way, begin_at({name: TopicOffsets(topic_id, offsets)}), not is_old)
    return Obstacle(
        f"topic {topic_id}",
        f"Topic {name} is not the one that this source has read: it was deleted and created again, or `brokers` names "
        "another Kafka cluster. Unread records of the old topic may be lost, and the new one may repeat old records. "
        + " ".join(notes),
        moves=moves,
        given=() if given is None else (fingerprint(name, given),),
        retry="to look again",
        skip="read the new topic from its beginning",
        remedy=begin_at({name: TopicOffsets(topic_id, list(earliest))}),
    )


def missing_offsets(
    name: str, known: TopicOffsets, earliest: Sequence[int], latest: Sequence[int]
) -> Obstacle | None:
    """Return the obstacle for the partitions of a topic that lack their next offset; None if there is none.

    Args:
        latest: For a partition that has lost records, the first offset that it has given to another record since.
    """
    wanted = [*known.next, *[0] * len(earliest)][: len(earliest)]
    nearest = [
        min(max(offset, low), high) for offset, low, high in zip(wanted, earliest, latest, strict=True)
    ]
    if not (wrong := [partition for partition, offset in enumerate(wanted) if offset != nearest[partition]]):
        return None
    first = wrong[0]
    skip = "go on at the nearest offsets that it has"
    if wanted[first] < nearest[first]:
        what = f"Kafka has deleted offsets {wanted[first]} to {nearest[first] - 1}, which this source has not read,"
    else:
        what = f"Kafka has lost offsets {nearest[first]} to {wanted[first] - 1}, which this source has read,"
        skip = "read the records that take their place"
    others = f" Partitions with such a gap: {len(wrong)}." if len(wrong) > 1 else ""
    return Obstacle(
        f"gap {known.id} {first} {wanted[first]}",
        f"{what} in topic {name}, partition {first}.{others}",
        retry="if Kafka has them again",
        skip=skip,
        remedy=Mark([(name, known.id)], [Run(0, partition, [], nearest[partition]) for partition in wrong]),
    )


def shared(beginnings: Mark, given: Mapping[str, int], why: str, *first: Step, retry: str) -> Obstacle:
    """Return the obstacle for new topics of a source, if another source has read one of them."""
    return Obstacle(
        shared_subject(beginnings),
        f"{why}, so this source could publish the same commands a second time.",
        *first,
        retry=retry,
        skip="begin where `begin` says, which repeats (earliest) or leaves out (latest) records",
        remedy=beginnings,
        given=list(given.values()),
    )


def shared_subject(beginnings: Mark) -> str:
    """Return the subject of that obstacle."""
    return f"shared {beginnings.topics[0][1]}"


def begin_at(offsets: Offsets) -> Mark:
    """Return the mark that sets all offsets of these topics."""
    runs = [
        Run(index, partition, [], offset, topic.epochs.get(partition, -1))
        for index, topic in enumerate(offsets.values())
        for partition, offset in enumerate(topic.next)
    ]
    return Mark([(name, topic.id) for name, topic in offsets.items()], runs)
