"""The asyncio client on the stepped node: it takes the transport and the executor of its environment."""

from dataclasses import replace

from sequencer.archiving._process import ArchiverProcess, ArchiverSettings
from sequencer.client import Client
from sequencer.types import FrameKind
from support.stepped.cluster import ADDRESS, SteppedCluster
from support.stepped.loop import SteppedLoop


def run(cluster, work, **options):
    loop = SteppedLoop(cluster.program())

    async def connected():
        options.update(cluster=cluster.connection.cluster, environment=loop.program.environment)
        async with Client([ADDRESS], **options) as client:
            return await work(client)

    task = loop.create_task(connected())
    cluster.run_until(task.done)
    loop.kill()
    return task.result()


def test_a_client_publishes_through_a_cut_and_reads_its_message_from_the_store(tmp_path):
    cluster, stores = SteppedCluster(), [str(tmp_path)]

    async def publish(client):
        session = await client.open_session("one")
        cluster.cut_connections()
        return await session.publish(b"hello")

    async def read(client):
        frames = client.subscribe(0, live=False, kinds=[FrameKind.MESSAGE])
        return [(frame.at, frame.payload) async for frame in frames]

    position, floor, program = run(cluster, publish), cluster.end_segment(), cluster.program()
    settings = ArchiverSettings(delay_s=0.1, report_bytes=1)
    archiver = ArchiverProcess(
        replace(cluster.connection, stores=stores), settings, environment=program.environment
    )
    program.run(archiver.turn)
    cluster.run_until(lambda: archiver.archivers[0].position >= floor)
    cluster.run(0.3)
    assert cluster.trim(floor) > position
    assert run(cluster, read, stores=stores)[0] == (position, b"hello")
