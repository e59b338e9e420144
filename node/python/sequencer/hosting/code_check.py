"""Says whether the build of a replica is new: it then sends nothing until it has computed what the log contains.

A new image may behave in another way although its version is the same. The log names the build that has begun last.
With `check_code`, the state directory also records the build that has computed its snapshots.
"""

from pathlib import Path
from typing import Final

from sequencer.hosting.failed_saves import FailedSaves

_FILE: Final = "code"


class CodeCheck:
    """Whether the code of one replica must prove itself.

    Args:
        directory: State directory of the replica.
        identity: Identity of the running code. If it is empty, nothing is recorded.
        failures: Repeats a failed write of the record.

    Attributes:
        is_new: Whether the code has changed, and was not accepted yet.
    """

    def __init__(self, directory: Path, identity: str, failures: FailedSaves) -> None:
        self._failures = failures
        self._path = directory / _FILE
        self._identity = identity
        recorded = self._read()
        self.is_new = bool(identity) and recorded != identity
        self._is_shared = self.is_new and bool(recorded)
        self._is_named = True

    @property
    def names_other_code(self) -> bool:
        """Whether other code has run in the directory, and would start from its newest snapshot without a check."""
        return self.is_new and self._is_shared

    @property
    def may_save(self) -> bool:
        """Whether the replica may take snapshots. The build that the directory or the log names would trust them."""
        return not self.is_new or (self._is_named and not self._is_shared)

    def doubt(self, *, is_named: bool, is_shared: bool) -> None:
        """Demand a check, because the log does not vouch for the replica's start.

        Args:
            is_named: Whether the log names this build as the newest one.
            is_shared: Whether other code has snapshots in the directory.
        """
        self._is_named = is_named
        if not self.is_new:
            self.is_new, self._is_shared = True, is_shared

    def accept(self) -> None:
        """Record the code, once it has computed the whole log without a difference.

        It is accepted even if the record cannot be written yet. A restart then only checks it again.
        """
        if self.is_new and self._identity:
            self._failures.replace_file("record of the code", self._path, self._identity.encode())
        self.is_new = False

    def _read(self) -> str:
        try:
            return self._path.read_text()
        except OSError, UnicodeDecodeError:
            return ""
