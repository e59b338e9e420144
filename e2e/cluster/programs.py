"""Provides Kubernetes, its DNS, kubectl and helm: from conda-forge if the host has micromamba, else from Go modules.

`modules/go.mod` pins the versions, and `go.sum` contains the checksums of all modules, which Go verifies. All programs
are built from one module, so that shared packages are compiled once. Programs are cached for all clones. An interrupted
build continues where it stopped, since Go caches compiled packages.
"""

import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import IO

from . import conda_forge
from .cache import cache_root, key_of, locked, mark_used
from .errors import ClusterError

MODULE = Path(__file__).with_name("modules")

PACKAGES = {
    "kubectl": "k8s.io/kubernetes/cmd/kubectl",
    "kube-apiserver": "k8s.io/kubernetes/cmd/kube-apiserver",
    "kube-controller-manager": "k8s.io/kubernetes/cmd/kube-controller-manager",
    "kube-scheduler": "k8s.io/kubernetes/cmd/kube-scheduler",
    "kubelet": "k8s.io/kubernetes/cmd/kubelet",
    "kube-proxy": "k8s.io/kubernetes/cmd/kube-proxy",
    "dns": "./dns",
    "helm": "helm.sh/helm/v4/cmd/helm",
}
"""Go package of each program."""

TOOLS = ("kubectl", "helm")
"""Client programs that every cluster needs."""

VERSIONS = {
    "k8s.io/component-base/version.gitVersion": "k8s.io/kubernetes",
    "helm.sh/helm/v4/internal/version.version": "helm.sh/helm/v4",
}
"""Variables that contain the version of a program, and the modules that determine this version."""

COMPILER = "-dwarf=false -l"
"""Compiler flags: builds are a tenth faster without debug information, and another fifth without inlining."""

FEW_CORES = 2
"""Up to this number of cores, packages compiled in parallel use all cores, and more threads cost about a tenth."""

PROGRESS_S = 20.0


def lacks_to_build(names: Iterable[str] = tuple(PACKAGES)) -> list[str]:
    """Return a sentence for each requirement that this host lacks to build the missing programs among `names`."""
    if all(path_of(name).exists() for name in names):
        return []
    return [] if shutil.which("micromamba") else _lacks_of_go()


def _lacks_of_go() -> list[str]:
    wanted = _go_version((MODULE / "go.mod").read_text())
    text = ".".join(map(str, wanted))
    if not shutil.which("go"):
        return [
            f"Go is missing, which builds Kubernetes in the first run: install Go {text} or later from go.dev."
        ]
    # Run inside the module: a Go that can download the required toolchain then reports the version of that one.
    told = subprocess.run(
        ["go", "env", "GOVERSION"],
        cwd=MODULE,
        capture_output=True,
        text=True,
        check=False,
    )
    have = re.search(r"go(\d+(?:\.\d+)*)", told.stdout)
    if have is None or tuple(map(int, have[1].split("."))) < wanted:
        return [
            f"Go has the version {told.stdout.strip() or told.stderr.strip()}, but {text} or later is required."
        ]
    return []


def _go_version(go_mod: str) -> tuple[int, ...]:
    found = re.search(r"^go (\d+(?:\.\d+)*)$", go_mod, re.MULTILINE)
    if found is None:
        raise ClusterError(
            f"{MODULE / 'go.mod'} contains no Go version. Run `go mod tidy` in that directory."
        )
    return tuple(map(int, found[1].split(".")))


def folder() -> Path:
    """Return the cache folder for programs with these pinned versions."""
    pins = [MODULE / "go.mod", MODULE / "go.sum", *sorted(MODULE.rglob("*.go"))]
    return cache_root() / "programs" / f"go-{key_of(COMPILER, str(conda_forge.PACKAGES), *pins)}"


def path_of(name: str) -> Path:
    """Return the path of the program `name`, which may not be built yet."""
    return folder() / name


def pinned_version(module: str) -> str:
    """Return the pinned version of a Go module.

    Raises:
        ClusterError: go.mod does not require the module.
    """
    line = rf"^\s*(?:require )?{re.escape(module)} (v\S+)"
    found = re.search(line, (MODULE / "go.mod").read_text(), re.MULTILINE)
    if found is None:
        raise ClusterError(f"{MODULE / 'go.mod'} does not require {module}.")
    return found[1]


