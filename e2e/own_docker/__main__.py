"""`make soak-kind`: runs the demo and the end-to-end tests with Docker and kind, as users do.

    python -m e2e.own_docker [COMMAND...]

It uses the Docker and the kind of the host if they are usable, and otherwise starts an engine of its own. A command,
such as `bash` or `make e2e K=word`, runs in place of the demo and the tests.
"""

import functools
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from support.processes.debian_programs import unpack

from e2e.cluster import ClusterError, default_name
from e2e.cluster.cache import REPOSITORY, cache_root
from e2e.cluster.kind import KindProvider
from e2e.faulty_nodes import released_root

from . import engine
from .node_image import build_node_image

TESTS = "not online and (docker or not soak)"
"""Markers of the tests: the default suite, and the long tests with code of their own for Docker or kind."""

say = functools.partial(print, flush=True)


@contextmanager
def docker_and_kind() -> Iterator[list[str]]:
    """Set the variables of this process for Docker and kind; yield the words in front of commands that use a cluster.

    Raises:
        ClusterError: The host has no usable Docker with kind, and cannot run an engine of its own.
    """
    # The user's own clusters of `make demo` and `make e2e` stay untouched.
    os.environ.update(E2E_PROVIDER="kind", E2E_CLUSTER=f"{default_name()}-soak")
    if not (of_host := KindProvider(default_name()).lacks()):
        say("using the Docker and the kind of this host")
        yield []
        return
    if of_own := engine.lacks():
        raise ClusterError(
            f"This host has no usable Docker with kind. {' '.join(of_host)}\n"
            f"Nor can it run a temporary engine. {' '.join(of_own)}"
        )
    with engine.own_engine(say) as own:
        os.environ.update(own.variables, E2E_BUILDER="docker-offline")
        os.environ["E2E_KIND_IMAGE"] = build_node_image(say)
        # Commands in the engine's network can download nothing.
        step(sys.executable, "-m", "e2e", "--build")
        released_root()
        unpack("docker-registry")
        yield own.enter


def step(*words: str, enter: Sequence[str] = ()) -> None:
    """Run a command, and print its duration.

    Raises:
        ClusterError: The command has failed.
    """
    text, began_s = shlex.join(words), time.monotonic()
    say(f"\n$ {text}")
    with subprocess.Popen([*enter, *words], cwd=REPOSITORY) as process:
        try:
            status = process.wait()
        finally:
            process.terminate()
    if status != 0:
        raise ClusterError(f"`{text}` failed with status {status}.")
    say(f"`{text}` took {time.monotonic() - began_s:.0f} s")


@contextmanager
def built_release() -> Iterator[None]:
    """Build a release in a temporary folder, which E2E_RELEASE names."""
    cache_root().mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache_root(), prefix="release-") as release:
        step("make", "release", f"DIST={release}")
        os.environ["E2E_RELEASE"] = release
        yield


def main(command: list[str]) -> None:
    """Run the command, or else everything; remove the clusters in any case."""
    with docker_and_kind() as enter:
        try:
            if not command:
                with built_release():
                    step("make", "demo", enter=enter)
                    step("make", "demo-down", enter=enter)
                    step(sys.executable, "-m", "e2e", "-m", TESTS, enter=enter)
            else:
                step(*command, enter=enter)
        finally:
            step("make", "demo-down", "e2e-down")


if __name__ == "__main__":
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        main(sys.argv[1:])
    except ClusterError as failure:
        sys.exit(str(failure))
    except KeyboardInterrupt:
        sys.exit(130)
