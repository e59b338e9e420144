"""Timers that are rows of tables behave like one sorted list, on seeded histories.

Invariant: across snapshots, restores, switches and rollbacks, the same timers fire in the same order as in a run
without them, and each keeps the position of the input that set it.

Input: timers of two names and two state machines that are set, cancelled, undone, set again by a timer, and skipped.
The limits are so small that timers move between the engine and the tables all the time.
Checked: the outputs equal those of a plain list; replicas that read the log in other batches and restart have equal
digests and exports; a chain of links gives the same state as a whole export; the work of a switch does not grow with
the timers; earlier epochs, and versions that may be older releases, get the list.
"""

import random

import msgspec
import pytest
from sequencer._records._rules import Rules
from sequencer.state_machine import (
    Context,
    HandoverError,
    Kernel,
    PoisonError,
    Reject,
    StateMachine,
    _timers,
    handles,
    message,
    on_timer,
)
from sequencer.state_machine._links import load_export
from sequencer.state_machine._snapshot import unpack
from sequencer.state_machine.exports import Parent, compare_way_back, read_export
from sequencer.state_machine.inputs import AT, END, KIND, SCHEMA_VERSION, TIMESTAMP_NS
from sequencer.state_machine.skips import skip_key
from sequencer.state_machine.versions import LogVersion
from sequencer.testing import MemoryLog
from sequencer.types import FrameKind

SECOND = 10**9
AGAIN, POISON = 5, -1


@message(schema=101)
class Plan(msgspec.Struct, frozen=True):
    timers: list[tuple[str, int, int]]
    """Name, seconds from now, and payload."""
    cancels: list[int] = []
    is_undone: bool = False


@message(schema=102)
class Seen(msgspec.Struct, frozen=True):
    what: str
    value: int


class Alarms(StateMachine, name="Alarms", atomic=True):
    @handles(Plan)
    def plan(self, plan: Plan, ctx: Context):
        for name, seconds, payload in plan.timers:
            ctx.emit(Seen("set", ctx.schedule(name, at=ctx.time_ns + seconds * SECOND, payload=payload)))
        for number in plan.cancels:
            ctx.emit(Seen("cancelled", number * ctx.cancel(number)))
        if plan.is_undone:
            raise Reject(Seen("undone", 0))

    @on_timer("a")
    def a(self, payload: int, ctx: Context):
        assert payload != POISON
        ctx.emit(Seen("a", payload))
        if payload % AGAIN == 0:
            ctx.schedule("a", at=0, payload=payload + 1)
            ctx.emit(Seen("cancelled", payload * ctx.cancel(payload)))

    @on_timer("b")
    def b(self, payload: int, ctx: Context):
        ctx.emit(Seen("b", payload))


class Stranger(StateMachine, atomic=True):
    @handles(Plan)
    def plan(self, plan: Plan, ctx: Context):
        assert not any(ctx.cancel(number) for number in plan.cancels)


class Wider(Alarms, name="Alarms", atomic=True):
    @on_timer("b")
    def b(self, payload: int | None, ctx: Context):
        ctx.emit(Seen("b", payload))


class Texts(Alarms, name="Alarms", atomic=True):
    @on_timer("b")
    def b(self, payload: str, ctx: Context): ...


class Deaf(StateMachine, name="Alarms"):
    @on_timer("a")
    def a(self, payload: int, ctx: Context): ...


CODE = {1: [Stranger, Alarms], 2: [Wider, Stranger]}


