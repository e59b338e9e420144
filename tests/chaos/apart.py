"""New Linux namespaces for tests and measurements that interrupt networks and mount disks."""

import os
import subprocess

from e2e.cluster import requirements


def apart() -> list[str]:
    """Return the command prefix that runs a command in new namespaces; all their processes end with the command."""
    own_user = [] if os.geteuid() == 0 else ["--map-root-user"]
    return ["unshare", *own_user, "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]


def environment() -> dict[str, str]:
    """Return environment variables with which such a command finds its tools."""
    return os.environ | {"PATH": requirements.search_path()}


def missing() -> str | None:
    """Return the reason why this host cannot run such a command, or None."""
    lacking = requirements.missing({"ip": "iproute2", "unshare": "util-linux"})
    if lacking and requirements.may_install():
        requirements.install(list(lacking.values()), print)
        lacking = {}
    if lacking:
        return f"Missing: `apt-get install {' '.join(lacking.values())}`."
    tried = subprocess.run([*apart(), "true"], env=environment(), capture_output=True, text=True, check=False)
    return None if tried.returncode == 0 else f"Namespaces cannot be made: {tried.stderr.strip()}"
