"""Tells of inputs that reached no handler: in the log of the process at a limited rate, and in reports."""

import logging
from typing import Final

from sequencer.service._native_kernel import NativeKernel
from sequencer.state_machine import BadInput, BadInputReason, Kernel
from sequencer.types import Position
from sequencer.verdict._values import UnhandledInputs

_LOG = logging.getLogger(__name__)
EVERY_S: Final = 1.0
"""Minimum time between two groups of warnings. Each group has at most 16, since a kernel keeps no more."""
_REPORTED_S: Final = 86_400.0
"""Time for which a replica reports such inputs, after the newest one."""


class BadInputLog:
    """Inputs of one replica that reached no handler. Times are in seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._told = 0
        self._upto = Position(-1)
        self._newest: list[BadInput] = []
        self._not_before_s = 0.0
        self._recent: UnhandledInputs | None = None

    def recent(self, now_s: float) -> UnhandledInputs | None:
        """Return the inputs since the last whole day without one; None if there are none."""
        if now_s > self._not_before_s + _REPORTED_S:
            self._recent = None
        return self._recent

    def turn(self, kernel: Kernel | NativeKernel, now_s: float) -> None:
        """Log the messages that were skipped since the last group."""
        count = sum(kernel.bad_input_counts.values())
        if count == self._told or now_s < self._not_before_s:
            return
        # A kernel that restarts after a skip reads the same messages again; they have been logged.
        kept = kernel.bad_inputs
        found = [one for one in kept if one.position >= self._upto and one not in self._newest]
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
        if found:
            # Only inputs in front of all those that the kernel has kept can be missing.
            unnamed = count - self._told - len(found) if len(found) == len(kept) else 0
            if unnamed > 0:
                _LOG.warning(
                    "more undecodable messages were skipped before these", extra={"facts": {"count": unnamed}}
                )
            last, before = found[-1], self.recent(now_s)
            self._recent = UnhandledInputs(
                count=len(found) + max(0, unnamed) + (0 if before is None else before.count),
                position=last.position,
                schema_id=last.schema_id,
                reason=last.reason.value,
            )
            self._upto = last.position
            self._newest = [one for one in kept if one.position == last.position]
            self._not_before_s = now_s + EVERY_S
        self._told = count
