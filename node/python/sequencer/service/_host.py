"""Runs one replica: the loop between the log and the kernel.

Each turn has three steps:
1. The native client sends queued data, waits for an event, and receives data.
2. One native call decodes the frames, and the kernel applies them.
3. New outputs go to the client. Progress, reports, registrations, answers to queries and snapshots follow when they are
   due.

All of this runs in one thread. A poison message does not end the process: the replica waits at the message, reads ahead
until it finds the skip, and then continues from its newest snapshot.
"""

import logging
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from sequencer import _native
from sequencer.backup import ArchivedLog
from sequencer.client.nearest_node import resolve_near
from sequencer.client.refusals import Troubles
from sequencer.errors import CorruptionError
from sequencer.service._bad_input_log import Naming
from sequencer.service._canary import Canary
from sequencer.service._divergence import DivergenceError, changed_code_error, halt_error, own_error
from sequencer.service._epoch_takeover import Restart, Succession
from sequencer.service._leader_requests import LeaderRequests
from sequencer.service._marker_schedule import MarkerSchedule
from sequencer.service._markers import cut_frames
from sequencer.service._missing_log import ended_error, lost_beginning_error
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._output_sender import Sending, facts_of
from sequencer.service._processing_times import Timing
from sequencer.service._queries import Queries
from sequencer.service._readiness import Look, Readiness, ReadyState
from sequencer.service._settings import ServiceSettings
from sequencer.service._snapshot_schedule import Keeper
from sequencer.service._snapshot_uploads import Uploads
from sequencer.service.bodies import SchemaOwner
from sequencer.service.machine_loader import Machines, handled_schemas
from sequencer.state_machine import Kernel, Progress, StoppedError
from sequencer.types import Position, Term, with_service_name

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent
    from sequencer._native import _Why as Why

_LOG = logging.getLogger(__name__)
WAIT_S_MAX = 0.1
"""Maximum wait in one turn; a signal may be noticed this late."""
_CHECKED = frozenset({ReadyState.READY, ReadyState.STOPPED})
"""States in which a replica has compared everything before its position with the log."""
REPORT_S_MAX = 5.0
"""Time for which a replica tries to report its divergence before it stops."""


def _connect(settings: ServiceSettings) -> _native.Client:
    return _native.Client(
        settings.cluster,
        settings.addresses,
        identity=settings.identity,
        secret=settings.secret,
        role=settings.role,
    )


