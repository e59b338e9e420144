"""Writes the file that a user's shell reads to work with a cluster: kubectl, helm, `sequencer` and `load-image`."""

import shlex
import sys
from collections.abc import Mapping
from pathlib import Path

from e2e.cluster import Kubectl, programs
from e2e.cluster.cache import REPOSITORY


def write_activation(folder: Path, kubectl: Kubectl, variables: Mapping[str, str]) -> Path:
    """Write the file and its programs, and return the file.

    Args:
        variables: Those with which `choose_provider` finds the cluster.
    """
    (bin_folder := folder / "bin").mkdir(parents=True, exist_ok=True)
    for name, program in (("kubectl", kubectl.program), ("helm", programs.find("helm"))):
        # A host's own program may be one of these links, after an earlier activation.
        target = program.resolve()
        (bin_folder / name).unlink(missing_ok=True)
        (bin_folder / name).symlink_to(target)
    own = {**variables, "KUBECONFIG": str(kubectl.kubeconfig), "PYTHONPATH": str(REPOSITORY)}
    command = ["env", *map("=".join, own.items()), sys.executable, "-P", "-m", "e2e.images.project"]
    (loader := bin_folder / "load-image").write_text(
        f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n', encoding="utf-8"
    )
    loader.chmod(0o755)
    paths = shlex.quote(f"{bin_folder}:{Path(sys.executable).parent}")
    (file := folder / "activate").write_text(
        f'export KUBECONFIG={shlex.quote(str(kubectl.kubeconfig))} PATH={paths}:"$PATH"\n', encoding="utf-8"
    )
    return file
