"""The current build continues on the disks of each release.

Input: logs, hard state and snapshots of the core, of replicas, of observers and of a gateway, written once by the
release; then payments and queries. Processes, loopback sockets and files are real. At the end the whole log is audited,
old part and new, and replayed.
"""

import contextlib
from hashlib import blake2b
from pathlib import Path

import pytest
from released.bank import FEE
from released.books import Books
from released.build import CURRENT
from released.late_member import join_after_a_trim
from released.mixed_cluster import SERVICE
from released.old_data import CLUSTER_VERSIONS, MEMBERS, cluster_of, releases_with, unpack
from released.payers import PayerRecord
from released.rollout import Rollout
from released.scene import Scene, audit, compare_snapshots, service_command
from released.tellers import Tellers
from sequencer.cli.exits import ExitCode
from sequencer.node.upgrade_check import OLDEST_VERSION


@pytest.mark.parametrize("release", releases_with("cluster"))
def test_a_cluster_goes_on(tmp_path: Path, release: str) -> None:
    facts = unpack(release, "cluster", "whole", tmp_path)
    with cluster_of(tmp_path, MEMBERS) as cluster, contextlib.ExitStack() as stack:
        assert cluster.wait_until_all_agree() >= facts["end"]
        cluster.wait_for_version(max(OLDEST_VERSION, CLUSTER_VERSIONS[release]))
        tellers = Tellers(cluster)
        payers = [PayerRecord(tmp_path, f"payer-{number}") for number in (1, 2)]
        scene = Scene(cluster, stack, (CURRENT, CURRENT), first_payer=len(payers) + 1)
        teller = stack.enter_context(tellers.start(CURRENT, "1"))
        tellers.wait_until_active(teller)
        assert teller.snapshots_loaded()
        assert all("snapshot loaded" in replica.text() for replica in scene.replicas)
        scene.wait_for_more()
        assert teller.stop() == ExitCode.OK
        log = audit(cluster, scene.stop(), [*payers, *scene.payers], [CURRENT])
    assert blake2b(log[: facts["end"]]).hexdigest() == facts["log"]


@pytest.mark.parametrize("release", releases_with("cluster"))
def test_a_trimmed_cluster_goes_on_and_gives_a_late_member_a_snapshot(tmp_path: Path, release: str) -> None:
    facts = unpack(release, "cluster", "trimmed", tmp_path)
    with cluster_of(tmp_path, MEMBERS, start=False) as cluster:
        cluster.start(1, 2)
        assert cluster.admin(cluster.leader()).status().positions.commit >= facts["end"]
        # In the data of later releases, the service is deleted already.
        if release == "0.1.0":
            service_command(cluster, CURRENT, "delete", SERVICE)
        join_after_a_trim(cluster, facts["end"])


@pytest.mark.parametrize("release", releases_with("canary"))
def test_observers_go_on_and_are_promoted(tmp_path: Path, release: str) -> None:
    books = Books(**unpack(release, "canary", "observing", tmp_path)["books"])
    with cluster_of(tmp_path, MEMBERS) as cluster, contextlib.ExitStack() as stack:
        rollout = Rollout(cluster, stack, (CURRENT, CURRENT))
        rollout.start_old()
        rollout.start_new()
        assert all("snapshot loaded" in replica.text() for replica in (*rollout.old, *rollout.new))
        books.check(cluster)
        books.pay(cluster)
        rollout.promote(CURRENT)
        books.pay(cluster, fee=FEE)
        compare_snapshots(cluster, CURRENT, SERVICE, rollout.new)
