"""Record of the code that `sequencer dev` runs, so that changed code never runs under the number of an old version."""

import contextlib
import hashlib
from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec


class CodeRecord(msgspec.Struct, frozen=True, kw_only=True):
    """One version of a service.

    Attributes:
        version: 0 if there is none yet.
        files: Python files of the project that the state machines import.
        digest: Digest of their content.
        inputs: Class names, by schema id, of the messages that the code handles and does not emit itself. None in a
            record of an earlier release.
    """

    name: str = ""
    version: int = 0
    files: tuple[str, ...] = ()
    digest: str = ""
    inputs: dict[int, str] | None = None

    def is_current(self) -> bool:
        """Return whether the files still have this content, and the record is complete."""
        return self.inputs is not None and self.digest == digest_of(self.files)


def digest_of(files: Iterable[str]) -> str:
    """Return a digest of the files that can be read."""
    digest = hashlib.sha256()
    for file in files:
        with contextlib.suppress(OSError):
            digest.update(Path(file).read_bytes() + b"\0")
    return digest.hexdigest()


def record_path(directory: Path, machines: Sequence[str]) -> Path:
    """Return the file with the record for these state machines."""
    return directory / f"code-{hashlib.sha256(' '.join(machines).encode()).hexdigest()[:12]}.json"


def read_code_record(directory: Path, machines: Sequence[str]) -> CodeRecord:
    """Return the record, or an empty one: unknown code simply becomes a new version."""
    try:
        return msgspec.json.decode(record_path(directory, machines).read_bytes(), type=CodeRecord)
    except (OSError, msgspec.MsgspecError):
        return CodeRecord()
