"""Lists the images, and builds each as an archive that the nodes of a cluster can load.

The name of an archive contains a hash of its inputs, so unchanged images are not built again.
"""

import io
import json
import os
import platform
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple

from e2e.cluster.cache import REPOSITORY, cache_root, key_of, locked, mark_used
from e2e.cluster.errors import ClusterError

from .base import root_archive
from .s3_program import build_s3_program
from .wheels import download, files_of, folder_of_downloads, folder_of_wheels, source_key

BASE = "localhost/sequencer-base:dev"
_PYTHON = f"PYTHON_VERSION={platform.python_version()}"
"""As in the official images of Python. The bill of materials reads it."""
_FORMAT = "both names"
"""Part of the key of each archive; a new value makes all cached archives outdated."""


@dataclass(frozen=True)
class Image:
    """An image of the project.

    Attributes:
        name: Name without registry and tag.
        dockerfile: Path of the Dockerfile in the repository.
        context: Path of the build context in the repository.
        package: Distribution whose wheels are installed; None if there is none.
        requirements: Path of a requirements file in the repository, whose wheels are installed; None if there is none.
        parent: Parent image; None for the base image.
        has_program: Whether the image contains only the S3 server of the tests.
        tags: Its tags. Manifests name the first one; tests and the demo upgrade to the last one.
        labels: Labels in the configuration of the image.
    """

    name: str
    dockerfile: str
    context: str
    package: str | None = None
    requirements: str | None = None
    parent: str | None = None
    has_program: bool = False
    tags: tuple[str, ...] = ("dev", "next")
    labels: Mapping[str, str] = field(default_factory=dict)

    @property
    def reference(self) -> str:
        """Name of the image in manifests."""
        return self.references[0]

    @property
    def next_reference(self) -> str:
        """Second name of the image, to which a test or the demo upgrades."""
        return self.references[-1]

    @property
    def references(self) -> list[str]:
        """All names of the image."""
        return [f"localhost/{self.name}:{tag}" for tag in self.tags]


class Sources(NamedTuple):
    """Inputs of a build that this host provides; None for what the image does not need, or Docker makes itself."""

    base: Path | None = None
    parent: Path | None = None
    wheels: Path | None = None
    program: Path | None = None
    compiled: Path | None = None


IMAGES = (
    Image("sequencer-node", "node/Dockerfile", ".", package="sequencer-node"),
    Image("sequencer-operator", "operator/Dockerfile", ".", package="sequencer-operator"),
    Image(
        "sequencer-exchange",
        "examples/exchange/Dockerfile",
        "examples/exchange",
        requirements="examples/exchange/requirements.txt",
        parent="sequencer-node",
    ),
    Image(
        "sequencer-s3",
        "tests/support/processes/s3server/Dockerfile",
        "tests/support/processes/s3server",
        has_program=True,
    ),
)
"""All images; parents precede their children."""


def image_named(name: str) -> Image:
    """Return the image called `name`.

    Raises:
        ClusterError: There is no such image.
    """
    for image in IMAGES:
        if image.name == name:
            return image
    raise ClusterError(f"Unknown image `{name}`. Choose one of {', '.join(image.name for image in IMAGES)}.")


def build_all(names: Iterable[str], say: Callable[[str], None]) -> dict[str, Path]:
    """Build the given images and their parents, and return the archives of the given images by name.

    Raises:
        ClusterError: A tool is missing or has failed. The message contains its output.
    """
    wanted = [image_named(name) for name in names]
    parents = {image.parent for image in wanted}
    archives: dict[str, Path] = {}
    for image in IMAGES:
        if image in wanted or image.name in parents:
            archives[image.name] = _build(image, archives, say)
    return {image.name: archives[image.name] for image in wanted}


