"""A replica that applies uncommitted frames: real replicas on a stepped cluster, whose node is stopped in its wait."""

import contextlib

import msgspec
import pytest
from sequencer._records._bodies import service_body
from sequencer.node.config import Timing
from sequencer.service import native, open_replica
from sequencer.service._mode import Mode
from sequencer.service.echo import (
    ECHO_ANSWER,
    ECHO_MESSAGE,
    SECOND_ANSWER,
    THIRD_ANSWER,
    EchoMessage,
    SecondEcho,
    ThirdEcho,
)
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, Bank, Deposit, FragileTill, Till
from support.stepped.cluster import SteppedCluster
from support.stepped.requester import Requester

WAIT_US = 10_000


class Pair(Bank):
    """Two running replicas, and a client whose messages can be lost with the node."""

    def __init__(self, directory, stack, machine=Till, *, run_ahead_us=WAIT_US, hold_bytes=1):
        super().__init__(directory, SteppedCluster(timing=Timing(run_ahead_us=run_ahead_us)))
        self.hosts, self.programs = {}, {}
        for number in (1, 2):
            host = self.hosts[number] = stack.enter_context(
                self.replica(machine, number, snapshot_bytes=4096, hold_bytes=hold_bytes)
            )
            self.programs[number] = self.cluster.scheduler.runners[-1]
            self.programs[number].run(host.turn)
        self.sender = self.cluster.program()
        connection = self.cluster.connection
        client = self.sender.environment.transport.connect(connection.cluster, connection.addresses)
        self.client = client
        client.open_session("sender", timeout_s=3600, window_messages=2, window_bytes=1 << 16)
        Requester(client, "sender").next_event("opened")
        self.deposit(10)
        self.cluster.run(3)

    def runners(self):
        return [one.replica for one in self.connected() if one.runs_ahead]

    def offer(self, cents):
        """Let the runner apply a deposit while the node stands still in its wait; return the runner."""
        runner, end = self.hosts[self.runners()[0]], self.cluster.status().positions.end
        # With this message, a snapshot is due.
        self.client.publish(bytes(4096))
        self.client.publish(msgspec.msgpack.encode(Deposit(cents)), schema_id=401, schema_version=1)
        self.sender.run(lambda: self.client.poll(0.1))
        self.cluster.run_until(lambda: self.cluster.status().positions.end > end)
        self.cluster.scheduler.is_node_paused = True
        self.cluster.run_until(lambda: runner.runs.is_ahead)
        assert self.log.end == end
        return runner

    def lose(self):
        """Restart the node, which forgets the frames that it has held back."""
        self.sender.kill()
        self.cluster.scheduler.is_node_paused = False
        self.cluster.start_node()

    def wait_s(self, act):
        """Return the time for which the node has held back the frame of `act`."""
        clock = self.cluster.environment.clock
        before_s = clock.monotonic()
        act()
        return clock.monotonic() - before_s


