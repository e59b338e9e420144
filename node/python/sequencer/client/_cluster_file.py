"""Finds the cluster that `sequencer dev` runs in a directory, with the stores that a client reads."""

import os
from pathlib import Path

import msgspec

from sequencer._cluster_file import LocalCluster, default_stores, read_local_cluster


def read_cluster_file(directory: Path) -> LocalCluster:
    """Read `cluster.json` in the directory, and choose the stores as the command line does.

    Raises:
        ConfigError: The file does not exist, or is invalid.
    """
    stores = tuple(os.environ.get("SEQUENCER_STORE", "").split()) or default_stores(directory)
    return msgspec.structs.replace(read_local_cluster(directory), stores=stores)
