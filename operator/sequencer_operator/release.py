"""Removes the finalizers before an uninstall of the operator, so that no resource waits for them for ever.

The operator is still running and would add the finalizers again. So this command takes the Lease from the operator
first, renews it during the work, and renews it once more at the end. After that, no operator acts for `KEPT_S`, the
time to remove the operator.
"""

import asyncio
import logging
import secrets

from kubernetes.aio.client import ApiClient

from sequencer_operator.kube import KubeApi, Lease
from sequencer_operator.plan.names import FINALIZER, READER_FINALIZER
from sequencer_operator.process import LEASE_NAME, load_config
from sequencer_operator.tasks import background

logger = logging.getLogger(__name__)

KEPT_S = 15.0
"""Time after the return of `release_all` during which no operator acts, in s."""


async def release_all(wait_s: float, *, namespace: str, watched: tuple[str, ...] = ()) -> int:
    """Remove the finalizers from all clusters, gateways and readers; data and cursors stay.

    Args:
        wait_s: Timeout, in seconds.
        namespace: Namespace of the operator's Lease.
        watched: The only namespaces with resources; empty for all.

    Returns:
        Number of resources that had one.

    Raises:
        KubeError: The API server refused or did not answer.
        TimeoutError: The work took longer than `wait_s`.
    """
    configuration = await load_config()
    async with asyncio.timeout(wait_s), ApiClient(configuration) as client:
        api = KubeApi(client, watched)
        identity = f"release-{secrets.token_hex(4)}"
        lease = Lease(api, namespace=namespace, name=LEASE_NAME, identity=identity, duration_s=KEPT_S)
        stops_s = await lease.seize()
        logger.info("took the Lease; waiting %.0f s until the operator has stopped", stops_s)
        async with background(lease.run()):
            await asyncio.sleep(stops_s)
            count = await _remove_finalizer(api, "SequencerCluster", FINALIZER)
            count += await _remove_finalizer(api, "StateMachineService", READER_FINALIZER)
        # Other operators wait for the duration of the Lease after its last renewal.
        await lease.seize()
    return count


async def _remove_finalizer(api: KubeApi, kind: str, finalizer: str) -> int:
    """Return the number of resources that had it."""
    found = [
        one["metadata"]
        for one in await api.list(kind)
        if finalizer in (one["metadata"].get("finalizers") or ())
    ]
    for metadata in found:
        others = [one for one in metadata["finalizers"] if one != finalizer]
        body = {"metadata": {"resourceVersion": metadata["resourceVersion"], "finalizers": others}}
        await api.merge(kind, metadata["namespace"], metadata["name"], body)
    return len(found)
