"""Variants of an image for tests of upgrades: one more layer, whose Python modules take precedence."""

import hashlib
import io
import json
import tarfile
from pathlib import Path

_FOLDER = "opt/variant"


def write_variant(archive: Path, modules: Path, reference: str, target: Path) -> None:
    """Write an archive with the image of `archive` under another name, with a folder as its `PYTHONPATH`."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as files:
        files.add(modules, _FOLDER, filter=_readable)
    with tarfile.open(archive) as old, tarfile.open(target, "w") as new:
        (manifest,) = json.loads(_read(old, "manifest.json"))
        config = json.loads(_read(old, manifest["Config"]))
        config["config"]["Env"].append(f"PYTHONPATH=/{_FOLDER}")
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
