"""Calls that follow a chain through two services, in both clients. Nodes, replicas and kills are real."""

import asyncio
import re
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer.admin import Admin, Connection
from sequencer.client import Client as AsyncClient
from sequencer.client.blocking import Client
from sequencer.errors import NoAnswerError, RejectedError
from support.expected import expect_error
from support.machines.chain import IGNORED, LOW, Accepted, Bid, Reserved, TooLow
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.services import ReplicaProcess


class House(NamedTuple):
    cluster: Cluster
    accounts: ReplicaProcess
    auctions: ReplicaProcess

    def connect(self, kind=Client):
        return kind(list(self.cluster.addresses.values()), cluster=self.cluster.name)


@pytest.fixture(scope="module")
def house(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("chains")) as cluster:
        cluster.finalize()
        with (
            ReplicaProcess(
                cluster, "accounts", 1, machine="support.machines.chain:Accounts", schemas=(811,)
            ) as accounts,
            ReplicaProcess(
                cluster, "auctions", 1, machine="support.machines.chain:Auctions", schemas=()
            ) as auctions,
        ):
            accounts.wait_until_ready()
            auctions.wait_until_ready()
            house = House(cluster, accounts, auctions)
            # Each service declares its messages before its first output.
            with house.connect() as client, client.open_session("first") as session:
                bid(session, 0, 5)
            yield house


@pytest.fixture
def session(house, request):
    with house.connect() as client, client.open_session(request.node.name[-60:]) as session:
        assert bid(session, 0, 5) == Accepted(0)
        yield session


def bid(session, key, cents, **options):
    options = {"through": ["auctions"], "timeout_s": 3 * WAIT_S} | options
    return session.call("accounts", Bid(key, cents), Accepted | TooLow, **options)


def test_any_named_service_may_answer(session):
    for key in range(20):
        assert bid(session, key, 5, early=key % 2 == 0) == Accepted(key)
        assert bid(session, key, LOW, through="auctions") == TooLow(key)
        assert session.call("accounts", Bid(key, 5), Reserved, timeout_s=WAIT_S) == Reserved(key, 5)
    found = session.call(
        "auctions",
        Bid(7, 5),
        Reserved | Accepted,
        through=["accounts"],
        where=lambda one: type(one) is Accepted,
    )
    assert found == Accepted(7)


def test_a_call_without_an_answer_says_where_its_chain_has_ended(session):
    with expect_error(NoAnswerError) as raised:
        bid(session, 1, 5, through=[])
    assert (raised.value.kind, problem_of(raised.value).facts["schema_id"]) == ("unexpected_answer", 812)
    with expect_error(NoAnswerError) as raised:
        bid(session, 2, IGNORED, timeout_s=None)
    (step,) = problem_of(raised.value).steps
    assert (raised.value.kind, step.words) == ("unexpected_answer", "schema show 812")
    assert raised.value.position > 0


def test_a_wrong_chain_publishes_nothing(house, session):
    before = session.publish(Bid(0, IGNORED))
    with pytest.raises(RejectedError, match="auctoins") as raised:
        bid(session, 1, 5, through=["auctoins"])
    assert raised.value.kind == "unknown_service"
    with expect_error(RejectedError, numbers=True):
        bid(session, 1, 5, through=range(1, 33))
    for _ in range(2):
        with pytest.raises(RejectedError, match=r"Bid.*accounts") as raised:
            session.call("auctions", Bid(1, 5), Accepted)
        assert raised.value.kind == "wrong_service"
    after = session.publish(Bid(0, IGNORED))
    with house.connect() as client, client.subscribe(before, schemas=[Bid]) as frames:
        assert [next(frames).at, next(frames).at] == [before, after]


def timeout_after_first_output(session, cents, **options):
    """Repeat a call until it times out after the output of `accounts`, and return the problem."""

    def look():
        with pytest.raises(NoAnswerError) as raised:
            bid(session, 1, cents, **options)
        problem = problem_of(raised.value)
        return problem if re.search(r"\b812\b", problem.text) else None

    problem = wait_for(look, "a timeout after the first output")
    assert (problem.code, [step.command for step in problem.steps]) == ("call_timed_out", ["service status"])
    return problem


def test_a_service_that_is_only_announced_is_waited_for_like_one_that_is_down(house, session):
    admin = Admin(Connection(addresses=tuple(house.cluster.addresses.values()), cluster=house.cluster.name))
    admin.expect(["fraud"])
    assert (
        "fraud"
        in timeout_after_first_output(session, IGNORED, through=["auctions", "fraud"], timeout_s=0.5).text
    )
    assert bid(session, 2, 5, through=["auctions", "fraud"]) == Accepted(2)


def test_a_timeout_names_the_service_that_is_behind(house, session):
    house.auctions.pause()
    try:
        assert "auctions" in timeout_after_first_output(session, 5, timeout_s=1.0).text
    finally:
        house.auctions.resume()


def test_calls_survive_the_death_of_the_leader_and_of_both_services_in_the_middle_of_their_chains(house):
    cluster, keys = house.cluster, range(1000, 1040)

    async def tasks():
        async with house.connect(AsyncClient) as client, await client.open_session("tasks") as session:
            return await asyncio.gather(*(bid(session, key, LOW + key % 2) for key in keys[1:]))

    def thread():
        with house.connect() as client, client.open_session("thread") as session:
            return bid(session, keys[0], LOW)

    with (
        house.connect() as client,
        client.subscribe(0, schemas=[Reserved]) as frames,
        ThreadPoolExecutor(2) as pool,
    ):
        house.auctions.kill()
        first, others = pool.submit(thread), pool.submit(asyncio.run, tasks())
        waiting = set(keys)
        while waiting:
            waiting.discard(msgspec.msgpack.decode(next(frames).payload, type=Reserved).key)
        house.accounts.kill()
        cluster.kill(leader := cluster.leader())
        house.auctions.again()
        house.accounts.again()
        assert [first.result(), *others.result()] == [(Accepted if key % 2 else TooLow)(key) for key in keys]
    cluster.start(leader)