def build(names: Iterable[str] = tuple(PACKAGES), say: Callable[[str], None] = print) -> dict[str, Path]:
    """Install or build the programs that are not in the cache yet, and report progress and duration.

    Args:
        names: Names of the programs.
        say: Called with one line of progress at a time.

    Returns:
        The path of each program.

    Raises:
        ClusterError: Go is missing, or the build failed. The message contains the output of Go.
    """
    paths = {name: path_of(name) for name in names}
    into = folder()
    if all(path.exists() for path in paths.values()):
        mark_used(into, "go-*", unused_days=30)
        return paths
    # Another clone may be building the same programs. After the wait, they are in the cache.
    with locked(into.with_suffix(".lock")):
        packages = {name: conda_forge.PACKAGES[name] for name, path in paths.items() if not path.exists()}
        if packages and shutil.which("micromamba"):
            try:
                conda_forge.install(packages, into, say)
            except ClusterError as error:
                say(f"{error}\nSo Go builds the programs.")
        if wanted := [name for name, path in paths.items() if not path.exists()]:
            if lacks := _lacks_of_go():
                raise ClusterError(" ".join(lacks))
            start = time.monotonic()
            say(
                f"building {', '.join(wanted)} from pinned Go modules; all programs take about 6 minutes on 2 cores"
            )
            _compile(wanted, into, say)
            say(f"built in {(time.monotonic() - start) / 60:.1f} minutes, in {into}")
    return paths


def find(name: str, say: Callable[[str], None] = print) -> Path:
    """Return the cached program, or the one on the search path; if there is neither, build it.

    Raises:
        ClusterError: The program was not found and cannot be built.
    """
    if not path_of(name).exists() and (found := shutil.which(name)):
        return Path(found)
    return build([name], say)[name]


def find_tools(say: Callable[[str], None]) -> None:
    """Provide the client programs of any cluster: kubectl and helm.

    Raises:
        ClusterError: See `find`.
    """
    for name in TOOLS:
        find(name, say)


def lacks_of_tools() -> list[str]:
    """Return a sentence if this host neither has kubectl and helm, nor can build them."""
    missing = [name for name in TOOLS if not shutil.which(name)]
    if lacks := lacks_to_build(missing):
        return [f"Install {' and '.join(missing)}, or Go to build {'them' if missing[1:] else 'it'}.", *lacks]
    return []


def go_build() -> list[str]:
    """Return the start of a build command. Builds with the same flags share compiled packages."""
    threads = " -c=1" if (os.cpu_count() or 1) <= FEW_CORES else ""
    return ["go", "build", "-trimpath", "-mod=readonly", f"-gcflags=all={COMPILER}{threads}"]


def go_environment() -> dict[str, str]:
    """Return the variables of a build. Without cgo, programs need no C library; GOGC trades memory for speed."""
    return {"GOGC": "400"} | os.environ | {"CGO_ENABLED": "0", "GOWORK": "off"}


def _compile(names: list[str], into: Path, say: Callable[[str], None]) -> None:
    """Compile all programs with one command, so that the compiler and the linkers can use all cores."""
    into.mkdir(parents=True, exist_ok=True)
    variables = " ".join(f"-X {variable}={pinned_version(module)}" for variable, module in VERSIONS.items())
    packages = [PACKAGES[name] for name in names]
    with tempfile.TemporaryDirectory(dir=into) as output, tempfile.TemporaryFile("w+") as errors:
        command = [*go_build(), "-v", f"-ldflags=-s -w {variables}", "-o", f"{output}/", *packages]
        with subprocess.Popen(command, cwd=MODULE, env=go_environment(), stderr=errors) as process:
            try:
                _tell(process, errors, say)
            except BaseException:
                process.kill()
                raise
        if process.returncode != 0:
            errors.seek(0)
            tail = "\n".join(errors.read().strip().splitlines()[-20:])
            raise ClusterError(f"`go build` in {MODULE} failed:\n{tail}")
        for name in names:
            (Path(output) / name).rename(into / name)


def _tell(process: "subprocess.Popen[bytes]", lines: IO[str], say: Callable[[str], None]) -> None:
    """Report the number of compiled packages periodically: Go writes one line for each."""
    reported = 0
    while True:
        try:
            process.wait(PROGRESS_S)
            return
        except subprocess.TimeoutExpired:
            told = os.pread(lines.fileno(), os.fstat(lines.fileno()).st_size, 0)
            if (done := len(told.splitlines())) >= reported + 800:
                reported = done
                say(f"  {done:,} of about 3,300 packages compiled")
