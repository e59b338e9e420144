"""What a caller sees of notices, of halts, and of its own condition. The node and both clients are real.

The replicas of `divider` and `doubler` are real too. Those of `accounts` and `auctions` end after their start, and the
tests send their outputs, so that they decide the order.
"""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import msgspec
import pytest
from sequencer import _native
from sequencer.client import Client as AsyncClient
from sequencer.client.blocking import Client
from sequencer.client.messages import encode_message
from sequencer.errors import NoAnswerError, NotHandledError, RejectedError, TimedOutError, UnavailableError
from sequencer.node.config import Durability
from sequencer.state_machine import message
from sequencer.types import FrameKind, service_id
from support.machines.chain import Accepted, Bid, Placed, Reserved, TooLow
from support.machines.typed import Divide, Doubled, Quotient, Rest
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.services import ReplicaProcess, change_service_here

TIMER = (0, 0, msgspec.msgpack.encode({"type": "timer_skipped", "timer": 7}))


@message(schema=801)
class LooseDivide(msgspec.Struct, frozen=True):
    whole: str
    by: int


def notice(reason, schema_id=811):
    fields = {"method": "Machine.method", "error": "Skipped", "schema_id": schema_id, "schema_version": 1}
    return 0, 0, msgspec.msgpack.encode({"type": "query_failed", "reason": reason, **fields})


def connect(cluster, kind=Client):
    return kind(list(cluster.addresses.values()), cluster=cluster.name)


class Puppet:
    """Sends outputs in the name of a service."""

    def __init__(self, cluster, name):
        self._service = service_id(name)
        self._k = next(one.k for one in cluster.status(cluster.leader()).services if one.name == name)
        self._native = _native.Client(cluster.name, list(cluster.addresses.values()), role="operator")
        self._native.subscribe(0)
        self._native.open_outputs(self._service, replica=1)

    def emit(self, cause, output):
        """Return the position of the output, once it is committed."""
        schema_id, version, payload = output if isinstance(output, tuple) else encode_message(output)
        self._k += 1

        def look():
            self._native.rewind_outputs()
            self._native.send_outputs(1, self._k, [(schema_id, version, cause, payload)])
            for event in self._native.poll(0.05) + self._native.poll(0.05):
                frames = (
                    _native.decode_frames(event[4], at=event[1], previous_term=event[2])
                    if event[0] == "frames"
                    else ()
                )
                for one in frames:
                    if (one.kind, one.source_id, one.source_sequence) == (
                        FrameKind.OUTPUT,
                        self._service,
                        self._k,
                    ):
                        return one.at
            return None

        return wait_for(look, "the output is in the log")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("unanswered"), nodes=1, durability=Durability.MEMORY) as cluster:
        cluster.finalize()
        yield cluster


def replica(cluster, machine, *schemas):
    name = machine.partition(":")[2].lower()
    return ReplicaProcess(cluster, name, 1, machine=f"support.machines.{machine}", schemas=schemas)


@pytest.fixture(scope="module")
def puppets(cluster):
    with replica(cluster, "chain:Accounts", 811) as accounts, replica(cluster, "chain:Auctions") as auctions:
        accounts.wait_until_ready()
        auctions.wait_until_ready()
        # A service registers and declares its messages before its first output.
        with connect(cluster) as client, client.open_session("first") as session:
            session.call("accounts", Bid(0, 5), Accepted, through=["auctions"], timeout_s=WAIT_S)
    return Puppet(cluster, "accounts"), Puppet(cluster, "auctions")


@pytest.fixture
def session(cluster, request):
    with connect(cluster) as client, client.open_session(request.node.name[-60:]) as session:
        yield session


@pytest.fixture
def start(cluster, puppets, session):
    """Starts a call or query of a `Bid` in a thread, and returns its future and the position of its message."""
    with (
        ThreadPoolExecutor(1) as pool,
        connect(cluster) as client,
        client.subscribe(session.publish(b"start"), schemas=[Bid]) as frames,
    ):

        def start(service="accounts", method="call", **options):
            send = getattr(session, method)
            future = pool.submit(send, service, Bid(1, 5), Accepted | TooLow, timeout_s=WAIT_S, **options)
            return future, next(frames).at

        yield start


def error_of(future, kind=NotHandledError):
    with pytest.raises(kind) as raised:
        future.result(WAIT_S)
    return raised.value


@pytest.mark.parametrize("through", [[], ["auctions"]])
def test_a_notice_of_the_called_service_ends_the_call_at_once(puppets, start, through):
    call, at = start(through=through)
    puppets[0].emit(at, notice("skipped"))
    error = error_of(call)
    assert (error.service, error.position, error.reason) == ("accounts", at, "skipped")
    # Another service may have acted on the message.
    assert isinstance(error, NoAnswerError)
    assert not isinstance(error, RejectedError)


@pytest.mark.parametrize(("reason", "kind"), [("skipped", "query_failed"), ("no_answer", "unknown_query")])
def test_the_notice_of_a_sequenced_query_is_a_rejection_too(puppets, start, reason, kind):
    query, at = start(method="ask")
    puppets[0].emit(at, notice(reason))
    error = error_of(query, RejectedError)
    assert isinstance(error, NotHandledError)
    assert (error.service, error.position, error.reason, error.kind) == ("accounts", at, reason, kind)


