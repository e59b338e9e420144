"""Images for tests of upgrades: faulty nodes, and the nodes and operators of the releases."""

import dataclasses
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from released.build import export, released_build

from e2e.cluster import Provider, until
from e2e.cluster.cache import REPOSITORY
from e2e.images.variants import load_variant
from e2e.installation import Installation
from e2e.namespaces import POD_WAIT_S

_PATCHES = {
    "crashing": """
import os, sys
if "--config" in sys.orig_argv:
    print("this build cannot run", flush=True)
    os._exit(1)
""",
    # The node reaches no other member, and none reaches it.
    "isolated": """
import msgspec
from sequencer.node import config_file
read = config_file.read_config
def isolated(*arguments, **options):
    config = read(*arguments, **options)
    peers = tuple(msgspec.structs.replace(peer, address=f"127.0.0.1:{29000 + peer.id}") for peer in config.peers)
    return msgspec.structs.replace(config, listen=f"127.0.0.1:{29000 + config.node}", peers=peers)
config_file.read_config = isolated
""",
    # Only the reported digest is wrong: another ledger would need another native build.
    "diverging": """
import re
from sequencer.node import native
decode = native.decode_status
native.decode_status = lambda data: decode(re.sub(rb'"digest":"[^"]*"', b'"digest":"0bad"', data))
""",
}


def load_faulty(provider: Provider, fault: str) -> str:
    """Load an image with a fault onto all Kubernetes nodes, and return its name."""
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "sitecustomize.py").write_text(_PATCHES[fault], encoding="utf-8")
        return load_variant(provider, "sequencer-node", f"localhost/sequencer-node:{fault}", Path(folder))


def load_released(provider: Provider, release: str) -> str:
    """Load the node's image of a release, and return its name."""
    reference = f"localhost/sequencer-node:{release}"
    return load_variant(provider, "sequencer-node", reference, released_packages(release))


@contextmanager
def released_operator(provider: Provider, operator: Installation, release: str) -> Iterator[None]:
    """Run the operator of a release with its own chart during the body, and then upgrade it to the current one."""
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder) / "source"
        export(REPOSITORY, source, release)
        reference = f"localhost/sequencer-operator:{release}"
        load_variant(provider, "sequencer-operator", reference, source / "operator")
        try:
            _change(dataclasses.replace(operator, chart=source / "charts/sequencer"), release)
            yield
        finally:
            _change(operator, "dev")


def _change(operator: Installation, tag: str) -> None:
    """Install another image of the operator, and wait until one of its pods is active."""
    operator.upgrade(**{"image.tag": tag})

    def is_active() -> bool:
        pods = operator.kubectl.get("pods", "--namespace", operator.namespace.name)["items"]
        images = {pod["metadata"]["name"]: pod["spec"]["containers"][0]["image"] for pod in pods}
        return bool(images.get(operator.holder(), "").endswith(f":{tag}"))

    look = f"See `kubectl --namespace {operator.namespace.name} describe pods`."
    until(f"the operator {tag} is active", is_active, limit_s=POD_WAIT_S, look=look)


def released_packages(release: str) -> Path:
    """Return the folder with the packages of a release. An image with them needs the Python version of this host."""
    (packages,) = released_build(release).python.parents[1].glob("lib/python*/site-packages")
    return packages
