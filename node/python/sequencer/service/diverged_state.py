"""State of a replica at the moment when it halted after a divergence. `sequencer replay --diverged` compares it."""

import logging
from pathlib import Path

import msgspec

from sequencer._problems import Step
from sequencer._system import _paths
from sequencer.errors import StorageError
from sequencer.state_machine import Kernel, MisuseError

_FILE = "diverged-state"
_LOG = logging.getLogger(__name__)


class DivergedState(msgspec.Struct, frozen=True):
    """Result of `Kernel.state_parts` at a position."""

    position: int
    parts: dict[str, bytes]


def save_diverged_state(directory: Path, kernel: Kernel, *, is_of_check: bool = False) -> None:
    """Save the state once per epoch: a restarted replica halts again, but has lost the state that differed.

    Args:
        is_of_check: Whether changed code has computed the state for its check. It then gets a second file, which the
            next refusal replaces.
    """
    path = directory / f"{_FILE}-{kernel.epoch}"
    try:
        if is_of_check and _paths.exists(path):
            path = path.with_name(f"{path.name}-refused")
        if is_of_check or not _paths.exists(path):
            path.write_bytes(msgspec.msgpack.encode(DivergedState(kernel.position, kernel.state_parts())))
    except (OSError, MisuseError) as error:
        _LOG.warning("the state cannot be saved for a comparison", extra={"facts": {"why": str(error)}})
    else:
        step = Step(
            "{command} compares this state with a replay. Add the --dir, --log or --store of this cluster, and use the "
            "class, variables and data files that have written the log",
            "replay",
            ("MODULE:CLASS", "--version", str(kernel.version), "--diverged", str(path)),
        )
        _LOG.info("%s", step.render())


def read_diverged_state(path: Path) -> DivergedState:
    """Read a saved state.

    Raises:
        StorageError: The file is missing or damaged.
    """
    try:
        return msgspec.msgpack.decode(path.read_bytes(), type=DivergedState)
    except (OSError, msgspec.MsgspecError) as error:
        raise StorageError(
            f"{path} cannot be read ({error}). Pass a file {_FILE}-* of a replica's state directory."
        ) from error
