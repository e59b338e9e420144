"""Brings a member back whose log ends before that of the others begins, so that it needs a snapshot of the core."""

from released.build import CURRENT
from released.mixed_cluster import MixedCluster, run
from sequencer.client.blocking import Client
from sequencer.types import Position
from support.processes.dev_cluster import wait_for

PAYLOAD = bytes(4000)
BLOCK_BYTES = 1 << 20


def join_after_a_trim(cluster: MixedCluster, behind: int) -> int:
    """Trim members 1 and 2 beyond a position, start member 3, and compare the logs; return their end."""
    # A leader repeats its first append, which has a whole block of the log, also after a trim.
    begin = trim_past(cluster, behind + BLOCK_BYTES, messages=300)
    cluster.start(3)
    end = cluster.wait_until_all_agree()
    assert cluster.admin(3).status().positions.start > behind
    assert len({read_log(cluster, node, begin, end) for node in (1, 2, 3)}) == 1
    return end


def trim_past(cluster: MixedCluster, position: int, messages: int = 40) -> int:
    """Publish, and trim the logs of the two running members beyond a position.

    Returns:
        Position of a frame that no member trims. Each member trims in its own time, and at its own segments.
    """
    with (
        cluster.client() as client,
        client.open_session("filler") as session,
    ):

        def look() -> int | None:
            floor = session.publish_many([PAYLOAD] * messages)[-8]
            run(CURRENT, "trim", str(floor), *cluster.admin_access)
            starts = [status.positions.start if (status := cluster.status(node)) else 0 for node in (1, 2)]
            return floor if min(starts) > position else None

        return wait_for(look, f"logs that begin behind {position}")


def read_log(cluster: MixedCluster, node: int, begin: int, end: int) -> bytes:
    """Read a range of the log from one member."""
    log = b""
    address = cluster.addresses[node]
    with (
        Client([address], cluster=cluster.name) as client,
        client.subscribe_batches(Position(begin), at=address) as batches,
    ):
        for batch in batches:
            log += batch.bytes
            if len(log) >= end - begin:
                break
    return log[: end - begin]
