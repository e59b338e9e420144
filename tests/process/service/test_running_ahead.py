"""Running ahead on real processes: a leader ends with frames that one replica has applied, and others replace them.

Checked: the log has no output, digest or report of the lost state, no snapshot contains it, and the service continues.
"""

import msgspec
from sequencer import _native
from sequencer._records._bodies import service_body
from sequencer.node.config import Timing
from sequencer.types import FrameKind, service_id
from support.machines.services import ASK, POISON
from support.processes.cluster import Cluster
from support.processes.dev_cluster import wait_for
from support.processes.secure_cluster import SecureCluster
from support.processes.services import Asker, ReplicaProcess

RESTART = "restarts from a snapshot"
RULES = """
[identities]
reader = {read = "all"}
stranger = {run = "other", read = "all"}
narrow = {run = "ahead", read = ["other"]}
ahead = {run = "ahead", read = "all"}
"""


def patient(config):
    """Let a leader without followers go on for long enough, and wait for a busy host."""
    return msgspec.structs.replace(config, timing=Timing(election_timeout_ms=4000, run_ahead_us=10_000))


def service(cluster, node):
    return cluster.status(node).services[0]


def runner_of(cluster, node):
    return wait_for(
        lambda: next((one.replica for one in service(cluster, node).connected if one.runs_ahead), None),
        "a replica that runs ahead",
    )


def test_a_replica_survives_a_hand_over_and_restarts_silently_after_its_frames_are_replaced(tmp_path):
    options = ("--snapshot-mib", "0.01", "--replicas", "2")
    with (
        Cluster(tmp_path, change=patient) as cluster,
        ReplicaProcess(cluster, "ahead", 1, *options) as one,
        ReplicaProcess(cluster, "ahead", 2, *options) as two,
    ):
        replicas, asker = {1: one, 2: two}, Asker(cluster, "ahead")
        asker.begin()
        first = cluster.leader()
        runner_of(cluster, first)
        asker.ask(20)
        asker.turn()
        cluster.start_transfer(to=first % 3 + 1)
        asker.ask(20)
        asker.until_answered()
        cluster.hand_over(leader := first % 3 + 1)
        runner = runner_of(cluster, leader)
        assert RESTART not in one.text() + two.text()

        doomed = _native.Client(cluster.name, [cluster.addresses[leader]])
        doomed.open_session("doomed", timeout_s=60, window_messages=10, window_bytes=1 << 16)
        wait_for(lambda: any(event[0] == "opened" for event in doomed.poll(0.01)) or None, "a session")
        asker.ask(1)
        asker.until_answered()
        # No replica runs past an uncommitted progress frame, so the one behind the last input must come first.
        asker.until(
            lambda: any(it.source_sequence == asker.asked for it in asker.of(FrameKind.PROGRESS)), "progress"
        )
        followers = [node for node in cluster.running if node != leader]
        cluster.wait_until_all_agree()
        # Their connections stay open, so the replicas notice nothing.
        for node in followers:
            cluster.freeze(node)

        def is_answered():
            doomed.poll(0.01)
            shares = service(cluster, leader).replicas
            return any(it.replica == runner and it.last_k > asker.asked for it in shares) or None

        # With this message, a snapshot is due.
        doomed.publish(bytes(11_000))
        doomed.publish(msgspec.msgpack.encode((999,)), schema_id=ASK, schema_version=1)
        wait_for(is_answered, "an answer to the uncommitted message")
        doomed.publish(msgspec.msgpack.encode(()), schema_id=POISON, schema_version=1)
        end = cluster.status(leader).positions.end
        doomed.poll(0)
        wait_for(lambda: cluster.status(leader).positions.end > end or None, "the poison in the leader's log")
        cluster.kill(leader, *followers)
        cluster.start(*followers)

        replicas[runner].wait_until_ready()
        assert RESTART in replicas[runner].text()
        # From now on, all answers come from the state and the snapshots of the replica that ran ahead.
        replicas[3 - runner].kill()
        for _ in range(2):
            asker.ask(20)
            asker.until_answered()
            replicas[runner].kill()
            replicas[runner].again()
        assert asker.of(FrameKind.DIVERGENCE_REPORT) == []
        assert "level=error" not in one.text() + two.text()
        assert RESTART not in replicas[3 - runner].text()


def test_only_a_replica_of_the_service_that_may_read_everything_gets_uncommitted_frames(tmp_path):
    with SecureCluster(tmp_path, RULES) as cluster:
        leader, clients, served = cluster.leader(), {}, set()

        def connect(identity):
            tls = cluster.certificates.write(identity)
            return _native.Client(cluster.name, [cluster.addresses[leader]], role="operator", tls=tls)

        def hear(client):
            return {event[0] for event in client.poll(0.01)}

        operator = connect("operator")
        body = service_body(name="ahead", version=1, hold_bytes=0, tick_ns=0, agree=1)
        operator.command(FrameKind.SERVICE_REGISTRATION, body, source_id=service_id("ahead"))
        wait_for(lambda: "answer" in hear(operator) or None, "a registration")
        operator.open_session("operator", timeout_s=60, window_messages=10_000, window_bytes=1 << 20)

        # The leader would choose the first of these that it accepts.
        for number, identity in enumerate(("reader", "stranger", "narrow", "ahead", "ahead"), 1):
            client = clients[number] = connect(identity)
            client.open_outputs(service_id("ahead"), replica=number)
            client.open_queries(1)
            client.report_steady([0])
            wait_for(lambda client=client: "outputs_wanted" in hear(client) or None, "a connection")

        def look():
            operator.publish(b"secret")
            hear(operator)
            for number, client in clients.items():
                client.report_steady([0])
                served.update([number] if "uncommitted" in hear(client) else [])
            return served or None

        assert wait_for(look, "uncommitted frames") <= {4, 5}
