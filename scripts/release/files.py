"""Version, names and checksums of the files of a release.

Invariant: a folder has `SHA256SUMS` only while it has a whole release. Other files in the folder are left alone.
"""

import hashlib
import re
import shutil
from collections.abc import Mapping
from pathlib import Path

from e2e.cluster.errors import ClusterError

CHECKSUMS = "SHA256SUMS"
INSTALL = "install.yaml"
IMAGES = ("sequencer-node", "sequencer-operator")
_VERSIONS = (
    ("pyproject.toml", "version ="),
    ("node/pyproject.toml", "version ="),
    ("node/Cargo.toml", "version ="),
    ("operator/pyproject.toml", "version ="),
    ("charts/sequencer/Chart.yaml", "version:"),
    ("charts/sequencer/Chart.yaml", "appVersion:"),
)


def read_version(repository: Path) -> str:
    """Return the version that all parts of the project have.

    Raises:
        ClusterError: The versions differ.
    """
    versions = {}
    for file, key in _VERSIONS:
        found = re.search(rf'^{key} "?([^"\s]+)', (repository / file).read_text("utf-8"), re.MULTILINE)
        versions[f"{file} has {key}"] = found[1] if found else "nothing"
    if len(set(versions.values())) > 1:
        places = "".join(f"\n  {place} {version}" for place, version in versions.items())
        raise ClusterError(f"A release has one version. Make these equal, and run `make gen`:{places}")
    return versions.popitem()[1]


def image_file(name: str, version: str) -> str:
    """Return the name of the archive of an image."""
    return f"{name}-{version}.tar"


def chart_file(version: str) -> str:
    """Return the name of the packaged chart."""
    return f"sequencer-{version}.tgz"


def substitute(text: str, replacements: Mapping[str, str], file: str) -> str:
    """Return the text of a file with other names of images.

    Raises:
        ClusterError: A text to replace is missing, so the file would name a wrong image.
    """
    for old, new in replacements.items():
        if old not in text:
            raise ClusterError(f"{file} does not contain `{old}`. Run `make gen`, and then `make release`.")
        text = text.replace(old, new)
    return text


def install(built: Path, folder: Path) -> list[str]:
    """Replace the release in `folder` by the files in `built`, add their checksums, and return all names."""
    sums = {file.name: _sha256(file) for file in sorted(built.iterdir())}
    (built / CHECKSUMS).write_text("".join(f"{digest}  {name}\n" for name, digest in sums.items()), "utf-8")
    folder.mkdir(parents=True, exist_ok=True)
    for name in (CHECKSUMS, *listed(folder)):
        (folder / name).unlink(missing_ok=True)
    names = [*sums, CHECKSUMS]
    for name in names:
        shutil.move(built / name, folder / name)
    return names


def verify(folder: Path, version: str) -> None:
    """Check that a folder has the release of this version, and that no file has changed since its build.

    Raises:
        ClusterError: It has not, or a file has changed.
    """
    sums = listed(folder)
    if not {INSTALL, chart_file(version), *(image_file(name, version) for name in IMAGES)} <= sums.keys():
        raise ClusterError(f"{folder} has no release {version}. Run `make release` first.")
    for name, digest in sums.items():
        if not (folder / name).is_file() or _sha256(folder / name) != digest:
            raise ClusterError(
                f"{folder / name} is missing, or does not match {CHECKSUMS}. Run `make release` again."
            )


def listed(folder: Path) -> dict[str, str]:
    """Return the checksums of the release in a folder, by the names of its files."""
    text = (folder / CHECKSUMS).read_text("utf-8") if (folder / CHECKSUMS).exists() else ""
    return {name: digest for digest, name in re.findall(r"^([0-9a-f]{64})  (\w[^/\n]*)$", text, re.MULTILINE)}


def _sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
