"""Packs and unpacks the data that releases have written (see `write_data`), and starts a cluster on it."""

import json
import tarfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec
from released.build import CURRENT, Build
from released.mixed_cluster import MixedCluster
from sequencer.local.cluster import config_path
from sequencer.node.config_file import parse_config
from support.processes.cluster import SMALL

CLUSTER_VERSIONS: Final = {"0.1.0": 1, "0.2.0": 2, "0.3.0": 4, "0.4.0": 5}
"""All releases, oldest first, each with the newest cluster version that it supports."""
MEMBERS: Final = dict.fromkeys((1, 2, 3), CURRENT)
LIMITS: Final = msgspec.structs.replace(SMALL, snapshot_every_bytes=32 * 1024)


def releases_with(archive: str) -> list[str]:
    """Return the releases that have written an archive."""
    since = {"cluster": "0.1.0", "canary": "0.2.0", "stores": "0.2.0", "records": "0.3.0"}.get(
        archive, "0.4.0"
    )
    releases = list(CLUSTER_VERSIONS)
    return releases[releases.index(since) :]


def archive_path(release: str, archive: str) -> Path:
    """Return the path of one archive of a release."""
    return Path(__file__).parents[1] / "data/released" / release / f"{archive}.tar.xz"


def pack(archive: tarfile.TarFile, name: str, directory: Path, patterns: Iterable[str], **facts: Any) -> None:
    """Add some files of a directory to an archive as the folder `name`, with `facts` in `facts.json`."""
    (directory / "facts.json").write_text(json.dumps(facts), encoding="utf-8")
    for pattern in ("facts.json", *patterns):
        for path in sorted(directory.glob(pattern)):
            archive.add(path, f"{name}/{path.name}")


def unpack(release: str, archive: str, name: str, directory: Path) -> dict[str, Any]:
    """Copy the folder `name` of an archive into a directory, and return the content of its `facts.json`."""
    with tarfile.open(archive_path(release, archive)) as packed:
        for member in packed:
            folder, _, path = member.name.partition("/")
            if folder == name and (content := packed.extractfile(member)):
                (directory / path).parent.mkdir(parents=True, exist_ok=True)
                (directory / path).write_bytes(content.read())
    facts: dict[str, Any] = json.loads((directory / "facts.json").read_text(encoding="utf-8"))
    return facts


def new_cluster(released: Build, directory: Path) -> MixedCluster:
    """Return three members of the release."""
    return MixedCluster(directory, dict.fromkeys((1, 2, 3), released), limits=LIMITS)


def stop(cluster: MixedCluster) -> int:
    """Stop the members, one of them by a kill, and return the commit position."""
    end = cluster.wait_until_all_agree()
    cluster.kill(3)
    assert (cluster.terminate(1), cluster.terminate(2)) == (0, 0)
    return end


def cluster_of(directory: Path, builds: Mapping[int, Build], *, start: bool = True) -> MixedCluster:
    """Create a cluster on the data in a directory, with the original identities and new free ports."""
    written = {node: config_path(directory, node).read_text(encoding="utf-8") for node in builds}
    cluster = MixedCluster(directory, builds, limits=LIMITS, start=start, version=None)
    for node, text in written.items():
        new = cluster.configs[node]
        old = parse_config(text)
        cluster.configure(msgspec.structs.replace(old, listen=new.listen, admin=new.admin, peers=new.peers))
    return cluster
