"""Logs warnings about messages that could not be decoded, at a limited rate."""

import logging
from typing import Final

from sequencer.service._native_kernel import NativeKernel
from sequencer.state_machine import Kernel
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
EVERY_S: Final = 1.0
"""Minimum time between two groups of warnings. Each group has at most 16, since a kernel keeps no more."""


class BadInputLog:
    """Rate limit for warnings about undecodable messages. Times are in seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._told = 0
        self._upto = Position(-1)
        self._not_before_s = 0.0

    def turn(self, kernel: Kernel | NativeKernel, now_s: float) -> None:
        """Log the messages that were skipped since the last group."""
        count = sum(kernel.bad_input_counts.values())
        if count == self._told or now_s < self._not_before_s:
            return
        # A kernel that restarts after a skip reads the same messages again; they have been logged.
        found = [one for one in kernel.bad_inputs if one.position > self._upto]
        for one in found:
            facts = {
                "position": one.position,
                "schema": one.schema_id,
                "version": one.schema_version,
                "reason": one.reason.value,
                "detail": one.detail,
            }
            _LOG.warning("a message that cannot be decoded is skipped", extra={"facts": facts})
        if found:
            unnamed = count - self._told - len(found)
            if unnamed > 0:
                _LOG.warning(
                    "more undecodable messages were skipped before these", extra={"facts": {"count": unnamed}}
                )
            self._upto = found[-1].position
            self._not_before_s = now_s + EVERY_S
        self._told = count
