"""Installs the programs of Kubernetes from conda-forge, which takes seconds instead of the minutes of a build."""

import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

_SERVER, _NODE = "kubernetes-server=1.34.3", "kubernetes-node=1.34.3"
PACKAGES = {
    "kubectl": ("kubernetes-client=1.34.3", "kubectl"),
    "kube-apiserver": (_SERVER, "kube-apiserver"),
    "kube-controller-manager": (_SERVER, "kube-controller-manager"),
    "kube-scheduler": (_SERVER, "kube-scheduler"),
    "kubelet": (_NODE, "kubelet"),
    "kube-proxy": (_NODE, "kube-proxy"),
    "dns": ("coredns=1.8.4", "coredns"),
    "helm": ("kubernetes-helm=4.0.5", "helm"),
}
"""Pinned package of each program, and its name there."""


def install(names: Iterable[str], into: Path, say: Callable[[str], None]) -> None:
    """Put programs into a folder, if this host has micromamba. A failure is reported, and installs nothing."""
    wanted = {name: PACKAGES[name] for name in names}
    if not wanted or not shutil.which("micromamba"):
        return
    say(f"installing {', '.join(wanted)} from conda-forge")
    into.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=into) as root:
        prefix = Path(root, "programs")
        command = ["micromamba", "create", "--yes", "--quiet", f"--root-prefix={root}", f"--prefix={prefix}"]
        command += [
            "--override-channels",
            "--channel=conda-forge",
            *{package for package, _ in wanted.values()},
        ]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            say(f"micromamba has failed, so Go builds the programs: {done.stderr.strip()[-300:]}")
            return
        for name, (_, program) in wanted.items():
            (prefix / "bin" / program).rename(into / name)