class Host:
    """One replica of a service.

    Args:
        settings: Validated settings of this replica.
        machines: Classes of the state machines, in the order in which they handle each input.
        keeper: Manager of the snapshots.
        uploads: Snapshots on their way to object stores; None without stores.
        archived: Log in object stores.
        clock: Monotonic clock, in seconds.
        connect: Creates the client for the connections to the nodes.

    Attributes:
        kernel: Kernel that runs the state machines.
        reads: Newest schema version that they can read, by schema id.
        keeper: Manager of the snapshots.
        commit: Newest known commit position of the log.
        timing: Processing times of messages.
        sending: Queue of outputs.
        queries: Queue of queries.
        outputs: Number of outputs sent so far, repeats included.
        inputs: Number of inputs applied so far.
        term: Term of the leader that accepts outputs; 0 while there is none.
        canary: Comparison with the active version; None if this version does not continue another one.
    """

    def __init__(
        self,
        settings: ServiceSettings,
        machines: Machines,
        keeper: Keeper,
        *,
        uploads: Uploads | None = None,
        archived: ArchivedLog | None = None,
        clock: Callable[[], float] = time.monotonic,
        connect: Callable[[ServiceSettings], _native.Client] = _connect,
    ) -> None:
        self.settings = settings
        self._read_at = resolve_near(settings.read_at, settings.addresses)
        self._clock = clock
        self.keeper = keeper
        self.uploads = uploads
        self._archived = archived or ArchivedLog(())
        schemas: dict[int, SchemaOwner] = {}
        self.kernel = keeper.begin(schemas, frozenset())
        self._native = connect(settings)
        self._troubles = Troubles(settings.addresses)
        self.reads = handled_schemas(machines)
        self._requests = LeaderRequests(self._native, settings, handled=self.reads, schemas=schemas)
        self.sending = Sending(self._native, self.kernel, resend_s=settings.resend_s)
        self.queries = Queries(self._native, self.kernel)
        self._succession = Succession(self._native, settings, keeper)
        store_bytes = 0 if uploads is None else settings.store_bytes
        self._markers = MarkerSchedule(store_bytes, keeper.last_marker)
        self.timing = Timing()
        self._naming = Naming()
        # Time of the last input that was not a tick or progress of a replica.
        self._active_s = clock()
        self._is_untold = True
        self._diverged_s: float | None = None
        self.commit = Position(0)
        self._has_read_all = False
        self._is_elsewhere = False
        self._read_to = self.kernel.position
        self._readiness = Readiness(clock())
        self._has_reader = False
        self._trimmed_to: Position | None = None
        self._told_epoch = 0
        self._acting = settings.version
        self.outputs = 0
        self.inputs = 0
        self.term = Term(0)
        self.canary: Canary | None = None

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
        """Open the streams for outputs and queries, and subscribe to the log; `turn` does the rest."""
        settings = self.settings
        self._native.open_outputs(
            settings.service, replica=settings.replica, window_bytes=settings.window_bytes
        )
        self._native.open_queries(settings.version)
        if settings.replicas == 0:
            _LOG.warning(
                "the number of replicas is not set, so no replica halts when another one diverges: set --replicas"
            )
        self._subscribe()
        _LOG.info("following the log", extra={"facts": {"position": self.kernel.position}})

    def turn(self) -> None:
        """Run one turn; it waits for an event, but at most `WAIT_S_MAX`."""
        self._is_elsewhere = False
        for event in self._native.poll(self._wait_s(), idle=self.settings.idle):
            self._on_event(event)
        if self._archived.is_open:
            self._read_archived()
        now_s = self._clock()
        if self._trimmed_to is not None:
            self._begin_behind(self._trimmed_to, now_s)
        self._send(now_s)
        self._tell(now_s)
        is_current = self._has_read_all and self.term > 0
        if (restart := self._succession.turn(self.kernel, now_s, is_current=is_current)) is not None:
            self._begin_again(restart)
        self._readiness.turn(self._look(), now_s)
        if self.keeper.code.is_new and self._readiness.state(now_s) in _CHECKED:
            self.keeper.code.accept()
        self._naming.turn(self.kernel, now_s)
        if self.canary is not None and isinstance(self.kernel, Kernel):
            self.canary.turn(self.kernel, now_s, lag_bytes=max(0, self.commit - self.kernel.position))
        if not self.keeper.code.is_new:
            self.queries.turn(now_s)
        self.keeper.is_paused = self._succession.is_early(self.kernel)
        for found in self.keeper.turn(self.kernel, self._requests.schemas):
            self._on_marked(found)
        if self.uploads is not None:
            self.uploads.turn(reported_at=self._requests.reported_at)
            if is_current and self.kernel.is_in_charge and self._markers.is_due(self.kernel.position, now_s):
                self._requests.request_marker()

    @property
    def ready_state(self) -> ReadyState:
        """Readiness of the replica; thread-safe."""
        return self._readiness.state(self._clock())

    def _look(self) -> Look:
        kernel = self.kernel
        return Look(
            has_begun=self._told_epoch > 0,
            lag_bytes=max(0, self.commit - kernel.position),
            is_stopped=kernel.stopped is not None,
            differs=kernel.divergence is not None or self._halting() is not None,
            is_connected=self.term > 0 and (self._has_reader or self._read_at == "leader"),
        )

    def save(self) -> None:
        """Take the last snapshot, before the replica stops."""
        self.keeper.save(self.kernel, self._requests.schemas, is_last=True)

    def _read_archived(self) -> None:
        """Apply the next part of the log from a store; after the last one, continue with the nodes."""
        piece = self._archived.read()
        if piece is None:
            self._subscribe(self._read_to)
        elif not piece.frames:
            self._read_to = piece.end
            if self.kernel.stopped is None:
                self.kernel.pass_over(piece.end)
        else:
            # The nodes have more of the log.
            self._on_frames(piece.at, Position(max(self.commit, piece.end + 1)), piece.frames)

    def _subscribe(self, position: Position | None = None) -> None:
        self._archived.close()
        self._has_read_all = False
        self._read_to = self.kernel.position if position is None else position
        # Frames that the current poll still returns belong to the previous subscription.
        self._is_elsewhere = True
        self._native.subscribe(self._read_to, at=self._read_at)

    def _begin_behind(self, start: Position, now_s: float) -> None:
        """Start this new replica at `start`, where the log begins, if the service was registered later."""
        self._requests.find_registration(now_s)
        registered_at = self._requests.registered_at
        if registered_at is None:
            return
        self._trimmed_to = None
        if registered_at >= start:
            self._subscribe(start)
        elif self._succession.give_up():
            self._begin_again()
        else:
            raise lost_beginning_error(self.settings, start, registered_at)

    # Received events.

    def _on_event(self, event: "NativeEvent") -> None:
        match event:
            case ("frames" | "subscription_ended", *_) if self._is_elsewhere:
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
                self._requests.on_answer(tag, answer, self._clock())
                self._succession.on_answer(tag, answer)
            case ("answer_lost", tag):
                self._requests.on_lost(tag, self._clock())
            case ("connected", purpose, _, address):
                self._has_reader = self._has_reader or purpose == "reader"
                self._troubles.connected(address)
            case ("disconnected", purpose, address, kind, message):
                if purpose == "leader":
                    self.term = Term(0)
                else:
                    self._has_reader = False
                self._troubles.note(address, kind, message)
                if (lasting := self._troubles.lasting()) is not None:
                    raise lasting
            case ("subscription_ended", "trimmed", position) if self._recovers(position):
                self._begin_again()
            case ("subscription_ended", "trimmed", position) if self._archived.open(self._read_to, position):
                pass
            case ("subscription_ended", "trimmed", position) if self.kernel.position == 0:
                self._trimmed_to = position
            case ("subscription_ended", reason, position):
                if reason != "trimmed" or not self._succession.give_up():
                    raise ended_error(self.settings, self.kernel.position, reason, position)
                self._begin_again()
            case _:
                pass

    def _recovers(self, start: Position) -> bool:
        """Fetch a snapshot from a store, because the log begins at `start`; return whether there is one."""
        return self._succession.restart.upto is None and self.keeper.recover(start)

    def _on_frames(self, at: Position, commit: Position, frames: bytes) -> None:
        upto = Position(at + len(frames))
        self.commit = commit
        self._has_read_all = upto >= commit
        if not frames:
            return
        if at != self._read_to:
            raise CorruptionError(
                f"The log was read up to {self._read_to}, but the next part that a node sent begins at {at}.",
                position=at,
            )
        self._read_to = upto
        now_s = self._clock()
        is_applied = self._apply_frames(self.kernel, frames, at, now_s)
        if not is_applied:
            return
        if isinstance(self.kernel, Kernel):
            self._note_version(self.kernel)
            if self.canary is not None:
                self.canary.read(self.kernel, frames, at)
        if (restart := self._succession.read(self.kernel, frames, at)) is not None:
            self._begin_again(restart)
        self._choose_outputs()
        self._send(now_s)

    def _note_version(self, kernel: Kernel) -> None:
        """Answer queries in the name of the version in the log, after a promotion or a return."""
        number = kernel.acting.number
        if kernel.is_observer or number == self._acting:
            return
        self._acting = number
        self._native.open_queries(number)
        _LOG.info(
            "this replica now runs the code of %s", kernel.acting, extra={"facts": {"epoch": kernel.epoch}}
        )

    def _apply_frames(self, kernel: Kernel | NativeKernel, frames: bytes, at: Position, now_s: float) -> bool:
        """Apply a part of the log; return False if the kernel has stopped or restarts."""
        active, inputs = kernel.active, kernel.inputs
        if kernel.stopped is None:
            try:
                for piece in cut_frames(frames, at, service=self.settings.service):
                    for body in self.timing.apply_frames(kernel, piece.frames, piece.at):
                        self._requests.read_schema(body)
                    if piece.is_wanted:
                        self._on_marker()
            except StoppedError as error:
                self._on_stop(error)
        if kernel.stopped is not None:
            if kernel.look_ahead_frames(frames, at):
                self._skip()
            elif self._succession.read_ahead(kernel, frames, at):
                self._begin_again()
            return False
        if self.uploads is not None:
            self.uploads.read(frames, at, service=self.settings.service)
        self.queries.applied(kernel.newest_frame)
        self.inputs += kernel.inputs - inputs
        if kernel.active != active:
            self._active_s, self._is_untold = now_s, True
        return True

    def _on_marker(self) -> None:
        """Take a snapshot at this position, as every replica does."""
        kernel = self.kernel
        _LOG.info("the log requests a snapshot", extra={"facts": {"position": kernel.position}})
        self._markers.passed(kernel.position)
        if self.uploads is not None:
            self.uploads.expect(kernel.epoch, kernel.position)
        found = self.keeper.mark(kernel, self._requests.schemas)
        if found is not None:
            self._on_marked(found)

    def _on_marked(self, found: Progress) -> None:
        """Report the digest of a snapshot at a marker."""
        kernel = self.kernel
        facts = {"position": found.applied, "epoch": found.epoch, "digest": f"{found.digest:#018x}"}
        _LOG.info("the state at the marker has this digest", extra={"facts": facts})
        if kernel.is_in_charge and kernel.divergence is None:
            self._requests.tell_progress(found)
            if self.uploads is not None:
                self.uploads.mark(found, self.settings.version, self.keeper.marked_path(found.applied))

    def _on_stop(self, error: StoppedError) -> None:
        name = self.settings.name
        why = with_service_name(str(error), self.settings.service, name)
        self._native.report_halt(error.position, why)
        facts = {"position": error.position, "why": why}
        _LOG.error(
            "stopped at an input: fix the code, or skip the input with `sequencer service skip %s %d`",
            name,
            error.position,
            extra={"facts": facts},
            exc_info=error.__cause__,
        )

    def _skip(self) -> None:
        """Continue after the log has skipped the input at which the kernel stopped."""
        _LOG.info("the input is skipped", extra={"facts": {"position": self.kernel.position}})
        self._begin_again()

    def _begin_again(self, restart: Restart | None = None) -> None:
        """Restart the kernel from the snapshot that `restart` selects; by default, as the current takeover needs."""
        skips = frozenset(self.kernel.skips)
        restart = restart or self._succession.restart
        self.kernel = self.keeper.begin({}, skips, upto=restart.upto, is_doubtful=restart.is_doubtful)
        self._native.report_halt(0, "")
        self._succession.restarted(self.kernel)
        if self.canary is not None:
            self.canary.trial.restart()
        self._choose_outputs()
        self.queries.replace(self.kernel)
        self._subscribe()

    def _choose_outputs(self) -> None:
        """Send the remaining outputs of a halted version, or, once its epoch has ended, those of the kernel."""
        remainder = self._succession.remainder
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
                and self._requests.register_output(schema, version, now_s)
            ):
                self.sending.retry_later(now_s)
                return
        error = self.sending.on_refused(why, now_s)
        if error is not None:
            facts = {"k": k, "why": message}
            _LOG.error("an output was refused permanently", extra={"facts": facts})
            raise error

    # Sent data.

    def _halting(self) -> DivergenceError | None:
        """Return the error with which the service halts, if it does; a new epoch in the log makes it continue."""
        kernel = self.kernel
        if not kernel.reported or not kernel.is_in_charge or kernel.divergence is not None:
            return None
        return halt_error(kernel.reported, replica=kernel.replica, replicas=self.settings.replicas)

    def _send(self, now_s: float) -> None:
        """Send outputs; while the service halts or the code is checked, none, because any of them may be wrong."""
        if self._halting() is None and not self.keeper.code.is_new:
            self.outputs += self.sending.turn(now_s)

    def _tell(self, now_s: float) -> None:
        kernel = self.kernel
        if kernel.divergence is not None:
            self._on_divergence(now_s)
        if (halt := self._halting()) is not None:
            if self._has_read_all:
                raise halt
            return
        if self._has_read_all and kernel.stopped is None:
            # An observer registers nothing: clients must not send newer messages than the active version can read.
            is_observer = isinstance(kernel, Kernel) and kernel.is_observer
            is_known = (
                kernel.is_registered
                if is_observer
                else self._requests.register(now_s, is_registered=kernel.is_registered)
            )
            if is_known and kernel.epoch != self._told_epoch:
                self._told_epoch = kernel.epoch
                _LOG.info(
                    "ready: this version is active"
                    if kernel.is_in_charge
                    else "ready: another version is active, this one sends no outputs",
                    extra={"facts": {"epoch": kernel.epoch, "position": kernel.position}},
                )
        progress = kernel.progress()
        if (
            progress is None
            and self._is_untold
            and self._has_read_all
            and now_s - self._active_s >= self.settings.progress_idle_s
        ):
            progress = kernel.progress(now=True)
            self._is_untold = False
        if progress is not None and not self.keeper.code.is_new:
            self._requests.tell_progress(progress)

    def _on_divergence(self, now_s: float) -> None:
        divergence = self.kernel.divergence
        assert divergence is not None  # noqa: S101  # the caller has looked
        if self._diverged_s is None:
            self._diverged_s = now_s
            _LOG.error("this replica differs from the log", extra={"facts": divergence._asdict()})
        if self.keeper.code.is_new:
            raise changed_code_error(divergence)
        self._requests.tell_divergence(divergence, now_s)
        if self._requests.is_reported or now_s - self._diverged_s >= REPORT_S_MAX:
            raise own_error(divergence)

    def _wait_s(self) -> float:
        if self.queries.is_due() and not self.keeper.code.is_new:
            return 0.0
        due_s = self.sending.due_s(self._clock()) if self._halting() is None else None
        return WAIT_S_MAX if due_s is None else min(WAIT_S_MAX, due_s)
