"""A switch that the log has not decided yet, and the conversion of its state in a replica of the next version."""

import contextlib
import logging
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from sequencer._records._switch_records import (
    Converted,
    SwitchKind,
    SwitchMethod,
    SwitchRecord,
    Void,
    VoidReason,
)
from sequencer._system._stop_requests import interruptibly
from sequencer.errors import SequencerError
from sequencer.hosting.exports import LoggedExport
from sequencer.service._follower import Follower
from sequencer.service._leader._record_sender import RecordSender
from sequencer.service._mode import Stage
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._settings import ServiceSettings
from sequencer.service._switching._held_tables import HeldTables
from sequencer.state_machine import HandoverError, Kernel
from sequencer.state_machine._links import LoadedExport
from sequencer.state_machine.exports import Continued
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_FETCH_WAIT_S: Final = 0.02
"""Time between two looks at the log while an export is fetched. The end of the download ends the wait."""
_KEPT_BYTES_MAX: Final = 256 << 10
"""Frames behind a switch that a replica keeps for its next kernel."""


@dataclass
class Pending:
    """A switch whose decision the replica has not read yet."""

    at: Position
    record: SwitchRecord
    began_s: float
    export: LoggedExport | None = None
    fetch: Future[bytes | LoadedExport] | None = None
    own: LoadedExport | None = None
    """The state in the export, if this replica has computed it too, so that it need not be loaded."""
    continued: Continued[Kernel] | Continued[NativeKernel] | None = None
    exported: tuple[Position, int] | None = None
    """Position of this replica's export, and the last output of a dispute. Late outputs call for another export."""
    has_voted: bool = False
    frames: bytearray = field(default_factory=bytearray)
    """The log from the `switch` record on, as far as it has been kept."""

    def keep(self, frames: bytes, at: Position) -> None:
        """Keep a part of the log, if it follows the kept frames and fits."""
        if at == self.at + len(self.frames) and len(self.frames) + len(frames) <= _KEPT_BYTES_MAX:
            self.frames += frames

    def between(self, start: Position, end: Position) -> bytes | None:
        """Return the log between two positions; None unless exactly that has been kept."""
        return bytes(self.frames) if (start, end) == (self.at, self.at + len(self.frames)) else None

    @property
    def is_repair(self) -> bool:
        """Whether the next version exports the state, and not the active one."""
        return self.record.kind is SwitchKind.REPAIR

    @property
    def is_transfer(self) -> bool:
        """Whether the state comes from an export, and not from a kernel of this process."""
        return self.record.method is SwitchMethod.TRANSFER


class Converter:
    """Converts the state for a pending switch, and votes on it.

    Args:
        code: Digest of the replica's code, which an approval names.
    """

    def __init__(
        self,
        settings: ServiceSettings,
        follower: Follower,
        *,
        snapshots: ReplicaSnapshots,
        records: RecordSender,
        tables: HeldTables,
        code: str,
    ) -> None:
        self._settings = settings
        self._follower = follower
        self._snapshots = snapshots
        self._records = records
        self._tables = tables
        self._code = code
        self._start = follower.start

    def vote(self, pending: Pending, export: LoggedExport) -> None:
        """Convert the exported state once it is here, and send its digest or make the switch void."""
        record = pending.record
        if export.needs_store and pending.own is None:
            pending.fetch = pending.fetch or self._tables.fetch(export)
            with contextlib.suppress(TimeoutError):
                pending.fetch.exception(_FETCH_WAIT_S)
            if not pending.fetch.done():
                return
        pending.has_voted = True
        if problem := self._try_conversion(pending):
            _LOG.error("the state cannot be continued", extra={"facts": {"why": problem}})
            text = f"replica {self._settings.replica}: {problem}"
            self._records.send(Void(request=pending.at, reason=VoidReason.FAILED, text=text))
        elif pending.continued is not None:
            start, digest = export.record.position, pending.continued.digest
            self._records.send(
                Converted(
                    request=pending.at, epoch=record.epoch, version=record.version, start=start, digest=digest
                )
            )

    def _try_conversion(self, pending: Pending) -> str:
        """Convert the state; return the reason against the switch, if there is one."""
        record = pending.record
        if record.code not in {"", self._code}:
            return "it runs other code than the approved one"
        if obstacle := self.obstacle(pending):
            return obstacle
        try:
            pending.continued = self.convert(pending)
        except SequencerError as error:
            return str(error)
        finally:
            pending.fetch = None
        lost = [name for name in pending.continued.lost if name not in record.may_lose]
        if lost and "*" not in record.may_lose:
            return f"the conversion would drop {', '.join(lost)}, to which nobody has consented"
        return ""

    def obstacle(self, pending: Pending) -> str:
        """Return why this replica has nothing to convert; empty if it has."""
        record, kernel = pending.record, self._follower.kernel
        if not self._start.has_code(record.version):
            return f"it lacks the code of {LogVersion.read(record.version)}"
        if pending.is_transfer:
            return ""
        assert pending.export is not None  # noqa: S101  # the callers have looked
        exported = pending.export.record
        if (
            self._follower.stage is not Stage.HOLDING
            or not isinstance(kernel, Kernel)
            or kernel.acting.version != record.continues
        ):
            return f"it has not computed the state of version {record.continues} (--previous)"
        is_equal = (kernel.epoch, kernel.position, kernel.k) == (
            exported.epoch,
            exported.position,
            exported.k,
        )
        if not is_equal or kernel.observed_difference is not None:
            return f"its copy of version {record.continues} differs from the log"
        return ""

    def convert(self, pending: Pending) -> Continued[Kernel] | Continued[NativeKernel]:
        """Return the kernel of the next version, with the converted state."""
        record, follower = pending.record, self._follower
        assert pending.export is not None  # noqa: S101  # the callers have looked
        if pending.is_transfer:
            if pending.fetch is None and pending.own is None and self._tables.position is not None:
                pending.fetch = self._tables.fetch(pending.export)
            alone = partial(self._tables.load_alone, pending.export)
            data = pending.own or interruptibly(alone if pending.fetch is None else pending.fetch.result)
            return self._snapshots.loader.continue_from(
                data, epoch=record.epoch, number=record.version, skips=follower.skips
            )
        kernel = follower.kernel
        if not isinstance(kernel, Kernel):
            raise HandoverError("a state machine in Rust needs a transfer", position=pending.at)
        # The kernel stays valid until the new one applies a frame, so it can go on after void.
        return kernel.continue_here(record.version, epoch=record.epoch)