def build_released(
    name: str,
    version: str,
    collected: Path,
    labels: Mapping[str, str],
    archive: Path,
    say: Callable[[str], None],
) -> None:
    """Build an image of a release, without the cache.

    Args:
        collected: Result of `wheels.collect`, in a folder `wheels` that is alone in its parent. The image gets that
            wheel, and compiles nothing.

    Raises:
        ClusterError: See `build_all`.
    """
    builder = docker_or_buildah()
    sources = Sources(compiled=collected.parent)
    if builder != "docker":
        download(collected / "requirements.txt", collected)
        sources = Sources(base=root_archive(say), wheels=collected)
    with locked(cache_root() / "images" / f"{builder}.lock"):
        _write(builder, replace(image_named(name), tags=(version,), labels=labels), sources, archive, say)


def _build(image: Image, archives: dict[str, Path], say: Callable[[str], None]) -> Path:
    builder = docker_or_buildah()
    dockerfile = REPOSITORY / image.dockerfile
    # Without a registry, this host provides what the stages of the Dockerfile would download or compile.
    is_offline = builder != "docker"
    sources = Sources(parent=archives.get(image.parent or ""))
    parts: list[bytes | str | Path] = [builder, image.reference, image.next_reference, dockerfile]
    if image.package is not None and is_offline:
        sources = sources._replace(base=root_archive(say), wheels=folder_of_wheels(image.package, say))
    elif image.package is not None:
        parts.append(source_key(image.package))
    elif image.requirements is not None and is_offline:
        sources = sources._replace(wheels=folder_of_downloads(REPOSITORY / image.requirements, say))
    elif image.has_program and is_offline:
        sources = sources._replace(program=build_s3_program())
    parts += [source.name for source in sources if source is not None]
    if image.context != ".":
        parts += files_of([image.context])
    archive = cache_root() / "images" / f"{image.name}-{key_of(_FORMAT, *parts)}.tar"
    with locked(cache_root() / "images" / f"{builder}.lock"):
        if not archive.exists():
            _write(builder, image, sources, archive, say)
        mark_used(archive, f"{image.name}-*.tar")
    return archive


def _write(builder: str, image: Image, sources: Sources, archive: Path, say: Callable[[str], None]) -> None:
    say(f"building the image {image.reference} with {builder}")
    partial = archive.with_suffix(".part")
    partial.unlink(missing_ok=True)
    if builder == "buildah":
        _with_buildah(image, sources, partial)
    else:
        _with_docker(image, sources, root_archive(say) if builder == "docker-offline" else None, partial)
    partial.rename(archive)


def _add_name(archive: Path, reference: str) -> None:
    """Give the image in an archive of buildah a second name. Archives of Docker have their names in another file."""
    renamed = archive.with_suffix(".renamed")
    with tarfile.open(archive) as old, tarfile.open(renamed, "w") as new:
        for member in old:
            content = old.extractfile(member) if member.isreg() else None
            if member.name == "manifest.json" and content is not None:
                images = json.load(content)
                for image in images:
                    image["RepoTags"].append(reference)
                text = json.dumps(images).encode()
                member.size, content = len(text), io.BytesIO(text)
            new.addfile(member, content)
    renamed.replace(archive)


def docker_or_buildah() -> str:
    """Return the program that builds images on this host. E2E_BUILDER overrides the choice.

    Raises:
        ClusterError: Neither program can build images here.
    """
    if (named := os.environ.get("E2E_BUILDER")) in ("docker", "docker-offline", "buildah"):
        return named
    if (
        shutil.which("docker")
        and subprocess.run(["docker", "info"], capture_output=True, check=False).returncode == 0
    ):
        return "docker"
    if shutil.which("buildah") and shutil.which("debootstrap") and os.geteuid() == 0:
        return "buildah"
    raise ClusterError(
        "Building images needs Docker, or root with buildah and debootstrap (`apt-get install buildah debootstrap`)."
    )


