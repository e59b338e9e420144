"""Record of the code that `sequencer dev` runs, so that changed code never runs under the number of an old version."""

import contextlib
import hashlib
from collections.abc import Iterable, Sequence
from importlib.util import cache_from_source
from pathlib import Path

import msgspec


class CodeRecord(msgspec.Struct, frozen=True, kw_only=True):
    """One version of a service.

    Attributes:
        version: 0 if there is none yet.
        machines: Its state machines, as `module:Class`.
        files: Python files of the project that the state machines import.
        digest: Digest of their content.
        inputs: Class names, by schema id, of the messages that the code handles and does not emit itself.
        outputs: Likewise of the messages that it visibly emits. None in a record of an earlier release.
        keyed: Likewise of the messages that it handles with `once`.
        has_timers: Whether a state machine has a method marked with `@on_timer`.
        lint: What the linter has found, as lines for people.
    """

    name: str = ""
    version: int = 0
    machines: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    digest: str = ""
    inputs: dict[int, str] = {}
    outputs: dict[int, str] | None = None
    has_timers: bool = False
    lint: str = ""
    keyed: dict[int, str] = {}

    def is_current(self) -> bool:
        """Return whether the files still have this content, and the record is complete."""
        return self.outputs is not None and self.digest == digest_of(self.files)


def digest_of(files: Iterable[str]) -> str:
    """Return a digest of the files that can be read."""
    digest = hashlib.sha256()
    for file in files:
        with contextlib.suppress(OSError):
            digest.update(Path(file).read_bytes() + b"\0")
    return digest.hexdigest()


def remove_bytecode(files: Iterable[str | Path]) -> None:
    """Make the next process read the sources. Python takes bytecode for current if size and second are unchanged."""
    for file in files:
        with contextlib.suppress(OSError):
            Path(cache_from_source(file)).unlink()


def write_code_record(directory: Path, record: CodeRecord) -> None:
    """Write the record of a service, which replaces that of its previous version."""
    _record_path(directory, [record.name]).write_bytes(msgspec.json.encode(record))


def read_code_record(directory: Path, machines: Sequence[str], name: str = "") -> CodeRecord:
    """Return the newest record of a service, or an empty one: unknown code simply becomes a new version.

    Args:
        name: Name of the service. Without it, the service is the one that has run these state machines.
    """
    found = [CodeRecord(name=name)]
    for path in sorted(directory.glob("code-*.json")):
        with contextlib.suppress(OSError, msgspec.MsgspecError):
            record = msgspec.json.decode(path.read_bytes(), type=CodeRecord)
            # Earlier releases named the file after the state machines.
            has_machines = record.machines == tuple(machines) or path == _record_path(directory, machines)
            if record.name == name if name else has_machines:
                found.append(record)
    return max(found, key=lambda one: one.version)


def _record_path(directory: Path, words: Sequence[str]) -> Path:
    return directory / f"code-{hashlib.sha256(' '.join(words).encode()).hexdigest()[:12]}.json"
