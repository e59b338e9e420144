"""Fixtures of the end-to-end tests: one cluster with all images for the whole run, and a namespace for each test.

The tests use a cluster that is already running, and leave it running. They take down a cluster that they have created,
unless E2E_KEEP=1 is set. After a failed test, `.cache/e2e-failures` contains the state of the API objects and the logs
of the pods.
"""

import os
import secrets
import threading
from collections.abc import Callable, Iterator
from contextlib import nullcontext

import pytest
from support.processes.cluster import show

from e2e.bring_up import PREPARED, cluster_for_tests
from e2e.cluster import Kubectl, KubeNode, Provider, choose_provider, programs, until
from e2e.cluster.cache import REPOSITORY
from e2e.evidence import collect
from e2e.exchange import NAMESPACE as EXCHANGE_NAMESPACE
from e2e.exchange import READY_S, Exchange
from e2e.installation import NAMESPACE as OPERATOR_NAMESPACE
from e2e.installation import Installation
from e2e.namespaces import POD_WAIT_S, Namespace, new_namespace
from e2e.object_store import ObjectStorage

FAILURES = REPOSITORY / ".cache" / "e2e-failures"
_FAILED = pytest.StashKey[bool]()
# Without credentials, a client of S3 would ask the metadata service of the host's cloud.
os.environ["AWS_METADATA_ENDPOINT"] = "http://127.0.0.1:9"


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[None]:
    """Record whether a test has failed, for the teardown of its fixtures."""
    report = yield
    if call.excinfo is not None and not call.excinfo.errisinstance(pytest.skip.Exception):
        item.stash[_FAILED] = True
    return report


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option with which `python -m e2e` separates the tests that may share the cluster."""
    parser.addoption(
        "--alone", choices=("yes", "no"), help="only the tests with, or without, the marker `alone`"
    )


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Apply `--alone`, and check the requests of the operator last, after the other tests have caused them."""
    if wanted := config.getoption("alone"):
        items[:] = [item for item in items if _is_alone(item) == (wanted == "yes")]
    items.sort(key=lambda item: item.path.name == "test_rbac.py")


def _is_alone(item: pytest.Item) -> bool:
    """The exchange has a fixed namespace, and requests nearly all cores of a small host."""
    return bool(item.get_closest_marker("alone")) or "place_of_exchange" in getattr(item, "fixturenames", ())


@pytest.fixture(scope="session")
def say(pytestconfig: pytest.Config) -> Callable[[str], None]:
    """Return a thread-safe function that prints progress immediately, since some steps take minutes."""
    capture = pytestconfig.pluginmanager.getplugin("capturemanager")
    one_at_a_time = threading.Lock()

    def tell(text: str) -> None:
        if capture is None:
            print(text, flush=True)
            return
        with one_at_a_time, capture.global_and_fixture_disabled():
            print(text, flush=True)

    return tell


@pytest.fixture(scope="session")
def provider(say: Callable[[str], None]) -> Iterator[Provider]:
    """Provide the cluster, with all nodes ready, the images loaded and the operator installed."""
    chosen = choose_provider()
    with nullcontext() if PREPARED in os.environ else cluster_for_tests(chosen, say):
        yield chosen


@pytest.fixture(scope="session")
def kubectl(provider: Provider) -> Kubectl:
    """Return a kubectl with administrator rights."""
    kubeconfig = provider.kubeconfig()
    assert kubeconfig is not None, "a running cluster has a kubeconfig"
    return Kubectl(programs.find("kubectl"), kubeconfig)


@pytest.fixture(scope="session")
def kube_nodes(provider: Provider) -> list[KubeNode]:
    """Return the nodes that run pods."""
    return provider.nodes()


@pytest.fixture(scope="session")
def operator(kubectl: Kubectl) -> Installation:
    """Return the installation of the operator."""
    return Installation(programs.find("helm"), kubectl)


@pytest.fixture
def namespace(
    request: pytest.FixtureRequest, provider: Provider, kubectl: Kubectl, say: Callable[[str], None]
) -> Iterator[Namespace]:
    """Create a namespace for one test, and delete it with all its objects afterwards."""
    with new_namespace(kubectl) as made:
        yield made
        _keep_evidence(request, made, provider, say)


@pytest.fixture
def place_of_exchange(
    request: pytest.FixtureRequest, provider: Provider, kubectl: Kubectl, say: Callable[[str], None]
) -> Iterator[Namespace]:
    """Provide the namespace that the manifest of the exchange creates, and delete it after the test."""
    place = Namespace(EXCHANGE_NAMESPACE, kubectl)
    # The namespace of the previous test may still be terminating.
    kubectl.run("delete", "namespace", place.name, "--ignore-not-found", limit_s=READY_S)
    # With this record, the cluster would continue the data of that test.
    record = f"record.{place.name}.main"
    kubectl.run("--namespace", OPERATOR_NAMESPACE, "delete", "configmap", record, "--ignore-not-found")
    yield place
    _keep_evidence(request, place, provider, say)
    kubectl.run("delete", "namespace", place.name, "--ignore-not-found", "--wait=false")


@pytest.fixture
def first_nodes(
    provider: Provider, kubectl: Kubectl, operator: Installation, kube_nodes: list[KubeNode]
) -> Iterator[dict[str, KubeNode]]:
    """Return the nodes by name, and give later tests these names and addresses again."""
    yield {one.name: one for one in kube_nodes}
    registered = kubectl.run("get", "nodes", "--output=name").split()
    for first, current in zip(kube_nodes, provider.nodes(), strict=True):
        if current != first or f"node/{first.name}" not in registered:
            provider.replace_node(first.number)
        if current != first:
            kubectl.run("delete", "node", current.name, "--ignore-not-found")

    def are_back() -> bool:
        rows = [line.split()[:2] for line in kubectl.run("get", "nodes", "--no-headers").splitlines()]
        return all([one.name, "Ready"] in rows for one in kube_nodes)

    for one in kube_nodes:
        if f"node/{one.name}" in registered:
            kubectl.run("uncordon", one.name)
    until("the first nodes are back", are_back, limit_s=POD_WAIT_S, look="See `kubectl get nodes`.")
    # The operator's pod may have been on a node that is gone.
    operator.wait_for_another(operator.kill())


@pytest.fixture
def storage(kubectl: Kubectl) -> Iterator[ObjectStorage]:
    """Run an S3 server in a separate namespace."""
    made = ObjectStorage(kubectl, f"e2e-store-{secrets.token_hex(4)}")
    try:
        yield made
    finally:
        made.delete()


@pytest.fixture
def exchange(
    place_of_exchange: Namespace, operator: Installation, kube_nodes: list[KubeNode], storage: ObjectStorage
) -> Exchange:
    """Start the exchange, and wait until it is open for trading."""
    assert operator.is_installed()
    made = Exchange(place_of_exchange.kubectl, kube_nodes)
    show("the exchange, from apply to open for trade", seconds=round(made.apply(storage), 1))
    return made


def _keep_evidence(
    request: pytest.FixtureRequest, namespace: Namespace, provider: Provider, say: Callable[[str], None]
) -> None:
    """Save the state of the cluster after a failed test."""
    if request.node.stash.get(_FAILED, False):
        folder = FAILURES / request.node.name
        collect(namespace.kubectl, namespace.name, folder, provider)
        say(f"the state of the cluster after the failure is in {folder}")
