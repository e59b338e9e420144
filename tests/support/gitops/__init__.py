"""Judges resources as GitOps tools do: with the real kstatus library, and with the shipped health script of Argo CD.

`judge/` is a small Go program with kstatus and an interpreter of Lua. It is built once, into the cache of the
end-to-end tests. Argo CD itself does not run.
"""

import json
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

import yaml
from support.processes.needs import cannot_run

from e2e.cluster.cache import REPOSITORY
from e2e.cluster.go_module import build_module

_MODULE = Path(__file__).with_name("judge")
_HEALTH = REPOSITORY / "manifests" / "argocd" / "health.yaml"


class Verdict(NamedTuple):
    """Status according to kstatus, and the health with its message according to the script."""

    kstatus: str
    argo: str
    message: str


def judge(resource: dict) -> Verdict:
    """Judge a resource as the API server returns it."""
    key = f"resource.customizations.health.{resource['apiVersion'].partition('/')[0]}_{resource['kind']}"
    script = yaml.safe_load(_HEALTH.read_text(encoding="utf-8"))["data"][key]
    if not any(map(shutil.which, ("go", "micromamba"))):
        cannot_run("Go is missing, which builds the kstatus library: install Go 1.27 or later, or micromamba")
    command = [build_module("judge", _MODULE), script]
    done = subprocess.run(command, input=json.dumps(resource), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return Verdict(**json.loads(done.stdout))
