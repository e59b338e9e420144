"""The report that a replica of a new version keeps in its state directory, so that its findings outlive a restart."""

import logging
from pathlib import Path
from typing import Final

import msgspec

from sequencer._system._file_replacement import replace_file
from sequencer.canary._report import CanaryReport

_LOG = logging.getLogger(__name__)
REPORT: Final = "canary.json"
"""Name of the file."""
STANDBY_REPORT: Final = "standby.json"
"""Its name for a replica without the active version's state."""


def read_report(path: Path) -> CanaryReport | None:
    """Read the report of a replica; None if there is none that this release can read."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=CanaryReport)
    except OSError, msgspec.DecodeError:
        return None


def write_report(directory: Path, encoded: bytes, *, has_state: bool) -> None:
    """Replace the report in a state directory. A failure is only logged: the replica may be about to answer.

    Args:
        has_state: Whether the replica has the state of the active version.
    """
    name, other = (REPORT, STANDBY_REPORT) if has_state else (STANDBY_REPORT, REPORT)
    try:
        replace_file(directory / name, encoded)
        (directory / other).unlink(missing_ok=True)
    except OSError as error:
        _LOG.error("the canary's report cannot be written", extra={"facts": {"why": error.strerror}})
