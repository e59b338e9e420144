"""Exports the state of the active version when the log asks for it.

| request | state | made |
| --- | --- | --- |
| a switch | in front of the `switch` record | in this process, which has nothing else to do |
| samples | none: only recent queries | in this process |
| a rehearsal | in front of the request, or where the replica has caught up | in a copy of the process |
| the base | in front of the request, so that all replicas export the same | in a copy, which also restores it |

A version that has halted exports its state in front of the halting input instead, or that of its `_dispute`. Any
failure becomes the `problem` of the `exported` record: a replica never ends because of an export.
"""

import itertools
import logging
import math
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from sequencer import _native
from sequencer._switch_records import (
    Exported,
    ExportPart,
    ExportPurpose,
    ExportWanted,
    SwitchMethod,
    SwitchRecord,
)
from sequencer.backup import hash_of
from sequencer.environment import Environment
from sequencer.errors import FailedError, SequencerError
from sequencer.hosting.exports import ExportStores, place_for
from sequencer.hosting.process_copies import CopyOutcome, ProcessCopies
from sequencer.service._export_delivery import ExportDelivery, failed
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._settings import ServiceSettings
from sequencer.service._snapshots import ReplicaSnapshots
from sequencer.state_machine import Kernel
from sequencer.state_machine.exports import Export, Query, SampledQuery, read_export, write_export
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position

Source: TypeAlias = Callable[[], Kernel | NativeKernel]
"""Returns the kernel whose state is exported. This may take long, and fail."""
Amend: TypeAlias = Callable[[bytes], bytes]
"""Completes the export of a state that was computed again after a divergence."""
_LOG = logging.getLogger(__name__)
_KEPT_MAX: Final = 4
"""Unanswered requests and deliveries that are kept; older ones are dropped."""
_VOTES_MAX: Final = 600
"""Times that a vote for a base is sent, over some minutes, before the replica stops waiting for the others."""
_UPLOAD_WAIT_S: Final = 0.02
"""Time between two looks at the log while a switch waits for an upload. The end of the upload ends the wait."""


