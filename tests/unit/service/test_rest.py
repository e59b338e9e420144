"""A service without work costs little, and is as prompt as ever: real replicas on a stepped cluster."""

import contextlib
import random

import msgspec
import pytest
from life.planting import planted
from sequencer.state_machine import Context, Moment, StateMachine, answers, handles, message, on_timer
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, Bank

MS = 1_000_000
PROMPT_NS = 10 * MS
"""On the clock of the test. A frame that waits for a resting replica takes up to nine times as long."""
TICK_NS = 210 * MS
"""The interval, and the heartbeat at which the leader looks at it."""


@message(schema=431)
class Remind(msgspec.Struct, frozen=True):
    after_ms: int


@message(schema=432)
class Due(msgspec.Struct, frozen=True):
    time_ns: int


@message(schema=433)
class GetTime(msgspec.Struct, frozen=True):
    pass


class Alarm(StateMachine):
    """Each output says when it was due. A timer sets a second one."""

    @handles(Remind)
    def remind(self, remind: Remind, ctx: Context) -> None:
        ctx.emit(Due(ctx.time_ns))
        due_ns = ctx.time_ns + remind.after_ms * MS
        ctx.schedule("ring", at=due_ns, payload=[due_ns, due_ns + remind.after_ms * MS])

    @on_timer("ring")
    def ring(self, times: list[int], ctx: Context) -> None:
        ctx.emit(Due(times[0]))
        if times[1:]:
            ctx.schedule("ring", at=times[1], payload=times[1:])

    @answers(GetTime)
    def get_time(self, query: GetTime, moment: Moment) -> Due:
        return Due(moment.time_ns)


class Scene(Bank):
    def __init__(self, directory, stack, replicas=1):
        super().__init__(directory, is_registered=False)
        self.frames_per_event = None
        for number in range(replicas):
            self.host = stack.enter_context(self.replica(Alarm, number, tick_s=0.1, hold_bytes=1 << 30))
            self.program = self.cluster.scheduler.runners[-1]
            self.program.may_sleep = True
            self.program.run(self.host.turn)
        self.cluster.run(3)

    def now_ns(self):
        return round(self.cluster.environment.clock.time() * 1e9)

    def noise(self, count):
        for _ in range(count):
            self.requester.publish(b"for another service")
            self.cluster.run(0.002)

    def remind(self, after_ms):
        self.publish(msgspec.msgpack.encode(Remind(after_ms)), 431)

    def check_query(self, *, latest):
        asked_ns = self.now_ns()
        self.requester.client.query_service(
            SERVICE, b"\x80", timeout_s=1, schema_id=433, schema_version=1, latest=latest
        )
        answer = msgspec.msgpack.decode(self.requester.next_event("query_answered")[-1], type=Due)
        assert self.now_ns() - asked_ns < PROMPT_NS, "a query has waited"
        assert asked_ns - answer.time_ns < TICK_NS, "a query has seen an old time"

    def ticks(self, seconds):
        start = self.log.end
        self.cluster.run(seconds)
        return len(self.log.frames(start, FrameKind.TICK))


@pytest.fixture
def scene(tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda *replicas: Scene(tmp_path, stack, *replicas)


def play(scene, seed):
    draw, count = random.Random(seed), len(scene.outputs())  # noqa: S311
    for _ in range(40):
        match draw.randrange(7):
            case 0 | 1:
                scene.noise(draw.choice((3, 15, 40)))
            case 2:
                scene.cluster.run(draw.choice((0.05, 0.4, 1.5)))
            case 3 | 4:
                scene.remind(draw.choice((0, 40, 70, 900)))
                count += 3
            case kind:
                scene.check_query(latest=kind == 5)
    scene.cluster.run(5)
    frames = {frame.at: frame for frame in scene.log.frames()}
    outputs = scene.log.frames(kind=FrameKind.OUTPUT)
    for output in outputs:
        caused_ns = frames[output.cause].timestamp_ns
        assert output.timestamp_ns - caused_ns < PROMPT_NS, "an input has waited"
        due = msgspec.msgpack.decode(output.payload, type=Due)
        assert caused_ns - due.time_ns < TICK_NS, "a tick was missing"
    assert len(outputs) == count


@pytest.mark.parametrize("seed", range(4))
def test_no_input_timer_or_query_waits_for_a_rest_or_a_tick(scene, seed):
    play(scene(1 + seed % 2), seed)


@pytest.mark.parametrize(
    ("fault", "finding"),
    [
        ("rest-misses-its-schemas", "an input has waited"),
        ("rest-misses-its-timer", "an input has waited"),
        ("rest-never-ends", "has waited"),
        ("leader-learns-of-no-timer", "a tick was missing"),
    ],
)
def test_these_histories_find_a_planted_fault(scene, fault, finding):
    def search():
        stage = scene()
        for seed in range(10):
            play(stage, seed)

    with planted(fault), pytest.raises(AssertionError, match=finding):
        search()


def test_a_replica_gets_the_frames_of_others_in_few_parts_also_from_a_new_connection(scene):
    stage = scene()
    for _ in range(2):
        before = stage.host.runs.parts
        stage.noise(200)
        assert stage.host.runs.parts - before < 25
        stage.cluster.run(0.12)
        assert stage.host.position > stage.log.frames(kind=FrameKind.MESSAGE)[-1].at
        stage.cluster.cut_connections()
        stage.cluster.run(1)


def test_an_idle_log_has_few_ticks_while_a_replica_says_that_no_timer_is_due(scene):
    stage = scene()
    stage.remind(3_600_000)
    stage.cluster.run(3)
    assert 4 <= stage.ticks(10) <= 5
    stage.cluster.start_node()
    stage.cluster.run(3)
    assert 4 <= stage.ticks(10) <= 5
    # The leader cannot know whether this message has set an earlier timer.
    stage.program.is_paused = True
    stage.remind(0)
    assert stage.ticks(2) >= 10


def test_the_heartbeats_of_a_gateway_bring_no_ticks_back(scene):
    stage = scene()
    stage.noise(1)
    stage.cluster.run(3)
    stage.program.is_paused = True
    for _ in range(5):
        stage.noise(1)
        assert stage.ticks(0.3) == 0
