"""Only one service keeps the keys of a message, even at its first deployment. Real replicas, beside a stepped node."""

import contextlib

from support.machines.club import Audit, Fee, Gym
from support.stepped.cluster import SteppedCluster
from support.stepped.replicas import start_replica


def test_a_second_service_with_once_does_not_begin(tmp_path, caplog):
    cluster = SteppedCluster()
    with contextlib.ExitStack() as stack:
        for machine in (Gym, Fee, Audit):
            start_replica(cluster, stack, tmp_path, machine, client_schemas=(1,))
            cluster.run(3.0)
        assert sorted(one.name for one in cluster.status().services) == ["audit", "gym"]
    assert caplog.text.count("service fee and service gym would disagree") == 1
