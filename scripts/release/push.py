"""Pushes the images of a release to the registry that the user names. It builds nothing."""

import re
import tempfile
from collections.abc import Callable
from pathlib import Path

from e2e.cluster.cache import REPOSITORY
from e2e.cluster.errors import ClusterError
from e2e.images.build import buildah_in, docker_or_buildah, run

from .files import IMAGES, chart_file, image_file, read_version, verify
from .pinned import write_pinned

_HOST = r"(localhost|[\w-]+(\.[\w-]+)+|\[[0-9a-fA-F:]+\])(:\d+)?|[\w-]+:\d+"
_PATH = r"(/[a-z0-9]+((\.|__?|-+)[a-z0-9]+)*)*"


def check_registry(registry: str) -> str:
    """Return the text in front of the images' names.

    Raises:
        ClusterError: It does not begin with a host. Docker would take it for an account on its public registry.
    """
    registry = registry.removesuffix("/")
    if not re.fullmatch(f"({_HOST}){_PATH}", registry):
        found = (
            f"`{registry}` is no host with an optional path" if registry else "There is no default registry"
        )
        raise ClusterError(f"{found}. Name yours, as in `make push REGISTRY=registry.example.com/team`.")
    return registry


def push(folder: Path, registry: str, say: Callable[[str], None]) -> None:
    """Push both images; write the files and print the command that install exactly these images.

    Raises:
        ClusterError: The registry is not valid, the release is missing or has changed, or a push has failed.
    """
    registry, version = check_registry(registry), read_version(REPOSITORY)
    verify(folder, version)
    send = _with_buildah if docker_or_buildah() == "buildah" else _with_docker
    digests = {}
    for name in IMAGES:
        target = f"{registry}/{name}:{version}"
        try:
            digests[name] = send(folder / image_file(name, version), f"localhost/{name}:{version}", target)
        except ClusterError as error:
            raise ClusterError(
                f"{error}\nCheck the name of the registry, and log in to it with `docker login` or `buildah login`."
            ) from error
        say(f"pushed {target}@{digests[name]}")
    pinned = write_pinned(folder, version, registry, digests)
    say(f"wrote {pinned}: the files to hand out, whose chart and manifest name these images by digest")
    say(
        "\nInstall or upgrade the operator:\n\n"
        f"helm upgrade --install sequencer {folder / chart_file(version)} \\\n"
        "  --namespace sequencer-system --create-namespace \\\n"
        f"  --set image.repository={registry}/sequencer-operator \\\n"
        f"  --set image.tag={digests['sequencer-operator']} \\\n"
        f"  --set nodeImage={registry}/sequencer-node:{version}@{digests['sequencer-node']}"
    )


def _with_docker(archive: Path, reference: str, target: str) -> str:
    run(["docker", "load", "--input", str(archive)])
    run(["docker", "tag", reference, target])
    found = re.search(r"digest: (sha256:[0-9a-f]{64})", run(["docker", "push", target]))
    if found is None:
        raise ClusterError(f"`docker push {target}` has printed no digest.")
    return found[1]


def _with_buildah(archive: Path, reference: str, target: str) -> str:
    with tempfile.TemporaryDirectory(dir=archive.parent.resolve(), prefix=".pushing-") as folder:
        digest = Path(folder, "digest")
        with buildah_in(Path(folder)) as buildah:
            run([*buildah, "pull", "--quiet", f"docker-archive:{archive}"])
            run([*buildah, "push", "--quiet", f"--digestfile={digest}", reference, f"docker://{target}"])
        return digest.read_text("utf-8").strip()