def _with_docker(image: Image, sources: Sources, offline_base: Path | None, archive: Path) -> None:
    """Build from the Dockerfile, like any user. Docker pulls the base images, unless `offline_base` replaces them."""
    if sources.parent is not None:
        # The parent's name may meanwhile belong to the image of another clone.
        run(["docker", "load", "--input", str(sources.parent)])
    with tempfile.TemporaryDirectory(dir=archive.parent, prefix="docker-") as folder:
        arguments = _arguments(image, sources, Path(folder))
        if offline_base is not None:
            run(["docker", "import", f"--change=ENV {_PYTHON}", str(offline_base), BASE])
            # BuildKit looks up the image of a stage even if a build context replaces the stage.
            arguments += [f"--build-arg={name}_IMAGE={BASE}" for name in ("RUST", "PIP", "GO")]
        run(["docker", "build", *(f"--tag={one}" for one in image.references[1:]), *arguments])
    run(["docker", "save", "--output", str(archive), *image.references])


def _arguments(image: Image, sources: Sources, folder: Path) -> list[str]:
    """Return the arguments of a build that Docker and buildah share; `folder` is for temporary files."""
    arguments = ["--file", str(REPOSITORY / image.dockerfile), "--tag", image.reference]
    arguments += [f"--label={name}={value}" for name, value in image.labels.items()]
    if sources.compiled is not None:
        arguments += ["--build-context", f"compiled={sources.compiled}"]
    if sources.base is not None:
        arguments += ["--build-arg", f"BASE_IMAGE={BASE}"]
    if sources.wheels is not None:
        arguments += ["--build-context", f"wheels={sources.wheels}"]
    if sources.program is not None:
        (folder / "programs").mkdir()
        shutil.copy(sources.program, folder / "programs" / "s3")
        arguments += ["--build-context", f"programs={folder}/programs"]
    return [*arguments, str(REPOSITORY / image.context)]


def _with_buildah(image: Image, sources: Sources, archive: Path) -> None:
    """Build on a base image of this host's release, with wheels built on this host, and without pulling images."""
    base, parent = sources.base, sources.parent
    with (
        tempfile.TemporaryDirectory(dir=archive.parent, prefix="buildah-") as folder,
        buildah_in(Path(folder)) as buildah,
    ):
        if base is not None:
            container = run([*buildah, "from", "scratch"]).strip()
            run([*buildah, "add", "--quiet", container, str(base), "/"])
            run([*buildah, "config", "--env", _PYTHON, container])
            run([*buildah, "commit", "--quiet", container, BASE])
        elif parent is not None:
            run([*buildah, "pull", "--quiet", f"docker-archive:{parent}"])
        # A chroot is sufficient isolation for the project's own Dockerfiles, and needs neither a separate network nor
        # a daemon.
        options = ["--isolation", "chroot", "--pull-never", "--layers=false"]
        run([*buildah, "build", *options, *_arguments(image, sources, Path(folder))])
        run([*buildah, "push", "--quiet", image.reference, f"docker-archive:{archive}:{image.reference}"])
    for reference in image.references[1:]:
        _add_name(archive, reference)


@contextmanager
def buildah_in(folder: Path) -> Iterator[list[str]]:
    """Yield the command of a buildah that stores its layers in a temporary folder, apart from the user's own store."""
    store = ["--root", f"{folder}/root", "--runroot", f"{folder}/run"]
    buildah = ["buildah", *store, "--storage-driver", storage_driver()]
    try:
        yield buildah
    finally:
        subprocess.run([*buildah, "rm", "--all"], capture_output=True, check=False)
        subprocess.run([*buildah, "rmi", "--all", "--force"], capture_output=True, check=False)


def storage_driver() -> str:
    """Return the storage driver of buildah: overlay mounts if the kernel supports them, and otherwise copies."""
    return "overlay" if "overlay" in Path("/proc/filesystems").read_text() else "vfs"


def run(command: list[str]) -> str:
    """Run a tool, and return its output; raise `ClusterError` with the end of that if it fails."""
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        tail = "\n".join((done.stdout + done.stderr).strip().splitlines()[-20:])
        raise ClusterError(f"`{' '.join(command)}` failed:\n{tail}")
    return done.stdout