class Reference:
    """The same rules with a plain dict, which has due time, name, payload and position by number."""

    def __init__(self):
        self.timers, self.count, self.outputs = {}, 0, []

    def add(self, *timer):
        self.count += 1
        self.timers[self.count] = timer

    def cancel(self, number):
        self.outputs.append(Seen("cancelled", number if self.timers.pop(number, None) else 0))

    def tick(self, at, time_ns):
        for _, number in sorted((it[0], number) for number, it in self.timers.items() if it[0] <= time_ns):
            _, name, payload, _ = self.timers.pop(number, (0, "", POISON, 0))
            if payload != POISON:
                self.outputs.append(Seen(name, payload))
            if name == "a" and payload % AGAIN == 0:
                self.add(0, "a", payload + 1, at)
                self.cancel(payload)

    def plan(self, plan, at, time_ns):
        if plan.is_undone:
            self.outputs.append(Seen("undone", 0))
            return
        for name, seconds, payload in plan.timers:
            self.add(time_ns + seconds * SECOND, name, payload, at)
            self.outputs.append(Seen("set", self.count))
        for number in plan.cancels:
            self.cancel(number)


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    monkeypatch.setattr(_timers, "LISTED_MAX", 3)
    monkeypatch.setattr(_timers, "_SETTLED_EVERY", 4)
    monkeypatch.setattr(_timers, "_BATCH", 2)


class Story:
    """A log that kernels read without answering, so that its frames do not depend on them."""

    def __init__(self, rules=Rules.EXACT):
        log = MemoryLog()
        log.start(*CODE[1], service=1)
        (first,) = (one for one in log.inputs if one[KIND] == FrameKind.SERVICE_REGISTRATION)
        self.inputs = [(*first[:SCHEMA_VERSION], int(rules), *first[SCHEMA_VERSION + 1 :])]
        self.reference = Reference()

    @property
    def end(self):
        return self.inputs[-1][END]

    def add(self, plan, seconds=0):
        at, time_ns = self.end, self.inputs[-1][TIMESTAMP_NS] + seconds * SECOND
        payload = msgspec.msgpack.encode(plan)
        self.inputs.append((at, at + 64, time_ns, FrameKind.MESSAGE, 7, 0, 0, 101, 1, 0, payload))
        self.reference.tick(at, time_ns)
        self.reference.plan(plan, at, time_ns)
        return at

    def draw(self, rng):
        count = self.reference.count
        timers = [
            (rng.choice("aab"), rng.choice([-1, 0, 1, 2, 2, 5, 9]), rng.randint(1, count + 9))
            for _ in range(rng.choice([0, 1, 3, 12]))
        ]
        cancels = [rng.randint(max(count - 25, 0), count + 3) for _ in range(rng.choice([0, 1, 6]))]
        self.add(Plan(timers, cancels, rng.random() < 0.2), rng.choice([0, 0, 0, 1, 1, 4]))

    def follow(self, kernel, rng=None, restore=None):
        """Apply the rest of the log, with `rng` in random batches; return the kernel and its outputs."""
        rest, outputs = [one for one in self.inputs if one[AT] >= kernel.position], []
        while rest:
            count = rng.randint(1, 5) if rng else len(rest)
            batch, rest = rest[:count], rest[count:]
            kernel.keep_outputs_of(None)
            kernel.apply(batch, batch[-1][END])
            records = kernel.take_kept()
            while (found := kernel.outputs(1 << 20)) is not None and found.records:
                records += found.records
            # A restored kernel repeats its outputs, because this log has none.
            new = [it[3] for it in records if it[0] and it[2] >= batch[0][AT]]
            outputs += [msgspec.msgpack.decode(it, type=Seen) for it in new]
            if restore and rng.random() < 0.3:
                kernel = restore(kernel.snapshot())
        return kernel, outputs

    def kernel(self, version=1, **options):
        return self.follow(Kernel(CODE[version], service=1, version=version, **options))[0]


def pending(kernel):
    """Return the timers of a kernel as the reference has them."""
    timers = kernel._machines.timers
    positions = timers.save(has_rows=True).positions.copy()
    for table in timers._tables.values():
        positions |= {number: it.position for number, it in table.by_number.items()}
    return {
        it.number: (it.due_ns, it.name, msgspec.msgpack.decode(it.payload), positions[it.number])
        for it in timers.save(has_rows=False).listed
    }


