"""Writes `programs.tar.xz`, what a release has told its users to write; `write_data` calls it."""

import shutil
import subprocess
import tarfile
from pathlib import Path

from released.build import Build, export
from released.old_data import pack

from e2e.cluster.cache import REPOSITORY


def write_programs(released: Build, directory: Path, archive: tarfile.TarFile) -> None:
    """Write `programs`: the guides, their examples, the scaffold, and the manifests."""
    source, programs = directory / "source", directory / "programs"
    export(REPOSITORY, source)
    shutil.copytree(
        source / "docs/guides", programs / "guides", ignore=shutil.ignore_patterns("*.png", "*.svg")
    )
    shutil.copy(source / "README.md", programs / "guides")
    shutil.copytree(source / "node/python/sequencer/local/payments", programs / "payments")
    for example in ("accounts", "shop"):
        shutil.copytree(source / "examples" / example, programs / example)
    shutil.copytree(
        source / "manifests", programs / "manifests", ignore=shutil.ignore_patterns("argocd", "install.*")
    )
    command = [released.python, "-B", "-P", "-m", "sequencer.cli"]
    subprocess.run([*command, "new", "ledger"], cwd=programs, check=True)
    for project in ("ledger", "shop"):
        with (programs / f"manifests/{project}.yaml").open("wb") as file:
            words = ["manifests", "--image", f"registry.example.com/{project}:1"]
            subprocess.run([*command, *words], cwd=programs / project, stdout=file, check=True)
    pack(archive, "programs", programs, [one.name for one in sorted(programs.iterdir())])