class Exporter:
    """Exports of one replica. Times are in seconds of a monotonic clock.

    Attributes:
        stores: Exports in the object stores.
    """

    def __init__(
        self,
        native: _native.Client,
        settings: ServiceSettings,
        snapshots: ReplicaSnapshots,
        environment: Environment,
    ) -> None:
        self._native = native
        self._settings = settings
        self._snapshots = snapshots
        self._environment = environment
        self._copies = ProcessCopies()
        self._wanted: dict[Position, ExportWanted] = {}
        self._running: dict[int, tuple[ExportWanted, Exported, Path]] = {}
        """Request, place and file of the exports that copies are making."""
        self._paths = map(snapshots.directory.export_path, itertools.count())
        """Each export gets a new name: a request may be answered again before the earlier file is deleted."""
        self._cancelled: set[int] = set()
        self._deliveries: dict[int, ExportDelivery] = {}
        self._switch: Position | None = None
        self._of_switch: ExportDelivery | None = None
        self.stores = ExportStores(
            snapshots.stores, cluster=settings.cluster, service=settings.service, environment=environment
        )

    @property
    def is_wanted(self) -> bool:
        """Whether a request waits for `begin`, and no copy is at work."""
        return bool(self._wanted) and not self._running

    @property
    def is_busy(self) -> bool:
        """Whether `turn` has anything to look at."""
        return bool(self._running or self._deliveries)

    @property
    def is_exporting(self) -> bool:
        """Whether a copy of the process or an upload is at work."""
        return bool(self._running) or any(one.is_uploading for one in self._deliveries.values())

    def want(self, at: Position, request: ExportWanted) -> None:
        """Note a request for a rehearsal or for samples; it replaces an equal one."""
        others = [one for one in self._wanted.items() if one[1] != request]
        self._wanted = dict([*others, (at, request)][-_KEPT_MAX:])

    def send_samples(self, kernel: Kernel | NativeKernel, queries: Sequence[Query]) -> bool:
        """Answer the oldest request if it asks only for queries; return whether it does."""
        at, request = next(iter(self._wanted.items()))
        if request.purpose is not ExportPurpose.SAMPLES:
            return False
        del self._wanted[at]
        version = LogVersion.read(kernel.epoch_version).version
        samples = Export(
            service=kernel.service,
            language="Python" if isinstance(kernel, Kernel) else "Rust",
            version=version,
            number=kernel.epoch_version,
            for_version=version,
            epoch=kernel.epoch,
            position=kernel.position,
            k=kernel.k,
            digest=0,
            attributes={},
            schemas={},
            queries=tuple(SampledQuery(query, None) for query in queries),
        )
        path = next(self._paths)
        exported = self._write(self._describe(at, kernel), path, lambda: write_export(samples))
        self._deliver(exported, path, is_lasting=False)
        return True

    def begin(
        self, kernel: Kernel | NativeKernel, source: Source, queries: Sequence[Query], amend: Amend | None
    ) -> None:
        """Begin the export for the oldest request, with the answers to these queries."""
        at = next(iter(self._wanted))
        self._export_aside(at, self._wanted.pop(at), kernel, source, queries, amend)

    def export_base(self, at: Position, request: ExportWanted, kernel: Kernel | NativeKernel) -> None:
        """Begin the export of a base; the kernel stands in front of the request."""
        if at not in self._running and all(
            other.purpose is not ExportPurpose.BASE for other, *_ in self._running.values()
        ):
            self._export_aside(at, request, kernel, lambda: kernel, ())

    def export_for_switch(
        self,
        at: Position,
        switch: SwitchRecord,
        kernel: Kernel | NativeKernel,
        source: Source,
        problem: str,
        amend: Amend | None,
    ) -> None:
        """Export the state for a switch now, or say why that is impossible."""
        exported, path = self._describe(at, kernel, amend), next(self._paths)
        if problem:
            exported = failed(exported, problem)
        elif switch.method is SwitchMethod.TRANSFER:
            version = LogVersion.read(switch.version).version
            exported = self._write(exported, path, lambda: (amend or bytes)(source().export(version)))
        self._switch = at
        self._deliver(exported, path, is_lasting=True)
        self._of_switch = self._deliveries[at]

    def on_void(self, at: Position) -> None:
        """Delete what this replica has stored for a switch that is void: nobody ever reads it."""
        if self._of_switch is not None and self._switch == at:
            self._of_switch.discard()

    def finish(self, logged: Exported) -> bool:
        """End the work for a request that the log has answered; return whether this replica has another state there."""
        delivery = self._deliveries.get(logged.request)
        self._drop(logged.request)
        if delivery is None or logged.problem or (own := delivery.exported).problem:
            return False
        return own.position == logged.position and own.digest != logged.digest

    def clear(self) -> None:
        """Drop all requests, and end the copies."""
        self._copies.kill()
        for request in [*self._wanted, *self._running, *self._deliveries]:
            self._drop(request)

    def _drop(self, request: int) -> None:
        self._wanted.pop(Position(request), None)
        if request in self._running:
            self._cancelled.add(request)
        if (delivery := self._deliveries.pop(request, None)) is not None:
            delivery.delete_file(self._snapshots.chores)

    def turn(self, now_s: float) -> None:
        """Take the results of copies, and let the deliveries work."""
        for outcome in self._copies.turn():
            self._on_outcome(outcome)
        for request, delivery in list(self._deliveries.items()):
            if delivery.is_refused or (request != self._switch and delivery.votes > _VOTES_MAX):
                self._drop(request)
            else:
                delivery.turn(now_s, wait_s=_UPLOAD_WAIT_S if request == self._switch else 0.0)

    @property
    def due_s(self) -> float:
        """Time at which `turn` has work, as far as a switch or a delivery must not wait."""
        due_s = math.inf
        for request, delivery in self._deliveries.items():
            due_s = min(due_s, 0.0 if request == self._switch and delivery.is_uploading else delivery.due_s)
        return due_s

    def on_part(self, part: ExportPart) -> None:
        """Note a part in the log."""
        if (delivery := self._deliveries.get(part.request)) is not None:
            delivery.on_part(part)

    def on_leader(self) -> None:
        """Continue with a new leader."""
        for delivery in self._deliveries.values():
            delivery.on_leader()

    def on_answer(self, tag: int, answer: bytes | None, now_s: float) -> None:
        """Process an answer; None if it was lost."""
        for delivery in self._deliveries.values():
            delivery.on_answer(tag, answer, now_s)

    def close(self) -> None:
        """End the copies, and have all files deleted."""
        self.clear()
        for outcome in self._copies.wait():
            self._on_outcome(outcome)

    def _describe(
        self, request: Position, kernel: Kernel | NativeKernel, amend: Amend | None = None
    ) -> Exported:
        # The leader takes no export from the number of a diverged replica. A state that was computed again is another.
        replica = (
            self._settings.replica if amend is None else _native.successor_number(self._settings.replica)
        )
        return Exported(
            request=request, replica=replica, epoch=kernel.epoch, position=kernel.position, k=kernel.k
        )

    def _export_aside(
        self,
        at: Position,
        request: ExportWanted,
        kernel: Kernel | NativeKernel,
        source: Source,
        queries: Sequence[Query],
        amend: Amend | None = None,
    ) -> None:
        place, is_base = self._describe(at, kernel, amend), request.purpose is ExportPurpose.BASE
        path = next(self._paths)

        def export() -> bytes:
            data = source().export(request.version, queries)
            if is_base:
                self._check(data, request.version)
            return data if amend is None else amend(data)

        def work(outcome: CopyOutcome) -> None:
            outcome.result = msgspec.json.encode(self._write(place, path, export)).decode()

        if not self._environment.forks:
            self._deliver(self._write(place, path, export), path, is_lasting=is_base)
        elif self._copies.run(at, work):
            self._running[at] = request, place, path
        else:
            self._deliver(
                failed(place, "the process of the replica cannot be copied"), path, is_lasting=is_base
            )

    def _on_outcome(self, outcome: CopyOutcome) -> None:
        request, place, path = self._running.pop(outcome.position)
        if place.request in self._cancelled:
            self._cancelled.remove(place.request)
            self._snapshots.chores.delete(path)
            return
        is_base = request.purpose is ExportPurpose.BASE
        if outcome.result:
            # A copy has a low priority, so its CPU time says more about a switch than the time that has passed.
            exported = msgspec.json.decode(outcome.result, type=Exported)
            exported = msgspec.structs.replace(exported, seconds_ns=round(outcome.cpu_s * 1e9))
        else:
            exported = failed(place, outcome.error.strip().rpartition("\n")[2] or "the export has failed")
        self._deliver(exported, path, is_lasting=is_base)

    def _write(self, place: Exported, path: Path, make: Callable[[], bytes]) -> Exported:
        """Make an export, write it to a file, and return its record."""
        clock = self._environment.clock
        began_s = clock.monotonic()
        try:
            data = make()
            export = read_export(data)
            where = place_for(len(data), has_stores=bool(self.stores))
        except SequencerError as error:
            return failed(place, str(error))
        except Exception as error:  # noqa: BLE001  # the code of a conversion must not end the active version
            return failed(place, f"{type(error).__name__}: {error}")
        try:
            path.write_bytes(data)
        except OSError as error:
            return failed(
                place, f"{path} cannot be written: {error.strerror}. Make room there, and try again"
            )
        return msgspec.structs.replace(
            place,
            k=export.k,
            digest=export.digest,
            size=len(data),
            hash=hash_of([data]),
            place=where,
            seconds_ns=round((clock.monotonic() - began_s) * 1e9),
        )

    def _check(self, data: bytes, version: int) -> None:
        """Check that a replica gets the same state from an export."""
        export = read_export(data)
        restored = self._snapshots.restore(export.snapshot or b"")
        if read_export(restored.export(version)).digest != export.digest:
            raise FailedError("the state that is restored from the export differs from the exported one")

    def _deliver(self, exported: Exported, path: Path, *, is_lasting: bool) -> None:
        facts: dict[str, object] = {"request": exported.request, "position": exported.position}
        if exported.problem:
            _LOG.error("the state cannot be exported", extra={"facts": facts | {"why": exported.problem}})
        else:
            _LOG.info("state exported", extra={"facts": facts | {"bytes": exported.size}})
        if (replaced := self._deliveries.pop(exported.request, None)) is not None:
            replaced.delete_file(self._snapshots.chores)
        if len(self._deliveries) >= _KEPT_MAX:
            self._drop(min(self._deliveries))
        self._deliveries[exported.request] = ExportDelivery(
            self._native,
            self._settings,
            exported,
            path,
            stores=self.stores,
            is_lasting=is_lasting,
            environment=self._environment,
        )
