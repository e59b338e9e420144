"""Versions of a gateway, and which of them may get the role according to the log.

A version is named by a digest of its code. The holder of the role names its version in each heartbeat, and a canary
publishes a `CodeFinding` when it has passed or failed. So these facts outlive every process and disk of the group.
"""

import hashlib
import sys
import sysconfig
from functools import cache
from pathlib import Path
from typing import Final

import msgspec

from sequencer.hosting.imports import loaded_files, package_records

RELEASED: Final = ""
"""Version of the gateways of releases 0.1.0 and 0.2.0, which name none and answer no canary."""
_KEPT: Final = 16
"""Number of equal versions, and of differing ones, that are remembered. A forgotten one is compared again."""


def code_of(gateway: type) -> str:
    """Return a digest of the Python version, the installed packages, and the loaded modules of the application.

    It does not depend on the options of the process, which decide which of the installed modules are loaded.
    """
    return _code_of(gateway)


@cache
def _code_of(gateway: type) -> str:
    digest = hashlib.blake2b(
        f"{sys.version} {gateway.__module__}:{gateway.__qualname__}".encode(), digest_size=6
    )
    places = sysconfig.get_paths()
    installed = tuple(sorted({places[name] for name in ("stdlib", "platstdlib", "purelib", "platlib")}))
    files = package_records(installed)
    own = gateway.__module__.partition(".")[0]
    for name, file in loaded_files():
        package = name.partition(".")[0]
        if package == own or not (package in ("sequencer", "__main__") or file.startswith(installed)):
            files.append(Path(file))
    for path in files:
        try:
            digest.update(path.read_bytes())
        except OSError:
            # For example a module in an archive, whose path is no file.
            digest.update(str(path).encode())
    return digest.hexdigest()


class CodeFinding(msgspec.Struct, frozen=True, array_like=True, tag="finding"):
    """Result of a canary, as a message without a schema in the log."""

    group: int
    code: str
    reference: str
    """Version with which it was compared."""
    difference: str
    """Where it differs; empty if it has passed."""


class Versions(msgspec.Struct):
    """The versions of one group, as far as the log was read. This depends on the log alone.

    Invariant: each version in `equal`, except the oldest, has passed a comparison with another one in it.

    Attributes:
        holder: Version of the newest heartbeat; None before the first one of the group.
        equal: That version, and those that behave like it.
        differing: Versions that differ from these, each with the place of the difference.
    """

    holder: str | None = None
    equal: list[str] = []
    differing: dict[str, str] = {}

    def on_heartbeat(self, code: str) -> None:
        """Process a heartbeat. A version that got the role without a comparison is the reference from now on."""
        self.holder = code
        if code not in self.equal:
            self.equal, self.differing = [code], {}

    def on_finding(self, finding: CodeFinding) -> None:
        """Process the result of a canary. A difference outweighs every later pass of the same code."""
        if (
            finding.reference not in self.equal
            or finding.code in self.differing
            or finding.code == self.holder
        ):
            return
        others = [code for code in self.equal if code != finding.code]
        if finding.difference:
            self.equal = others
            self.differing = dict([*self.differing.items(), (finding.code, finding.difference)][-_KEPT:])
        else:
            kept = others[1 - _KEPT :]
            self.equal = [*(code for code in others if code in kept or code == self.holder), finding.code]
