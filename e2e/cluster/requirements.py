"""Requirements of the local provider and the image builder, with the Debian packages that satisfy them."""

import fcntl
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from .errors import ClusterError

_LOCK = Path(tempfile.gettempdir()) / "sequencer-packages.lock"
LOCAL = {
    "containerd": "containerd",
    "ctr": "containerd",
    "runc": "runc",
    "etcd": "etcd-server",
    "nft": "nftables",
    "conntrack": "conntrack",
    "ip": "iproute2",
    "unshare": "util-linux",
    "nsenter": "util-linux",
    "openssl": "openssl",
    "gcc": "gcc",
}
"""Debian package of each program."""

IMAGES = {"buildah": "buildah", "debootstrap": "debootstrap"}


def search_path() -> str:
    """Return the search path of this process, extended by missing system folders."""
    parts = os.environ.get("PATH", os.defpath).split(os.pathsep)
    return os.pathsep.join([*parts, *(folder for folder in ("/usr/sbin", "/sbin") if folder not in parts)])


def missing(programs: dict[str, str]) -> dict[str, str]:
    """Return the part of `programs` that is neither on the search path nor in a system folder."""
    return {name: package for name, package in programs.items() if not shutil.which(name, path=search_path())}


def packages_sentence(programs: dict[str, str], packages: list[str]) -> str:
    """Format a message with the missing programs, and the command that installs `packages`."""
    names = ", ".join(programs) or "the CNI plugins"
    return f"Missing: {names}. On Debian or Ubuntu: `apt-get install {' '.join(sorted(set(packages)))}`."


def is_root() -> bool:
    """Return whether the user of this process may create namespaces and control groups on the host."""
    return sys.platform == "linux" and os.geteuid() == 0


def may_install() -> bool:
    """Return whether tests install the Debian packages that they need: as root on Debian, and always in CI."""
    return os.environ.get("CI") == "true" or (is_root() and shutil.which("apt-get") is not None)


def can_make_namespaces() -> bool:
    """Return whether the kernel allows new namespaces. In unprivileged containers, even root may create none."""
    command = ["unshare", "--net", "--mount", "--pid", "--fork", "true"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def install(packages: list[str], say: Callable[[str], None]) -> None:
    """Install Debian packages. Processes that do this at the same time wait for each other, since apt would fail.

    Raises:
        ClusterError: The host does not run Debian, the user is not root, or apt failed. The message contains its
            output.
    """
    if not packages:
        return
    text = " ".join(sorted(set(packages)))
    if not is_root() or not shutil.which("apt-get"):
        raise ClusterError(
            f"Missing packages: {text}. They can be installed automatically only on Debian or Ubuntu, and only by root."
        )
    say(f"installing Debian packages: {text}")
    environment = os.environ | {"DEBIAN_FRONTEND": "noninteractive"}
    steps = (["update", "-qq"], ["install", "-qq", "-y", "--no-install-recommends", *sorted(set(packages))])
    with _LOCK.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for words in steps:
            command = ["apt-get", *words]
            done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
            if done.returncode != 0:
                raise ClusterError(
                    f"`{' '.join(command)}` failed: {(done.stderr or done.stdout)[-2000:].strip()}"
                )
