"""Checks changed code of the same version: it sends nothing until it has computed what the log already contains.

A new image may behave in another way although its version is the same. A replica with `check_code` therefore records
which code its snapshots come from. If the code has changed, it starts from an older snapshot, and compares what it
computes with the log. If there is a difference, it ends without a report, so the other replicas continue.
"""

import hashlib
import os
import sys
from collections.abc import Iterable
from functools import cache
from pathlib import Path
from typing import Final

from sequencer.hosting.failed_saves import FailedSaves

_FILE: Final = "code"


def code_identity(machines: Iterable[object]) -> str:
    """Return a digest of the Python version, the classes of the state machines, and the files of all loaded modules."""
    digest = hashlib.blake2b(sys.version.encode(), digest_size=16)
    for machine in machines:
        digest.update(getattr(machine, "__qualname__", type(machine).__qualname__).encode())
    files = {
        (name, file) for name, module in sys.modules.items() if (file := getattr(module, "__file__", None))
    }
    for name, file in sorted(files):
        digest.update(name.encode())
        # For example a module in an archive, whose path is no file.
        digest.update((file_digest(file) or file).encode())
    return digest.hexdigest()


def file_digest(file: str) -> str:
    """Return the digest of a file's content; empty if it cannot be read."""
    try:
        facts = os.stat(file)  # noqa: PTH116  # thousands of paths take long to parse
        return _content_digest(file, (facts.st_ino, facts.st_size, facts.st_ctime_ns))
    except OSError:
        return ""


@cache
def _content_digest(file: str, _revision: tuple[int, ...]) -> str:
    """Return the digest of a file. A test that starts many replicas in one process reads each revision only once."""
    return hashlib.blake2b(Path(file).read_bytes(), digest_size=16).hexdigest()


class CodeCheck:
    """Record of the code that has computed the state in a directory.

    Args:
        directory: State directory of the replica or gateway.
        identity: Identity of the running code; empty if changed code is not checked.
        failures: Repeats a failed write of the record.

    Attributes:
        is_new: Whether the code has changed, and was not accepted yet.
    """

    def __init__(self, directory: Path, identity: str, failures: FailedSaves) -> None:
        self._failures = failures
        self._path = directory / _FILE
        self._identity = identity
        self._recorded = self._read()
        self.is_new = bool(identity) and self._recorded != identity

    @property
    def names_other_code(self) -> bool:
        """Whether the record names other code, which would start from the newest snapshot without a check."""
        return self.is_new and bool(self._recorded)

    def accept(self) -> None:
        """Record the code, once it has computed the whole log without a difference.

        It is accepted even if the record cannot be written yet. A restart then only checks it again.
        """
        if self.is_new:
            self.is_new = False
            self._failures.replace_file("record of the code", self._path, self._identity.encode())

    def _read(self) -> str:
        try:
            return self._path.read_text()
        except (OSError, UnicodeDecodeError):
            return ""
