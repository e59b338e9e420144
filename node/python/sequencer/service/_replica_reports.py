"""Tells the leader what a replica is, has found and has saved, outside the log. Verdicts on switches use this."""

import math
from typing import TYPE_CHECKING, Final

import msgspec

from sequencer import _native
from sequencer._records._switch_records import REPORT_BYTES_MAX, SwitchMethod
from sequencer.canary import CanaryReport
from sequencer.canary._report import shortened
from sequencer.service._halt_report import HaltReport
from sequencer.service._mode import DIFFERING, Mode
from sequencer.service._native_kernel import can_transfer
from sequencer.service._readiness import ReadyState
from sequencer.service.machine_loader import handled_messages, native_of
from sequencer.state_machine import Kernel
from sequencer.state_machine.onlooker import failed_messages, newest_failure, table_bytes
from sequencer.verdict import HandledSchema, ReplicaReport

if TYPE_CHECKING:
    from sequencer.service._host import Host

_EVERY_S: Final = 1.0
_P99_EVERY_S: Final = 10.0
"""Sorting the samples delays the replica by a millisecond."""
_TEXT_MAX: Final = 2000


class ReplicaReports:
    """Reports of one replica: one per second, and one at once after news.

    Args:
        recomputes: Whether the replica compares a state that it has computed from the start of the log.
    """

    def __init__(self, native: _native.Client, host: Host, halts: HaltReport, *, recomputes: bool) -> None:
        self._native = native
        self._host = host
        self._halts = halts
        self._recomputes = recomputes
        self._due_s = -math.inf
        self._news: object = None
        self._p99: tuple[float, float | None] = (0.0, None)
        self._canary: CanaryReport | None = None

    def turn(self, mode: Mode, now_s: float, *, offered: int) -> None:
        """Send a report if one is due; the replica has made an offer for this version."""
        host = self._host
        canary = None if host.canary is None else host.canary.report
        news = (
            mode,
            host.kernel.epoch,
            offered,
            host.kernel.stopped,
            self._halts.halt,
            host.snapshots.saved,
            host.snapshots.failed_at,
            host.contract.found,
            host.is_on_trial,
            self._is_ready,
            host.exporter.is_converting,
            host.exporter.rehearsed_for,
            host.invariants.violated,
            host.outvotes,
            host.repairs.finished,
        )
        if now_s < self._due_s and news == self._news and canary is self._canary:
            return
        self._due_s, self._news, self._canary = now_s + _EVERY_S, news, canary
        host.key_watch.turn(host.kernel, host.environment.clock.time())
        report = self._make(mode, canary, now_s)
        data = msgspec.json.encode(report)
        if len(data) > REPORT_BYTES_MAX and canary is not None:
            data = msgspec.json.encode(
                msgspec.structs.replace(report, canary=shortened(canary, REPORT_BYTES_MAX // 2))
            )
        if len(data) > REPORT_BYTES_MAX:
            # Without its findings, a canary passes no verdict.
            problem = f"the report of its canary has {len(data)} bytes, more than the leader takes"
            data = msgspec.json.encode(
                msgspec.structs.replace(report, canary=None, repair=None, problem=problem)
            )
        self._native.report(data, is_standby=host.is_standby or host.is_on_trial)

    def _make(self, mode: Mode, canary: CanaryReport | None, now_s: float) -> ReplicaReport:
        host, halt = self._host, self._host.halt
        return ReplicaReport(
            version=host.settings.version,
            replica=host.settings.replica,
            replicas=host.settings.replicas,
            mode=mode.name.lower(),
            epoch=host.epoch,
            position=host.position,
            lag_bytes=host.lag_bytes,
            time_s=host.environment.clock.time(),
            methods=self._methods(mode, canary),
            code=host.identity.code,
            environment=host.identity.environment,
            previous=tuple(sorted(host.snapshots.previous)),
            schemas=tuple(
                HandledSchema(id=schema_id, name=name, version=version)
                for schema_id, (name, version) in sorted(handled_messages(host.answering_machines).items())
            ),
            halted_at=None if halt is None else halt.position,
            snapshot_at=next(iter(host.snapshots.directory.positions()), 0) if host.is_standby else 0,
            halted_timer=host.kernel.skipping.timer,
            unhandled=host.bad_inputs.unhandled,
            dropped=host.bad_inputs.dropped,
            problem=(host.problem if halt is None else str(halt))[:_TEXT_MAX]
            .encode(errors="replace")
            .decode(),
            p99_us=self._p99_us(now_s),
            canary=canary,
            saved_at=host.snapshots.saved,
            unsaved_at=host.snapshots.failed_at,
            save_failure=host.snapshots.failures.why[:_TEXT_MAX],
            contracts=host.contract.found,
            declaration=host.declaration,
            waits_for=host.obstacle,
            build=f"{host.snapshots.build.own:016x}",
            is_ready=self._is_ready,
            table_bytes=table_bytes(host.kernel) if isinstance(host.kernel, Kernel) else 0,
            chain_at=host.exporter.chain_at,
            is_converting=host.exporter.is_converting,
            row_versions=host.exporter.row_versions(host.kernel),
            rehearsed_for=host.exporter.rehearsed_for,
            tables_at=host.tables.position,
            halt=self._halts.halt,
            violated=host.invariants.violated,
            has_unchecked_invariants=host.invariants.is_failing,
            outvotes=host.outvotes,
            failures=sum(failed_messages(host.kernel).values()),
            failed_at=newest_failure(host.kernel),
            key_use=host.key_watch.fullest,
            knows_repairs=True,
            repair=host.repairs.report,
        )

    @property
    def _is_ready(self) -> bool:
        canary = self._host.canary
        return self._host.ready_state is ReadyState.READY and (canary is None or canary.is_working)

    def _p99_us(self, now_s: float) -> float | None:
        """Return the processing time of the active version, which a standby compares with its own."""
        if not self._host.kernel.is_in_charge:
            return None
        measured_s, p99_s = self._p99
        if p99_s is None or now_s - measured_s >= _P99_EVERY_S:
            measured_s, p99_s = self._p99 = now_s, self._host.timing.p99_s
        return None if p99_s is None else round(p99_s * 1e6, 1)

    def _methods(self, mode: Mode, canary: CanaryReport | None) -> tuple[SwitchMethod, ...]:
        host, kernel = self._host, self._host.kernel
        native = native_of(host.answering_machines)
        if (mode in DIFFERING and not host.is_disputed) or (native is not None and not can_transfer(native)):
            return ()
        if host.is_standby or host.is_disputed:
            return (SwitchMethod.TRANSFER,)
        is_intact = isinstance(kernel, Kernel) and host.halt is None
        if kernel.is_in_charge:
            return (SwitchMethod.TRANSFER, SwitchMethod.IN_PROCESS) if is_intact else (SwitchMethod.TRANSFER,)
        if isinstance(kernel, Kernel) and kernel.is_observer:
            # Invariant: the old code converts nothing in this process before it has reproduced a digest of the log.
            is_current = canary is not None and canary.epoch == kernel.epoch
            is_proven = (
                is_intact and is_current and canary and not canary.awaits_digest and not canary.control
            )
            methods = (SwitchMethod.TRANSFER, SwitchMethod.FRAME_CONTINUED)
            return (*methods, SwitchMethod.IN_PROCESS) if is_proven else methods
        return (SwitchMethod.FRAME_RECOMPUTED,) if self._recomputes else ()
