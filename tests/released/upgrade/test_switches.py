"""Replicas of the latest release and of the current build change their version together, and continue the same state.

Version 2 charges a fee, so the balance shows which version has booked each payment. Each version has a replica of each
build. Processes, loopback sockets and files are real.
"""

import contextlib
from pathlib import Path

import pytest
from released.bank import FATAL_CENTS, FEE
from released.books import Books
from released.build import CURRENT, Build
from released.mixed_cluster import SERVICE, MixedCluster, start_replica
from released.old_data import cluster_of, unpack
from released.payers import PayerProcess
from released.rollout import Rollout, stop_replicas
from released.scene import audit, compare_snapshots, service_command
from released.stores import KEY_VARIABLE, Store
from sequencer.cli.exits import ExitCode
from sequencer.object_store import new_key


@pytest.mark.parametrize(
    "is_encrypted",
    [True, False],
)
def test_observers_of_the_release_are_promoted_and_the_release_restores_the_result(
    tmp_path: Path, released: Build, monkeypatch: pytest.MonkeyPatch, *, is_encrypted: bool
) -> None:
    monkeypatch.setenv(KEY_VARIABLE, new_key() if is_encrypted else "")
    books = Books(**unpack(released.name, "canary", "observing", tmp_path)["books"])
    # Only processes of the current build write to the store.
    store = Store(tmp_path / "store")
    with (
        cluster_of(tmp_path, {1: released, 2: CURRENT, 3: CURRENT}) as cluster,
        store.copying(cluster, CURRENT),
        contextlib.ExitStack() as stack,
    ):
        rollout = Rollout(cluster, stack, (released, CURRENT), options={CURRENT: store.option})
        rollout.start_old()
        rollout.start_new()
        for replica in (*rollout.old, *rollout.new):
            assert "snapshot loaded" in replica.text()
        books.check(cluster)
        assert "snapshot stored" in store.run_teller(cluster, CURRENT)
        books.pay(cluster)
        cluster.hand_over(1)
        rollout.promote(released)
        books.pay(cluster, fee=FEE)
        store.snapshot(cluster, CURRENT)
        cluster.hand_over(2)
        books.pay(cluster, fee=FEE)
        compare_snapshots(cluster, CURRENT, SERVICE, rollout.new)
        store.snapshot(cluster, CURRENT)
        books.pay(cluster, fee=FEE)
        stop_replicas(rollout.new)
    assert store.is_encrypted() == is_encrypted
    store.verify(released, [cluster.name])
    with store.restored(released, cluster.name, tmp_path / "restored", books) as restored:
        books.pay(restored, fee=FEE)
        store.run_teller(restored, released)


def test_canaries_of_both_builds_take_over_from_a_version_that_has_halted(
    tmp_path: Path, released: Build
) -> None:
    books = Books()
    with (
        MixedCluster(tmp_path, {1: released, 2: CURRENT, 3: CURRENT}) as cluster,
        contextlib.ExitStack() as stack,
    ):
        cluster.hand_over(1)
        rollout = Rollout(cluster, stack, (released, CURRENT), first="FragileBank")
        rollout.start_old()
        rollout.start_new()
        books.pay(cluster)
        # Version 2 books the payment at which version 1 halts, and all later ones.
        books.publish(cluster, [FATAL_CENTS, 100], fee=FEE)
        for replica in (*rollout.old, *rollout.new):
            replica.wait_for_text("a fault of this version")
        service_command(
            cluster, CURRENT, "force-promote", SERVICE, "--version", "2", "--wait", "0", "--allow-unseen"
        )
        service_command(cluster, CURRENT, "take-over", SERVICE)
        for replica in rollout.old:
            replica.kill()
        books.pay(cluster, fee=FEE)
        compare_snapshots(cluster, CURRENT, SERVICE, rollout.new)
        stop_replicas(rollout.new)


def test_a_halted_version_is_followed_by_replicas_of_both_builds(tmp_path: Path, released: Build) -> None:
    with (
        MixedCluster(tmp_path, {1: CURRENT, 2: released, 3: CURRENT}) as cluster,
        contextlib.ExitStack() as stack,
    ):
        cluster.hand_over(1)
        halting = [
            stack.enter_context(start_replica(cluster, build, number, "--replicas", "2", machine=machine))
            for number, (build, machine) in enumerate(((released, "Bank"), (CURRENT, "WrongBank")), 1)
        ]
        payer = stack.enter_context(PayerProcess(cluster, "payer-1", released))
        for replica in halting:
            assert replica.wait() == ExitCode.FAILED, replica.text()[-2000:]
        following = [
            stack.enter_context(start_replica(cluster, build, number, "--replicas", "2", "--version", "2"))
            for number, build in enumerate((released, CURRENT), 3)
        ]
        service_command(cluster, CURRENT, "force-promote", SERVICE, "--version", "2", "--allow-unseen")
        payer.wait_for_more()
        # The replay needs a digest of the new epoch. So few payments cause none.
        service_command(cluster, CURRENT, "snapshot", SERVICE)
        payer.stop_paying()
        end = cluster.wait_until_all_agree()
        payer.wait_until_read(end)
        payer.end()
        for replica in following:
            assert replica.stop() == ExitCode.OK, replica.text()[-2000:]
        audit(cluster, end, [payer], (released, CURRENT), version=2, may_differ=True)
