"""A running system of the latest release is upgraded under load, on own hosts, and its members can go back.

A client of each build publishes payments, queries balances and reads the log. Processes, loopback sockets and files are
real. At the end the log is audited by the rules of `log_audit`, and each build replays it.
"""

import contextlib

import pytest
from released.build import CURRENT
from released.late_member import join_after_a_trim
from released.mixed_cluster import SERVICE, MixedCluster, run, run_command
from released.old_data import CLUSTER_VERSIONS, cluster_of, unpack
from released.payers import PayerProcess
from released.rollout import stop_replicas
from released.scene import Scene, audit
from released.shop_floor import ACCOUNTANT, TILL, ShopFloor, log_out, order
from released.stores import Store
from released.tellers import Tellers
from sequencer import _native
from sequencer.cli.exits import ExitCode
from support.processes.dev_cluster import wait_for


def upgrade_members(cluster, build, go_on):
    """Restart the followers with a build, and then the leader."""
    leader = cluster.leader()
    for node in (*(cluster.configs.keys() - {leader}), leader):
        cluster.replace(node, build)
        cluster.wait_until_caught_up(node)
        go_on()


def new_cluster(directory, released):
    return MixedCluster(directory, dict.fromkeys((1, 2, 3), released))


def finalize(cluster):
    """Return None while the leader waits for the archiver, and tells the user to try again."""
    done = run_command(CURRENT, ["finalize", *cluster.admin_access])
    assert done.returncode == ExitCode.OK or "(archiver_outdated)" in done.stderr, done.stderr
    return done.returncode == ExitCode.OK or None


def test_the_steps_of_the_guide_fail_no_request(tmp_path, released):
    store = Store(tmp_path / "store")
    with new_cluster(tmp_path, released) as cluster, contextlib.ExitStack() as stack:
        cluster.wait_until_all_agree()
        run(released, "finalize", *cluster.admin_access)
        with store.copying(cluster, released):
            scene, tellers = (
                Scene(cluster, stack, (released, released), options=store.option),
                Tellers(cluster),
            )
            gateways = [stack.enter_context(tellers.start(released, name, *store.option)) for name in "ab"]
            for gateway in gateways:
                gateway.wait_until_in_line()
            scene.wait_for_more()
            store.snapshot(cluster, released)

            upgrade_members(cluster, CURRENT, scene.wait_for_more)
            for number in (1, 2):
                scene.replace(number, CURRENT)
                scene.wait_for_more()
            for index, name in enumerate("ab"):
                assert gateways[index].stop() == ExitCode.OK
                tellers.wait_until_active(gateways[1 - index])
                gateways[index] = stack.enter_context(tellers.start(CURRENT, name, *store.option))
                gateways[index].wait_for_state("warm")
        with store.copying(cluster, CURRENT):
            scene.payers.append(stack.enter_context(PayerProcess(cluster, "payer-3", CURRENT)))
            scene.wait_for_more()
            wait_for(lambda: finalize(cluster), "the first report of the new archiver")
            assert cluster.admin(cluster.leader()).status().cluster_version == _native.CLUSTER_VERSION
            scene.wait_for_more()
            assert [one.stop() for one in gateways] == [ExitCode.OK] * 2
            tellers.check()
            end = scene.stop()
        assert not [one for payer in scene.payers for one in payer.events("unanswered")]
        audit(cluster, end, scene.payers, [CURRENT])
    assert SERVICE in run(CURRENT, "backup", "verify", *store.option)


def test_readers_projections_and_a_fix_session_pass_from_the_release_to_this_build(tmp_path, released):
    with new_cluster(tmp_path, released) as cluster, contextlib.ExitStack() as stack:
        cluster.finalize()
        shop = ShopFloor(cluster, stack)
        replicas = [shop.start(service, released, 1) for service in (TILL, ACCOUNTANT)]
        for replica in replicas:
            replica.wait_until_ready()
        gateway = shop.start_gateway(released, "a")
        peer, _ = shop.log_on(1)
        with shop.reading(released):
            order(peer, "first")
            upgrade_members(cluster, CURRENT, lambda: order(peer, f"order-{peer.next_out}"))
            for service in (TILL, ACCOUNTANT):
                shop.start(service, CURRENT, 2).wait_until_ready()
            stop_replicas(replicas)
            order(peer, "replicas")
            shop.wait_until_read(shop.wait_until_counted("replicas"), has_elections=True)
        log_out(peer)
        assert gateway.stop() == ExitCode.OK
        shop.start_gateway(CURRENT, "a")
        peer, _ = shop.log_on(peer.next_out)
        order(peer, "last")
        with shop.reading(CURRENT):
            shop.wait_until_read(counted := shop.wait_until_counted("last"), has_elections=True)
        assert len(set(counted.keys)) == len(counted.keys) == 6


@pytest.mark.parametrize("newer", [1, 2], ids=["one current member", "two current members"])
def test_each_member_leads_whichever_build_has_the_majority(tmp_path, released, newer):
    members = dict(enumerate([released] * (3 - newer) + [CURRENT] * newer, 1))
    with MixedCluster(tmp_path, members) as cluster, contextlib.ExitStack() as stack:
        scene = Scene(cluster, stack, (released, CURRENT))
        scene.wait_for_more()
        first = cluster.leader()
        for node in (*({1, 2, 3} - {first}), first):
            cluster.hand_over(node)
            scene.wait_for_more()
        # After the loss of a leader, a member of any build may take over.
        cluster.kill(first)
        scene.wait_for_more()
        cluster.start(first)
        cluster.wait_until_caught_up(first)
        audit(cluster, scene.stop(), scene.payers, scene.builds)


def test_members_and_replicas_go_back_until_the_upgrade_is_finalized(tmp_path, released):
    with new_cluster(tmp_path, released) as cluster, contextlib.ExitStack() as stack:
        cluster.finalize()
        scene = Scene(cluster, stack, (released, CURRENT))
        scene.wait_for_more()
        # A member is down while the others are upgraded; it restarts with its old build, and leads.
        cluster.kill(3)
        for node in (1, 2):
            cluster.replace(node, CURRENT)
        scene.wait_for_more()
        cluster.start(3)
        cluster.hand_over(3)
        scene.wait_for_more()
        cluster.replace(3, CURRENT)
        cluster.wait_until_caught_up(3)
        upgrade_members(cluster, released, scene.wait_for_more)
        scene.replace(2, released)
        scene.wait_for_more()
        assert cluster.admin(1).status().cluster_version == CLUSTER_VERSIONS[released.name]
        audit(cluster, scene.stop(), scene.payers, (released, CURRENT))


def test_a_member_far_behind_is_given_a_snapshot_by_the_other_build(tmp_path, released):
    behind = unpack(released.name, "cluster", "trimmed", tmp_path)["end"]
    with cluster_of(tmp_path, {1: released, 2: CURRENT, 3: CURRENT}, start=False) as cluster:
        cluster.start(1, 2)
        for leader, late in ((1, CURRENT), (2, released)):
            cluster.hand_over(leader)
            cluster.builds[3] = late
            behind = join_after_a_trim(cluster, behind)
            assert cluster.terminate(3) == 0
