"""Exports the state of the active version when the log asks for it.

| request | state | made |
| --- | --- | --- |
| a switch | in front of the `switch` record | in this process, which has nothing else to do |
| samples | none: only recent queries; for a new build of this version, with digests of the answers | in this process |
| a rehearsal | in front of the request, or where the replica has caught up | in a copy of the process |
| the base | in front of the request, so that all replicas export the same | in a copy, which also restores it |

With large tables and a store, exports form a chain; see `_export_chain`. If the rest of the state is small, a thread
encodes clones of the tables in place of a copy.

A version that has halted exports its state in front of the halting input instead, or that of its `_dispute`. Any
failure becomes the `problem` of the `exported` record: a replica never ends because of an export.
"""

import itertools
import logging
import math
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from sequencer import _native
from sequencer._records._switch_records import (
    BEFORE_SWITCH,
    Exported,
    ExportPart,
    ExportPlace,
    ExportPurpose,
    ExportWanted,
    SwitchMethod,
    SwitchRecord,
)
from sequencer._text._quotes import quoted
from sequencer.environment import Environment
from sequencer.hosting.exports import ExportStores, LoggedExport
from sequencer.hosting.process_copies import CopyOutcome, ProcessCopies
from sequencer.service._leader._leader import Leader
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._query_check import digest_answers
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._settings import ServiceSettings
from sequencer.service._switching._export_chain import ExportChain, is_chained
from sequencer.service._switching._export_delivery import ExportDelivery, failed
from sequencer.service._switching._export_files import (
    Amend,
    Encode,
    ExportInThread,
    ExportWriter,
    checked,
    complete_export,
    reason_of,
)
from sequencer.service._switching._lowered_rows import LoweredRows
from sequencer.state_machine import Kernel
from sequencer.state_machine._codec._pieces import Piece
from sequencer.state_machine._row_migrations import Lowered, describe_losses
from sequencer.state_machine._table_types import Tables
from sequencer.state_machine.exports import Export, Query, SampledQuery, write_export
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position

type Source = Callable[[], Kernel | NativeKernel]
"""Returns the kernel whose state is exported. This may take long, and fail."""
_LOG = logging.getLogger(__name__)
_KEPT_MAX: Final = 4
"""Unanswered requests and deliveries that are kept; older ones are dropped."""
_VOTES_MAX: Final = 600
"""Times that a vote for a base is sent, over some minutes, before the replica stops waiting for the others."""
_LINK_VOTES_MAX: Final = 3
"""Times that a vote for the link of a switch is sent, half a second apart, before all rows are exported."""
_SAMPLE_KEPT_S: Final = 10.0
_ANSWERING_S_MAX: Final = 0.05
_UPLOAD_WAIT_S: Final = 0.02
"""Time between two looks at the log while a switch waits for an upload. The end of the upload ends the wait."""


