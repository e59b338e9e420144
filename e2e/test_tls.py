"""Tries the cluster of manifests/minimal.yaml from the host network: without a certificate, and with a narrow one."""

import base64

import pytest
from sequencer.admin.endpoint import AdminClient
from sequencer.client.blocking import Client
from sequencer.errors import FailedError, NotAuthorizedError, RefusedError
from sequencer.types import Position

from e2e.cluster import ClusterError, until
from e2e.cluster.cache import REPOSITORY
from e2e.namespaces import POD_WAIT_S, Namespace
from e2e.operated_cluster import KIND, OperatedCluster, Resource


@pytest.mark.usefixtures("operator")
def test_by_default_everybody_needs_a_certificate(namespace: Namespace) -> None:
    namespace.run("apply", "-f", str(REPOSITORY / "manifests" / "minimal.yaml"))
    resource = Resource(namespace, KIND, "main")
    resource.wait_for("Ready")
    assert (
        resource.condition("Encrypted")["status"]
        == resource.condition("CertificatesValid")["status"]
        == "True"
    )
    cluster = OperatedCluster(namespace, "main")
    addresses, pods = list(cluster.addresses.values()), cluster.uids()

    # Not even the shared secrets help.
    shared = namespace.kubectl.get("secret", "main-credentials", "--namespace", namespace.name)["data"]
    secret, token = (base64.b64decode(shared[key]) for key in ("clients", "admin-token"))
    for member, address in cluster.addresses.items():
        with (
            pytest.raises(NotAuthorizedError, match="requires TLS"),
            Client([address], cluster=cluster.name, identity="clients", secret=secret) as client,
        ):
            client.open_session("stranger")
        with (
            pytest.raises(NotAuthorizedError, match="requires TLS"),
            Client([address], cluster=cluster.name) as client,
        ):
            list(client.subscribe(Position(0), live=False))
        admin = AdminClient(cluster.admin(member).url.removeprefix("https://"), token=token.decode())
        with pytest.raises((RefusedError, FailedError), match="requires TLS"):
            admin.metrics()
        with pytest.raises((RefusedError, FailedError), match="requires TLS"):
            admin.send("POST", "/v1/leader/transfer", {})

    def set_identities(*identities: object) -> None:
        resource.patch({"identities": identities})
        until(
            "the members know the identities",
            lambda: ("feed" in resource.status()["tls"]["identities"]) == bool(identities),
            limit_s=POD_WAIT_S,
            look="See `kubectl describe seq`.",
        )

    # The new identity gets its certificate from a second CA.
    namespace.run("delete", "secret", "main-ca")
    set_identities({"name": "feed", "publish": [0]})
    tls = cluster.certificate("feed")
    with Client(addresses, cluster=cluster.name, tls=tls) as feed, feed.open_session("feed/1") as session:
        at = session.publish(b"price")
        with pytest.raises(NotAuthorizedError, match="`read`"):
            list(feed.subscribe(at, live=False))
    set_identities()
    with (
        pytest.raises(NotAuthorizedError, match="no identity"),
        Client(addresses, cluster=cluster.name, tls=tls) as feed,
    ):
        feed.open_session("feed/1")
    assert cluster.wait_until_all_agree() > at
    assert cluster.uids() == pods
    with pytest.raises(ClusterError, match="an encrypted cluster cannot change"):
        resource.patch({"tls": {"mode": "Disabled"}})
