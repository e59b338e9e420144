"""Finds the cluster that `sequencer dev` runs in a directory."""

from pathlib import Path

import msgspec

from sequencer._problems import Problem, Step
from sequencer._system import _paths
from sequencer._text._text_files import EncodingError, read_text_file
from sequencer.errors import ConfigError

CLUSTER_FILE = "cluster.json"
DEFAULT_DIRECTORY = Path(".sequencer")


class LocalNode(msgspec.Struct, frozen=True, kw_only=True):
    """One node of a local cluster."""

    id: int = 0
    address: str
    admin: str = ""


class LocalCluster(msgspec.Struct, frozen=True, kw_only=True):
    """The content of `cluster.json`."""

    cluster: str
    insecure: bool = False
    nodes: tuple[LocalNode, ...]
    stores: tuple[str, ...] = ()
    """URLs of the object stores from which the cluster was restored."""

    @property
    def addresses(self) -> list[str]:
        """Addresses of the nodes."""
        return [node.address for node in self.nodes]

    @property
    def admin_endpoints(self) -> tuple[str, ...]:
        """Admin endpoints of the nodes that have one."""
        return tuple(node.admin for node in self.nodes if node.admin)


def read_local_cluster(directory: Path, *, otherwise: str = "") -> LocalCluster:
    """Read `cluster.json` in the directory.

    Args:
        otherwise: Continues the advice for a missing file.

    Raises:
        ConfigError: The file does not exist, or is invalid.
    """
    path = directory / CLUSTER_FILE
    try:
        return msgspec.json.decode(read_text_file(path), type=LocalCluster)
    except FileNotFoundError as error:
        text = f"{path} does not exist."
        step = Step(f"Start a cluster with {{command}}{otherwise}.", "dev", ("--dir", str(directory)))
        raise Problem("no_local_cluster", text, {"path": str(path)}, (step,)).error(
            ConfigError, path=str(path)
        ) from error
    except (OSError, EncodingError, msgspec.DecodeError, RecursionError) as error:
        raise ConfigError(f"{path} cannot be read: {error}.", path=str(path)) from error


def default_stores(directory: Path) -> tuple[str, ...]:
    """Return the stores from which the cluster in a directory was restored, or else `store` in the directory.

    Raises:
        ConfigError: `cluster.json` is invalid.
    """
    restored = read_local_cluster(directory).stores if _paths.exists(directory / CLUSTER_FILE) else ()
    return restored or ((directory / "store").absolute().as_uri(),)