class Exporter:
    """Exports of one replica. Times are in seconds of a monotonic clock.

    Attributes:
        stores: Exports in the object stores.
        rehearsed_for: See `ReplicaReport`.
    """

    def __init__(
        self,
        leader: Leader,
        settings: ServiceSettings,
        snapshots: ReplicaSnapshots,
        environment: Environment,
    ) -> None:
        self._leader = leader
        leader.at_change.append(self._on_new_leader)
        self._settings = settings
        self._snapshots = snapshots
        self._environment = environment
        self._copies = ProcessCopies()
        self._wanted: dict[Position, ExportWanted] = {}
        self._running: dict[int, tuple[ExportWanted, Exported, Path, bool]] = {}
        """Request, place and file of the exports that copies are making, and whether they are chained."""
        self._paths = map(snapshots.directory.export_path, itertools.count())
        """Each export gets a new name: a request may be answered again before the earlier file is deleted."""
        self._threads: dict[int, ExportInThread] = {}
        self._writer = ExportWriter(environment.clock, has_stores=bool(snapshots.stores))
        self._executor = environment.executor("exporting", 1)
        self._sample: Sequence[Query] = ()
        self._sample_until_s = -math.inf
        self._chain = ExportChain()
        self.rehearsed_for: int | None = None
        self._lowered = LoweredRows(environment.executor("lowering", 1))
        self._clock = environment.clock.monotonic
        self._is_link = False
        """Whether the export for the switch is a link."""
        self._cancelled: set[int] = set()
        self._deliveries: dict[int, ExportDelivery] = {}
        self._switch: Position | None = None
        self._of_switch: ExportDelivery | None = None
        self.stores = ExportStores(
            snapshots.stores, cluster=settings.cluster, service=settings.service, environment=environment
        )

    @property
    def is_wanted(self) -> bool:
        """Whether a request waits for `begin`, and neither a copy nor a link of a chain is under way."""
        is_chaining = bool(self._threads) or any(one.is_chained for one in self._deliveries.values())
        is_free = not (self._running or is_chaining or self._lowered.is_running)
        return bool(self._wanted and is_free and self.due())

    def due(self) -> list[tuple[Position, ExportWanted]]:
        """Return the requests that wait for no rollback, the oldest first."""
        return [
            one for one in self._wanted.items() if not self._lowered.delays(one[1].version, self._clock())
        ]

    @property
    def is_busy(self) -> bool:
        """Whether `turn` has anything to look at."""
        return bool(self._running or self._threads or self._deliveries)

    @property
    def is_exporting(self) -> bool:
        """Whether a copy of the process or an upload is at work."""
        return bool(self._running or self._threads) or any(
            one.is_uploading for one in self._deliveries.values()
        )

    @property
    def chain_at(self) -> int:
        """See `ReplicaReport`."""
        return self._chain.begins_at(is_exporting=self.is_exporting)

    @property
    def is_converting(self) -> bool:
        """See `ReplicaReport`."""
        return self._lowered.has_pass and not self._chain.begins_at(is_exporting=False)

    def row_versions(self, kernel: Kernel | NativeKernel) -> tuple[int, ...]:
        """See `ReplicaReport`."""
        found = sorted(kernel._row_versions()) if isinstance(kernel, Kernel) and kernel.is_in_charge else ()
        return tuple(one for one in found if self._chained_tables(kernel, one, None))

    def want(self, at: Position, request: ExportWanted) -> None:
        """Note a request for a rehearsal or for samples; it replaces an equal one."""
        others = [one for one in self._wanted.items() if one[1] != request]
        self._wanted = dict([*others, (at, request)][-_KEPT_MAX:])

    def send_samples(self, kernel: Kernel | NativeKernel, queries: Sequence[Query]) -> bool:
        """Answer the oldest request if it asks only for queries; return whether it does."""
        at, request = self.due()[0]
        if request.purpose is not ExportPurpose.SAMPLES:
            return False
        del self._wanted[at]
        version = LogVersion.read(kernel.epoch_version).version
        if request.version == version and self._snapshots.code.is_new:
            # Unchecked code has answered no query, so its own check would pass with this empty sample.
            return True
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
            queries=tuple(
                self._answered(kernel, queries)
                if request.version == version
                else (SampledQuery(query, None) for query in queries)
            ),
        )
        path = next(self._paths)
        exported = self._writer.write(self._describe(at, kernel), path, lambda: [write_export(samples)])
        self._deliver(exported, path, is_lasting=False)
        return True

    def _answered(self, kernel: Kernel | NativeKernel, recent: Sequence[Query]) -> list[SampledQuery]:
        """Answer a sample for `_query_check`. It stays the same for a while, and is as long as clients can wait."""
        began_s = self._clock()
        if began_s >= self._sample_until_s or not self._sample:
            self._sample, self._sample_until_s = recent, began_s + _SAMPLE_KEPT_S
        samples: list[SampledQuery] = []
        for query in self._sample:
            samples += digest_answers(kernel, [query])
            if self._clock() >= began_s + _ANSWERING_S_MAX:
                break
        self._sample = self._sample[: len(samples)]
        return samples

    def begin(
        self, kernel: Kernel | NativeKernel, source: Source, queries: Sequence[Query], amend: Amend | None
    ) -> None:
        """Begin the export for the oldest request, with the answers to these queries."""
        at, request = self.due()[0]
        if self._export_aside(at, request, kernel, source, queries, amend):
            self._wanted.pop(at, None)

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
        self._is_link = False
        if problem:
            exported = failed(exported, problem)
        elif switch.method is SwitchMethod.TRANSFER:
            version = LogVersion.read(switch.version).version
            is_lowered = isinstance(kernel, Kernel) and kernel._row_lowering(version) is not None
            parent, before = self._chain.parent(kernel.epoch, version if is_lowered else 0)
            self._is_link = parent is not None and bool(self._chained_tables(kernel, version, amend))
            if self._is_link and isinstance(kernel, Kernel):
                draft = partial(kernel._draft_export, version, known=self._lowered.known)
                exported = self._writer.write(exported, path, lambda: draft().chained(parent, before, tuple))
            else:
                known = {} if amend else self._lowered.known
                exported = self._writer.write(
                    exported, path, lambda: complete_export(source(), version, (), amend, known)
                )
        self.deliver_for_switch(exported, path)

    def write(self, place: Exported, make: Callable[[], Iterable[Piece]]) -> tuple[Exported, Path]:
        """In any thread, write an export that another part of the replica makes; see `ExportWriter.write`."""
        return self._writer.write(place, path := self.new_path(), make), path

    def new_path(self) -> Path:
        """Return the name of a file that no other export has had."""
        return next(self._paths)

    def deliver_for_switch(self, exported: Exported, path: Path) -> None:
        """Take a written export to the log or the stores, as the answer to the pending switch."""
        self._switch = Position(exported.request)
        self._deliver(exported, path, is_lasting=True)
        self._of_switch = self._deliveries[exported.request]

    def lacks_head(self, kernel: Kernel | NativeKernel) -> bool:
        """Return whether another replica has probably the head of a chain, which this one lacks."""
        is_missed = self._settings.replicas > 1 and self._chain.is_missed(kernel.epoch)
        return is_missed and bool(self._chained_tables(kernel, kernel.version, None))

    def gives_up_link(self) -> bool:
        """Return True once if the link for a switch gets too few votes: the other replicas may lack its parent."""
        delivery = self._deliveries.get(self._switch or -1)
        if self._is_link and delivery is not None and delivery.votes >= _LINK_VOTES_MAX:
            self._is_link = False
            self._chain.clear()
            return True
        return False

    def on_rehearsed(self, export: LoggedExport, active: int) -> None:
        """Take an export for a rehearsal from the log, before `finish`; `active` is the version that has made it."""
        logged, delivery = export.record, self._deliveries.get(export.record.request)
        version = None if export.request is None else export.request.version
        if logged.place is ExportPlace.STORE and version not in (active, BEFORE_SWITCH):
            self.rehearsed_for = version
        is_first = self._chain.on_exported(logged, export.at, self._clock())
        if delivery is not None and delivery.is_chained:
            if delivery.exported.hash != logged.hash:
                delivery.discard()
            elif is_first:
                self.stores.end_chains(logged)

    def forget_chain(self) -> None:
        """Export all rows next time, because the replica has another kernel."""
        self._chain.clear()
        self._lowered.clear()
        self.rehearsed_for = None

    def rest(self, now_s: float, *, is_running: bool) -> None:
        """Free what an idle exporter does not need."""
        self._chain.turn(now_s)
        self._lowered.turn(now_s, is_running=is_running)

    def on_void(self, at: Position) -> None:
        """Delete what this replica has stored for a switch that is void: nobody ever reads it."""
        if self._of_switch is not None and self._switch == at:
            self._of_switch.discard()

    def finish(self, logged: Exported) -> bool:
        """End the work for a request that the log has answered; return whether this replica has another state there."""
        delivery = self._deliveries.get(logged.request)
        self.drop(logged.request)
        if delivery is None or logged.problem or (own := delivery.exported).problem:
            return False
        return own.position == logged.position and own.digest != logged.digest

    def clear(self) -> None:
        """Drop all requests, and end the copies."""
        self._copies.kill()
        self._chain.interrupt()
        self._is_link = False
        for request in [*self._wanted, *self._running, *self._threads, *self._deliveries]:
            self.drop(request)

    def drop(self, request: int) -> None:
        self._wanted.pop(Position(request), None)
        if request in self._running:
            self._cancelled.add(request)
        if request in self._threads:
            self._threads.pop(request).cancel()
        if (delivery := self._deliveries.pop(request, None)) is not None:
            delivery.delete_file(self._snapshots.chores)

    def turn(self, now_s: float) -> None:
        """Take the results of copies, and let the deliveries work."""
        for outcome in self._copies.turn():
            self._on_outcome(outcome)
        for request in [request for request, one in self._threads.items() if one.future.done()]:
            done = self._threads.pop(request)
            self._deliver(
                done.future.result(), done.path, is_lasting=False, is_chained=True, unfiled=done.unfiled
            )
        for request, delivery in list(self._deliveries.items()):
            if delivery.is_refused or (request != self._switch and delivery.votes > _VOTES_MAX):
                self.drop(request)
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

    def _on_new_leader(self) -> None:
        for delivery in self._deliveries.values():
            delivery.on_leader()

    def close(self) -> None:
        """End the copies, and have all files deleted."""
        self.clear()
        self._executor.shutdown()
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
    ) -> bool:
        """Begin an export; return False if rows must be converted first."""
        place, is_base = self._describe(at, kernel, amend), request.purpose is ExportPurpose.BASE
        path, version = next(self._paths), request.version
        if version == BEFORE_SWITCH:
            version = LogVersion.read(kernel.epoch_version).version
        tables = {} if is_base else self._chained_tables(kernel, version, amend)
        chained: Callable[[], Encode] | None = None
        if tables and isinstance(kernel, Kernel):
            if version == kernel.acting.version and self.rehearsed_for is None and kernel._row_versions():
                # The others may continue a chain of converted rows, which a clone of these must never join.
                return True
            # No round begins at a request for the active version, so nobody compares answers.
            queries = () if request.version == kernel.acting.version else queries
            try:
                if (chained := self._link(kernel, place, version, queries, tables)) is None:
                    return False
                if kernel._drafts_quickly(version):
                    self._threads[at] = ExportInThread(self._writer, self._executor, place, path, chained())
                    return True
            except Exception as error:  # noqa: BLE001  # the state may be one that cannot be saved
                self._deliver(failed(place, reason_of(error)), path, is_lasting=False)
                return True

        lowered: Lowered = {}

        def export() -> Iterable[Piece]:
            if chained is not None:
                return chained()(tuple)
            pieces = complete_export(source(), version, queries, amend, lowered)
            return [checked(b"".join(pieces), self._snapshots.loader.kernel)] if is_base else pieces

        def write() -> Exported:
            return self._writer.write(place, path, export, is_chained=bool(tables))

        def work(outcome: CopyOutcome) -> None:
            # A copy has no log.
            outcome.result = msgspec.json.encode((write(), describe_losses(lowered))).decode()

        if not self._environment.forks:
            self._deliver(write(), path, is_lasting=is_base, is_chained=bool(tables))
            _warn(describe_losses(lowered))
        elif self._copies.run(at, work):
            self._running[at] = request, place, path, bool(tables)
        else:
            self._deliver(
                failed(place, "the process of the replica cannot be copied"), path, is_lasting=is_base
            )
        return True

    def _link(
        self, kernel: Kernel, place: Exported, version: int, queries: Sequence[Query], tables: Tables
    ) -> Callable[[], Encode] | None:
        """Note a rehearsal in the chain, and return a function that drafts it; None if rows must be converted first."""
        # Nobody continues an export for the active version. It only keeps the tables of standbys current.
        is_catch_up = version == kernel.acting.version
        form = (self.rehearsed_for or 0) if is_catch_up else version
        if form == 0 or (lower := kernel._row_lowering(form)) is None:
            form = 0
        else:
            found = self._lowered.take(lower, form, kernel.position, self._clock())
            if not is_catch_up:
                self._lowered.reserve(tables, kernel.acting.version, self._clock())
            if found is None:
                return None
            tables = found
            _warn([] if is_catch_up else describe_losses(self._lowered.known))
        parent, before = self._chain.begin(place, form, kernel.time_ns, tables)
        outlines_all = not is_catch_up and self._chain.outlines_all(
            tables, self._clock(), is_first=parent is None
        )

        def draft() -> Encode:
            made = kernel._draft_export(version, queries, known=self._lowered.known)
            made = made._replace(tables=(), running=tables) if is_catch_up and form else made
            return partial(made.chained, parent, before, outlines_all=outlines_all)

        return draft

    def _chained_tables(self, kernel: Kernel | NativeKernel, version: int, amend: Amend | None) -> Tables:
        """Return clones of the tables if an export for a version belongs to a chain; otherwise none."""
        tables = (
            kernel._chained_tables(version)
            if isinstance(kernel, Kernel) and self.stores and not amend
            else {}
        )
        return tables if is_chained(tables) else {}

    def _on_outcome(self, outcome: CopyOutcome) -> None:
        request, place, path, is_chained = self._running.pop(outcome.position)
        if place.request in self._cancelled:
            self._cancelled.remove(place.request)
            self._snapshots.chores.delete(path)
            return
        is_base = request.purpose is ExportPurpose.BASE
        if outcome.result:
            exported, losses = msgspec.json.decode(outcome.result, type=tuple[Exported, list[str]])
            _warn(losses)
            # A copy has a low priority, so its CPU time says more about a switch than the time that has passed.
            exported = msgspec.structs.replace(exported, seconds_ns=round(outcome.cpu_s * 1e9))
        else:
            exported = failed(
                place, quoted(outcome.error.strip().rpartition("\n")[2]) or "the export has failed"
            )
        self._deliver(exported, path, is_lasting=is_base, is_chained=is_chained)

    def _deliver(
        self,
        exported: Exported,
        path: Path,
        *,
        is_lasting: bool,
        is_chained: bool = False,
        unfiled: Iterable[Piece] | None = None,
    ) -> None:
        facts: dict[str, object] = {"request": exported.request, "position": exported.position}
        if exported.problem:
            _LOG.error("the state cannot be exported", extra={"facts": facts | {"why": exported.problem}})
        else:
            _LOG.info("state exported", extra={"facts": facts | {"bytes": exported.size}})
        if (replaced := self._deliveries.pop(exported.request, None)) is not None:
            replaced.delete_file(self._snapshots.chores)
        if len(self._deliveries) >= _KEPT_MAX:
            self.drop(min(self._deliveries))
        self._deliveries[exported.request] = ExportDelivery(
            self._leader,
            self._settings,
            exported,
            path,
            stores=self.stores,
            is_lasting=is_lasting,
            is_chained=is_chained,
            unfiled=unfiled,
            environment=self._environment,
        )


def _warn(losses: Sequence[str]) -> None:
    for one in losses:
        _LOG.warning("%s", one)
