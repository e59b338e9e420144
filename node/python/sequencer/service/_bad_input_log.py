"""Tells of inputs that reached no handler: in the log of the process at a limited rate, and in reports.

An input that is dropped without a notice leaves no trace in the log, so the counts are kept in the state directory.
"""

import logging
from pathlib import Path
from typing import Final

import msgspec

from sequencer.environment import Clock
from sequencer.hosting.failed_saves import FailedSaves
from sequencer.service._native_kernel import NativeKernel
from sequencer.state_machine import BadInput, BadInputReason, Kernel
from sequencer.verdict._values import UnhandledInputs

_LOG = logging.getLogger(__name__)
EVERY_S: Final = 1.0
"""Minimum time between two groups of warnings. Each group has at most 16, since a kernel keeps no more."""
_REPORTED_S: Final = 86_400.0
"""Time for which a replica reports such inputs, after the newest one."""
_FILE: Final = "unhandled.json"


class _Counts(msgspec.Struct, frozen=True):
    """What a replica has told so far. `newest` has the inputs at the highest position, where several timers may be."""

    unhandled: UnhandledInputs | None = None
    dropped: UnhandledInputs | None = None
    newest: list[BadInput] = []


class BadInputLog:
    """Inputs of one replica that reached no handler."""

    def __init__(self, directory: Path, failures: FailedSaves, clock: Clock) -> None:
        self._path, self._failures, self._clock = directory / _FILE, failures, clock
        self._told = 0
        self._not_before_s = 0.0
        try:
            self._counts = msgspec.json.decode(self._path.read_bytes(), type=_Counts)
        except OSError, msgspec.MsgspecError:
            self._counts = _Counts()

    @property
    def unhandled(self) -> UnhandledInputs | None:
        """Recent inputs of which the log tells, by a notice or a skip."""
        return self._recent(self._counts.unhandled)

    @property
    def dropped(self) -> UnhandledInputs | None:
        """Recent undecodable inputs of epochs that are not strict."""
        return self._recent(self._counts.dropped)

    def turn(self, kernel: Kernel | NativeKernel, now_s: float) -> None:
        """Log and count the inputs that were left out since the last group; `now_s` is a monotonic time."""
        count = sum(kernel.bad_input_counts.values())
        if count == self._told or now_s < self._not_before_s:
            return
        # A kernel that restarts reads the same inputs again, and counts from 0.
        kept, newest = kernel.bad_inputs, self._counts.newest
        found = [
            one
            for one in kept
            if not newest or (one.position >= newest[0].position and _bare(one) not in newest)
        ]
        # Only inputs in front of all those that the kernel has kept can be missing.
        unnamed = max(0, count - self._told - len(found)) if len(found) == len(kept) else 0
        self._told = count
        if not found:
            return
        _log(found, unnamed)
        is_strict_at = kernel.strictness()
        silent = [
            one
            for one in found
            if one.reason is not BadInputReason.SKIPPED and not is_strict_at(one.position)
        ]
        told = [one for one in found if one not in silent]
        self._counts = _Counts(
            unhandled=self._add(self.unhandled, told, unnamed * (found[0] in told)),
            dropped=self._add(self.dropped, silent, unnamed * (found[0] in silent)),
            newest=[_bare(one) for one in kept if one.position == found[-1].position],
        )
        self._not_before_s = now_s + EVERY_S
        self._failures.replace_file(
            "count of unhandled inputs", self._path, msgspec.json.encode(self._counts)
        )

    def _recent(self, inputs: UnhandledInputs | None) -> UnhandledInputs | None:
        return inputs if inputs is not None and self._clock.time() <= inputs.time_s + _REPORTED_S else None

    def _add(
        self, before: UnhandledInputs | None, found: list[BadInput], unnamed: int
    ) -> UnhandledInputs | None:
        if not found:
            return before
        return UnhandledInputs(
            count=len(found) + unnamed + (0 if before is None else before.count),
            position=found[-1].position,
            schema_id=found[-1].schema_id,
            reason=found[-1].reason.value,
            time_s=self._clock.time(),
        )


def _bare(found: BadInput) -> BadInput:
    """Return an input without its error, which may quote the message. The detail of a skip names its timer."""
    return found if found.reason is BadInputReason.SKIPPED else found._replace(detail="")


def _log(found: list[BadInput], unnamed: int) -> None:
    for one in found:
        facts = {
            "position": one.position,
            "schema": one.schema_id,
            "version": one.schema_version,
            "reason": one.reason.value,
            "detail": one.detail,
        }
        if one.reason is not BadInputReason.SKIPPED:
            _LOG.warning("a message that cannot be decoded is skipped", extra={"facts": facts})
    if unnamed:
        _LOG.warning(
            "more undecodable messages were skipped before these", extra={"facts": {"count": unnamed}}
        )
