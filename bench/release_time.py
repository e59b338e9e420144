"""Measures the time from `kubectl apply` until the payments example is ready, with this build and the last release.

Each side runs its own operator, node, example and manifests. The new image raises the version of one service; the two
others and the report only get the image. The output is one line of JSON per release. The cluster is created like that
of the tests, and stays if E2E_KEEP=1 is set or if it was already running.

Usage: python -m bench release_time [--rounds N] [--releases N]
"""

import argparse
import contextlib
import functools
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import sequencer
from released.build import LATEST, released_build

from e2e.bring_up import bring_up
from e2e.cluster import Provider, choose_provider, programs, until
from e2e.faulty_nodes import load_released, released_operator, released_root
from e2e.images import IMAGES
from e2e.images.variants import load_variant
from e2e.installation import Installation
from e2e.namespaces import Namespace, new_namespace
from e2e.operated_cluster import new_cluster

say = functools.partial(print, flush=True)
_LIMIT_S = 400.0
_PROJECT = """[tool.sequencer.services]
accounts = {{ entrypoints = ["accounts:Accounts"], {small} }}
settlement = {{ entrypoints = ["settlement:Settlement"], {small} }}
risk = {{ entrypoints = ["risk:Risk"], version = {version}, canary = {canary}, {small} }}

[tool.sequencer.readers]
report = {{ entrypoint = "report:Report", replicas = 1, config = {{ database = "" }}, {small} }}
"""
_CANARY = '{ approval = "Automatic", minMessages = 0, minSeconds = 1 }'


def build(provider: Provider, release: str | None, version: int, folder: Path) -> tuple[str, str]:
    """Load an image of the example of a release, or of this build; return its name and its manifests."""
    root = None if release is None else released_root()
    own = Path(sequencer.__file__).parent
    package = next(root.glob("opt/sequencer/lib/python*/site-packages/sequencer")) if root else own
    project = shutil.copytree(package / "local/payments", folder / str(version))
    listed = _PROJECT.format(version=version, canary=_CANARY, small='resources = { cpu = "100m" }')
    (project / "pyproject.toml").write_text(listed, encoding="utf-8")
    with (project / "messages.py").open("a", encoding="utf-8") as shared:
        shared.write(f"# Release {version}\n")
    image = f"localhost/payments:{release or 'dev'}-{version}"
    python = sys.executable if release is None else released_build().python
    command = [python, "-B", "-P", "-m", "sequencer.cli", "manifests", "--image", image]
    manifests = subprocess.run(command, cwd=project, stdout=subprocess.PIPE, text=True, check=True).stdout
    return load_variant(provider, "sequencer-node", image, project, root=root), manifests


def apply(namespace: Namespace, image: str, manifests: str, version: int) -> float:
    """Return the seconds until all is ready and runs the image. `Ready` of the release alone would come too early."""

    def is_ready(resource: dict[str, Any]) -> bool:
        return any(
            (one["type"], one["status"]) == ("Ready", "True")
            for one in resource.get("status", {}).get("conditions", ())
        )

    def is_done() -> bool:
        found = namespace.kubectl.get("sms,pods", "--namespace", namespace.name)["items"]
        services = {one["metadata"]["name"]: one for one in found if one["kind"] != "Pod"}
        images = [
            one["spec"]["containers"][0]["image"].partition("@")[0] if is_ready(one) else ""
            for one in found
            if one["kind"] == "Pod" and one["metadata"]["labels"].get("sequencer.dev/part") == "replica"
        ]
        return (
            all(map(is_ready, services.values()))
            and services["risk"]["status"].get("active", {}).get("version") == version
            and images.count(image) >= sum(one["spec"]["replicas"] for one in services.values())
        )

    began_s = time.monotonic()
    namespace.apply(manifests)
    until(f"{image} is ready", is_done, limit_s=_LIMIT_S, look=f"See namespace {namespace.name}.")
    return time.monotonic() - began_s


def measure(provider: Provider, operator: Installation, release: str | None, count: int) -> None:
    """Deploy the example, and print the time of some releases."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        if release is not None:
            stack.enter_context(released_operator(provider, operator))
        namespace = stack.enter_context(new_namespace(operator.kubectl))
        node = {} if release is None else {"image": load_released(provider)}
        new_cluster(namespace, "main", replicas=1, **node)
        for version in range(1, count + 2):
            seconds = apply(namespace, *build(provider, release, version, folder), version)
            if version > 1:
                say(json.dumps({"sequencer": release or "this build", "seconds": round(seconds, 1)}))


def main() -> None:
    """Measure both sides in turn."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=2, help="deployments of each side")
    parser.add_argument("--releases", type=int, default=2, help="releases of each deployment")
    wishes, provider = parser.parse_args(), choose_provider()
    was_there = provider.kubeconfig() is not None
    try:
        operator = Installation(programs.find("helm"), bring_up(provider, IMAGES, say))
        operator.upgrade()
        for _ in range(wishes.rounds):
            for release in (LATEST, None):
                measure(provider, operator, release, wishes.releases)
    finally:
        if not was_there and os.environ.get("E2E_KEEP") != "1":
            provider.down()


if __name__ == "__main__":
    main()
