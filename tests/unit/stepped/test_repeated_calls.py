"""Calls and sequenced queries whose acknowledgements are lost, on the stepped node, which filters for the caller.

The seed decides how many start at once, what else is published between them, and when connections break or the node
restarts, also during the search for their positions. Checked: each one gets its own answer and its own position, once.
"""

import contextlib
import random

import msgspec
import pytest
from sequencer.client._calls import route_of
from sequencer.state_machine import Context, Moment, StateMachine, answers, handles
from sequencer.types import FrameKind
from support.machines.typed import Divide, Quotient, Rest
from support.stepped.cluster import ADDRESS, SteppedCluster
from support.stepped.replicas import start_replica

CALL = route_of("echo", Divide, Quotient, False, False)
QUERY = route_of("echo", Rest, Quotient, True, False)


class Echo(StateMachine):
    @handles(Divide)
    def divide(self, divide: Divide, ctx: Context) -> None:
        ctx.emit(Quotient(divide.whole))

    @answers(Rest)
    def rest(self, rest: Rest, moment: Moment) -> Quotient:
        return Quotient(rest.value)


class Caller:
    """A client that reads only when the test says so."""

    def __init__(self, cluster):
        self.cluster = cluster
        # The clients of `cluster.connect` run the node in each poll, and would read their acknowledgements at once.
        self.client = cluster.node.connect(
            cluster.connection.cluster, [ADDRESS], identity="", secret=None, role="client"
        )
        self.client.open_session("caller", timeout_s=3600, window_messages=4096, window_bytes=1 << 21)
        self.keys, self.found, self.positions, self.without_position = {}, {}, {}, 0

    def call(self, route):
        key = len(self.keys)
        payload = route.encode(Rest(key) if route.is_query else Divide(key, 1))
        self.keys[self.client.call(route.native, payload, None, True)] = key

    def poll(self):
        for event in self.client.poll(0):
            if event[0] == "calls_answered":
                for answer in event[1]:
                    self._note(answer[0], answer[1], CALL.read(answer, None))
            elif event[0] == "call_ended":
                self._note(*event[1:4])
            elif event[0] == "admitted":
                self.without_position += memoryview(event[3]).cast("Q").tolist().count(0)

    def run(self, rounds):
        for _ in range(rounds):
            self.poll()
            self.cluster.run(0.005)

    def finish(self):
        for _ in range(5000):
            if len(self.found) == len(self.keys):
                return
            self.run(1)
        raise AssertionError(f"{len(self.keys) - len(self.found)} calls have not ended")

    def _note(self, number, position, result):
        assert self.keys[number] not in self.found
        self.found[self.keys[number]], self.positions[self.keys[number]] = result, position


@contextlib.contextmanager
def calling(directory, seed=0):
    cluster = SteppedCluster(seed)
    with contextlib.ExitStack() as stack:
        start_replica(cluster, stack, directory, Echo, client_schemas=(801, 803), hold_bytes=0)
        cluster.run(2)
        caller = Caller(cluster)
        caller.call(CALL)
        caller.finish()
        yield cluster, caller


@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 30))]
)
def test_each_call_gets_its_own_answer_however_many_acknowledgements_are_lost(tmp_path, seed):
    chance = random.Random(seed)  # noqa: S311  # a seeded story
    with calling(tmp_path, seed) as (cluster, caller):
        for burst in range(100):
            # A restart may lose a whole burst, so some seeds need more until enough acknowledgements are lost.
            if burst >= 12 and caller.without_position > 80:
                break
            for _ in range(chance.choice([0, 5, 40, 100]) if burst else 100):
                caller.call(chance.choice([CALL, CALL, QUERY]))
                if chance.random() < 0.2:
                    caller.client.publish(b"no call")
            caller.run(1)
            cluster.requester.publish(msgspec.msgpack.encode(Divide(-1, 1)), (801, 1))
            chance.choice([cluster.cut_connections, cluster.start_node])()
            epoch_before = len(cluster.log.frames(kind=FrameKind.SESSION_OPEN))
            while len(cluster.log.frames(kind=FrameKind.SESSION_OPEN)) == epoch_before:
                caller.run(1)
            caller.run(chance.choice([0, 1, 2, 2, 3, 10]))
        caller.finish()
    assert caller.without_position > 80
    assert caller.found == {key: Quotient(key) for key in caller.keys.values()}
    outputs = cluster.log.frames(kind=FrameKind.OUTPUT)
    causes = {msgspec.msgpack.decode(one.payload, type=Quotient).value: one.cause for one in outputs}
    assert caller.positions == {key: causes[key] for key in caller.found}


def test_a_trim_ends_only_the_calls_whose_messages_are_gone(tmp_path):
    with calling(tmp_path) as (cluster, caller):
        for _ in range(30):
            caller.call(CALL)
        caller.run(1)
        cluster.cut_connections()
        # The client has to open its session again, and repeats the calls without reading their acknowledgements.
        floor = cluster.end_segment()
        opened = len(cluster.log.frames(kind=FrameKind.SESSION_OPEN))
        while len(cluster.log.frames(kind=FrameKind.SESSION_OPEN)) == opened:
            caller.run(1)
        for _ in range(30):
            caller.call(CALL)
        caller.run(1)
        cluster.cut_connections()
        cluster.run(3)
        cluster.trim(floor)
        caller.finish()
    assert [caller.found[key] for key in range(1, 61)] == ["position_unknown"] * 30 + [
        Quotient(key) for key in range(31, 61)
    ]
