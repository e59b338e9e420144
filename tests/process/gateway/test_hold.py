"""A gateway group holds its log until somebody frees it. The node and the gateway are real processes."""

import json
import shutil

import msgspec
from sequencer.admin import Admin, Connection
from sequencer.hosting.snapshots import position_of
from sequencer.monitoring.doctor._disks import _release_steps
from support.processes.cluster import SMALL, Cluster
from support.processes.dev_cluster import sequencer_here, wait_for
from support.processes.gateways import GatewayProcess

GROUP = "doors-whose-name-is-longer-than-that-of-any-reader"


def test_no_trim_strands_a_group_and_the_advice_frees_its_hold(tmp_path):
    config = tmp_path / "gateway.toml"
    config.write_text(f"said = {json.dumps(str(tmp_path / 'said'))}\n")
    limits = msgspec.structs.replace(SMALL, snapshot_every_bytes=1 << 16, payload_bytes=60_000)
    with Cluster(tmp_path, nodes=1, limits=limits) as cluster:
        cluster.finalize()
        (node,) = (one.admin for one in cluster.configs.values())
        admin = Admin(Connection(admin_endpoints=[node]))

        def command(*words):
            done = sequencer_here(*map(str, words), "--node", node, "-o", "json")
            return json.loads(done.stdout or done.stderr.splitlines()[0])

        def fill():
            """Return a position that only a hold can keep."""
            with admin.resolved().client() as client, client.open_session("filler") as session:
                floor = session.publish(b"")

                def is_saved():
                    session.publish_many([bytes(40_000)] * 4)
                    return admin.leader().positions.snapshot > floor or None

                wait_for(is_saved, "a snapshot of the core")
            return floor

        def holder():
            return wait_for(lambda: admin.leader().retention.holder, "a hold")

        options = ("--config", str(config))
        with GatewayProcess(cluster, "support.machines.gateways:Talker", GROUP, "a", *options) as gateway:
            assert (holder().kind, holder().name, holder().position) == ("gateway", GROUP, 0)
            assert not admin.leader().readers
            floor = fill()
            assert command("gateway", "delete", GROUP)["problem"]["code"] == "gateway_active"
            assert gateway.stop() == 0

            # Its snapshot lies behind the floor, but may be lost with its disk.
            problem = command("trim", floor)["problem"]
            assert (problem["code"], problem["facts"]["gateway_group"]) == ("trim_held", GROUP)
            advice = f"sequencer gateway delete {GROUP}"
            assert [problem["steps"][-1][key] for key in ("command", "arguments")] == [
                "gateway delete",
                [GROUP],
            ]
            assert _release_steps(holder())[-1].arguments == (GROUP,)
            assert advice in sequencer_here("status", "--node", node).stdout
            shutil.rmtree(gateway.state)
            gateway.again()
            gateway.wait_for_state("active")
            assert gateway.stop() == 0

            assert command(*advice.split()[1:])["outcome"] == "admitted"
            assert command(*advice.split()[1:])["outcome"] == "already_admitted"
            assert command("trim", floor)["ok"]

            # Without its beginning, the group holds the log behind its snapshots.
            (snapshot,) = gateway.state.glob("snapshot-*")
            gateway.again()
            assert floor < holder().position == position_of(snapshot)