@pytest.mark.parametrize("seed", range(30))
def test_timers_cross_restores_switches_and_rollbacks_unchanged(seed):
    rng, story, version = random.Random(seed), Story(), 1  # noqa: S311

    def restore(snapshot):
        return Kernel.restore(snapshot, CODE[version], service=1, version=version)

    kernels = [story.kernel(), story.kernel(), story.kernel(2, previous={1: CODE[1]})]
    for epoch in range(2, 6):
        parent, before, held = None, {}, {}
        for _ in range(3):
            known = len(story.reference.outputs)
            for _ in range(rng.randint(1, 8)):
                story.draw(rng)
            for index, kernel in enumerate(kernels):
                kernels[index], outputs = story.follow(kernel, rng, restore if index == 1 else None)
                assert outputs == story.reference.outputs[known:]
            draft = kernels[0]._draft_export(3 - version)
            link = read_export(b"".join(draft.chained(parent, before, tuple)))
            loaded = load_export(link, held).read_ahead(CODE[3 - version], held)
            parent, before = Parent(1, 1, 1), draft.running
            held = {name: table.copy() for name, table in loaded.running.items()}
        assert kernels[0].measure() == kernels[1].measure()
        version = 3 - version
        (data,) = {kernel.export(version) for kernel in kernels[:2]}
        continued = [
            Kernel.continue_from(source, CODE[version], epoch=epoch, service=1, version=version)
            for source in (loaded, rng.choice([data, loaded.complete()]))
        ]
        assert continued[0].digest == continued[1].digest
        continued.append(kernels[2].continue_here(LogVersion(version, 2).number, epoch=epoch))
        kernels = [one.kernel for one in continued]
        for one in continued:
            one.kernel.expect_rules(epoch, Rules.EXACT)
            assert (one.lost, pending(one.kernel)) == ([], story.reference.timers)


@pytest.mark.parametrize("seed", range(10))
def test_a_skipped_timer_holds_up_no_other(seed):
    rng, story = random.Random(seed), Story()  # noqa: S311
    payloads = [rng.choice([POISON, POISON, 1, 2]) for _ in range(20)]
    story.add(Plan([("a", 1, payload) for payload in payloads]))
    snapshot, known = story.kernel().snapshot(), len(story.reference.outputs)
    at, skips = story.add(Plan([]), 1), set()
    for number in (number for number, payload in enumerate(payloads, 1) if payload == POISON):
        kernel = Kernel.restore(snapshot, CODE[1], service=1, version=1, skips=skips)
        with pytest.raises(PoisonError):
            story.follow(kernel)
        assert kernel.skipping.timer == number
        skips.add(skip_key(at, number))
    kernel, outputs = story.follow(Kernel.restore(snapshot, CODE[1], service=1, version=1, skips=skips))
    assert (outputs, pending(kernel)) == (story.reference.outputs[known:], {})


@pytest.mark.parametrize("seed", range(10))
def test_a_lenient_epoch_behind_an_exact_one_undoes_only_the_timers_that_fail(seed):
    rng, story = random.Random(seed), Story()  # noqa: S311
    story.add(Plan([("a", 1, rng.choice([POISON, 1, 2])) for _ in range(20)]))
    export, known = story.kernel().export(2), len(story.reference.outputs)
    skips = {story.add(Plan([]), 1)}
    kernel = Kernel.continue_from(export, CODE[2], epoch=2, service=1, version=2, skips=skips).kernel
    kernel, outputs = story.follow(kernel)
    assert kernel.rules is Rules.LENIENT
    assert (outputs, kernel.pending_timers()) == (story.reference.outputs[known:], {})


def many(rules=Rules.EXACT, count=50):
    story = Story(rules)
    story.add(Plan([(name, 100 + number, number) for number in range(count) for name in "ab"]))
    return story


def test_a_switch_touches_only_the_timers_that_have_changed(monkeypatch):
    story = many()
    kernel = story.kernel()
    first = kernel._draft_export(2)
    held = load_export(read_export(b"".join(first.chained(None, {}, tuple))), {}).read_ahead(CODE[2], {})
    held = {name: table.copy() for name, table in held.running.items()}
    story.add(Plan([("b", 5, 1)], [7]))
    kernel, _ = story.follow(kernel)
    read, payloads_in = [], _timers._payloads_in
    monkeypatch.setattr(_timers, "_payloads_in", lambda rows: read.append(len(rows)) or payloads_in(rows))
    link = kernel._draft_export(2).chained(Parent(1, 1, 1), first.running, tuple)
    loaded = load_export(read_export(b"".join(link)), held).read_ahead(CODE[2], held)
    new = Kernel.continue_from(loaded, CODE[2], epoch=2, service=1, version=2).kernel
    assert kernel._drafts_quickly(2) and len(link.body.timers) == 2
    assert sum(len(one.table.rows) for one in link.tables) == 6
    assert (read, new._machines.clock.count_timers()) == ([1], 2)
    assert pending(new) == story.reference.timers


