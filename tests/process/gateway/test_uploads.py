"""A gateway's snapshots reach an object store that fails for a while.

The node and the gateway are real, and the store is a directory. The clock of the uploads jumps over their pauses.
"""

import asyncio
import contextlib

from sequencer.backup import SnapshotStore
from sequencer.client import Client
from sequencer.environment import Environment
from sequencer.gateway import Gateway, GatewaySettings, run_gateway
from sequencer.gateway._settings import group_id
from sequencer.hosting.snapshots import list_snapshots, position_of
from sequencer.hosting.uploads import RETRY_S_MAX
from sequencer.object_store import ObjectStore
from support.environment import ManualClock, outage
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.gateways import TIMEOUT_S

SNAPSHOT_BYTES = 64 << 10
"""Far more than the heartbeats of this test, so that no later snapshot replaces the one that has failed."""


class Constant(Gateway):
    messages = ()
    restored = None

    def snapshot(self):
        return b"state"

    def restore(self, state):
        self.restored = state


def test_an_upload_outlasts_an_outage_and_a_restart(tmp_path):
    place, clock = tmp_path / "store", ManualClock()

    @contextlib.asynccontextmanager
    async def running(name, store_bytes=0):
        settings = GatewaySettings(
            cluster=cluster.name,
            addresses=tuple(cluster.addresses.values()),
            group="doors",
            name=name,
            state=tmp_path / name,
            stores=(str(place),),
            timeout_s=TIMEOUT_S,
            snapshot_bytes=SNAPSHOT_BYTES,
            store_bytes=store_bytes,
        )
        gateway, stopping, hosts = Constant(), asyncio.Event(), []
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(
                run_gateway(
                    settings, gateway, stopping, on_start=hosts.append, environment=Environment(clock)
                )
            )
            await until(lambda: hosts and hosts[0].may_speak)
            yield gateway
            stopping.set()

    async def until(holds):
        async with asyncio.timeout(WAIT_S):
            while not holds():
                clock.sleep(RETRY_S_MAX)
                await asyncio.sleep(0.02)

    def newest(name):
        return position_of(list_snapshots(tmp_path / name)[0])

    async def story():
        async with running("east") as east:
            with outage(place):
                async with (
                    Client(list(cluster.addresses.values()), cluster=cluster.name) as client,
                    await client.open_session("writer") as session,
                ):
                    for _ in range(17):
                        await session.publish(bytes(SNAPSHOT_BYTES // 2))
                uploads = east.link.uploads
                for _ in range(3):
                    # Each failed attempt replaces the mapping.
                    await until(
                        lambda seen=uploads.failures: uploads.failures and uploads.failures is not seen
                    )
            first = newest("east")
            await until(lambda: store.has(first))
        assert newest("east") > first and store.has(newest("east")), "the last one is stored before the end"

        async with contextlib.AsyncExitStack() as down, running("east"):
            down.enter_context(outage(place))
        left = newest("east")
        assert not store.has(left)
        async with running("east"):
            await until(lambda: store.has(left))
        assert not list((tmp_path / "east").glob("upload-*"))

        async with running("west", store_bytes=1 << 30) as west:
            assert west.restored == b"state"
        assert not store.has(newest("west")), "the stored one is recent enough"

    with Cluster(tmp_path / "cluster", nodes=1) as cluster:
        store = SnapshotStore(
            ObjectStore(str(place)), cluster=cluster.name, service=group_id("doors"), is_gateway=True
        )
        asyncio.run(story())


def test_a_stateless_gateway_stores_a_snapshot_that_only_stateless_code_takes(tmp_path):
    class Undeclared(Gateway):
        async def on_start(self):
            self.began_at = self.link.position

    class Stateless(Undeclared):
        is_stateless = True

    async def start_of(gateway, name):
        settings = GatewaySettings(
            cluster=cluster.name,
            addresses=tuple(cluster.addresses.values()),
            group="doors",
            name=name,
            state=tmp_path / name,
            stores=(place,),
            timeout_s=TIMEOUT_S,
        )
        stopping, hosts = asyncio.Event(), []
        async with asyncio.timeout(WAIT_S), asyncio.TaskGroup() as tasks:
            tasks.create_task(run_gateway(settings, gateway, stopping, on_start=hosts.append))
            await asyncio.to_thread(
                wait_for,
                lambda: bool(hosts) and hosts[0].may_speak and any(store.newest()),
                "a stored snapshot",
            )
            stopping.set()
        return gateway.began_at

    place = str(tmp_path / "store")
    with Cluster(tmp_path / "cluster", nodes=1) as cluster:
        store = SnapshotStore(
            ObjectStore(place), cluster=cluster.name, service=group_id("doors"), is_gateway=True
        )
        assert asyncio.run(start_of(Stateless(), "east")) == 0
        stored = next(store.newest()).position
        assert asyncio.run(start_of(Stateless(), "west")) == stored > 0
        assert asyncio.run(start_of(Undeclared(), "west")) == 0
