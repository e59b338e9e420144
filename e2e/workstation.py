"""The host of a user: a virtual environment with the wheel, a package index on loopback, kubectl and `docker build`.

The command `docker` there runs this module. It builds with the builder of the tests, and `--push` loads the image onto
the Kubernetes nodes, because the test cluster reaches no registry.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from importlib.metadata import version
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple
from zipfile import ZipFile

from e2e.cluster import choose_provider
from e2e.cluster.cache import REPOSITORY
from e2e.images import build_all, image_named
from e2e.images.build import docker_or_buildah, storage_driver
from e2e.images.wheels import folder_of_downloads, folder_of_wheels
from e2e.namespaces import Namespace

REGISTRY = "localhost"
NODE_IMAGE = image_named("sequencer-node")


class Workstation(NamedTuple):
    """Variables of the user's shell, and the paths that pip has requested from the index."""

    variables: dict[str, str]
    requests: list[str]


@contextmanager
def workstation(folder: Path, namespace: Namespace) -> Iterator[Workstation]:
    """Set up the user's tools in a folder, with the namespace as the current one."""
    programs, kubectl, wheels = (
        folder / "venv/bin",
        namespace.kubectl,
        folder_of_wheels("sequencer-node", print),
    )
    uv = [str(REPOSITORY / ".cache/uv-bootstrap/bin/uv"), "--quiet", "--no-config"]
    subprocess.run([*uv, "venv", "--python", sys.executable, programs.parent], check=True)
    install: list[str | Path] = [
        "pip",
        "install",
        "--python",
        programs / "python",
        "--no-index",
        "--find-links",
        wheels,
    ]
    subprocess.run([*uv, *install, "pip", *wheels.glob("sequencer_node-*.whl")], check=True)
    (programs / "kubectl").symlink_to(kubectl.program)
    config = shutil.copy(kubectl.kubeconfig, folder / "kubeconfig")
    current = ["config", "set-context", "--current", "--namespace", namespace.name]
    subprocess.run([kubectl.program, "--kubeconfig", config, *current], check=True)
    node = build_all([NODE_IMAGE.name], print)[NODE_IMAGE.name]
    with (
        _package_index(folder / "index") as (url, requests),
        TemporaryDirectory(dir=node.parent, prefix="user-") as store,
    ):
        _load_node_image(node, store)
        own = {"PATH": os.environ["PATH"], "PYTHONPATH": str(REPOSITORY)}
        command = ["env", *map("=".join, own.items()), sys.executable, "-P", "-m", __name__, store, url]
        (programs / "docker").write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        (programs / "docker").chmod(0o755)
        variables = {
            "PATH": f"{programs}{os.pathsep}{os.environ['PATH']}",
            "KUBECONFIG": str(config),
            "PYTHONPATH": "",
            "PYTHONDONTWRITEBYTECODE": "",
            "PIP_CONFIG_FILE": os.devnull,
            "PIP_INDEX_URL": url,
            "PIP_DISABLE_PIP_VERSION_CHECK": "1",
            "no_proxy": "*",
        }
        yield Workstation(variables, requests)


@contextmanager
def _package_index(folder: Path) -> Iterator[tuple[str, list[str]]]:
    """Serve the third-party wheels of the exchange, and a foreign `sequencer`; yield the URL and all requests."""
    (folder / "sequencer").mkdir(parents=True)
    with ZipFile(folder / "sequencer/sequencer-99-py3-none-any.whl", "w") as foreign:
        foreign.writestr(
            "sequencer-99.dist-info/METADATA", "Metadata-Version: 2.1\nName: sequencer\nVersion: 99\n"
        )
        foreign.writestr("sequencer-99.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        foreign.writestr("sequencer-99.dist-info/RECORD", "")
    for wheel in folder_of_downloads(REPOSITORY / "examples/exchange/requirements.txt", print).glob("*.whl"):
        project = folder / re.sub(r"[_.]", "-", wheel.name.partition("-")[0])
        project.mkdir(parents=True)
        shutil.copy(wheel, project)
    requests: list[str] = []

    class Handler(SimpleHTTPRequestHandler):
        def log_request(self, *_: object) -> None:
            requests.append(self.path)

    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Handler, directory=str(folder))) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", requests
        finally:
            server.shutdown()


def _buildah(store: str) -> list[str]:
    """Return the start of a command line of buildah; empty if Docker builds the images."""
    places = ["--root", f"{store}/root", "--runroot", f"{store}/run", "--storage-driver", storage_driver()]
    # In a namespace of their own, the mounts end with buildah, and no simulated host keeps them busy.
    return ["unshare", "--mount", "buildah", *places] if docker_or_buildah() == "buildah" else []


def _load_node_image(archive: Path, store: str) -> None:
    """Give the builder the node's image, under the name of a release."""
    if buildah := _buildah(store):
        subprocess.run([*buildah, "pull", "--quiet", f"docker-archive:{archive}"], check=True)
    else:
        subprocess.run(["docker", "load", "--input", archive], check=True)
    released = f"{REGISTRY}/{NODE_IMAGE.name}:{version('sequencer-node')}"
    subprocess.run([*(buildah or ["docker"]), "tag", NODE_IMAGE.reference, released], check=True)


def _docker(store: str, index_url: str, verb: str, *words: str) -> None:
    """Run `docker build`."""
    assert verb == "build", "no other command is provided"
    tag, archive = words[words.index("--tag") + 1], Path(store, "image.tar")
    options = ["--build-arg", f"PIP_INDEX_URL={index_url}", *(one for one in words if one != "--push")]
    if buildah := _buildah(store):
        build = [*buildah, "build", "--isolation=chroot", "--pull-never", "--layers=false", *options]
        save = [*buildah, "push", "--quiet", tag, f"docker-archive:{archive}:{tag}"]
    else:
        build = ["docker", "build", "--network=host", *options]
        save = ["docker", "save", "--output", str(archive), tag]
    subprocess.run(build, check=True)
    if "--push" in words:
        subprocess.run(save, check=True)
        choose_provider().load(archive)
        archive.unlink()


if __name__ == "__main__":
    _docker(*sys.argv[1:])
