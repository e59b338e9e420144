"""`make e2e`: runs the end-to-end tests on a Kubernetes cluster, if this host supports one.

    python -m e2e [PYTEST OPTION...] [e2e/FILE[::TEST]...]
    python -m e2e --build

Tests with the marker `alone` run one after another, and before them all others, several at a time. `--build` only
builds the programs and images that a run needs.

The exit status is 0 if tests ran and all passed. If no provider can run, the status is 1 and the reason is printed. If
the variable SUITE_NOT_RUN names a file, the status is 0 instead and the reason is written to that file, so that `make
test` continues and reports it. With CI=true this case is a failure too. Root gets missing Debian packages installed.
"""

import functools
import os
import subprocess
import sys
from pathlib import Path

import pytest

from e2e.bring_up import PREPARED, build, cluster_for_tests
from e2e.cluster import ClusterError, Provider, choose_provider
from e2e.cluster.__main__ import install_packages
from e2e.cluster.cache import REPOSITORY
from e2e.cluster.requirements import may_install
from e2e.images import IMAGES
from e2e.images.build import docker_or_buildah

AT_ONCE = 3
"""Number of tests that share the cluster. On two cores, Kubernetes has no room for the members of more clusters."""

say = functools.partial(print, flush=True)


def choose_tools() -> tuple[Provider, str]:
    """Return the provider and the image builder. If the host lacks one, root installs those that need no Docker.

    Raises:
        ClusterError: The host cannot run the tests. The message lists the missing requirements.
    """
    try:
        return choose_provider(), docker_or_buildah()
    except ClusterError:
        if not may_install() or os.environ.get("E2E_PROVIDER") not in (None, "local"):
            raise
    install_packages()
    return choose_provider(), docker_or_buildah()


def main(words: list[str]) -> int:
    """Run the tests, and return the exit status."""
    is_ci = os.environ.get("CI") == "true"
    try:
        provider, builder = choose_tools()
        say(f"cluster provider: {provider.name}; image builder: {builder}")
    except ClusterError as error:
        note = os.environ.get("SUITE_NOT_RUN")
        if is_ci or not note:
            print(f"The end-to-end tests cannot run here. {error}", file=sys.stderr)
            return 1
        Path(note).write_text(str(error))
        return 0
    if words == ["--build"]:
        build(provider, IMAGES, say)
        return 0
    with cluster_for_tests(provider, say):
        statuses = {
            _pytest("--alone=no", f"-n{AT_ONCE}", "--dist=worksteal", *words),
            _pytest("--alone=yes", *words),
        }
    return 0 if statuses - {pytest.ExitCode.NO_TESTS_COLLECTED} == {pytest.ExitCode.OK} else 1


def _pytest(*words: str) -> int:
    names_tests = any(word.startswith("e2e/") for word in words)
    paths = () if names_tests else ("e2e", "tests/unit/operator/test_chart.py")
    command = [sys.executable, "-m", "pytest", *paths, *words]
    # helm is available by now, so the tests of the chart must not skip it.
    environment = os.environ | {PREPARED: "1", "REQUIRE_HELM": "1"}
    return subprocess.run(command, cwd=REPOSITORY, env=environment, check=False).returncode


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except ClusterError as failure:
        sys.exit(str(failure))
