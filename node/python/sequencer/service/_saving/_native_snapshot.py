"""Checks that a state machine in Rust has loaded all of a snapshot. Its `load` may accept bytes that it misreads.

`snapshot.rs` of `sequencer-service` describes the format. Modules that were built with earlier releases have no such
check of their own, so the host makes it.
"""

import struct
from typing import Final

from sequencer._problems import Problem, Step
from sequencer.state_machine._errors import UnfitSnapshotError
from sequencer.state_machine.versions import LogVersion

_START: Final = struct.Struct("<36xQQ32xQ")
"""Version, position, and length of the name, behind which the state follows."""
_LENGTH: Final = struct.Struct("<Q")


def check_reproduced(saved: bytes, again: bytes, *, name: str) -> None:
    """Compare a snapshot with that of the kernel that has loaded it. Another version may encode its state differently.

    Raises:
        UnfitSnapshotError: The same version has another state, and so another digest.
    """
    (number, position, _), (own, *_) = _START.unpack_from(saved), _START.unpack_from(again)
    if (version := LogVersion.read(number).version) != own or _state_of(saved) == _state_of(again):
        return
    text = (
        f"`save` does not return the bytes that `load` has got. The snapshot of position {position} is not loaded, and "
        "stays as it is."
    )
    steps = (
        Step("Start the previous code again."),
        Step(f"Then deploy the change as a higher version than {version}."),
        Step("If the code has not changed, correct `save` and `load`."),
    )
    facts = {"path": name, "position": position, "saved_by": version}
    raise UnfitSnapshotError(Problem("snapshot_unfit", text, facts, steps), path=name)


def _state_of(snapshot: bytes) -> bytes:
    at = _START.size + _START.unpack_from(snapshot)[2] + _LENGTH.size
    return snapshot[at : at + _LENGTH.unpack_from(snapshot, at - _LENGTH.size)[0]]
