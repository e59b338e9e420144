"""The duties of a replica beside its frames: checks of its code, reports, readiness, and the turns of its other parts.

Their order matters: each one acts on the mode that the earlier ones have left. `_host` decides when they are due.
"""

import math
from typing import TYPE_CHECKING, Final

from sequencer import _native
from sequencer.service._build_record import BuildRecord
from sequencer.service._code_acceptance import CodeAcceptance
from sequencer.service._declaration import Declaration
from sequencer.service._follower import Follower
from sequencer.service._mode import DIFFERING, Mode
from sequencer.service._outflow import Outflow
from sequencer.service._readiness import LAG_BYTES_MAX, Observation, Readiness
from sequencer.service._recovery import Recovery
from sequencer.service._replica_reports import ReplicaReports
from sequencer.service._status_reports import StatusReports
from sequencer.service._switching._epoch_takeover import Restart
from sequencer.service._unreadable_past import UnreadablePast
from sequencer.state_machine import Kernel

if TYPE_CHECKING:
    from sequencer.service._host import Host

_ANSWERING_CANARY_S: Final = 0.1
"""Time between two turns of a canary whose version answers."""


class Duties:
    """Duties of one replica. Times are in seconds of a monotonic clock.

    Attributes:
        readiness: Whether the replica is ready.
        reports: Its offer, its digests, and the announcement that it is ready.
        canary_due_s: Time of the canary's next turn.
    """

    def __init__(
        self,
        native: _native.Client,
        host: Host,
        follower: Follower,
        outflow: Outflow,
        *,
        declaration: Declaration,
        build: BuildRecord,
        acceptance: CodeAcceptance,
        past: UnreadablePast,
        now_s: float,
        recomputes: bool,
    ) -> None:
        self._host = host
        self._follower = follower
        self._outflow = outflow
        self._declaration = declaration
        self._build = build
        self._acceptance = acceptance
        self._past = past
        settings, snapshots, requests = host.settings, host.snapshots, host.requests
        self._recovery = Recovery(
            settings, follower, snapshots=snapshots, reader=host.reader, requests=requests
        )
        self._replica_reports = ReplicaReports(native, host, follower.stops.halts, recomputes=recomputes)
        self.readiness = Readiness(now_s)
        self.reports = StatusReports(
            native, settings, requests, now_s, snapshots.previous, snapshots.unreported.append
        )
        self.canary_due_s = -math.inf

    def turn(self, now_s: float) -> None:
        """Do all that is due."""
        host = self._host
        follower, reader = self._follower, host.reader
        follower.way.turn(now_s, is_current=reader.has_read_all and host.term > 0)
        self._past.turn(now_s, reader.commit)
        self._recovery.turn(now_s)
        host.watch.turn(now_s)
        mode = host.mode
        self.declare(now_s)
        self._outflow.send(mode, now_s)
        is_permitted = self._check_contract(now_s)
        if follower.stage.has_state and reader.is_confirmed:
            answers_already = host.kernel.is_registered and mode is not Mode.CHECKING
            self.reports.turn(
                host.kernel,
                mode,
                follower.stage,
                now_s,
                has_read_all=reader.has_read_all and (is_permitted or answers_already),
                may_stay=self._recovery.may_stay or self._past.is_waiting,
                may_digest=host.snapshots.may_digest,
            )
        elif reader.has_read_all and mode is not Mode.WAITING:
            self.reports.stand_by(host.epoch, host.position)
        if host.snapshots.code.is_new and reader.has_read_all and not self._past.is_waiting:
            self._acceptance.turn(
                mode, now_s, has_caught_up=self._has_caught_up, is_permitted=is_permitted, term=host.term
            )
            mode = host.mode
        self.readiness.turn(self._observe(mode), now_s)
        is_current = reader.has_read_all and host.term > 0
        host.switches.turn(now_s, mode, is_current=is_current)
        host.bad_inputs.turn(host.kernel, now_s)
        if host.canary is not None and now_s >= self.canary_due_s:
            host.canary.turn(now_s)
            # A promoted canary takes this turn rarely, so that it is as fast as any other replica.
            self.canary_due_s = now_s + _ANSWERING_CANARY_S if host.kernel.is_in_charge else -math.inf
        # Whoever reads `ready:` may send a message at once, and expects a canary to compare it, or an answer.
        if not host.snapshots.code.is_new and (host.canary is None or not host.canary.awaits_round):
            self.reports.announce()
        is_answering = mode is Mode.RUNNING and host.kernel.is_in_charge and reader.is_confirmed
        is_ready = self.reports.ready_epoch == host.kernel.epoch and not host.snapshots.is_copying
        host.invariants.turn(now_s, may_check=is_answering and is_ready)
        host.records.turn(now_s)
        host.fence.turn()
        self._report(mode, now_s)
        if reader.is_confirmed:
            host.queries.turn(now_s, mode)
        host.snapshots.turn(reported_at=host.requests.reported_at, is_ready=self.reports.ready_epoch > 0)
        if host.snapshots.unreported:
            self._outflow.report_progress()
        if (
            is_current
            and mode is Mode.RUNNING
            and host.kernel.is_in_charge
            and host.snapshots.markers.is_wanted(host.kernel, now_s)
        ):
            host.requests.request_marker()

    def declare(self, now_s: float) -> None:
        """Let the log name the build and the messages of the code that answers."""
        host = self._host
        kernel = host.kernel
        is_running = host.reader.has_read_all and host.mode is Mode.RUNNING and host.term > 0
        if is_running and kernel.is_registered and kernel.is_in_charge and kernel.awaited is None:
            if self._declaration.is_orphaned(now_s):
                self._build.renew()
            self._build.turn(kernel.epoch, host.snapshots.running_build, self._follower.extent, now_s)
            if isinstance(kernel, Kernel):
                self._declaration.turn(kernel, now_s)

    def _check_contract(self, now_s: float) -> bool:
        """Return False while the code of the active version must wait for other programs, if it is new or changed."""
        host = self._host
        kernel = host.kernel
        is_active = isinstance(kernel, Kernel) and kernel.is_registered and kernel.is_in_charge
        active = kernel.acting.version if isinstance(kernel, Kernel) and is_active else None
        is_new = host.snapshots.code.is_new
        if host.reader.has_read_all and host.term > 0:
            host.contract.turn(now_s, active=active, is_new=is_new)
        if not kernel.is_registered:
            host.snapshots.is_refused = not host.contract.permits_first(host.settings.version)
            return not host.snapshots.is_refused
        if active is None or not is_new:
            return True
        if self._declaration.meet_catalogue(active):
            self._follower.restart(Restart(self._follower.extent.start))
            return False
        return host.contract.permits(active)

    def _report(self, mode: Mode, now_s: float) -> None:
        """Keep the offer, the report of a stop, and the report for verdicts up to date."""
        host = self._host
        kernel, has_read_all = host.kernel, host.reader.has_read_all
        # Code that waits for another program shows itself in the status.
        is_settled = has_read_all and (
            mode is not Mode.CHECKING or bool(host.contract.trouble or host.obstacle)
        )
        returned = self._follower.start.returned
        self.reports.offer(kernel, returned, is_settled=is_settled, metrics_port=host.metrics_port)
        if kernel.stopped is not None and has_read_all and not self._past.is_waiting:
            self._follower.stops.report(kernel, kernel.stopped)
        if (offered := self.reports.offered) is not None:
            self._recovery.report()
            self._replica_reports.turn(mode, now_s, offered=offered)
            if has_runs := host.has_runs:
                host.rest.report_timer(kernel, now_s)
            # A runner must be able to restart. Without a hold, a trim may take the log behind its newest snapshot.
            host.runs.notify(host.reads, now_s, is_steady=has_runs and host.settings.hold_bytes > 0)

    @property
    def _has_caught_up(self) -> bool:
        host = self._host
        is_compared = not host.snapshots.awaits_digest(self.reports.ready_at)
        return self.reports.ready_epoch > 0 and is_compared and host.lag_bytes <= LAG_BYTES_MAX

    def _observe(self, mode: Mode) -> Observation:
        host = self._host
        return Observation(
            has_begun=self.reports.ready_epoch > 0 and not host.snapshots.code.is_new,
            lag_bytes=host.lag_bytes,
            is_stopped=self._follower.halt is not None,
            differs=mode in DIFFERING,
            is_connected=host.term > 0 and host.reader.is_connected,
            lacks_state=mode is Mode.WAITING,
        )
