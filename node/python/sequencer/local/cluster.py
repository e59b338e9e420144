"""Files of `sequencer dev` in its directory, by which other commands find the cluster.

```text
D/cluster.json   which nodes there are, and where
D/node-1.toml    configuration of node 1
D/node-1.log     what its process logged
D/node-1/        its data
```
"""

import os
from pathlib import Path

import msgspec

from sequencer._text_files import EncodingError, read_text_file
from sequencer.errors import FailedError

CLUSTER_FILE = "cluster.json"
DEFAULT_DIRECTORY = Path(".sequencer")


class LocalNode(msgspec.Struct, frozen=True, kw_only=True):
    """One node of a local cluster."""

    id: int
    address: str
    admin: str


class LocalCluster(msgspec.Struct, frozen=True, kw_only=True):
    """The content of `cluster.json`."""

    cluster: str
    insecure: bool
    nodes: tuple[LocalNode, ...]
    stores: tuple[str, ...] = ()
    """URLs of the object stores from which the cluster was restored."""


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
    temporary = directory / f"{CLUSTER_FILE}-new"
    temporary.write_bytes(msgspec.json.format(msgspec.json.encode(cluster), indent=2) + b"\n")
    os.replace(temporary, directory / CLUSTER_FILE)  # noqa: PTH105  # the name expresses the replacement


def read_cluster(directory: Path, *, options: str = "--dir or --node") -> LocalCluster:
    """Read `cluster.json`.

    Args:
        options: Options of the calling command that select a cluster, for the error message.

    Raises:
        FailedError: The file does not exist, or is invalid.
    """
    path = directory / CLUSTER_FILE
    try:
        return msgspec.json.decode(read_text_file(path), type=LocalCluster)
    except FileNotFoundError as error:
        raise FailedError(
            f"{path} does not exist. Start a cluster with `sequencer dev --dir {directory}`, or select another one "
            f"with {options}."
        ) from error
    except (OSError, EncodingError, msgspec.DecodeError) as error:
        raise FailedError(f"{path} cannot be read: {error}.") from error
