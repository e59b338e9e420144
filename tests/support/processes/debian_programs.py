"""Gets programs out of Debian packages without installing them, once for all clones of the repository."""

import os
import re
import shutil
import subprocess
from pathlib import Path

from e2e.cluster.cache import cache_root, locked, mark_used
from e2e.cluster.errors import ClusterError


def unpack(package: str) -> Path:
    """Return the folder with the content of a package of this host's Debian or Ubuntu release.

    The package is downloaded in the first run, which needs no root.

    Raises:
        ClusterError: The package cannot be downloaded. The message contains the next step.
    """
    system = Path("/etc/os-release").read_text(encoding="utf-8")
    release = re.search(r"^VERSION_CODENAME=(\S+)$", system, re.MULTILINE)
    if release is None or not shutil.which("apt-get"):
        raise ClusterError(f"{package} is missing. Install it, so that its programs are on the search path.")
    folder = cache_root() / "programs" / f"deb-{package}-{release[1]}"
    with locked(folder.with_suffix(".lock")):
        if not folder.exists():
            partial = folder.with_suffix(".new")
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir(parents=True)
            archive = _download(package, partial)
            _run(["dpkg", "-x", str(archive), str(partial)], partial)
            archive.unlink()
            partial.rename(folder)
        mark_used(folder, "deb-*", unused_days=30)
    return folder


def _download(package: str, folder: Path) -> Path:
    try:
        _run(["apt-get", "download", package], folder)
    except ClusterError:
        # A new host has no package lists. Reading them into a folder of our own needs no root.
        lists = folder / "apt"
        (lists / "lists" / "partial").mkdir(parents=True)
        (lists / "archives" / "partial").mkdir(parents=True)
        options = [f"Dir::State::lists={lists}/lists", f"Dir::Cache={lists}", "APT::Sandbox::User=root"]
        apt = ["apt-get", *(word for option in options for word in ("-o", option))]
        try:
            _run([*apt, "update"], folder)
            _run([*apt, "download", package], folder)
        except ClusterError as error:
            text = f"{package} cannot be downloaded. Run `apt-get install {package}` as root. {error}"
            raise ClusterError(text) from error
        shutil.rmtree(lists)
    return next(folder.glob("*.deb"))


def _run(command: list[str], folder: Path) -> None:
    environment = os.environ | {"LC_ALL": "C"}
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise ClusterError(f"`{' '.join(command)}` failed: {(done.stderr or done.stdout)[-1000:].strip()}")
