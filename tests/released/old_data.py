"""Unpacks data that the released build has written (see `write_data`), and starts a cluster on it."""

import json
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
from released.build import Build
from released.mixed_cluster import MixedCluster
from released.write_data import FIXTURE, LIMITS
from sequencer.cli.local_cluster import config_path
from sequencer.node.config_file import parse_config


def unpack(name: str, directory: Path) -> dict[str, Any]:
    """Copy one of the fixture's two clusters into a directory, and return the content of its `facts.json`."""
    with tarfile.open(FIXTURE) as archive:
        # The filters of `extract` are missing in Python 3.11.2, and newer versions warn without one.
        for member in archive:
            folder, _, path = member.name.partition("/")
            if folder == name and (content := archive.extractfile(member)):
                (directory / path).parent.mkdir(parents=True, exist_ok=True)
                (directory / path).write_bytes(content.read())
    facts: dict[str, Any] = json.loads((directory / "facts.json").read_text(encoding="utf-8"))
    return facts


def cluster_of(directory: Path, builds: Mapping[int, Build], *, start: bool = True) -> MixedCluster:
    """Create a cluster on the data from `unpack`, with the original identities and new free ports."""
    written = {node: config_path(directory, node).read_text(encoding="utf-8") for node in builds}
    cluster = MixedCluster(directory, builds, limits=LIMITS, start=start)
    for node, text in written.items():
        new = cluster.configs[node]
        old = parse_config(text)
        cluster.configure(msgspec.structs.replace(old, listen=new.listen, admin=new.admin, peers=new.peers))
    return cluster
