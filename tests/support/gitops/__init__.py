"""Judges resources as GitOps tools do: with the real kstatus library, and with the shipped health script of Argo CD.

`judge/` is a small Go program with kstatus and an interpreter of Lua. It is built once, into the cache of the
end-to-end tests. Argo CD itself does not run.
"""

import json
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

import yaml
from support.processes.needs import cannot_run

from e2e.cluster import programs
from e2e.cluster.cache import REPOSITORY, cache_root, key_of, locked, mark_used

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
    return Verdict(**json.loads(_run([_program(), script], input=json.dumps(resource))))


def _program() -> Path:
    path = cache_root() / "programs" / f"judge-{key_of(*sorted(_MODULE.iterdir()))}"
    with locked(path.with_name("gitops.lock")):
        if not path.exists():
            with tempfile.TemporaryDirectory(dir=path.parent) as folder:
                command = [_go(Path(folder)), *programs.go_build()[1:], "-o", f"{folder}/judge", "."]
                _run(command, cwd=_MODULE, env=programs.go_environment())
                Path(folder, "judge").rename(path)
        mark_used(path, "judge-*", unused_days=30)
    return path


def _go(folder: Path) -> str:
    """Return the Go of the host, or install one from conda-forge into a folder."""
    if found := shutil.which("go"):
        return found
    if not shutil.which("micromamba"):
        cannot_run("Go is missing, which builds the kstatus library: install Go 1.27 or later, or micromamba")
    create = ["micromamba", "create", "--yes", "--quiet", f"--root-prefix={folder}", f"--prefix={folder}/go"]
    _run([*create, "--override-channels", "--channel=conda-forge", "go-nocgo>=1.27"])
    return f"{folder}/go/bin/go"


def _run(command: list, **options) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout
