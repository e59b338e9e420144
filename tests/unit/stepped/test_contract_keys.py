"""Only one service keeps the keys of a message, even at its first deployment. Real replicas, beside a stepped node."""

import contextlib

from sequencer.service import _contract_checks
from support.expected import expect
from support.machines.club import Audit, Fee, FeeOnAnswer, Gym
from support.stepped.cluster import SteppedCluster
from support.stepped.replicas import start_replica


def test_a_second_service_with_once_begins_only_when_it_has_followed_the_advice(tmp_path, caplog):
    cluster = SteppedCluster()

    def start(stack, machine, **settings):
        program = start_replica(cluster, stack, tmp_path, machine, **settings)
        cluster.run(3.0)
        return program, sorted(one.name for one in cluster.status().services)

    with contextlib.ExitStack() as stack:
        for machine in (Gym, Audit):
            start(stack, machine, client_schemas=(1,))
        with contextlib.ExitStack() as refused:
            program, names = start(refused, Fee, snapshot_bytes=4096)
            cluster.requester.publish(bytes(8192))
            cluster.run(3.0)
            program.kill()
        assert names == ["audit", "gym"]
        assert not list((tmp_path / "fee-1-1").glob("snapshot*"))
        assert start(stack, FeeOnAnswer, name="fee")[1] == ["audit", "fee", "gym"]
    (warning,) = (one.message for one in caplog.records if one.name == _contract_checks.__name__)
    expect(warning)