@pytest.mark.parametrize("through", [[], ["auctions"]])
def test_notices_of_timers_and_of_other_services_leave_the_call_alone(puppets, start, through):
    accounts, auctions = puppets
    call, at = start(through=through)
    accounts.emit(at, TIMER)
    auctions.emit(at, notice("undecodable"))
    auctions.emit(accounts.emit(at, Reserved(1, 5)), notice("undecodable", 812))
    accounts.emit(at, Accepted(1))
    assert call.result(WAIT_S) == Accepted(1)


def test_the_notice_of_a_timer_is_not_taken_for_an_unexpected_answer(puppets, start, session):
    call, at = start()
    puppets[0].emit(at, TIMER)
    puppets[0].emit(session.publish(b"later"), TIMER)
    assert error_of(call, NoAnswerError).kind == "unknown_query"


def test_a_notice_of_the_only_handler_ends_a_chain_at_once(puppets, start):
    call, at = start("auctions", through=["accounts"])
    puppets[0].emit(at, notice("too_new"))
    assert error_of(call).service == "accounts"


@pytest.mark.parametrize("is_dead_end", [True, False])
def test_a_chain_ends_with_the_notice_at_which_it_is_stuck(puppets, start, session, is_dead_end):
    accounts, auctions = puppets
    call, at = start(through=["auctions"])
    first, second = accounts.emit(at, Reserved(1, 5)), accounts.emit(at, Reserved(2, 5))
    auctions.emit(first, notice("skipped", 812))
    if not is_dead_end:
        auctions.emit(second, Placed(2, 5))
    later = session.publish(b"later")
    for puppet in puppets:
        puppet.emit(later, TIMER)
    error = error_of(call, NoAnswerError)
    if is_dead_end:
        assert (error.service, error.position, error.facts["input"]) == ("auctions", at, first)
    else:
        assert error.kind == "unexpected_answer"


@pytest.fixture(scope="module")
def dividing(cluster, puppets):
    with replica(cluster, "typed:Divider", 801) as divider, replica(cluster, "typed:Doubler") as doubler:
        divider.wait_until_ready()
        doubler.wait_until_ready()
        yield


@pytest.mark.usefixtures("dividing")
@pytest.mark.parametrize("through", [[], ["doubler"]])
def test_the_error_names_a_condition_that_has_refused_the_answer(session, through):
    def refuse():
        with pytest.raises(NoAnswerError) as raised:
            session.call("divider", Divide(7, 2), Quotient, through=through, where=seen.append, timeout_s=0.5)
        # On a busy host, the timeout may come before the answer.
        return raised.value if seen else None

    # The second call runs in the caller's thread.
    for _ in range(2):
        assert session.call("divider", Divide(1, 1), Rest, through=through, timeout_s=WAIT_S) == Rest(0)
        seen = []
        error = wait_for(refuse, "an answer within the timeout")
        assert (error.kind, error.facts) == ("refused_by_where", {"answer": "Quotient"})
        assert "`where`" in str(error)


@pytest.mark.usefixtures("dividing")
def test_the_notices_of_real_replicas_reach_their_callers(session):
    # Like a client that has checked its class before the service has changed.
    session._inner._standing.passed.add(LooseDivide)
    for service, through in [("divider", []), ("divider", []), ("doubler", ["divider"])]:
        with pytest.raises(NotHandledError) as raised:
            session.call(service, LooseDivide("six", 2), Quotient, through=through, timeout_s=WAIT_S)
        assert (raised.value.service, raised.value.reason) == ("divider", "undecodable")
    with pytest.raises(NotHandledError) as raised:
        session.ask("divider", Divide(6, 2), Quotient, timeout_s=WAIT_S)
    assert raised.value.reason == "no_answer"
    assert session.call("divider", Divide(6, 2), Quotient, timeout_s=WAIT_S) == Quotient(3)


@pytest.mark.usefixtures("dividing")
def test_calls_to_a_halted_service_end_without_their_timeout_and_run_later(cluster, session):
    async def halt_of(name):
        async with connect(cluster, AsyncClient) as client:
            return await client._halt_of(service_id(name))

    def error_of_call(service, request, answer, **options):
        with pytest.raises(NoAnswerError) as raised:
            session.call(service, request, answer, timeout_s=2 * WAIT_S, **options)
        assert raised.value.kind == "service_halted"
        return raised.value

    poison = error_of_call("divider", Divide(1, 0), Quotient)
    behind = error_of_call("doubler", Divide(4711, 1), Doubled, through=["divider"])
    assert poison.facts == behind.facts == {"service": "divider", "halted_at": poison.position}
    assert "doubler" not in str(behind)
    with pytest.raises(UnavailableError) as raised:
        session.ask("divider", Divide(1, 1), Quotient, timeout_s=2 * WAIT_S)
    assert raised.value.kind == "service_halted"
    assert isinstance(raised.value, TimedOutError), "programs of earlier releases catch that"
    assert (asyncio.run(halt_of("divider")).position, asyncio.run(halt_of("doubler"))) == (
        poison.position,
        None,
    )

    assert "`sequencer service status divider`" in str(behind)
    assert change_service_here(cluster, "skip", "divider", str(poison.position)).returncode == 0
    assert session.call("divider", Divide(6, 2), Quotient, timeout_s=WAIT_S) == Quotient(3)
    with connect(cluster) as client, client.subscribe(behind.position, schemas=[Quotient]) as frames:
        assert next(frames).cause == behind.position
