"""Images for tests of upgrades: faulty nodes, and the node and the operator of the latest release."""

import dataclasses
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from released.build import COMMIT, LATEST, export, released_build

from e2e.cluster import Provider, until
from e2e.cluster.cache import REPOSITORY, cache_root, locked
from e2e.images.build import docker_or_buildah, run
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


def load_released(provider: Provider) -> str:
    """Load the node's image of the latest release, and return its name."""
    reference = f"localhost/sequencer-node:{LATEST}"
    return load_variant(provider, "sequencer-node", reference, root=released_root())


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


def released_root() -> Path:
    """Return the files that turn the node's image into that of the latest release: its packages, and its Python."""
    builder = docker_or_buildah()
    root = cache_root() / "released" / f"{COMMIT[:12]}-root-{builder}"
    with locked(root.with_suffix(".lock")), tempfile.TemporaryDirectory(dir=root.parent) as folder:
        if root.exists():
            return root
        made = Path(folder, "root")
        if builder == "docker":
            export(REPOSITORY, source := Path(folder, "source"))
            stage = (f"--file={source}/node/Dockerfile", "--target=installed", f"--output={folder}/whole")
            run(["docker", "build", *stage, str(source)])
            for name in ("opt/sequencer", "usr/local"):
                shutil.copytree(Path(folder, "whole", name), made / name, symlinks=True)
        else:
            # The base image has the distribution's Python too. The commands of the image have the right first lines.
            commands = shutil.ignore_patterns("sequencer", "kubectl-sequencer")
            built, copy = released_build().python.parents[1], made / "opt/sequencer"
            shutil.copytree(built / "bin", copy / "bin", symlinks=True, ignore=commands)
            shutil.copytree(built / "lib", copy / "lib")
            shutil.copy(built / "pyvenv.cfg", copy)
        return made.rename(root)
