"""Finds a PgBouncer. That of Debian 12 cannot track statements, so the packages of Debian 13 are unpacked beside it."""

import shutil
import subprocess
from pathlib import Path

from support.processes.maven import once
from support.processes.needs import cannot_run, need

from e2e.cluster.cache import REPOSITORY

_RELEASE = "trixie"
_PACKAGES = ("pgbouncer", "libc6", "libcares2", "libssl3t64")
_KEYS = Path("/usr/share/keyrings/debian-archive-keyring.gpg")


def pgbouncer(home: Path, *, tracks: bool) -> tuple[list[str | Path], str]:
    """Return the command, and the setting for prepared statements. `home` is a directory that its user can read."""
    program = need("pgbouncer", package="pgbouncer")
    version = subprocess.check_output([program, "--version"], text=True).split()[1]
    setting = f"max_prepared_statements = {200 if tracks else 0}"
    if tuple(map(int, version.split(".")[:2])) >= (1, 21):
        return [program], setting
    if not tracks:
        return [program], ""
    root = home / "pgbouncer"
    if not root.exists():
        shutil.copytree(
            once(REPOSITORY / ".cache/pgbouncer", "debian", _RELEASE, _unpack), root, symlinks=True
        )
    (loader,) = root.glob("usr/lib/*/ld-linux*")
    return [loader, "--library-path", loader.parent, root / "usr/sbin/pgbouncer"], setting


def _unpack(folder: Path) -> None:
    """Download from the host's mirror, with lists of packages that leave those of the host alone."""
    listing = ["apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI)", "Release: bookworm"]
    mirrors = subprocess.check_output(listing, text=True).split() if _KEYS.exists() else []
    mirror = next((one for one in mirrors if one.endswith("/debian/")), None)
    if mirror is None:
        cannot_run("PgBouncer 1.21 or later is missing")
    apt = folder / "apt"
    (apt / "partial").mkdir(parents=True)
    (folder / "sources.list").write_text(f"deb [signed-by={_KEYS}] {mirror} {_RELEASE} main\n")
    places = {
        "Etc::sourcelist": folder / "sources.list",
        "Etc::sourceparts": "-",
        "State::lists": apt,
        "Cache": apt,
    }
    command = ["apt-get", "-qq", *(f"-oDir::{name}={place}" for name, place in places.items())]
    for words in (["update"], ["download", *_PACKAGES]):
        subprocess.run([*command, *words], cwd=apt, check=True, timeout=300)
    for package in apt.glob("*.deb"):
        subprocess.run(["dpkg", "--extract", package, folder], check=True)
    shutil.rmtree(apt)
