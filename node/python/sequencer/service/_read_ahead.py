"""Checks the log behind a kernel that stands still, at a switch or at a stop, before its state is exported.

The kernel does not see that part of the log, so it would not notice that it differs from it.

Invariant: a state crosses a switch only if the log contains exactly the outputs that were computed with it.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from sequencer import _native
from sequencer._records._bodies import is_take_over
from sequencer.service._divergence import DivergenceError, read_report
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._settings import ServiceSettings
from sequencer.state_machine import Divergence, Kernel, Record
from sequencer.state_machine.engine_view import read_records
from sequencer.state_machine.inputs import (
    AT,
    EPOCH,
    KIND,
    PAYLOAD,
    SCHEMA_ID,
    SCHEMA_VERSION,
    SEQUENCE,
    SOURCE_ID,
)
from sequencer.types import FrameKind, Position

_ALL_BYTES: Final = 1 << 40
_MESSAGES: Final = (FrameKind.MESSAGE, FrameKind.OUTPUT)


class ReadAhead:
    """What the log says behind the position of an active kernel.

    Args:
        halt_for: Decides whether divergence reports halt the replica.
        is_disputed: Whether the kernel has computed the state again, so that divergence reports do not concern it.

    Attributes:
        reported: Divergence reports of the epoch, by replica.
        has_other_output: Whether the log has an output that the kernel has not computed.
    """

    def __init__(
        self,
        kernel: Kernel | NativeKernel,
        settings: ServiceSettings,
        halt_for: Callable[[Mapping[int, Divergence]], DivergenceError | None],
        *,
        is_disputed: bool = False,
    ) -> None:
        self._is_disputed = is_disputed
        self._settings = settings
        self._halt_for = halt_for
        self._epoch, self._position = kernel.epoch, kernel.position
        self._compared = kernel.admitted
        """Newest output that the kernel has compared. If a timer fails at an output, it lies at the stop."""
        self._is_stopped = kernel.stopped is not None or is_disputed
        self.reported = dict(kernel.reported)
        self._missing = _outbox(kernel)
        self._is_whole = len(self._missing) == kernel.outbox_len
        self._waiting: dict[tuple[int, int], int] = {}
        """Position of the first message behind a stop, by schema id and version."""
        self.has_other_output = False

    @property
    def differs(self) -> bool:
        """Whether the log has another output, or divergence reports because of which nobody knows the correct state."""
        return self.has_other_output or (not self._is_disputed and self._halt_for(self.reported) is not None)

    @property
    def is_complete(self) -> bool:
        """Whether the log contains all outputs of the kernel, and no others."""
        return self._is_whole and not self._missing and not self.differs

    def read(self, frames: bytes, at: Position) -> None:
        """Process the next part of the log."""
        settings = self._settings
        inputs, _ = _native.decode_inputs(
            frames,
            at=at,
            previous_term=0,
            kinds=1 << FrameKind.MESSAGE,
            schemas=None if self._is_stopped else frozenset(),
            service=settings.service,
        )
        for item in inputs:
            kind = item[KIND]
            if item[AT] < self._position:
                continue
            if kind == FrameKind.MESSAGE or item[SOURCE_ID] != settings.service:
                if kind in _MESSAGES:
                    self._waiting.setdefault((item[SCHEMA_ID], item[SCHEMA_VERSION]), item[AT])
            elif kind == FrameKind.OUTPUT and (item[EPOCH], item[SEQUENCE]) > max(
                self._compared, (self._epoch, 0)
            ):
                own = self._missing.pop(item[SEQUENCE], None)
                self.has_other_output |= item[EPOCH] > self._epoch or own != item[SCHEMA_ID:]
            elif (
                kind == FrameKind.DIVERGENCE_REPORT
                and item[EPOCH] == self._epoch
                and not is_take_over(item[PAYLOAD])
            ):
                report = read_report(item)
                first = self.reported.get(report.replica, report)
                self.reported[report.replica] = first._replace(expected=report.expected, actual=report.actual)

    def unreadable(self, limits: Iterable[tuple[int, int]], *, before: Position) -> str:
        """Describe the first message between the stop and a switch that the next version could not read, if any.

        Args:
            limits: Id of each schema that the next version handles, with the highest version that it reads.
        """
        highest = dict(limits)
        found = [
            (at, schema_id, version)
            for (schema_id, version), at in self._waiting.items()
            if at < before and version > highest.get(schema_id, version)
        ]
        if not found:
            return ""
        at, schema_id, version = min(found)
        return (
            f"the message at {at} has version {version} of schema {schema_id}, which the next version cannot read: "
            f"skip the input at {self._position}, so that the active version goes on, or promote corrected code"
        )


def _outbox(kernel: Kernel | NativeKernel) -> dict[int, Record]:
    """Return the outputs that the kernel has not read in the log, by output sequence; none counts as sent by this."""
    unsent = kernel.unsent_len
    kernel.rewind()
    batch = kernel.encoded_outputs(_ALL_BYTES)
    if batch is None:
        return {}
    kernel.rewind_to(batch.epoch, batch.first_k + max(0, batch.record_count - unsent))
    return dict(enumerate(read_records(batch.records), batch.first_k))
