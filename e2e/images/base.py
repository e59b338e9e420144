"""Base image of the project's images, built from the Debian release of this host.

With Docker, the official Python image is used instead (`BASE_IMAGE` in the Dockerfiles). Without Docker no image can be
pulled, so `debootstrap` downloads a minimal system from the mirror that apt uses. The image has the same release as
this host, so modules compiled here find the matching C library. Its `python3` is a copy of the Python that runs here.
"""

import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from e2e.cluster.cache import cache_root, key_of, locked
from e2e.cluster.errors import ClusterError

INCLUDED = "python3,ca-certificates"
"""The distribution's Python brings the libraries that another build of Python links, and runs the latest release."""
PYTHON = Path(sys.base_prefix).resolve()
LEFT_OUT = (
    "usr/share/doc",
    "usr/share/man",
    "usr/share/locale",
    "usr/share/info",
    "var/lib/apt/lists",
    "var/cache/apt",
)
"""Folders that no container needs; they make up two fifths of the system's size."""


def machine_release() -> tuple[str, str]:
    """Return the code name of this host's Debian or Ubuntu release, and its apt mirror.

    Raises:
        ClusterError: The host runs neither, or apt has no mirror for it.
    """
    names = re.findall(r"^VERSION_CODENAME=(\S+)$", Path("/etc/os-release").read_text(), re.MULTILINE)
    if not names or not shutil.which("apt-get"):
        raise ClusterError(
            "Without Docker, the base image needs debootstrap on Debian or Ubuntu. On other hosts, use Docker."
        )
    wanted = ["--format", "$(SITE) $(RELEASE) $(COMPONENT)", "Created-By: Packages"]
    told = subprocess.run(
        ["apt-get", "indextargets", *wanted], capture_output=True, text=True, check=True
    ).stdout
    for line in told.splitlines():
        site, release, component = line.split()
        if release == names[0] and component == "main":
            return names[0], site
    raise ClusterError(f"apt has no mirror for {names[0]}; see /etc/apt/sources.list.")


def root_archive(say: Callable[[str], None]) -> Path:
    """Return the base system as a tar archive. If it is not cached, the build takes a minute or two.

    Raises:
        ClusterError: debootstrap failed. The message contains the end of its output.
    """
    suite, mirror = machine_release()
    key = key_of(suite, INCLUDED, *LEFT_OUT, str(PYTHON), sys.version)
    archive = cache_root() / "images" / f"base-{suite}-{key}.tar"
    with locked(archive.with_suffix(".lock")):
        if not archive.exists():
            say(f"building a base image of {suite}")
            with tempfile.TemporaryDirectory(dir=archive.parent) as folder:
                bootstrap(Path(folder) / "root", suite, mirror, INCLUDED)
                _copy_python(Path(folder) / "root")
                partial = Path(folder) / "root.tar"
                names = ["--sort=name", "--numeric-owner", "--one-file-system"]
                _run("tar", "--create", *names, f"--file={partial}", f"--directory={folder}/root", ".")
                partial.rename(archive)
    return archive


def bootstrap(root: Path, suite: str, mirror: str, packages: str) -> None:
    """Install a minimal system into a new folder, with `packages`, whose names are separated by commas."""
    # After a crash of the host, the system is built again, so dpkg need not sync its files to disk.
    settings = root / "etc/dpkg/dpkg.cfg.d/unsafe-io"
    settings.parent.mkdir(parents=True)
    settings.write_text("force-unsafe-io\n")
    _run("debootstrap", "--variant=minbase", f"--include={packages}", suite, str(root), mirror)
    for name in LEFT_OUT:
        for path in (root / name).glob("*"):
            shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()
    settings.unlink()
    for path in (root / "var/log").rglob("*.log"):
        path.unlink()
    # This file contains the mirror of this host, which must not be published. Images install no packages from it.
    (root / "etc/apt/sources.list").unlink(missing_ok=True)
    # Nor must its name and its DNS servers. A container runtime mounts its own files there.
    for name in ("etc/hostname", "etc/resolv.conf"):
        (root / name).unlink(missing_ok=True)
        (root / name).touch()


def _copy_python(root: Path) -> None:
    """Make the Python of this process the `python3` of a system, without the packages that are installed in it."""
    if Path("/usr") == PYTHON:
        return
    # A build of Python finds its libraries, certificates and time zones by absolute paths, so it keeps its place.
    target = root / PYTHON.relative_to("/")
    unused = shutil.ignore_patterns("site-packages", "test", "idlelib", "tcl*", "tk*", "*.a", "*.opt-?.pyc")
    for name in ("lib", "ssl", "share/zoneinfo"):
        if (PYTHON / name).is_dir():
            shutil.copytree(PYTHON / name, target / name, symlinks=True, ignore=unused, dirs_exist_ok=True)
    program = Path("bin", f"python{sys.version_info.major}.{sys.version_info.minor}")
    (target / "bin").mkdir(exist_ok=True)
    shutil.copy2(PYTHON / program, target / program)
    for folder in target.relative_to(root).parents:
        (root / folder).chmod(0o755)
    for name in ("python", "python3"):
        (root / "usr/local/bin" / name).symlink_to(PYTHON / program)


def _run(*words: str) -> None:
    done = subprocess.run(list(words), capture_output=True, text=True, check=False)
    if done.returncode != 0:
        tail = "\n".join((done.stdout + done.stderr).strip().splitlines()[-15:])
        raise ClusterError(f"`{' '.join(words[:3])} ...` failed:\n{tail}")
