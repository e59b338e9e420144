"""Tests the loss of a whole cluster with all its data, and its restore from object storage.

The S3 server, the operator and the members are real. The test checks the conditions about the copies, and that every
acknowledged message is in the restored log.
"""

import asyncio

import pytest
from support.processes.load import Load

from e2e.namespaces import Namespace
from e2e.object_store import ObjectStorage
from e2e.operated_cluster import OperatedCluster, new_cluster

pytestmark = pytest.mark.usefixtures("operator")


def test_a_lost_cluster_is_restored_with_every_acknowledged_message(
    namespace: Namespace, storage: ObjectStorage
) -> None:
    storage.grant(namespace)
    lost = new_cluster(namespace, "lost", backup=storage.backup, deletionPolicy="SnapshotThenDelete")
    with Load(lost, rate_per_s=100, client=lost.client) as load:
        lost.resource.wait_for_condition("BackupReady", "True")
        load.finish("while the log is copied")
    # The operator deletes the data as soon as all of it is stored.
    lost.resource.delete()
    restore = {"restore": {"cluster": lost.name}}
    found = new_cluster(
        namespace,
        "found",
        backup=storage.backup,
        bootstrap=restore,
    )
    assert found.name != lost.name
    # The sessions continue, so no client sends a message a second time, and none is missing.
    assert asyncio.run(last_sequences(found, len(load.publishers))) == {
        one.told.publisher: one.told.published for one in load.publishers
    }
    found.resource.wait_for_condition("BackupReady", "True")


async def last_sequences(cluster: OperatedCluster, count: int) -> dict[int, int]:
    """Return the number of the last message in the log, for each publisher."""
    async with cluster.client() as client:
        sessions = {number: await client.open_session(f"publisher-{number}") for number in range(count)}
        return {number: session.last_sequence for number, session in sessions.items()}
