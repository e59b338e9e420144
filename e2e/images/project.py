"""Builds the image of a user's project on that of the node, and loads it onto the Kubernetes nodes.

`python -m e2e.images.project` is the command `load-image` of `make cluster`. It prints only the name of the image.
"""

import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from importlib.metadata import version
from pathlib import Path
from tempfile import TemporaryDirectory

from e2e.cluster import ClusterError, choose_provider

from .build import build_all, docker_or_buildah, image_named, run, storage_driver

REGISTRY = "localhost"
NODE_IMAGE = image_named("sequencer-node")
_say = partial(print, file=sys.stderr, flush=True)


@contextmanager
def builder_store() -> Iterator[str]:
    """Yield a folder for the builder, which has the node's image under the name of a release."""
    archive = build_all([NODE_IMAGE.name], _say)[NODE_IMAGE.name]
    with TemporaryDirectory(dir=archive.parent, prefix="user-") as store:
        if buildah := _buildah(store):
            run([*buildah, "pull", "--quiet", f"docker-archive:{archive}"])
        else:
            run(["docker", "load", "--input", str(archive)])
        released = f"{REGISTRY}/{NODE_IMAGE.name}:{version('sequencer-node')}"
        run([*(buildah or ["docker"]), "tag", NODE_IMAGE.reference, released])
        yield store


def build(store: str, *options: str) -> None:
    """Build an image, with the options of `docker build`. Its output goes to standard error.

    Raises:
        CalledProcessError: The build has failed.
    """
    if buildah := _buildah(store):
        command = [*buildah, "build", "--isolation=chroot", "--pull-never", "--layers=false"]
    else:
        command = ["docker", "build", "--network=host"]
    subprocess.run([*command, *options], stdout=sys.stderr, check=True)


def load(store: str, tag: str) -> None:
    """Copy an image that was built onto the nodes."""
    archive = Path(store, "image.tar")
    if buildah := _buildah(store):
        run([*buildah, "push", "--quiet", tag, f"docker-archive:{archive}:{tag}"])
    else:
        run(["docker", "save", "--output", str(archive), tag])
    choose_provider().load(archive)
    archive.unlink()


def _buildah(store: str) -> list[str]:
    """Return the start of a command line of buildah; empty if Docker builds the images."""
    places = ["--root", f"{store}/root", "--runroot", f"{store}/run", "--storage-driver", storage_driver()]
    # In a namespace of their own, the mounts end with buildah, and no simulated host keeps them busy.
    return ["unshare", "--mount", "buildah", *places] if docker_or_buildah() == "buildah" else []


def main() -> int:
    """Build the Dockerfile of the current directory under a new tag, and load it."""
    if sys.argv[1:] or not Path("Dockerfile").is_file():
        _say(
            "Run load-image without arguments, in a project with a Dockerfile. It prints the name of its image."
        )
        return 2
    name = "-".join(re.findall("[a-z0-9]+", Path.cwd().name.lower())) or "project"
    tag = f"{REGISTRY}/{name}:{time.strftime('%Y%m%d-%H%M%S')}"
    index = ["--build-arg", "PIP_INDEX_URL"] if "PIP_INDEX_URL" in os.environ else []
    try:
        _say(f"Building {tag}")
        with builder_store() as store:
            build(store, *index, "--tag", tag, ".")
            _say("Loading it onto the Kubernetes nodes")
            load(store, tag)
    except (ClusterError, subprocess.CalledProcessError) as error:
        _say(error if isinstance(error, ClusterError) else "The build has failed; see its output above.")
        return 1
    print(tag)
    return 0


if __name__ == "__main__":
    sys.exit(main())
