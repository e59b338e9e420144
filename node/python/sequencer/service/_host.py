"""Runs one replica: the loop between the log and the kernel.

Each turn has three steps:
1. The native client sends queued data, waits for an event, and receives data.
2. One native call decodes the frames, and the kernel applies them. While an active replica gets nothing but ordinary
   frames, native code also sends the outputs and receives more: see `_steady_runs`.
3. New outputs go to the client (`_outflow`), and queries are answered. Progress, reports, registrations and snapshots
   follow when they are due. An active replica, or one that waits for a switch, looks at these `_duties` in few turns.

All of this runs in one thread. What the replica may send follows from its mode: see `_mode`. `_follower` takes the
frames to the kernel, and `_switches` acts on the typed records between them. Outputs, digests and answers wait until
a node has confirmed that the state comes from the cluster's log: see `sequencer.client.continuity`.
"""

import logging
import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from sequencer import _native
from sequencer._records._log_piece import LogPiece
from sequencer._records._rules import Rules
from sequencer._records._switch_records import read_records
from sequencer.backup import ArchivedLog, LogArchive
from sequencer.backup._store_race import silent_last
from sequencer.canary import Expectation, OutsideGate
from sequencer.environment import SYSTEM, Environment
from sequencer.hosting.exports import LoggedExport
from sequencer.hosting.uploads import Uploads
from sequencer.service._bad_input_log import BadInputLog
from sequencer.service._build_record import BuildRecord
from sequencer.service._code_acceptance import CodeAcceptance
from sequencer.service._declaration import Declaration
from sequencer.service._duties import Duties
from sequencer.service._follower import Follower, Listener
from sequencer.service._handler_watch import HandlerWatch
from sequencer.service._identity import Identity
from sequencer.service._invariant_watch import InvariantWatch
from sequencer.service._key_watch import KeyWatch
from sequencer.service._leader._fence import watch_fence
from sequencer.service._leader._history_request import HistoryRequest
from sequencer.service._leader._leader import Leader
from sequencer.service._leader._leader_requests import LeaderRequests
from sequencer.service._leader._record_sender import RecordSender
from sequencer.service._log_reader import LogReader
from sequencer.service._mode import Mode, Stage
from sequencer.service._outflow import Outflow
from sequencer.service._output_sender import OutputSender
from sequencer.service._processing_times import ProcessingTimes
from sequencer.service._queries import QueryQueue
from sequencer.service._repair._repairs import Repairs
from sequencer.service._replica_view import ReplicaView
from sequencer.service._rest import Rest
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._settings import ServiceSettings, connect_replica
from sequencer.service._starting_point import StartingPoint
from sequencer.service._steady_runs import SteadyRuns
from sequencer.service._switching._exporter import Exporter
from sequencer.service._switching._held_tables import HeldTables
from sequencer.service._switching._switches import Switches
from sequencer.service._trial._canary import ReplicaCanary
from sequencer.service._unreadable_past import UnreadablePast
from sequencer.service.machine_loader import Machines, handled_schemas, python_machines
from sequencer.types import Position, Term

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent

_LOG = logging.getLogger(__name__)
WAIT_S_MAX = 0.1
"""Maximum wait in one turn, unless the replica rests; a signal may be noticed this late."""
_CANARY_WAIT_S = 0.01
"""Maximum wait while a worker of the canary is about to answer."""
_STANDBY_SLEEP_S = 0.008
"""Sleep of a standby between two turns. Waking for each commit would cost it and its workers as much as the work."""
_DUTIES_EVERY_S = 0.01
"""Time after a look at the duties in which turns with ordinary frames omit it. It costs more than such a turn."""


