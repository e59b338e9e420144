"""Reads the report that a replica of a new version writes into its state directory."""

from pathlib import Path
from typing import Final

import msgspec

from sequencer.canary._report import CanaryReport

REPORT: Final = "canary.json"
"""Name of the file."""
STANDBY_REPORT: Final = "standby.json"
"""Its name for a replica without the active version's state. Release 0.2.0 would promote it as if it had that state."""
WAY_BACK_REQUEST: Final = "try-rollback"
"""Name of an empty file beside it, which asks the replica to try a rollback; the replica removes it."""
AGE_S_MAX: Final = 5.0
"""Age from which on a report is stale; a running replica writes one each second."""


def read_report(path: Path) -> CanaryReport | None:
    """Read the report of a replica; None if there is none that this release can read."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=CanaryReport)
    except (OSError, msgspec.DecodeError):
        return None
