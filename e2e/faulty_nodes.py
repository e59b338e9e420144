"""Images for tests of upgrades: faulty nodes, and the node and the operator of the latest release."""

import dataclasses
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from released.build import COMMIT, LATEST, export, released_build

from e2e.cluster import Provider, until
from e2e.cluster.cache import REPOSITORY, cache_root, locked
from e2e.images.build import docker_or_buildah, run
from e2e.images.variants import load_variant
from e2e.images.wheels import system_python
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


def load_released(provider: Provider) -> str:
    """Load the node's image of the latest release, and return its name."""
    reference = f"localhost/sequencer-node:{LATEST}"
    return load_variant(provider, "sequencer-node", reference, released_packages())


@contextmanager
def released_operator(provider: Provider, operator: Installation) -> Iterator[None]:
    """Run the operator of the latest release with its own chart during the body, and then upgrade it."""
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder) / "source"
        export(REPOSITORY, source)
        reference = f"localhost/sequencer-operator:{LATEST}"
        load_variant(provider, "sequencer-operator", reference, source / "operator")
        try:
            _change(dataclasses.replace(operator, chart=source / "charts/sequencer"), LATEST)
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


def released_packages() -> Path:
    """Return a folder with the packages of the latest release, built for the Python and the C library of the images."""
    if docker_or_buildah() != "docker":
        environment = released_build(system_python()).python.parents[1]
    else:
        root = cache_root() / "released" / f"{COMMIT[:12]}-docker"
        with locked(root.with_suffix(".lock")), tempfile.TemporaryDirectory(dir=root.parent) as folder:
            if not root.exists():
                export(REPOSITORY, source := Path(folder, "source"))
                stage = (f"--file={source}/node/Dockerfile", "--target=installed", f"--output={folder}/root")
                run(["docker", "build", *stage, str(source)])
                Path(folder, "root/opt/sequencer").rename(root)
        environment = root
    (packages,) = environment.glob("lib/python*/site-packages")
    return packages
