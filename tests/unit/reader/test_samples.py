"""Which changes of its handlers stop a projection. The real host runs in virtual time, as in `life.readers`.

Its target is the model of a table. tests/process/connectors/test_changed_handlers.py has real tables and commands.
"""

import asyncio
import itertools
import random

import msgspec
import pytest
from life.edges.ground import Ground
from life.readers.history import History, Setting, plan
from life.readers.world import Paid, Table
from life.story import Story
from sequencer._records._reader_problems import decode_problem
from sequencer.connectors.sql._statements import normal_effects, parse
from sequencer.reader import Checkpoint, handles
from sequencer.reader.dispatch import Dispatcher
from sequencer.reader.origins import Origins
from sequencer.reading._samples import SAMPLES_MAX, Sampler
from sequencer.state_machine import message
from sequencer.types import FrameKind

TICKS = itertools.count()


class Sampled(Table):
    """`row` stands for the code of a handler."""

    row = staticmethod(lambda paid, delivery: (paid.number, delivery))

    @staticmethod
    def _normal_effects(effects):
        return repr([one.row for one in effects]).encode()

    @handles(Paid)
    def paid(self, paid, delivery):
        self.effects.append(effect := Effect((paid, delivery)))
        effect.row = self.row(paid, delivery)


class Effect(tuple):
    pass


class Renamed(Sampled):
    pass


class Seventh(Sampled):
    row = staticmethod(lambda paid, delivery: (paid.number + (paid.number == 7), delivery))


class Failing(Sampled):
    row = staticmethod(lambda paid, delivery: 1 / 0)


class Clock(Sampled):
    row = staticmethod(lambda paid, delivery: next(TICKS))


class Deployed(History):
    code = Sampled

    def new_reader(self, process):
        return self.code((self.target, self.cluster, process))

    async def deploy(self, code):
        """Replace the instance, and return the code of its problem."""
        self.code = code
        await self.stop(None)
        await asyncio.sleep(8)
        return decode_problem(self.cluster.ledger.problem, "").code


def play(first, script, *, has_stores=True):
    ground = Ground(Setting(1, "table", 0.001, has_stores), None, Story(), is_verbose=False)

    async def run():
        history = Deployed(ground)
        history.code = first
        history.start()
        await asyncio.sleep(3)
        for number in range(1, 11):
            history.cluster.emit(history.cluster.cause(), Paid(number))
        await asyncio.sleep(3)
        await script(history, history.cluster)

    ground.play(run())


@pytest.mark.parametrize(
    ("first", "second", "stops"),
    [
        (Sampled, Renamed, False),
        (Sampled, Seventh, True),
        (Sampled, Failing, True),
        (Clock, Clock, False),
        (Clock, Sampled, True),
        (Sampled, Clock, True),
    ],
)
def test_only_code_that_may_write_other_rows_stops(first, second, stops):
    async def script(history, cluster):
        assert await history.deploy(second) == "handlers_changed" * stops
        cluster.emit(cluster.cause(), Paid(11))
        await asyncio.sleep(3)
        assert len(history.target.rows) == 11 - stops
        assert await history.deploy(first) == ""
        assert len(history.target.rows) == 11
        assert not any(Checkpoint.from_text(one["data"]).samples for one in cluster.reports() if one["data"])

    play(first, script)


def test_the_same_code_stops_if_its_settings_give_other_rows(monkeypatch):
    async def script(history, _):
        monkeypatch.setattr(Sampled, "row", staticmethod(Seventh.row))
        assert await history.deploy(Sampled) == "handlers_changed"

    play(Sampled, script)


@pytest.mark.parametrize("has_stores", [False, True])
def test_changed_code_needs_the_log_of_its_samples(has_stores):
    async def script(history, cluster):
        cluster.pad(1_200_000)
        await asyncio.sleep(5)
        cluster.archive()
        cluster.trim(cluster.end)
        assert cluster.floor > max(cluster.paid)
        assert await history.deploy(Sampled) == ""
        assert await history.deploy(Seventh) == "handlers_changed"
        assert await history.deploy(Renamed) == "handlers_changed" * (not has_stores)

    play(Sampled, script, has_stores=has_stores)


def test_a_checkpoint_without_samples_is_continued_and_then_guarded():
    async def script(history, _):
        assert await history.deploy(Renamed) == ""
        assert await history.deploy(Clock) == "handlers_changed"

    play(Table, script)


