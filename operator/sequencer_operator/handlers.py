"""Registers the watches of kopf. Every event wakes the loop of the resource that it belongs to.

Only the event, startup and login handlers of kopf are used. So kopf writes no finalizers, annotations or progress into
any object, and no object waits for an operator that has been removed.

Invariant: the API server sends only pods and StatefulSets with the operator's label. The memory of this process
therefore depends on the operator's own objects, not on the size of the Kubernetes cluster.
"""

import ssl
from dataclasses import fields
from typing import Any

import kopf

from sequencer_operator.api import GROUP, VERSION
from sequencer_operator.plan.names import CLUSTER_LABEL, MANAGED_BY, SERVICE_LABEL
from sequencer_operator.resource_loop import Reconciler

WATCH_S_MAX = 300
LIST_PAGE = 200
"""Objects per page of the initial list. The longest page is held in memory as a whole."""
PARTS = (("apps", "v1", "statefulsets"), ("", "v1", "pods"))
"""Kinds of objects created by the operator. Their changes wake the loop of their resource."""


class _Connection(kopf.ConnectionInfo):
    """Connection that accepts the same CAs as the other client of the API server; see `process.load_config`."""

    def as_ssl_context(self) -> ssl.SSLContext:
        """Return kopf's context, without the strict checks of Python."""
        context = super().as_ssl_context()
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        return context


def login(**arguments: Any) -> kopf.ConnectionInfo | None:  # noqa: ANN401  # kopf's
    """Return kopf's connection, from the service account of the pod, or else from the kubeconfig."""
    found = kopf.login_with_service_account(**arguments) or kopf.login_with_kubeconfig(**arguments)
    return found and _Connection(**{one.name: getattr(found, one.name) for one in fields(found)})


def make_registry(reconciler: Reconciler) -> kopf.OperatorRegistry:
    """Build the registry of handlers that wake the loops."""
    registry = kopf.OperatorRegistry()
    ours = dict(MANAGED_BY)

    async def on_cluster(namespace: str | None, name: str | None, **_: Any) -> None:  # noqa: ANN401  # kopf's
        if namespace and name:
            reconciler.wake(("SequencerCluster", namespace, name))
            # Services wait for their cluster.
            reconciler.wake_all("StateMachineService", namespace)

    async def on_service(namespace: str | None, name: str | None, **_: Any) -> None:  # noqa: ANN401  # kopf's
        if namespace and name:
            reconciler.wake(("StateMachineService", namespace, name))

    async def on_part(namespace: str | None, labels: kopf.Labels, **_: Any) -> None:  # noqa: ANN401  # kopf's
        for label, kind in ((CLUSTER_LABEL, "SequencerCluster"), (SERVICE_LABEL, "StateMachineService")):
            if namespace and label in labels:
                reconciler.wake((kind, namespace, labels[label]))

    def configure(settings: kopf.OperatorSettings, **_: Any) -> None:  # noqa: ANN401  # kopf's
        # Event handlers keep no state, so kopf has nothing to write.
        settings.posting.enabled = False
        settings.scanning.disabled = True
        settings.peering.standalone = True
        settings.watching.server_timeout = WATCH_S_MAX
        settings.watching.client_timeout = WATCH_S_MAX + 10
        settings.watching.chunk_size = LIST_PAGE
        for part in PARTS:
            # The API server applies this selector. kopf compares the `labels` of a handler only after it has received
            # every object of the Kubernetes cluster.
            settings.watching.label_selectors[part] = ",".join(
                f"{key}={value}" for key, value in ours.items()
            )
        settings.networking.request_timeout = 30

    kopf.on.login(registry=registry)(login)
    kopf.on.startup(registry=registry)(configure)
    kopf.on.event(GROUP, VERSION, "sequencerclusters", registry=registry)(on_cluster)
    kopf.on.event(GROUP, VERSION, "statemachineservices", registry=registry)(on_service)
    for part in PARTS:
        kopf.on.event(*part, labels=ours, registry=registry)(on_part)
    return registry
