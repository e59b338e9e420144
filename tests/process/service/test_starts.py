"""A chain of services that start one after another misses nothing, and a later one begins with history.

Input: `sequencer service expect`, `--start history`, and a leader that dies in between. Processes, loopback sockets and
files are real.
"""

import contextlib

import msgspec
from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.service.echo import ECHO_MESSAGE, SECOND_ANSWER, THIRD_ANSWER, EchoMessage
from support.processes.cluster import Cluster
from support.processes.dev_cluster import wait_for
from support.processes.services import ReplicaProcess, change_service_here


def test_a_late_service_answers_the_outputs_of_an_early_one_and_history_has_no_outputs(tmp_path):
    with Cluster(tmp_path) as cluster, contextlib.ExitStack() as stack:

        def start(name, machine, *options, schemas=()):
            replica = stack.enter_context(
                ReplicaProcess(cluster, name, 1, *options, machine=machine, schemas=schemas)
            )
            replica.wait_until_ready()
            return replica

        def publish(data):
            session.publish(
                msgspec.msgpack.encode(EchoMessage(data)), schema_id=ECHO_MESSAGE, schema_version=1
            )

        def read(schema, count):
            def look():
                with client.subscribe(live=False, schemas=[schema]) as frames:
                    found = [msgspec.msgpack.decode(it.payload)[0] for it in frames]
                return found if len(found) >= count else None

            return wait_for(look, f"{count} outputs of schema {schema}")

        cluster.finalize()
        assert change_service_here(cluster, "expect", "first", "second").returncode == ExitCode.OK
        start("first", "sequencer.service.echo:Echo", schemas=[ECHO_MESSAGE])
        client = stack.enter_context(Client(list(cluster.addresses.values()), cluster=cluster.name))
        session = stack.enter_context(client.open_session("asker"))
        publish(b"a")
        publish(b"b")
        cluster.kill(cluster.leader())
        start("second", "sequencer.service.echo:SecondEcho")
        assert read(SECOND_ANSWER, 2) == [b"a", b"b"]

        start("third", "support.machines.collector:Collector", "--start", "history")
        publish(b"c")
        assert read(THIRD_ANSWER, 1) == [b"abc"]
