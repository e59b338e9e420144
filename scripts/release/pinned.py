"""Writes the files of a pushed release that users get: chart and manifest name the pushed images by digest."""

import io
import shutil
import tarfile
import tempfile
from collections.abc import Mapping
from pathlib import Path

from .files import IMAGES, INSTALL, chart_file, image_file, install, listed, substitute


def write_pinned(folder: Path, version: str, registry: str, digests: Mapping[str, str]) -> Path:
    """Write the release in `folder`, without the archives of its images, into a folder below it, and return that.

    Args:
        digests: Digest of each image in the registry, by its name.

    Raises:
        ClusterError: The chart or the manifest does not name the images of the release.
    """
    images = {
        f"localhost/{name}:{version}": f"{registry}/{name}:{version}@{digests[name]}" for name in IMAGES
    }
    node = f"localhost/sequencer-node:{version}"
    values = {
        f"nodeImage: {node}": f"nodeImage: {images[node]}",
        "repository: localhost/sequencer-operator": f"repository: {registry}/sequencer-operator",
        f"tag: {version}": f"tag: {digests['sequencer-operator']}",
    }
    with tempfile.TemporaryDirectory(dir=folder, prefix=".pinning-") as working:
        built = Path(working)
        for name in listed(folder).keys() - {image_file(name, version) for name in IMAGES}:
            shutil.copy(folder / name, built)
        manifest = substitute((folder / INSTALL).read_text("utf-8"), images, str(folder / INSTALL))
        (built / INSTALL).write_text(manifest, "utf-8")
        _copy_chart(folder / chart_file(version), built / chart_file(version), values)
        install(built, folder / "pushed")
    return folder / "pushed"


def _copy_chart(source: Path, target: Path, values: Mapping[str, str]) -> None:
    with tarfile.open(source) as old, tarfile.open(target, "w:gz") as new:
        for member in old:
            content = old.extractfile(member)
            if content is not None and member.name == "sequencer/values.yaml":
                text = substitute(content.read().decode(), values, str(source)).encode()
                member.size, content = len(text), io.BytesIO(text)
            new.addfile(member, content)
