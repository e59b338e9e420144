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
from pathlib import Path
from typing import NamedTuple
from zipfile import ZipFile

from e2e.cluster.cache import REPOSITORY
from e2e.images.project import build, builder_store, load
from e2e.images.wheels import folder_of_downloads, folder_of_wheels
from e2e.namespaces import Namespace
from e2e.plugin import config_for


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
    config = config_for(namespace, folder).kubeconfig
    with _package_index(folder / "index") as (url, requests), builder_store() as store:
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


def _docker(store: str, index_url: str, verb: str, *words: str) -> None:
    """Run `docker build`."""
    assert verb == "build", "no other command is provided"
    build(store, "--build-arg", f"PIP_INDEX_URL={index_url}", *(one for one in words if one != "--push"))
    if "--push" in words:
        load(store, words[words.index("--tag") + 1])


if __name__ == "__main__":
    _docker(*sys.argv[1:])
