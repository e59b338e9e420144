"""Fetches jars with Maven, and keeps what is built from them in a cache."""

import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from support.processes.needs import need

from e2e.cluster.cache import locked, mark_used

FRUGAL = ("-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Xmx512m")
"""Options of a JVM that starts fast and takes little CPU time from other tests."""
JDK = "openjdk-25-jdk-headless"
_BUILD_S = 600


@contextmanager
def fetching(pom: Path, folder: Path) -> Iterator[Path]:
    """Fetch the build extensions of a POM with their dependencies, and yield a temporary repository in `folder`."""
    need("java", package=JDK)
    repository = folder / "repository"
    maven = [need("mvn", package="maven"), "--batch-mode", "--quiet", f"-Dmaven.repo.local={repository}"]
    run([*maven, "--file", str(pom), "validate"])
    yield repository
    shutil.rmtree(repository)


def once(cache: Path, kind: str, key: str, build: Callable[[Path], None]) -> Path:
    """Return the folder of a build in a cache. At first use, `build` fills it under a lock."""
    folder = cache / f"{kind}-{key}"
    with locked(cache / "lock"):
        if not folder.exists():
            partial = cache / "partial"
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir()
            build(partial)
            partial.rename(folder)
        mark_used(folder, f"{kind}-*")
    return folder


def run(command: list[str]) -> None:
    """Run Maven or a tool of the JDK to its end, and fail with its output."""
    options = " ".join([*FRUGAL, os.environ.get("MAVEN_OPTS", "")])
    environment = os.environ | {"MAVEN_OPTS": options}
    done = subprocess.run(
        command, env=environment, capture_output=True, text=True, check=False, timeout=_BUILD_S
    )
    assert done.returncode == 0, f"`{' '.join(command)}` failed:\n{(done.stdout + done.stderr)[-3000:]}"
