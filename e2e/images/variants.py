"""Variants of an image for tests of upgrades: one more layer, whose Python modules take precedence."""

import hashlib
import io
import json
import tarfile
import tempfile
from collections.abc import Iterable
from pathlib import Path

from e2e.cluster import Provider
from e2e.images.build import build_all

_FOLDER = "opt/variant"


def load_variant(
    provider: Provider, image: str, reference: str, *modules: Path, root: Path | None = None
) -> str:
    """Load a variant of one of the project's images onto all Kubernetes nodes, and return `reference`, its name."""
    with tempfile.TemporaryDirectory() as folder:
        archive = Path(folder) / "image.tar"
        write_variant(build_all([image], print)[image], modules, reference, archive, root)
        provider.load(archive)
    return reference


def write_variant(
    archive: Path, modules: Iterable[Path], reference: str, target: Path, root: Path | None = None
) -> None:
    """Write an archive with the image of `archive` under another name, with folders in its `PYTHONPATH`.

    Args:
        root: A folder whose files replace those of the image.
    """
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as files:
        for folder in modules:
            files.add(folder, _FOLDER, filter=_readable)
        files.dereference = False
        for folder in sorted(root.iterdir()) if root else ():
            files.add(folder, folder.name, filter=_readable)
    with tarfile.open(archive) as old, tarfile.open(target, "w") as new:
        (manifest,) = json.loads(_read(old, "manifest.json"))
        config = json.loads(_read(old, manifest["Config"]))
        variables = dict(one.split("=", 1) for one in config["config"]["Env"])
        variables["PYTHONPATH"] = f"/{_FOLDER}:{variables.get('PYTHONPATH', '')}".rstrip(":")
        config["config"]["Env"] = [f"{name}={value}" for name, value in variables.items()]
        config["rootfs"]["diff_ids"].append(f"sha256:{hashlib.sha256(layer.getbuffer()).hexdigest()}")
        config.pop("history", None)
        for name in manifest["Layers"]:
            _write(new, name, _read(old, name))
        _write(new, "variant.tar", layer.getvalue())
        _write(new, "config.json", json.dumps(config).encode())
        listed = {
            "Config": "config.json",
            "RepoTags": [reference],
            "Layers": [*manifest["Layers"], "variant.tar"],
        }
        _write(new, "manifest.json", json.dumps([listed]).encode())


def _readable(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.mode = 0o755
    return entry


def _read(archive: tarfile.TarFile, name: str) -> bytes:
    content = archive.extractfile(name)
    assert content is not None, "the manifest names only files"
    return content.read()


def _write(archive: tarfile.TarFile, name: str, content: bytes) -> None:
    entry = tarfile.TarInfo(name)
    entry.size = len(content)
    archive.addfile(entry, io.BytesIO(content))
