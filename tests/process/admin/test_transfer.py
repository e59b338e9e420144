"""A transfer of the leadership to a node that is away at first. Real: three nodes, and `Admin`."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from sequencer._problems import problem_of
from sequencer.admin import Admin, Connection
from sequencer.errors import FailedError
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for


def test_a_transfer_is_repeated_only_once_the_successor_answers(tmp_path):
    with Cluster(tmp_path) as cluster, ThreadPoolExecutor(1) as pool:
        cluster.wait_until_all_agree()
        admin = Admin(Connection(admin_endpoints=[one.admin for one in cluster.configs.values()]))
        cluster.kill(away := cluster.leader() % 3 + 1)
        wait_for(
            lambda: not any(one.is_alive for one in admin.leader().members if one.id == away), "the loss"
        )

        def count(name):
            return sum(cluster.counters(node).values[name] for node in cluster.running)

        with pytest.raises(FailedError) as failed:
            admin.transfer_leadership(away, wait_s=3)
        assert (problem_of(failed.value).code, count("transfers")) == ("leader_unchanged", 1)

        transfer = pool.submit(admin.transfer_leadership, away, wait_s=WAIT_S)
        wait_for(lambda: count("transfers") == 2, "the request")
        # The leader admits messages again once it has given up.
        cluster.leader()
        cluster.start(away)
        assert transfer.result().leader == away