@pytest.mark.parametrize(
    ("kind", "payload"),
    [(None, None), (str | None, "9" * 80), (dict[str, list[int]], {"a": [1]}), (Seen, Seen("a", 1))],
)
def test_rows_hold_payloads_of_any_type(kind, payload):
    class Other(StateMachine):
        @handles(Plan)
        def plan(self, plan: Plan, ctx: Context):
            for _ in plan.timers:
                ctx.schedule("a", at=ctx.time_ns + SECOND, payload=payload)

        @on_timer("a")
        def a(self, found: kind, ctx: Context):
            ctx.emit(Seen("a", int(found == payload)))

    story = many(count=5)
    kernel, _ = story.follow(Kernel([Other], service=1, version=1))
    kernel = Kernel.continue_from(kernel.export(2), [Other], epoch=2, service=1, version=2).kernel
    story.add(Plan([]), 1)
    assert story.follow(kernel)[1] == [Seen("a", 1)] * 10


def test_rows_are_refused_or_named_as_lost_like_a_list():
    export = read_export(many().kernel().export(2))
    for source in (export, load_export(export, {}).read_ahead([Texts], {})):
        with pytest.raises(HandoverError, match="payload of another type"):
            Kernel.continue_from(source, [Texts], epoch=2, service=1, version=2)
    kernel, _, lost = Kernel.continue_from(export, [Deaf], epoch=2, service=1, version=2)
    assert (lost, set(kernel.pending_timers().values())) == (["pending timers Alarms.b"], {"Alarms.a"})


@pytest.mark.parametrize("rules", [Rules.STRICT, Rules.EXACT])
def test_a_trial_compares_timers_by_time_and_payload_but_not_by_number(rules):
    def hashes(facts):
        return {name: it.hash for name, it in facts.items() if "(a)" in name}

    story = many(rules)
    export = read_export(story.kernel().export(2))
    trial = Kernel.continue_from(export, CODE[2], epoch=None, service=1, version=2).kernel
    assert hashes(trial.attribute_facts()) == hashes(export.attributes)
    assert compare_way_back(export, trial._describe_export(1)) == ([], [])
    for payload, is_equal in ((49, True), (48, False)):
        other = many(rules)
        other.add(Plan([("a", 149, payload)], [99]))
        assert (
            hashes(read_export(other.kernel().export(2)).attributes) == hashes(export.attributes)
        ) == is_equal


@pytest.mark.parametrize("rules", [Rules.LENIENT, Rules.STRICT])
def test_earlier_epochs_keep_their_digests_and_snapshots(rules, monkeypatch):
    def saved():
        kernel = many(rules).kernel()
        return kernel.measure(), kernel.snapshot(), kernel.export(2)

    found = saved()
    monkeypatch.setattr(_timers, "LISTED_MAX", 1000)
    assert found == saved()
    body, _ = unpack(found[1])
    assert (len(body.timers), body.tables, body.timer_positions) == (100, [], [])


def test_a_version_that_has_had_no_exact_epoch_gets_the_list():
    story = many(Rules.STRICT)
    original = story.kernel().export(2)
    kernel = Kernel.continue_from(original, CODE[2], epoch=2, service=1, version=2).kernel
    kernel.expect_rules(2, Rules.EXACT)
    story.add(Plan([]))
    kernel, _ = story.follow(kernel)
    assert unpack(kernel.snapshot())[0].tables
    body, _ = unpack(read_export(kernel.export(1)).state)
    before = unpack(read_export(original).state)[0].timers
    assert not body.tables and not kernel._drafts_quickly(1)
    assert body.timers == [msgspec.structs.replace(one, machine=0) for one in before]
