"""Base class of readers that turn Kafka's records into commands."""

import asyncio
import contextlib
import inspect
from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, ClassVar

import msgspec

from sequencer.connectors.kafka._backlog import Backlog
from sequencer.connectors.kafka._connector import KafkaConnector
from sequencer.connectors.kafka._mapping import Mapper, Outage
from sequencer.connectors.kafka._marks import Mark
from sequencer.connectors.kafka._obstacles import Obstacle
from sequencer.connectors.kafka._publisher import Publisher, Unregistered
from sequencer.connectors.kafka._settings import (
    SourceSettings,
    check_config_type,
    configured_offsets,
    require_library,
)
from sequencer.errors import ConfigError
from sequencer.reader import Retry
from sequencer.reading import Source, Turn
from sequencer.reading._remedies import Work
from sequencer.reading._turn import POLL_S

if TYPE_CHECKING:
    from confluent_kafka import Message

    from sequencer.connectors.kafka._consumer import Records

_BATCH_MAX = 10_000
"""The mark of such a batch fits into a frame."""
_FAILING_MAX = 2000
"""Records whose failures are counted. Each partition has at most one that still fails."""


class KafkaSource(Source, KafkaConnector):
    """A source whose method `command` maps each committed record. Each command enters the log exactly once.

    The commands of a partition keep its order. The offsets live in the log, not in a consumer group.

    Class attributes:
        batch_size: Largest number of records behind one mark.
        timeout_s: Longest time for one call of `command`. Then the instance names the record, and gives up its role.
    """

    config_type: ClassVar[type[msgspec.Struct] | None] = SourceSettings
    config: SourceSettings
    batch_size: int = 1000
    _stopped: tuple[Turn, Obstacle] | None = None
    _publisher: Publisher | None = None
    _unregistered: Unregistered | None = None
    _backlog: Backlog | None = None
    _mapper: Mapper | None = None

    def __init__(self, config: Any = None) -> None:  # noqa: ANN401  # a subclass may have its own type
        check_config_type(type(self), SourceSettings)
        require_library()
        name, command = type(self).__qualname__, type(self).command
        if command is KafkaSource.command or inspect.iscoroutinefunction(command):
            raise ConfigError(f"{name} needs a plain method `def command(self, record)`.", path=name)
        if not 0 < self.batch_size <= _BATCH_MAX:
            raise ConfigError(f"{name}.batch_size must be 1 to {_BATCH_MAX}.", path=name)
        if self.start != "now":
            raise ConfigError(
                f"{name}.start does not apply to Kafka; set `begin` in the configuration.", path=name
            )
        super().__init__(config)

    def command(self, record: Message) -> msgspec.Struct | None:
        """Return the command for a record of confluent-kafka; None to leave the record out.

        It runs in a thread, and may get a record again. `Retry` and `OSError` mean an outage. After any other
        exception the source tries `attempts` times, and stops at the record, until `sequencer reader skip` or `retry`.
        """
        raise NotImplementedError

    def first_offsets(self, topic: str) -> Sequence[int] | None:
        """Return the first offset to read in each partition of a topic; None to follow `begin`.

        It runs in a thread, for a topic that is new to the source, and before a move. By default it returns the setting
        of this name. Override it to ask Kafka, for example for the offsets of a consumer group.
        """
        return configured_offsets(self.config).get(topic)

    async def prove_login(self) -> None:
        """Log in, and ask for the topics."""
        from sequencer.connectors.kafka._consumer import Records

        await Records(self).prove_login()

    async def run(self, turn: Turn) -> None:
        """Publish the commands, until the task is cancelled or something fails."""
        from sequencer.connectors.kafka._consumer import Records, TopicsChanged

        stopped, self._stopped = self._stopped, None
        backlog = self._backlog = self._backlog or Backlog()
        mapper = self._mapper = self._mapper or Mapper(self.command)
        failures = Counter[str]()
        outage: Outage | None = None
        while outage is None:
            # A recovery appends a record, so attempts during an outage share a publisher.
            if (publisher := self._publisher) is None or not publisher.can_continue(turn):
                publisher = self._publisher = await Publisher.recover(turn)
            # An empty mark lets the cursor follow the log.
            await publisher.publish(Mark([], []))
            if self._unregistered is not None and await self._unregistered.lasts(turn):
                raise Retry(str(self._unregistered))
            self._unregistered = None
            # The records of another partition may come first this time, so do not wait to meet the obstacle again.
            if stopped is not None and stopped[0] is turn:
                await publisher.skip_if_ordered(stopped[1])
            stopped, records = None, Records(self)
            try:
                with contextlib.suppress(TopicsChanged):
                    await _pump(turn, records, mapper, publisher, backlog, self.config.timeout_s)
            except Unregistered as error:
                self._unregistered = error
                raise
            except Outage as error:
                outage = error
            except Obstacle as obstacle:
                if len(failures) > _FAILING_MAX:
                    failures.clear()
                failures[obstacle.subject] += 1
                if obstacle.may_pass and (count := failures[obstacle.subject]) < self.attempts:
                    await turn.back_off(Retry(obstacle.sentence), turn.problem_at, failures=count)
                    continue
                publisher = self._publisher = await Publisher.recover(turn)
                if not await publisher.skip_if_ordered(obstacle):
                    self._stopped = turn, obstacle
                    raise publisher.stop_at(obstacle) from None
            finally:
                await records.close()
        assert self._publisher is not None  # noqa: S101  # each attempt has one
        ticket = await self._publisher.ticket_for(outage.place)
        await turn._back_off(outage.error, ticket, 0, Work(1, ticket, f"The {outage.place}"))

    async def _hung_work(self, turn: Turn) -> Work:
        if self._mapper is None or (place := self._mapper.current) is None:
            return Work()
        if (publisher := self._publisher) is None or not publisher.can_continue(turn):
            publisher = await Publisher.recover(turn)
        return Work(1, await publisher.ticket_for(place), f"the {place}")


