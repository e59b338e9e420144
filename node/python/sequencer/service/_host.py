"""Runs one replica: the loop between the log and the kernel.

Each turn has three steps:
1. The native client sends queued data, waits for an event, and receives data.
2. One native call decodes the frames, and the kernel applies them.
3. New outputs go to the client. Progress, reports, registrations, answers to queries and snapshots follow when they are
   due.

All of this runs in one thread. What the replica may send follows from its mode: see `_mode`. A poison message does not
end the process: see `_stops`.
"""

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

from sequencer import _native
from sequencer.backup import ArchivedLog, LogArchive
from sequencer.client.refusals import ConnectionErrors
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import SubscriptionEndedError
from sequencer.hosting.uploads import Uploads
from sequencer.service._bad_input_log import BadInputLog
from sequencer.service._canary import Canary
from sequencer.service._epoch_takeover import EpochTakeover, Restart
from sequencer.service._leader_requests import LeaderRequests
from sequencer.service._log_reader import LogReader
from sequencer.service._markers import cut_frames
from sequencer.service._missing_log import ended_error
from sequencer.service._mode import DIFFERING, Mode, mode_of
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._output_sender import OutputSender, facts_of
from sequencer.service._processing_times import ProcessingTimes
from sequencer.service._queries import QueryQueue
from sequencer.service._readiness import Observation, Readiness, ReadyState
from sequencer.service._settings import ServiceSettings
from sequencer.service._snapshots import ReplicaSnapshots
from sequencer.service._status_reports import StatusReports
from sequencer.service._stops import StopResolver
from sequencer.service.machine_loader import Machines, handled_schemas
from sequencer.state_machine import Kernel, StoppedError
from sequencer.types import Position, Term

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent
    from sequencer._native import _Why as Why

_LOG = logging.getLogger(__name__)
WAIT_S_MAX = 0.1
"""Maximum wait in one turn; a signal may be noticed this late."""