class Host(ReplicaView):
    """One replica of a service.

    Args:
        settings: Validated settings of this replica.
        machines: Classes of the state machines, in the order in which they handle each input.
        keeper: Its snapshots.
        uploads: Takes snapshots to object stores, instead of the uploads to the stores in the settings.
        archived: Log in object stores; by default in those of the settings.
        clock: Monotonic clock in seconds, instead of that of the environment.
        connect: Creates the client for the connections to the nodes, instead of the environment's transport.
        environment: Clock, transport and executor; the same as for the snapshots.
        standby, recomputes, expectations, outside: As for `run_service`.

    Attributes:
        identity: Digests of the replica's code and environment.
        reads: Newest schema version that the state machines can read, by schema id.
        contract: Whether its code could become active beside the other programs.
        snapshots: Snapshots on disk and in object stores.
        requests: Requests to the leader.
        reader: Source of the log.
        records: Typed records on their way to the leader.
        fence: Reports to a fenced cluster what the stores say.
        exporter: Exports of its state.
        repairs: Its part in repairs.
        switches: Its part in switches of versions.
        watch: Stops the replica if a handler does not return.
        invariants: Checks of its state.
        timing: Processing times of messages.
        sending: Queue of outputs.
        bad_inputs: Inputs that reached no handler.
        runs: Native runs, and running ahead.
        rest: Tells the nodes which timers and messages must wake the idle replica.
        queries: Queue of queries.
        term: Term of the leader that accepts outputs; 0 while there is none.
        canary: Comparison with the active version; None if the replica has been neither a canary nor a standby.
        metrics_port: Port of its metrics and reports, which the leader shows to commands; 0 for none. Set it before
            the first turn.
    """

    def __init__(
        self,
        settings: ServiceSettings,
        machines: Machines,
        keeper: ReplicaSnapshots,
        *,
        uploads: Uploads | None = None,
        archived: ArchivedLog | None = None,
        clock: Callable[[], float] | None = None,
        connect: Callable[[ServiceSettings], _native.Client] | None = None,
        environment: Environment = SYSTEM,
        standby: bool = False,
        recomputes: bool = False,
        expectations: Sequence[Expectation] = (),
        outside: Sequence[OutsideGate] = (),
    ) -> None:
        self.settings = settings
        self.environment = environment
        self._machines = machines
        self._clock = clock or environment.clock.monotonic
        self.identity = Identity.of(machines, expectations)
        self.snapshots = keeper
        if uploads is not None:
            keeper.store_with(uploads)
        native = self._native = connect(settings) if connect else connect_replica(settings, environment)
        self.reads = handled_schemas(machines)
        leader = self._leader = Leader(native)
        self.records = RecordSender(leader, settings)
        self.fence = watch_fence(leader, settings, keeper.stores, environment)
        self._declaration = Declaration(leader, settings, machines, keeper.previous)
        self.contract = self._declaration.contract
        archived = archived or ArchivedLog(
            [LogArchive(one, cluster=settings.cluster) for one in keeper.stores], silent_last
        )
        history = HistoryRequest(leader, settings, archived)
        self.requests = LeaderRequests(
            leader, settings, history=history, handled=self.reads, schemas=keeper.schemas
        )
        read_at = environment.transport.nearest(settings.read_at, settings.addresses)
        self.reader = LogReader(native, settings, self.requests, archived, read_at=read_at)
        self.timing = ProcessingTimes(environment.clock.monotonic)
        self._follower = Follower(
            native,
            settings,
            StartingPoint(settings.version, keeper.previous, is_canary=standby, recomputes=recomputes),
            snapshots=keeper,
            reader=self.reader,
            requests=self.requests,
            timing=self.timing,
            listener=Listener(self._on_kernel, self._on_applied, self._on_passed, self._on_awaited),
        )
        build = BuildRecord(leader, settings, self._declaration)
        self._acceptance = CodeAcceptance(
            settings, self._follower, keeper, self.requests, build, self._declaration
        )
        self._past = UnreadablePast(self._follower, keeper, self.contract, self.records)
        self.gauged = self.kernel, self.kernel.gauge()
        self.sending = OutputSender(native, self.kernel, resend_s=settings.resend_s)
        self.runs = SteadyRuns(
            native,
            self._follower,
            self.reader,
            self.timing,
            idle=settings.idle,
            clock=environment.clock.monotonic,
        )
        self.rest = Rest(native, settings.service, self.reads, self._clock)
        self.queries = QueryQueue(native, self.kernel, clock=environment.clock.monotonic)
        self.watch = HandlerWatch(self, self._follower, self.queries, environment)
        self.invariants = InvariantWatch(leader, settings, self._follower, environment)
        self.key_watch = KeyWatch()
        self.exporter = Exporter(leader, settings, keeper, environment)
        self.tables = HeldTables(python_machines(machines), environment)
        self.repairs = Repairs(
            settings, machines, keeper, records=self.records, exporter=self.exporter, environment=environment
        )
        self.switches = Switches(
            settings,
            self._follower,
            snapshots=keeper,
            reader=self.reader,
            records=self.records,
            exporter=self.exporter,
            tables=self.tables,
            repairs=self.repairs,
            environment=environment,
            code=self.identity.code,
            queries=self.queries.sample,
            on_export=self._on_export,
        )
        self.bad_inputs = BadInputLog(keeper.directory.path, keeper.failures, environment.clock)
        self._outflow = Outflow(
            native,
            self._follower,
            self.sending,
            reader=self.reader,
            requests=self.requests,
            snapshots=keeper,
            switches=self.switches,
            clock=self._clock,
        )
        self._duties = Duties(
            native,
            self,
            self._follower,
            self._outflow,
            declaration=self._declaration,
            build=build,
            acceptance=self._acceptance,
            past=self._past,
            now_s=self._clock(),
            recomputes=recomputes,
        )
        self.term = Term(0)
        self.metrics_port = 0
        self._duties_due_s = -math.inf
        self._canary_reads_always = recomputes or bool(keeper.previous)
        self._new_canary = partial(
            ReplicaCanary,
            self,
            machines,
            keeper.previous,
            expectations,
            outside,
            recomputes=recomputes,
            standby=standby,
        )
        self.canary: ReplicaCanary | None = (
            self._new_canary() if standby or self._canary_reads_always else None
        )

    def run(self, is_stopping: Callable[[], bool]) -> None:
        """Run until asked to stop, and then take a snapshot.

        Raises:
            DivergenceError: This replica differs from the log, or it is unknown which replica is correct.
            RejectedError: The cluster refuses the service, one of its schemas, or an output permanently.
            SubscriptionEndedError: The log no longer contains frames that this replica needs.
            MisuseError: The code does not reproduce the state in a snapshot.
            NotAuthorizedError: The nodes reject the credentials, or hide a part of the log.
        """
        self.begin()
        while not is_stopping():
            self.turn()
        # The last snapshot may take seconds, in which queries must go to the other replicas.
        self._native.close_queries()
        self._native.poll(0.0)
        if self.kernel.stopped is None:
            _LOG.info("saving the state before the stop")
            self.save()
        if self.canary is not None:
            self.canary.write(self._clock())
        _LOG.info("stopped", extra={"facts": {"position": self.position}})

    def begin(self) -> None:
        """Open the stream for outputs, and ask the leader where to begin; `turn` does the rest."""
        settings = self.settings
        # fault: unhandled-input-is-dropped-silently
        if self.kernel.newest_rules < Rules.EXACT:
            self._native.announce(self.kernel.newest_rules.cluster_version)
        self._native.open_outputs(
            settings.service, replica=settings.replica, window_bytes=settings.window_bytes
        )
        self._follower.way.begin(self._clock())

    def turn(self) -> None:
        """Run one turn; it waits for an event, but at most `WAIT_S_MAX`."""
        reader, kernel, outputs = self.reader, self.kernel, self._outflow.sent
        is_ahead, sent = self.runs.is_ahead, None
        wait_s, may_run = (WAIT_S_MAX, True) if is_ahead else (self._wait_s(), self._may_run_natively)
        if wait_s > _STANDBY_SLEEP_S and self._may_sleep:
            self.environment.clock.sleep(_STANDBY_SLEEP_S)
        if not is_ahead:
            self.rest.turn(kernel, self.runs.parts, is_idle=may_run)
        events = self._native.poll(wait_s, idle=self.settings.idle)
        if is_ahead or (events and may_run):
            limit_s = wait_s if wait_s < WAIT_S_MAX else max(wait_s, self.rest.run_s)
            events, sent = self.runs.run(events, limit_s, self.rest)
        if self.runs.is_ahead:
            return
        if sent is not None:
            self._outflow.sent += sent
            self._outflow.send_now()
        reader.unread.begin_turn()
        for event in reader.subscription.check(events):
            if event[0] not in ("frames", "uncommitted"):
                self._duties_due_s = -math.inf
            self._on_event(event)
            self._read_slices()
        if reader.reads_store and not reader.unread and (upto := reader.read_stored()) is not None:
            self._follower.pass_over(upto)
        self._read_slices()
        now_s = self._clock()
        may_omit = bool(events) and now_s < self._duties_due_s
        if may_omit and self._is_steady:
            self.queries.turn(now_s, Mode.RUNNING)
        elif may_omit and self.switches.is_pending:
            self.switches.turn(now_s, self.mode, is_current=False)
        elif self.kernel is not kernel and self._outflow.sent > outputs:
            # Only a poll sends the first outputs behind a switch, so the duties follow it.
            return
        else:
            self._duties_due_s = now_s + _DUTIES_EVERY_S
            self._duties.turn(now_s)

    @property
    def _may_sleep(self) -> bool:
        """Whether no client waits for this replica. Only a real host has a CPU time that belongs to its clock."""
        is_standing_by = self._follower.stage is Stage.STANDING_BY and not self.switches.is_pending
        return (
            (is_standing_by or self.switches.has_handed_over)
            and self.reader.has_read_all
            and self.environment.forks
        )

    @property
    def _is_steady(self) -> bool:
        """Whether the replica answers at the end of the log, as before, so that no client waits for its duties."""
        follower = self._follower
        kernel = follower.kernel
        is_as_before = kernel.is_in_charge and kernel.epoch == self._duties.reports.ready_epoch
        return is_as_before and self.reader.has_read_all and follower.mode is Mode.RUNNING

    @property
    def has_runs(self) -> bool:
        """Whether nothing but the kernel needs ordinary frames."""
        kernel = self.kernel
        is_watched = (
            self._canary_reads_always
            or self.switches.is_pending
            or self.repairs.is_running
            or kernel.reported
            or self._declaration.other
        )
        return self._is_steady and not is_watched and kernel.awaited is None and not self.reader.unread

    @property
    def _may_run_natively(self) -> bool:
        """Whether a run may begin now: no query waits, and new outputs may leave at once."""
        return self.has_runs and self.sending.is_idle_for(self.kernel) and not self.queries

    def save(self) -> None:
        """Take the last snapshot, before the replica stops; none of a state that may be uncommitted."""
        if not self.runs.is_ahead:
            self.snapshots.save()

    def close(self) -> None:
        """End the copies of the process that export or rehearse."""
        self.repairs.close()
        self.exporter.close()
        self.watch.close()
        self.invariants.close()
        if self.canary is not None:
            self.canary.close()

    def read_again(self, position: Position) -> bool:
        """Read the log again from a position, for the canary; return False if the replica cannot do that now."""
        is_idle = self._follower.stage is Stage.STANDING_BY or self.kernel.stopped is not None
        if (
            not is_idle
            or self.kernel.is_in_charge
            or self.switches.is_pending
            or position > self.reader.position
        ):
            return False
        self.reader.subscribe(position)
        return True

    # Received events.

    def _on_event(self, event: NativeEvent) -> None:
        match event:
            case ("frames", at, term, commit, frames):
                self.reader.unread.add(LogPiece(at, term, frames, Position(at + len(frames))), commit)
            case ("outputs_wanted", term):
                self.term = term
                self.sending.on_wanted(self._clock())
                self._leader.on_change()
                _LOG.info("a leader accepts outputs", extra={"facts": {"term": term}})
            case ("outputs_refused", k, why):
                self._outflow.on_refused(k, why, declare=self._duties.declare)
            case ("query_wanted", query_id, at_least, timeout_ms, schema_id, version, payload):
                query = (schema_id, version, payload)
                self.queries.on_wanted(query_id, at_least, timeout_ms, query, self._clock())
            case ("answer", tag, answer):
                self._leader.on_answer(tag, answer, self._clock())
            case ("answer_lost", tag):
                self._leader.on_answer(tag, None, self._clock())
            case ("connected", purpose, _, _):
                self.reader.has_node |= purpose == "reader"
                self._follower.limits.impose(self.kernel)
            case ("disconnected", purpose, _, _, _):
                if purpose == "leader":
                    self.term = Term(0)
                else:
                    self.reader.has_node = False
            case ("subscription_ended", reason, position):
                self.reader.unread.add_end(self.reader.subscription.error(reason, position))
            case _:
                pass

    def _read_slices(self) -> None:
        """Process the log that has arrived, until the turn is over."""
        unread, clock = self.reader.unread, self.environment.clock.monotonic
        while unread and unread.is_due(began_s := clock()):
            part, commit = unread.take()
            if isinstance(part, LogPiece):
                self._on_frames(part.at, commit, part.frames)
                unread.note(len(part.frames), clock() - began_s)
            else:
                self._follower.way.on_ended(part)

    def _on_frames(self, at: Position, commit: Position, frames: bytes) -> None:
        self.reader.advance(at, commit, len(frames))
        if not frames:
            return
        self._declaration.check(frames, at, self._follower.start.found, self._clock())
        if self.snapshots.code.is_new:
            self._acceptance.read(frames, at)
        if records := read_records(frames, at, service=self.settings.service):
            self._follower.violations.read(records)
            self.rest.end()
            self._duties_due_s = -math.inf
        if records or self.switches.is_pending:
            self.switches.read(frames, at, records)
        else:
            self._follower.read(frames, at)
        self._outflow.send_now()

    # News from the follower and from switches.

    def _on_kernel(self) -> None:
        self.rest.end()
        self._native.name_skips(0)
        if self.kernel is not self.gauged[0]:
            self.gauged = self.kernel, self.kernel.gauge()
        self._duties.canary_due_s = self._duties_due_s = -math.inf
        if self.kernel.is_in_charge and not self._canary_reads_always:
            # The canary's next turn ends its workers, which takes CPU time from the first answers.
            self._duties.canary_due_s = self._clock() + _DUTIES_EVERY_S
        self.switches.on_kernel()
        self._outflow.choose()
        self.queries.replace(self.kernel)
        if self.canary is not None:
            self.canary.restart()
        elif self._follower.stage is Stage.STANDING_BY:
            self.canary = self._new_canary()

    def _on_applied(self, frames: bytes, at: Position, has_inputs: bool) -> None:  # a callback
        self.queries.applied(self.kernel.newest_frame)
        if self.snapshots.code.is_new:
            self._acceptance.on_applied()
        if has_inputs:
            self._duties.reports.on_input(self._clock())
        if self.snapshots.unreported:
            self._outflow.report_progress()
        if self.canary is not None and (self._canary_reads_always or not self.kernel.is_in_charge):
            self.canary.read(frames, at)

    def _on_passed(self, frames: bytes, at: Position) -> None:
        if self.canary is not None:
            self.canary.read(frames, at)

    def _on_awaited(self) -> None:
        self._outflow.send_now()
        self._native.flush()

    def _on_export(self, export: LoggedExport) -> None:
        if self.canary is not None:
            self.canary.on_export(export)

    def _wait_s(self) -> float:
        mode, now_s = self.mode, self._clock()
        # fault: replica-waits-before-each-part
        if (
            self.reader.unread
            or self.reader.reads_store
            or (self.reader.is_confirmed and self.queries.is_due(mode))
        ):
            return 0.0
        if self._duties_due_s == -math.inf:
            # The last turn has left its duties to this one.
            return 0.0
        wait_s = min(self._follower.way.due_s, self.switches.due_s, self.records.due_s) - now_s
        if self._outflow.may_send(mode) and (due_s := self.sending.due_s(now_s)) is not None:
            wait_s = min(wait_s, due_s)
        is_canary_busy = self.canary is not None and not self.kernel.is_in_charge and self.canary.is_busy
        return max(0.0, min(wait_s, _CANARY_WAIT_S if is_canary_busy else WAIT_S_MAX))
