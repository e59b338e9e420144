"""Files of `sequencer dev` in its directory, by which other commands find the cluster.

```text
D/cluster.json   which nodes there are, and where
D/node-1.toml    configuration of node 1
D/node-1.log     what its process logged
D/node-1/        its data
```
"""

from pathlib import Path

import msgspec

from sequencer._cluster_file import CLUSTER_FILE, LocalCluster
from sequencer._system import _paths
from sequencer._system._file_replacement import replace_file


def has_cluster(directory: Path) -> bool:
    """Return whether a directory contains a local cluster."""
    return _paths.exists(directory / CLUSTER_FILE)


def config_path(directory: Path, node: int) -> Path:
    """Return the path of a node's configuration."""
    return directory / f"node-{node}.toml"


def log_path(directory: Path, node: int) -> Path:
    """Return the path of a node's log output."""
    return directory / f"node-{node}.log"


def data_path(directory: Path, node: int) -> Path:
    """Return the data directory of a node."""
    return directory / f"node-{node}"


def write_cluster(directory: Path, cluster: LocalCluster) -> None:
    """Write `cluster.json` atomically."""
    replace_file(
        directory / CLUSTER_FILE, msgspec.json.format(msgspec.json.encode(cluster), indent=2) + b"\n"
    )
