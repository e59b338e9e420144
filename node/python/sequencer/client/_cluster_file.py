"""Finds the cluster that `sequencer dev` runs in a directory."""

import os
from pathlib import Path

import msgspec

from sequencer._text_files import EncodingError, read_text_file
from sequencer.errors import ConfigError

_FILE = "cluster.json"


class _Node(msgspec.Struct, frozen=True):
    address: str


class ClusterFile(msgspec.Struct, frozen=True):
    """The fields of `cluster.json` that clients need."""

    cluster: str
    nodes: tuple[_Node, ...]
    stores: tuple[str, ...] = ()
    """URLs of the object stores with the older log."""

    @property
    def addresses(self) -> list[str]:
        """Addresses of the nodes."""
        return [node.address for node in self.nodes]


def read_cluster_file(directory: Path) -> ClusterFile:
    """Read `cluster.json` in the directory, and choose the stores as the command line does.

    Raises:
        ConfigError: The file does not exist, or is invalid.
    """
    path = directory / _FILE
    try:
        found = msgspec.json.decode(read_text_file(path), type=ClusterFile)
    except FileNotFoundError as error:
        text = f"{path} does not exist. Start a cluster with `sequencer dev --dir {directory}`."
        raise ConfigError(text, path=str(path)) from error
    except (OSError, EncodingError, msgspec.DecodeError, RecursionError) as error:
        raise ConfigError(f"{path} cannot be read: {error}.", path=str(path)) from error
    stores = tuple(os.environ.get("SEQUENCER_STORE", "").split()) or found.stores
    own = (directory / "store").absolute()
    return msgspec.structs.replace(found, stores=stores or (own.as_uri(),))