async def _pump(
    turn: Turn, records: Records, mapper: Mapper, publisher: Publisher, backlog: Backlog, timeout_s: float
) -> None:
    while beginnings := await records.call(records.assign, publisher.offsets, publisher.used):
        await publisher.begin(beginnings, records.given)
    caught_up_ns, upcoming = 0, records.call(records.fetch, mapper, publisher.skipped())
    # A record that has failed is the first one of its partition. Each partition yields a record or its end.
    unseen = records.partitions()
    ordered, behind_ns = turn.facts.ordered, 0
    report: asyncio.Task[None] | None = None
    try:
        while True:
            while not (await asyncio.wait([upcoming], timeout=POLL_S))[0]:
                if mapper.current is not None:
                    turn.waiting_ns = turn.waiting_ns or turn.facts.now_ns
            batch = upcoming.result()
            if batch.failure is None:
                upcoming = records.call(records.fetch, mapper, publisher.skipped())
            # A producer may give its records any time. None has waited since before the source last caught up.
            oldest_ns = batch.oldest_ns and min(max(batch.oldest_ns, caught_up_ns), turn.facts.now_ns)
            turn.waiting_ns = _earliest(oldest_ns, behind_ns)
            await publisher.publish(batch.mark, batch.commands)
            if batch.failure is not None:
                raise batch.failure
            unseen -= {(batch.mark.topics[run.topic][0], run.partition) for run in batch.mark.runs}
            if batch.ends is not None:
                backlog.add(batch.ends, turn.facts.now_ns)
            behind_ns = backlog.advance(publisher.offsets)
            if batch.mark.runs and not batch.is_behind:
                oldest_ns, caught_up_ns = 0, behind_ns or turn.facts.now_ns
            turn.waiting_ns = _earliest(oldest_ns, behind_ns)
            if (
                stall := backlog.stall(publisher.offsets, turn.facts.now_ns - round(timeout_s * 1e9))
            ) is None:
                if turn.state == "running" or not unseen:
                    turn.recover()
            elif turn.facts.ordered != ordered:
                # An order asks for a new attempt.
                raise stall.error(Retry)
            elif report is None or report.done():
                # The other partitions go on meanwhile.
                report = asyncio.create_task(turn.back_off(stall.error(Retry)))
    finally:
        if report is not None:
            report.cancel()
        if not upcoming.cancel() and not upcoming.cancelled():
            upcoming.exception()


def _earliest(*times_ns: int) -> int:
    """Return the earliest of some times; 0 stands for none."""
    return min(filter(None, times_ns), default=0)
