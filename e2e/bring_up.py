"""Starts a cluster with the project's images on its nodes, for the tests, the demo and the measurements."""

import os
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from e2e.cluster import Kubectl, Provider, programs
from e2e.cluster.provider import DEFAULT_NODES
from e2e.images import IMAGES, Image, build_all
from e2e.installation import Installation

PREPARED = "E2E_PREPARED"
"""Variable that tells pytest that its parent process provides the cluster."""


@contextmanager
def cluster_for_tests(provider: Provider, say: Callable[[str], None]) -> Iterator[None]:
    """Provide the cluster with all images and the operator. Remove what was not there before, unless E2E_KEEP is 1."""
    keeps = os.environ.get("E2E_KEEP") == "1"
    was_running = provider.kubeconfig() is not None
    new_operator = None
    try:
        operator = Installation(kubectl=bring_up(provider, IMAGES, say), helm=programs.find("helm"))
        new_operator = None if operator.is_installed() else operator
        say("installing the operator")
        operator.upgrade()
        if new_operator is None:
            # The image has the same tag as before, so Helm leaves the pods running.
            operator.restart()
        yield
    finally:
        if not keeps and not was_running:
            say("removing the cluster")
            provider.down()
        elif not keeps and new_operator is not None and new_operator.is_installed():
            new_operator.uninstall()


def bring_up(
    provider: Provider, images: Iterable[Image], say: Callable[[str], None], nodes: int = DEFAULT_NODES
) -> Kubectl:
    """Start the cluster, wait until all nodes are ready, and load `images` onto them.

    The cluster starts only after the builds, since its simulated hosts would keep the temporary mounts of buildah busy.

    Args:
        provider: Provider of the cluster. After a failure, the partial cluster remains; `Provider.down` removes it.
        images: Images to build and load.
        say: Called with one line of progress at a time, from two threads.

    Returns:
        A kubectl with administrator rights.

    Raises:
        ClusterError: An image cannot be built, or the cluster does not start; the text says why.
    """
    archives = build(provider, images, say)
    kubeconfig = provider.up(nodes, say)
    say(f"loading {len(archives)} images onto the nodes")
    for archive in archives:
        provider.load(archive)
    return Kubectl(programs.find("kubectl"), kubeconfig)


def build(provider: Provider, images: Iterable[Image], say: Callable[[str], None]) -> list[Path]:
    """Build the programs of the provider and the images, and return the archives of the images.

    Both builds run in parallel: the images mostly wait for downloads, and the programs need the CPU.

    Raises:
        ClusterError: A build failed; the text says why.
    """
    with ThreadPoolExecutor(1, thread_name_prefix="images") as thread:
        building = thread.submit(build_all, [image.name for image in images], say)

        def say_unless_failed(text: str) -> None:
            # Report a failed image at once, and not only after the build of Kubernetes.
            if building.done():
                building.result()
            say(text)

        provider.prepare(say_unless_failed)
        return list(building.result().values())
