"""Records which code a canary's report is about, so that its findings outlive a restart of the same code.

`code_identity` would not do: it changes with every option that loads another module, and the findings would be lost.
"""

import contextlib
import hashlib
import sys
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import Final

import msgspec

from sequencer.state_machine import StateMachine

_FILE: Final = "canary-code.json"
_CLASSES: Final = "state machines"


class CanaryCode:
    """Digests of the running code, by module, without this package and the standard library.

    Args:
        directory: State directory of the replica.
        machines: State machines of all versions that the replica knows.

    Attributes:
        has_changed: Whether the record in the directory proves that the report there is about other code.
    """

    def __init__(self, directory: Path, machines: Sequence[type[StateMachine]]) -> None:
        self._path = directory / _FILE
        self._digests = {_CLASSES: " ".join(f"{cls.__module__}:{cls.__qualname__}" for cls in machines)}
        for name, module in list(sys.modules.items()):
            package, file = name.partition(".")[0], getattr(module, "__file__", None)
            if file and package not in sys.stdlib_module_names and package not in {"sequencer", "__main__"}:
                with contextlib.suppress(OSError):
                    facts = Path(file).stat()
                    self._digests[name] = _digest(file, (facts.st_ino, facts.st_size, facts.st_ctime_ns))
        try:
            known = msgspec.json.decode(self._path.read_bytes(), type=dict[str, str])
        except (OSError, msgspec.DecodeError):
            known = {}
        self.has_changed = any(self._digests.get(name, digest) != digest for name, digest in known.items())
        self._is_recorded = known == self._digests

    def record(self) -> None:
        """Record the running code, once the report in the directory is about it.

        Raises:
            OSError: The directory cannot be written.
        """
        if not self._is_recorded:
            self._path.write_bytes(msgspec.json.encode(self._digests))
            self._is_recorded = True


@cache
def _digest(file: str, _revision: tuple[int, ...]) -> str:
    """Return the digest of a file. A test that starts many canaries in one process reads each revision only once."""
    return hashlib.blake2b(Path(file).read_bytes(), digest_size=16).hexdigest()
