"""Calls through two services on the stepped node, which filters for the caller.

The seed decides when calls start, connections break, the node restarts, and a service pauses. Checked: each call ends
once, with the end of its own chain.
"""

import contextlib
import random

import pytest
from sequencer.client._calls import route_of
from sequencer.types import service_id
from support.machines.chain import IGNORED, LOW, Accepted, Accounts, Auctions, Bid, TooLow
from support.stepped.cluster import SteppedCluster
from support.stepped.replicas import start_replica

CALLS = 30


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 10))])
def test_each_call_gets_the_end_of_its_own_chain(tmp_path, seed):
    cluster, chance = SteppedCluster(seed), random.Random(seed)  # noqa: S311  # a seeded story
    route = route_of("accounts", Bid, Accepted | TooLow, False, False, ["auctions"])
    expected, found = {}, []
    with contextlib.ExitStack() as stack:
        services = [
            start_replica(cluster, stack, tmp_path, Accounts, client_schemas=(811,)),
            start_replica(cluster, stack, tmp_path, Auctions),
        ]
        cluster.run(2)
        client = cluster.connect()
        client.open_session("caller", timeout_s=3600, window_messages=CALLS, window_bytes=1 << 21)

        def take_events():
            for event in client.poll(0):
                if event[0] == "calls_answered":
                    found.extend((answer[0], route.read(answer, None)) for answer in event[1])
                elif event[0] in ("chain_ended", "call_ended"):
                    found.append((event[1], (event[3], event[4][1:3])))

        cluster.program().run(take_events)
        for key in range(CALLS):
            cents = chance.choice([5, 5, LOW, IGNORED]) if key else 5
            number = client.call(route.native, route.encode(Bid(key, cents)), None, True)
            ends = {5: Accepted(key), LOW: TooLow(key), IGNORED: ("passed", (service_id("accounts"), 812))}
            expected[number] = ends[cents]
            cluster.run(chance.choice([0, 0.001, 0.01, 0.3]))
            chance.choice(services).is_paused = chance.random() < 0.4
            chance.choice([cluster.cut_connections, cluster.start_node, *[lambda: None] * 8])()
        for program in services:
            program.is_paused = False
        cluster.run_until(lambda: len(found) >= CALLS)
    assert sorted(found, key=lambda one: one[0]) == list(expected.items())