class Host:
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

    Attributes:
        kernel: Kernel that runs the state machines.
        reads: Newest schema version that they can read, by schema id.
        snapshots: Snapshots on disk and in object stores.
        requests: Requests to the leader.
        reader: Source of the log.
        timing: Processing times of messages.
        sending: Queue of outputs.
        queries: Queue of queries.
        outputs: Number of outputs sent so far, repeats included.
        inputs: Number of inputs applied so far.
        term: Term of the leader that accepts outputs; 0 while there is none.
        canary: Comparison with the active version; None if this version does not continue another one.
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
    ) -> None:
        self.settings = settings
        self.environment = environment
        self._clock = clock or environment.clock.monotonic
        self.snapshots = keeper
        if uploads is not None:
            keeper.store_with(uploads)
        self.kernel = keeper.begin()
        self._native = (connect or self._connect)(settings)
        self._connection_errors = ConnectionErrors(settings.addresses)
        self.reads = handled_schemas(machines)
        self.requests = LeaderRequests(self._native, settings, handled=self.reads, schemas=keeper.schemas)
        archived = archived or ArchivedLog(
            [LogArchive(one, cluster=settings.cluster) for one in keeper.stores]
        )
        read_at = environment.transport.nearest(settings.read_at, settings.addresses)
        self.reader = LogReader(self._native, settings, self.requests, archived, read_at=read_at)
        self._stops = StopResolver(self._native, settings)
        self.sending = OutputSender(self._native, self.kernel, resend_s=settings.resend_s)
        self.queries = QueryQueue(self._native, self.kernel, clock=environment.clock.monotonic)
        self._takeover = EpochTakeover(self._native, settings, keeper)
        self.timing = ProcessingTimes(environment.clock.monotonic)
        self._bad_inputs = BadInputLog()
        self._readiness = Readiness(self._clock())
        self._reports = StatusReports(self._native, settings, self.requests, self._clock())
        self.outputs = 0
        self.inputs = 0
        self.term = Term(0)
        self.canary: Canary | None = None
        self.metrics_port = 0

    def _connect(self, settings: ServiceSettings) -> _native.Client:
        return self.environment.transport.connect(
            settings.cluster,
            settings.addresses,
            identity=settings.identity,
            secret=settings.secret,
            role=settings.role,
            tls=settings.tls,
        )

    def run(self, is_stopping: Callable[[], bool]) -> None:
        """Run until asked to stop, and then take a snapshot.

        Raises:
            DivergenceError: This replica differs from the log, or it is unknown which replica is correct.
            RejectedError: The cluster refuses the service, one of its schemas, or an output permanently.
            SubscriptionEndedError: The log no longer contains frames that this replica needs.
            StorageError: A snapshot cannot be written.
            NotAuthorizedError: The nodes reject the credentials.
        """
        self.begin()
        while not is_stopping():
            self.turn()
        if self.kernel.stopped is None:
            self.save()
        if self.canary is not None and isinstance(self.kernel, Kernel):
            self.canary.write(self.kernel, self._clock(), lag_bytes=self.commit - self.kernel.position)
        _LOG.info("stopped", extra={"facts": {"position": self.kernel.position}})

    def begin(self) -> None:
        """Open the stream for outputs, and subscribe to the log; `turn` does the rest."""
        settings = self.settings
        self._native.open_outputs(
            settings.service, replica=settings.replica, window_bytes=settings.window_bytes
        )
        if settings.replicas == 0:
            _LOG.warning(
                "the number of replicas is not set, so no replica halts when another one diverges: set --replicas"
            )
        self.reader.subscribe(self.kernel.position)
        _LOG.info("following the log", extra={"facts": {"position": self.kernel.position}})

    def turn(self) -> None:
        """Run one turn; it waits for an event, but at most `WAIT_S_MAX`."""
        self.reader.is_replaced = False
        for event in self._native.poll(self._wait_s(), idle=self.settings.idle):
            self._on_event(event)
        if self.reader.reads_store:
            self._read_stored()
        now_s = self._clock()
        if (missing := self.reader.find_beginning(now_s)) is not None:
            self._on_missing_log(missing)
        mode = self.mode
        self._send(mode, now_s)
        self._reports.turn(self.kernel, mode, now_s, has_read_all=self.reader.has_read_all)
        is_current = self.reader.has_read_all and self.term > 0
        if (restart := self._takeover.turn(self.kernel, now_s, is_current=is_current)) is not None:
            self._begin_again(restart)
            mode = self.mode
        self._readiness.turn(self._observe(mode), now_s)
        # Invariant: only code that has computed the whole log is accepted.
        if (
            mode is Mode.CHECKING
            and self.reader.has_read_all
            and self._readiness.state(now_s) is ReadyState.READY
        ):
            self.snapshots.code.accept()
            mode = self.mode
        self._bad_inputs.turn(self.kernel, now_s)
        if self.canary is not None and isinstance(self.kernel, Kernel):
            self.canary.turn(self.kernel, now_s, lag_bytes=max(0, self.commit - self.kernel.position))
        self._reports.offer(
            self.kernel, mode, has_read_all=self.reader.has_read_all, metrics_port=self.metrics_port
        )
        if self.kernel.stopped is not None and self.reader.has_read_all:
            self._stops.report(self.kernel, self.kernel.stopped)
        self.queries.turn(now_s, mode)
        self.snapshots.turn(reported_at=self.requests.reported_at)
        if self.snapshots.unreported:
            self._report_markers()
        if is_current and self.kernel.is_in_charge and self.snapshots.wants_marker(now_s):
            self.requests.request_marker()

    @property
    def mode(self) -> Mode:
        """What the replica does at the moment, and so what it may do; thread-safe."""
        return mode_of(self.kernel, is_code_new=self.snapshots.code.is_new, replicas=self.settings.replicas)

    @property
    def commit(self) -> Position:
        """Newest known commit position of the log."""
        return self.reader.commit

    @property
    def ready_state(self) -> ReadyState:
        """Readiness of the replica; thread-safe."""
        return self._readiness.state(self._clock())

    def _observe(self, mode: Mode) -> Observation:
        kernel = self.kernel
        return Observation(
            # Changed code is accepted once it is ready, so the digests of what it has read must be compared by then.
            has_begun=self._reports.ready_epoch > 0
            and not self.snapshots.awaits_digest(self._reports.ready_at),
            lag_bytes=max(0, self.commit - kernel.position),
            is_stopped=kernel.stopped is not None,
            differs=mode in DIFFERING,
            is_connected=self.term > 0 and self.reader.is_connected,
        )

    def save(self) -> None:
        """Take the last snapshot, before the replica stops."""
        self.snapshots.save()

    def _read_stored(self) -> None:
        """Apply the next part of the log from a store."""
        piece = self.reader.read_stored()
        if piece is not None and piece.frames:
            # The nodes have more of the log.
            self._on_frames(piece.at, Position(max(self.commit, piece.end + 1)), piece.frames)
        elif piece is not None and self.kernel.stopped is None:
            self.kernel.pass_over(piece.end)

    # Received events.

    def _on_event(self, event: "NativeEvent") -> None:
        match event:
            case ("frames" | "subscription_ended", *_) if self.reader.is_replaced:
                pass
            case ("frames", at, _, commit, frames):
                self._on_frames(at, commit, frames)
            case ("outputs_wanted", term):
                self.term = term
                self.sending.on_wanted(self._clock())
                _LOG.info("a leader accepts outputs", extra={"facts": {"term": term}})
            case ("outputs_refused", k, why):
                self._on_refused(k, why)
            case ("query_wanted", query_id, at_least, timeout_ms, schema_id, version, payload):
                query = (schema_id, version, payload)
                self.queries.on_wanted(query_id, at_least, timeout_ms, query, self._clock())
            case ("answer", tag, answer):
                self.requests.on_answer(tag, answer, self._clock())
                self._takeover.on_answer(tag, answer)
            case ("answer_lost", tag):
                self.requests.on_lost(tag, self._clock())
            case ("connected", purpose, _, address):
                self.reader.has_node |= purpose == "reader"
                self._connection_errors.connected(address)
            case ("disconnected", purpose, address, kind, message):
                if purpose == "leader":
                    self.term = Term(0)
                else:
                    self.reader.has_node = False
                self._connection_errors.note(address, kind, message)
                if (lasting := self._connection_errors.lasting()) is not None:
                    raise lasting
            case ("subscription_ended", "trimmed", position):
                self._on_trimmed(position)
            case ("subscription_ended", reason, position):
                raise ended_error(self.settings, self.kernel.position, reason, position)
            case _:
                pass

    def _on_trimmed(self, start: Position) -> None:
        """Continue from a stored snapshot or with stored log, because the log of the nodes begins at `start`."""
        if self._takeover.restart.upto is None and self.snapshots.recover(start):
            self._begin_again()
        elif not self.reader.bridge(start, has_state=self.kernel.position > 0):
            self._on_missing_log(ended_error(self.settings, self.kernel.position, "trimmed", start))

    def _on_missing_log(self, error: SubscriptionEndedError) -> None:
        """End with the error, unless only a takeover needed that part of the log."""
        if not self._takeover.give_up():
            raise error
        self._begin_again()

    def _on_frames(self, at: Position, commit: Position, frames: bytes) -> None:
        self.reader.advance(at, commit, len(frames))
        if not frames:
            return
        now_s = self._clock()
        if not self._apply_frames(self.kernel, frames, at, now_s):
            return
        if self.canary is not None and isinstance(self.kernel, Kernel):
            self.canary.read(self.kernel, frames, at)
        if (restart := self._takeover.read(self.kernel, frames, at)) is not None:
            self._begin_again(restart)
        self._choose_outputs()
        self._send(self.mode, now_s)

    def _apply_frames(self, kernel: Kernel | NativeKernel, frames: bytes, at: Position, now_s: float) -> bool:
        """Apply a part of the log; return False if the kernel has stopped or restarts."""
        active, inputs = kernel.active, kernel.inputs
        if kernel.stopped is None:
            try:
                for piece in cut_frames(frames, at, service=self.settings.service):
                    for body in self.timing.apply_frames(kernel, piece.frames, piece.at):
                        self.requests.read_schema(body)
                    self.snapshots.is_paused = self._stops.has_early_change(kernel)
                    if piece.is_wanted:
                        self.snapshots.mark()
                        self._report_markers()
            except StoppedError:
                self._stops.begin(kernel)
        if kernel.stopped is not None:
            if self._stops.read_ahead(kernel, frames, at):
                self._begin_again()
            return False
        self.snapshots.read(frames, at)
        self.queries.applied(kernel.newest_frame)
        self.inputs += kernel.inputs - inputs
        if kernel.active != active:
            self._reports.on_input(now_s)
        return True

    def _begin_again(self, restart: Restart | None = None) -> None:
        """Restart the kernel from the snapshot that `restart` selects; by default, as the current takeover needs."""
        skips = frozenset(self.kernel.skips)
        restart = restart or self._takeover.restart
        self.kernel = self.snapshots.begin(skips, upto=restart.upto, is_doubtful=restart.is_doubtful)
        self._stops.restarted(self.kernel)
        self._takeover.restarted(self.kernel)
        if self.canary is not None:
            self.canary.trial.restart()
        self._choose_outputs()
        self.queries.replace(self.kernel)
        self.reader.subscribe(self.kernel.position)

    def _choose_outputs(self) -> None:
        """Send the remaining outputs of a halted version, or, once its epoch has ended, those of the kernel."""
        remainder = self._takeover.remainder
        self.sending.replace(self.kernel if remainder is None else remainder)

    def _on_refused(self, k: int, why: "Why") -> None:
        kind, message, _, _ = why
        now_s = self._clock()
        _LOG.debug("an output was refused", extra={"facts": {"k": k, "kind": kind}})
        if kind == "unknown_schema":
            facts = facts_of(why)
            schema, version = facts.get("schema"), facts.get("version")
            if (
                isinstance(schema, int)
                and isinstance(version, int)
                and self.requests.register_output(schema, version, now_s)
            ):
                self.sending.retry_later(now_s)
                return
        error = self.sending.on_refused(why, now_s)
        if error is not None:
            facts = {"k": k, "why": message}
            _LOG.error("an output was refused permanently", extra={"facts": facts})
            raise error

    # Sent data.

    def _send(self, mode: Mode, now_s: float) -> None:
        if mode.sends_outputs:
            self.outputs += self.sending.turn(now_s)

    def _report_markers(self) -> None:
        """Report the digests at markers as soon as the mode allows it; uploads and canaries wait for them."""
        unreported = self.snapshots.unreported
        while unreported and self.mode.reports_progress:
            self.requests.tell_progress(unreported.popleft())

    def _wait_s(self) -> float:
        mode = self.mode
        if self.reader.reads_store or self.queries.is_due(mode):
            return 0.0
        due_s = self.sending.due_s(self._clock()) if mode.sends_outputs else None
        return WAIT_S_MAX if due_s is None else min(WAIT_S_MAX, due_s)