@pytest.fixture
def pair(tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda *machine, **settings: Pair(tmp_path, stack, *machine, **settings)


def test_an_answer_is_committed_together_with_its_message(pair):
    bank = pair()
    for cents in range(1, 4):
        bank.deposit(cents)
        assert len(bank.balances()) == 1 + cents
    assert bank.balances() == [10, 11, 13, 16]
    bank.cluster.run(1)
    assert sorted(host.runs.parts_ahead > 0 for host in bank.hosts.values()) == [False, True]


def test_a_chain_of_services_in_rust_and_python_shares_one_commit(tmp_path):
    bank = Bank(tmp_path, SteppedCluster(timing=Timing(run_ahead_us=WAIT_US)), is_registered=False)
    with contextlib.ExitStack() as stack:
        for service, machine in enumerate((native.Echo, SecondEcho, ThirdEcho), 1):
            for number in (1, 2):
                settings = msgspec.structs.replace(
                    bank.settings(10 * service + number, hold_bytes=1),
                    service=service,
                    name=f"echo-{service}",
                )
                program = bank.cluster.program()
                host = stack.enter_context(open_replica(settings, [machine], environment=program.environment))
                host.begin()
                program.run(host.turn)
            bank.cluster.run(1)
        for _ in range(2):
            bank.cluster.run(3)
            at = bank.publish(msgspec.msgpack.encode(EchoMessage(b"ping")), ECHO_MESSAGE)
        chain = [frame.schema_id for frame in bank.log.frames() if frame.at >= at]
        assert chain == [ECHO_MESSAGE, ECHO_ANSWER, SECOND_ANSWER, THIRD_ANSWER]


def test_an_uncommitted_state_leaves_no_trace_and_is_given_up(pair):
    bank = pair()
    runner = bank.offer(1000)
    snapshot, outcomes = runner.snapshots.position, dict(runner.queries.outcomes)
    runner.queries.on_wanted(1, 0, 4000, (999, 1, b""), bank.cluster.environment.clock.monotonic())
    bank.cluster.run(2)
    runner.save()
    assert (runner.snapshots.position, runner.queries.outcomes) == (snapshot, outcomes)
    bank.lose()
    bank.deposit(5)
    bank.mark()
    bank.cluster.run(3)
    assert (bank.balances(), runner.runs.restarts) == ([10, 15], 1)
    assert bank.log.frames(kind=FrameKind.DIVERGENCE_REPORT) == []
    assert len({host.snapshots.marked for host in bank.hosts.values()}) == 1
    assert len(bank.runners()) == 1


@pytest.mark.parametrize("is_committed", [False, True])
def test_a_failure_of_the_handler_counts_only_if_its_input_is_committed(pair, is_committed, caplog):
    bank = pair(FragileTill)
    runner = bank.offer(13)
    bank.cluster.run(1)
    assert (runner.mode, runner.halt) == (Mode.RUNNING, None)
    bank.cluster.scheduler.is_node_paused = False
    if not is_committed:
        bank.lose()
    bank.cluster.run(1)
    assert [one.halted_at is not None for one in bank.connected()] == [is_committed] * 2
    assert (runner.runs.restarts, "ZeroDivisionError" in caplog.text) == (not is_committed, is_committed)


def test_a_lost_connection_costs_no_restart(pair):
    bank = pair()
    runner = bank.offer(1)
    bank.cluster.cut_connections()
    bank.cluster.scheduler.is_node_paused = False
    bank.cluster.run(2)
    assert (bank.balances(), runner.runs.restarts, runner.runs.is_ahead) == ([10, 11], 0, False)


def test_a_replica_gives_up_frames_that_no_node_confirms(pair):
    bank = pair()
    runner = bank.offer(1)
    bank.cluster.jump(10)
    bank.cluster.run_until(lambda: runner.runs.restarts == 1, timeout_s=1)
    bank.cluster.scheduler.is_node_paused = False
    bank.cluster.run(2)
    assert (bank.balances(), runner.position) == ([10, 11], bank.log.end)


def test_the_leader_does_not_wait_for_inputs_that_nobody_handles_nor_for_a_paused_runner(pair):
    bank = pair()
    assert bank.wait_s(lambda: bank.publish(b"for nobody", 7)) < WAIT_US / 1e6
    bank.programs[bank.runners()[0]].is_paused = True
    waits = [bank.wait_s(lambda: bank.deposit(1)) >= WAIT_US / 1e6 for _ in range(40)]
    assert waits[0]
    assert sum(waits) <= 5


@pytest.mark.parametrize("fault", ["ends", "hangs", "agree", "switch"])
def test_nobody_runs_ahead_without_a_reserve_with_votes_or_before_a_switch(pair, fault):
    bank = pair()
    (runner,) = bank.runners()
    if fault == "ends":
        bank.programs[3 - runner].kill()
    elif fault == "hangs":
        bank.programs[3 - runner].is_paused = True
    elif fault == "agree":
        body = service_body(name="till", version=1, hold_bytes=0, tick_ns=0, agree=2)
        bank.requester.command(FrameKind.SERVICE_REGISTRATION, body, source_id=SERVICE)
    else:
        bank.promote(2, at=1 << 30)
    bank.cluster.run(3.1 if fault == "hangs" else 0.1)
    assert bank.runners() == []


def test_nobody_runs_ahead_if_it_is_turned_off(pair):
    assert pair(run_ahead_us=0).runners() == []


def test_a_replica_that_lets_its_log_be_trimmed_does_not_run_ahead(pair):
    assert pair(hold_bytes=0).runners() == []


def test_the_runner_gets_its_share_of_queries_so_that_its_exports_have_samples_for_a_canary(pair):
    bank = pair()
    bank.sender.run(lambda: bank.client.poll(0.1))
    for _ in range(4):
        bank.client.query_service(SERVICE, b"", timeout_s=3, schema_id=999, schema_version=1, latest=True)
        bank.cluster.run(0.5)
    assert bank.runners()
    assert [sum(host.queries.outcomes.values()) for host in bank.hosts.values()] == [2, 2]
