"""Writes the bill of materials of an image in the format CycloneDX, from the records in the image itself.

The records are the database of dpkg, the metadata of Python distributions, and the lists of Rust crates that maturin
puts into a wheel.
"""

import json
import re
import tarfile
from collections.abc import Iterator
from email.parser import HeaderParser
from pathlib import Path
from typing import IO, Any
from urllib.parse import quote

_DPKG = "var/lib/dpkg/status"
_SYSTEM = "usr/lib/os-release"
_RECORD = re.compile(rf"{_DPKG}|{_SYSTEM}|.*-packages/[^/]+\.dist-info/(METADATA|sboms/.*\.json)")

Component = dict[str, Any]


def bill_of_materials(archive: Path, name: str, version: str) -> dict[str, Any]:
    """Return the bill of an image in the format of `docker save`."""
    records, variables = _read_image(archive)
    components = list(_system_packages(records))
    if python := variables.get("PYTHON_VERSION"):
        # The official images compile Python, so dpkg does not know it.
        components.append(_component("generic", "python", python))
    for path, text in records.items():
        if path.endswith("/METADATA"):
            components.append(_distribution(text))
        elif path.endswith(".json"):
            components += _linked(json.loads(text))
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {"type": "container", "name": name, "version": version}},
        "components": [one for _, one in sorted({one["purl"]: one for one in components}.items())],
    }


def _read_image(archive: Path) -> tuple[dict[str, str], dict[str, str]]:
    """Return the records in the file system of an image by their paths, and its environment variables."""
    records: dict[str, str] = {}
    with tarfile.open(archive) as image:
        (manifest,) = json.load(_open(image, "manifest.json"))
        variables = json.load(_open(image, manifest["Config"]))["config"].get("Env") or []
        for name in manifest["Layers"]:
            with tarfile.open(fileobj=_open(image, name)) as layer:
                added = {}
                for entry in layer:
                    path = entry.name.removeprefix("./")
                    if "/.wh." in path:
                        # The layer deletes a file or folder of the layers below it, or all that a folder has there.
                        gone = path.removesuffix("/.wh..wh..opq").replace("/.wh.", "/") + "/"
                        records = {one: records[one] for one in records if not f"{one}/".startswith(gone)}
                    elif entry.isfile() and _RECORD.fullmatch(path):
                        added[path] = _open(layer, entry).read().decode(errors="replace")
                records |= added
    return records, dict(one.split("=", 1) for one in variables)


def _open(archive: tarfile.TarFile, member: str | tarfile.TarInfo) -> IO[bytes]:
    content = archive.extractfile(member)
    assert content is not None, "only files are opened"  # noqa: S101  # a bug of ours
    return content


def _system_packages(records: dict[str, str]) -> Iterator[Component]:
    system = dict(re.findall(r'^(\w+)="?([^"\n]*)', records.get(_SYSTEM, ""), re.MULTILINE))
    vendor = system.get("ID", "debian")
    for paragraph in records.get(_DPKG, "").split("\n\n"):
        fields = HeaderParser().parsestr(paragraph)
        if fields.get("Status", "").endswith(" installed"):
            found = _component(f"deb/{vendor}", fields["Package"], fields["Version"])
            # Scanners choose the advisories by the release of the system.
            found["purl"] += f"?arch={fields['Architecture']}&distro={vendor}-{system.get('VERSION_ID', '')}"
            yield found


def _distribution(metadata: str) -> Component:
    fields = HeaderParser().parsestr(metadata)
    name = re.sub(r"[-_.]+", "-", fields["Name"]).lower()
    # Ours are not taken from the public index, where `sequencer` is another project.
    found = _component("generic" if _is_ours(name) else "pypi", name, fields["Version"])
    licence = fields["License-Expression"]
    return found | {"licenses": [{"expression": licence}]} if licence else found


def _linked(bill: dict[str, Any]) -> Iterator[Component]:
    """List the components in the bill of a wheel, without the paths of the host that has built it."""
    for one in bill.get("components", []):
        if "purl" in one and not _is_ours(one["name"]):
            kept = {key: one[key] for key in ("type", "name", "version", "licenses", "hashes") if key in one}
            yield kept | {"purl": one["purl"].partition("?download_url=file:")[0]}


def _is_ours(name: str) -> bool:
    return name.partition("-")[0] == "sequencer"


def _component(kind: str, name: str, version: str) -> Component:
    purl = f"pkg:{kind}/{quote(name)}@{quote(version, safe=':')}"
    return {"type": "library", "name": name, "version": version, "purl": purl}