@pytest.mark.parametrize("seed", [1, 4, 11, 14])
def test_no_failure_rebuild_or_restore_makes_unchanged_code_stop(seed):
    setting, steps = plan(seed)
    ground = Ground(setting._replace(kind="table"), None, Story(), is_verbose=False)

    async def run():
        await Deployed(ground).play(steps)

    ground.play(run())


@message(schema=302)
class Rare(msgspec.Struct, frozen=True):
    number: int


class Both(Sampled):
    @handles(Rare)
    def rare(self, rare, delivery):
        for _ in range(rare.number % 3):
            self.paid(rare, delivery)


def test_the_samples_of_a_short_log_cover_all_of_it_also_in_one_transaction():
    sink, checkpoint = Both(), Checkpoint(cluster="c", position=0, token=1)
    dispatcher, payload = Dispatcher(sink), msgspec.msgpack.encode({"number": 1})
    batch = [(at, at + 64, 1, FrameKind.MESSAGE, 1, 1, 1, 301, 1, 0, payload) for at in range(0, 64_000, 64)]
    ends = dispatcher.pass_from(checkpoint, Origins(())).prepare(sink, batch)
    taken = Sampler(sink, dispatcher, Both._normal_effects).taken(checkpoint, batch, ends)
    assert sum(one.count for one in taken.samples) == len(batch)


@pytest.mark.parametrize("seed", range(5))
def test_each_sample_has_all_messages_of_its_schema_whatever_the_batches(seed):
    dice, sink = random.Random(seed), Both()  # noqa: S311
    dispatcher = Dispatcher(sink)
    sampler = Sampler(sink, dispatcher, Both._normal_effects)
    checkpoint, log, skips = Checkpoint(cluster="c", position=0, token=1), [], set()
    for turn in range(140):
        batch = []
        for _ in range(dice.choice((1, 1, 3, 50, 150))):
            at = (batch or log or [(0, 0)])[-1][1] + dice.choice((0, 8, 30_000))
            schema = 302 if turn == 0 or (turn < 9 and dice.random() < 0.3) else 301
            payload = msgspec.msgpack.encode({"number": dice.randrange(100)})
            batch.append((at, at + 64, 1, FrameKind.MESSAGE, 1, 1, 1, schema, 1, 0, payload))
        if turn and dice.random() < 0.1:
            skips.add(dice.choice(batch)[0])
        checkpoint = sampler.taken(
            checkpoint, batch, dispatcher.pass_from(checkpoint, Origins(()), skips).prepare(sink, batch)
        )
        log += batch
    assert len(checkpoint.samples) == SAMPLES_MAX
    assert {one.schema for one in checkpoint.samples} == {301, 302}
    for sample in checkpoint.samples:
        inputs = [one for one in log if sample.at <= one[0] < sample.end and one[7] == sample.schema]
        assert skips.isdisjoint(one[0] for one in inputs)
        assert sampler._sample_of(checkpoint, Origins(()), inputs) == sample


def normal(*statements):
    return normal_effects([(parse(sql, "ab"), tuple(arguments)) for sql, *arguments in statements])


SET = ("UPDATE a SET state = 'Paid', n = $1 WHERE k = $2", 5, "x")
ADD = ("INSERT INTO b VALUES ($1)", 1)


@pytest.mark.parametrize(
    ("changed", "is_equal"),
    [
        ([ADD, SET], True),
        ([("update \"a\"\n set state='Paid', N = $2 /* new */ where k = $1;", "x", 5), ADD], True),
        ([(SET[0].replace("Paid", "paid"), 5, "x"), ADD], False),
        ([(SET[0].replace("k =", "k LIKE"), 5, "x"), ADD], False),
        ([(SET[0], 6, "x"), ADD], False),
        ([(SET[0], "5", "x"), ADD], False),
        ([SET, ADD, ADD], False),
    ],
)
def test_only_the_spelling_of_statements_may_change(changed, is_equal):
    assert (normal(*changed) == normal(SET, ADD)) == is_equal


def test_the_order_of_statements_counts_if_one_may_read_the_table_of_another():
    copy = ("UPDATE a SET n = (SELECT count(*) FROM b)",)
    assert normal(copy, ADD) != normal(ADD, copy)


def test_a_loop_over_a_set_may_have_any_order():
    first, second = [SET, ADD], [(SET[0], 6, "y"), (ADD[0], 2)]
    assert normal(*first, *second) == normal(*second, *first)
    assert normal(*first, *second) != normal((SET[0], 6, "x"), ADD, (SET[0], 5, "y"), (ADD[0], 2))
    delete = ("DELETE FROM b WHERE n = $1", 1)
    assert normal(delete, ADD) != normal(ADD, delete)
