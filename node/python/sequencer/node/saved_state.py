"""Reads the newest snapshot of the core from a node's directory; docs/reference/storage.md describes the file."""

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from sequencer.errors import StorageError, UnavailableError
from sequencer.node.admin_bodies import SavedState

_HEADER_BYTES: Final = 512
_PREFIX: Final = "snapshot-"


def read_saved_state(directory: Path) -> SavedState:
    """Return the newest snapshot. Its readers verify the content.

    Args:
        directory: Data directory of the node, which may be running.

    Raises:
        UnavailableError: The node has not saved a snapshot yet.
        StorageError: The snapshot cannot be read.
    """
    log = directory / "log"
    try:
        return find_saved_state((path.name for path in log.glob("*")), lambda name: (log / name).read_bytes())
    except OSError as error:
        raise StorageError(f"{error.filename or log} cannot be read: {error.strerror}.") from error


def find_saved_state(names: Iterable[str], read: Callable[[str], bytes]) -> SavedState:
    """Return the newest snapshot among the files of a log.

    Raises:
        UnavailableError: The node has not saved a snapshot yet.
    """
    # The node may remove one of several snapshots at any time, but not the newest one.
    positions = (name.removeprefix(_PREFIX) for name in names if name.startswith(_PREFIX))
    newest = max((position for position in positions if position.isdigit()), default=None)
    if newest is None:
        raise UnavailableError("The node has not saved a snapshot yet.", retry_after_s=10.0)
    return SavedState(position=int(newest), snapshot=read(f"{_PREFIX}{newest}")[_HEADER_BYTES:])
