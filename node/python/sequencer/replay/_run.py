"""The replay of one chain of epochs: applies the log to one kernel, and compares what it computes with the log.

1. The kernel receives the log as in a replica. In the epochs of its own version it compares its outputs with those in
   the log, byte for byte. `PendingOutputs` compares the others.
2. At each progress frame, the replay compares the digests of the state, and runs the invariants.
3. If a `switch` record ends the chain, the kernel holds at the position of the export, and its state must have the
   digest of that export.
4. If the code of an abandoned epoch fails, the replay begins again, and changes to the next code in front of that
   input, as the replicas did at the take-over.
5. After the first difference, a second run up to the frame before it shows the output of this code. So the first run
   needs to keep no data for it.
6. If the replay ends within the log, the outputs for its last inputs lie behind its end, and are compared there.
"""

from bisect import insort
from collections import Counter
from typing import Final

from sequencer._native import Frame
from sequencer._records._bodies import read_digest
from sequencer.canary.decoding import Decoding
from sequencer.canary.differences import Answer, Difference, What
from sequencer.hosting.service_frames import frames_of_service
from sequencer.replay._chains import Chain
from sequencer.replay._epochs import Epoch
from sequencer.replay._explanation import explain, explain_pending
from sequencer.replay._later_log import find_later_continuation, read_later
from sequencer.replay._native_replay import AnyKernel
from sequencer.replay._pending_outputs import PendingOutputs, find_take_overs
from sequencer.replay._report import ShadowReport, Violation
from sequencer.replay._scope import Outcome, Scope
from sequencer.replay._shadow import Shadow
from sequencer.replay._slices import decode, input_at, slices
from sequencer.replay._stops import find_continuation, skips_in_effect
from sequencer.state_machine import (
    BadInputReason,
    Diverged,
    HandoverError,
    Kernel,
    MisuseError,
    StateMachine,
    StoppedError,
)
from sequencer.state_machine.inputs import AT, CAUSE, EPOCH, KIND, SEQUENCE
from sequencer.types import FrameKind, Position

_OUTBOX_BYTES: Final = 1 << 20


class Run:
    """See the module's description.

    Args:
        snapshot: State at the start; None for empty state.
        goes_on: Whether to apply the rest of the log if a frame switch ends the chain.
        has_shadow: Whether to compare the outputs in the epochs of other versions.

    Attributes:
        kernel: Kernel that runs the state machines.
    """

    def __init__(
        self,
        scope: Scope,
        chain: Chain,
        snapshot: bytes | memoryview | None,
        *,
        goes_on: bool = True,
        has_shadow: bool = False,
    ) -> None:
        self._scope, self._chain, self._snapshot, self._has_shadow = scope, chain, snapshot, has_shadow
        self._service = scope.code.service
        self._numbers = {epoch.number: epoch for epoch in chain.epochs}
        self._observed = [epoch for epoch in chain.epochs if epoch.version.runner != chain.version]
        self._early: dict[int, tuple[Position, int]] = {}
        """Position and next version of each change of the code in front of a failing input, by abandoned epoch."""
        self._last = last = chain.epochs[-1] if chain.epochs else None
        self._hold, self._until = None, scope.survey.end
        if last is not None and last.last is not None:
            self._hold, self._until = last.end, last.last.end
        elif last is not None and last.end is None:
            self._hold = scope.epochs.pending_at
        elif last is not None:
            self._until = last.abandoned_at or (None if goes_on else last.closed_at) or self._until
        self._progress = {
            frame.cause: frame
            for frame in scope.survey.of(FrameKind.PROGRESS)
            if scope.has_digests and frame.at >= scope.compare_from and frame.epoch in self._numbers
        }
        self._epoch_starts = {epoch.start for epoch in scope.epochs.all}
        self._cuts = sorted({*self._progress, *self._epoch_starts, scope.compare_from, self._hold or 0})
        self._begin()

    def _begin(self) -> None:
        self.kernel = self._make_kernel()
        self._start = self.kernel.position
        self._digests: Counter[int] = Counter()
        self._last_k: dict[int, int] = {}
        self._difference: Difference | None = None
        self._violation: Violation | None = None
        self._stopped_at: int | None = None
        self._wrong_digests = 0
        self._digested = 0
        """Number of messages that the kernel had applied at the last compared digest."""
        self._first_k = dict([self.kernel.admitted])
        self._is_held = self._is_drained = False
        self._pending = PendingOutputs(epoch.number for epoch in self._observed)
        self._taken = find_take_overs(
            self._scope.epochs.all, self._chain, start=self._start, compare_from=self._scope.compare_from
        )
        self._keeps_outputs = bool(self._observed or self._taken)
        if self._keeps_outputs:
            self.kernel.keep_outputs_of(None)
        self._shadow: Shadow | None = None
        if self._has_shadow:
            own = {
                epoch.number
                for epoch in self._scope.epochs.all
                if epoch.version.runner == self._chain.version
            }
            begin = max(self._start, self._scope.compare_from)
            self._shadow = Shadow(self._service, begin=begin, own_epochs=own.__contains__, read=self._read)

    def _make_kernel(self) -> AnyKernel:
        waiting = (epoch for epoch in self._chain.epochs if epoch.number not in self._early)
        skips = skips_in_effect(self._scope.skips, waiting)
        kernel = self._scope.code.kernel(self._chain, self._snapshot, skips, has_shadow=self._has_shadow)
        for position, number in self._early.values():
            assert isinstance(kernel, Kernel)  # noqa: S101  # only an observer changes its code
            kernel.continue_early(position, number)
        return kernel

    # Results.

    @property
    def is_held(self) -> bool:
        """Whether the kernel has the state with which the service has met the `switch` record that ends the chain."""
        return self._is_held

    def shadow_report(self) -> ShadowReport | None:
        """Return the comparison with other versions, if it was requested."""
        return None if self._shadow is None else self._shadow.report()

    # Applying the log.

    def run(self) -> Outcome:
        """Run the replay."""
        while not self._run_once():
            self._begin()
        kernel, last = self.kernel, self._last
        if kernel.stopped is None:
            self._check_invariants()
        if self._is_held and last is not None and (export := last.last) is not None:
            self._pending.end(export.at, export.record.epoch, export.record.k + 1, export.record.position)
        is_end_compared = self._compare_last_outputs()
        following = self._choose_first_difference()
        waiting = len(self._pending) + (0 if self._is_drained or kernel.is_observer else kernel.outbox_len)
        return Outcome(
            chain=self._chain,
            is_from_empty=self._snapshot is None,
            begin=self._start,
            end=kernel.position,
            epoch=kernel.epoch,
            messages=kernel.messages,
            bad_inputs=sum(
                count for why, count in kernel.bad_input_counts.items() if why is not BadInputReason.SKIPPED
            ),
            waiting=waiting if last is None or last.closed_at is None else 0,
            outputs={epoch: max(k - self._first_k.get(epoch, 0), 0) for epoch, k in self._last_k.items()},
            taken_over={one.epoch.number: one.compared for one in self._taken},
            digests=self._digests,
            undigested=kernel.messages - self._digested,
            difference=self._difference,
            following=following,
            violation=self._violation,
            stopped_at=self._stopped_at,
            is_end_compared=is_end_compared,
        )

    def _run_once(self) -> bool:
        """Apply the log; return False if the replay must begin again."""
        scope = self._scope
        for at, _, frames in scope.log.between(scope.survey, self._start, self._until):
            for part, first in slices(scope, self.kernel, frames, at, self._cuts):
                try:
                    self._apply(part, first)
                except StoppedError as error:
                    if self._keeps_outputs and first < error.position and error.position not in self._cuts:
                        # An engine that stops does not hand out the outputs that it has computed for the same part.
                        insort(self._cuts, error.position)
                        self._on_stop(error)
                        return False
                    self._compare(part[: max(0, error.position - first)], first)
                    return self._on_stop(error)
            scope.watch("replay", Position(at + len(frames)))
        return True

    def _apply(self, frames: bytes, at: Position) -> None:
        kernel, upto = self.kernel, Position(at + len(frames))
        if not self._is_held and self._hold is not None and kernel.position >= self._hold:
            self._begin_hold()
        if not self._is_held:
            if at in self._epoch_starts:
                self._check_invariants()
            if not frames:
                # The cluster was restored here.
                kernel.pass_over(at)
            kernel.apply_frames(frames, at)
        self._compare(frames, at)
        if at < self._scope.compare_from:
            # The comparison begins behind this part.
            kernel.forget_differences()
            self._pending.forget_differences()
            self._first_k, self._difference = dict(self._last_k), None
        if self._shadow is not None:
            self._shadow.take(decode(self._scope, kernel, frames, at)[0], kernel.take_kept())
        if not self._is_held and (progress := self._progress.get(upto)) is not None:
            self._check_progress(progress)

    def _compare(self, frames: bytes, at: Position) -> None:
        """Compare the outputs in a part of the log that the kernel has applied, or behind which it holds."""
        kernel, pending = self.kernel, self._pending
        if self._keeps_outputs:
            kept = kernel.take_kept()
            for taken in self._taken if frames else ():
                taken.take(kept, frames_of_service(frames, at, service=self._service))
            observed = [one for one in self._observed if kept and (one.end is None or kept[0][2] < one.end)]
            pending.expect(one for one in kept if any(epoch.contains(one[2]) for epoch in observed))
        if pending.epochs and frames:
            pending.read(frames_of_service(frames, at, service=self._service))
        epoch, k = kernel.admitted
        if epoch:
            self._last_k[epoch] = max(k, self._last_k.get(epoch, 0))
        self._last_k |= pending.last_k
        for one in self._scope.epochs.all:
            if one.last is None and one.closed_at is not None and at < one.closed_at <= at + len(frames):
                self._last_k[one.number] = one.k
        self._see_divergence(frames, at)

    def _take_outbox(self) -> None:
        """Let `_pending` compare the last outputs of a kernel that applies no more log."""
        kernel, self._is_drained = self.kernel, True
        self._pending.epochs.add(kernel.epoch)
        while (batch := kernel.outputs(_OUTBOX_BYTES)) is not None:
            self._pending.expect(one for one in batch.records if batch.epoch == kernel.epoch)

    def _compare_behind(self, stop: Position, until: Position) -> None:
        """Compare the outputs for inputs in front of a stop, which may enter the log behind it."""
        self._take_outbox()
        for at, _, frames in self._scope.log.between(self._scope.survey, stop, until):
            self._pending.read(frames_of_service(frames, at, service=self._service))
        self._last_k |= self._pending.last_k

    def _compare_last_outputs(self) -> bool:
        """Compare the outputs that lie behind the end of a partial replay; return False if the search gives up."""
        scope, kernel, pending = self._scope, self.kernel, self._pending
        unclosed = {
            one.number for one in self._chain.epochs if one.closed_at is None and one.abandoned_at is None
        }
        has_differed = kernel.divergence is not None or pending.first is not None
        if (
            not (scope.is_partial and unclosed)
            or has_differed
            or (kernel.stopped and self._stopped_at is None)
        ):
            return True
        self._is_drained = True
        while (batch := kernel.outputs(_OUTBOX_BYTES)) is not None:
            pending.expect(one for one in batch.records if batch.epoch in unclosed)
        pending.epochs |= unclosed
        pending.last_k |= {epoch: k for epoch, k in self._last_k.items() if epoch in unclosed}
        is_read = read_later(pending, scope.log, self._service, end=scope.survey.end, applied=kernel.position)
        self._last_k |= pending.last_k
        return is_read

    def _begin_hold(self) -> None:
        """Stop applying the log, and compare the state with the export that the service has made here."""
        kernel, self._is_held = self.kernel, True
        self._take_outbox()
        # fault: replay-compares-the-repaired-state
        last = None if self._last is None or self._last.is_replaced else self._last.last
        # Versions that halt at the same input begin their epochs at one position, so only the export tells them apart.
        epochs = self._scope.epochs
        following = next((one for one in epochs.all if one.source == last), None) or epochs.at(
            kernel.position
        )
        if last is None or following is None or not last.record.digest or last.at < self._scope.compare_from:
            return
        try:
            own = self._scope.code.export_digest(kernel, following.version.version)
            detail = "All outputs are equal, but this code has another state at the switch than the service exported."
        except (HandoverError, MisuseError) as error:
            own, detail = 0, f"This code cannot export the state that the service has exported: {error}."
        self._compare_digests(own, last.record.digest, last.at, last.record.k, detail)

    # Checks.

    def _is_computing(self) -> bool:
        """Return whether the kernel is in an epoch of the chain, and runs its code."""
        epoch = self._numbers.get(self.kernel.epoch)
        return epoch is not None and self.kernel.acting == epoch.version

    def _check_invariants(self) -> None:
        kernel = self.kernel
        is_due = self._violation is None and kernel.position >= self._scope.compare_from
        if is_due and (self._is_computing() or not self._chain.epochs) and (found := kernel.violations()):
            self._violation = Violation(position=kernel.position, epoch=kernel.epoch, invariants=found)

    def _check_progress(self, progress: Frame) -> None:
        if not self._is_computing() or self.kernel.epoch != progress.epoch:
            return
        own, logged = self.kernel.measure(), read_digest(progress.payload)
        assert own is not None  # noqa: S101  # the kernel runs, and is in an epoch
        if own.k == progress.source_sequence:
            detail = (
                f"All outputs up to {own.k} are equal, but the state, the timers or the random state differ."
            )
        else:
            detail = (
                f"This code had emitted {own.k} outputs here, and the service {progress.source_sequence}."
            )
        self._compare_digests(
            own.digest, logged, progress.at, own.k, detail, is_equal=own.k == progress.source_sequence
        )
        self._check_invariants()

    def _compare_digests(
        self, own: int, logged: int, position: int, k: int, detail: str, *, is_equal: bool = True
    ) -> None:
        kernel = self.kernel
        self._digests[kernel.epoch] += 1
        self._digested = kernel.messages
        if is_equal and own == logged:
            return
        self._wrong_digests += 1
        if self._difference is None and kernel.divergence is None:
            self._difference = Difference(
                what=What.DIGEST,
                position=position,
                cause=kernel.position,
                epoch=kernel.epoch,
                k=k,
                computed_digest=own,
                logged_digest=logged,
                detail=detail,
            )

    def _see_divergence(self, frames: bytes, at: Position) -> None:
        """Record the first output in the log that differs from the code's output."""
        found = self.kernel.divergence
        if found is None or found.what is not Diverged.OUTPUT or not self._explains(found.cause):
            return
        if found.epoch in self._numbers and found.epoch not in self._pending.epochs:
            for item in frames_of_service(frames, at, service=self._service):
                is_output = item[KIND] in (FrameKind.OUTPUT, FrameKind.OUTPUT_END)
                if is_output and (item[EPOCH], item[SEQUENCE]) == (found.epoch, found.k):
                    self._difference = Difference(
                        what=What.OUTPUT, position=item[AT], cause=item[CAUSE], epoch=found.epoch, k=found.k
                    )

    def _explains(self, cause: int) -> bool:
        """Return whether a differing output for the input at `cause` goes before the known difference.

        The state contains outputs before they are in the log. If a wrong output was computed before a digest was taken,
        the output explains the difference better than the digest.
        """
        known = self._difference
        return known is None or cause < known.cause

    def _choose_first_difference(self) -> int:
        """Explain the first difference, and return the number of the others."""
        kernel, first = self.kernel, self._difference
        native = 0 if kernel.is_observer else kernel.following + (kernel.divergence is not None)
        count = native + self._wrong_digests + (first is not None and first.what is What.STOP)
        count += sum(one.count for one in (self._pending, *self._taken))
        firsts = (one.first for one in (self._pending, *self._taken) if one.first is not None)
        unequal = min(firsts, key=lambda one: one.cause, default=None)
        if unequal is not None and self._explains(unequal.cause):
            decoding = Decoding(self._classes_in(unequal.epoch), kernel.emitted_schemas)
            self._difference = explain_pending(
                unequal, input_at(self._scope, kernel, unequal.cause), decoding
            )
        elif first is not None:
            log = self._scope.log.between(self._scope.survey, self._start, self._until)
            parts = ((decode(self._scope, kernel, frames, at)[0], frames, at) for at, _, frames in log)
            self._difference = explain(first, self._make_kernel(), parts, self._classes_in(first.epoch))
        return max(0, count - 1) if self._difference is not None else 0

    def _classes_in(self, epoch: int) -> list[type[StateMachine]]:
        """Return the code that the kernel runs in an epoch."""
        own = self._numbers.get(epoch)
        return self._scope.code.classes(self._chain.version if own is None else own.version.version)

    def _on_stop(self, error: StoppedError) -> bool:
        """Handle a stop of the code; return False if the replay must begin again.

        A stop is a difference only if the log proves that the service has got past the input.
        """
        scope, position = self._scope, Position(error.position)
        if self._last is None and isinstance(error, HandoverError):
            return True
        if self._last is not None and self._last.end is not None and position >= self._last.end:
            # The epochs of this code are over.
            return True
        epoch = scope.epochs.at(position)
        is_waiting = epoch is not None and epoch.number in self._numbers and epoch.number not in self._early
        abandoned_at = epoch.abandoned_at if epoch is not None and is_waiting else None
        went_on = find_continuation(scope.log, scope.survey, self._service, position, abandoned_at)
        if went_on is None and epoch is not None and epoch.last is not None:
            went_on = epoch.last.at
        if went_on is None and scope.is_partial and epoch is not None and epoch.abandoned_at is None:
            went_on = find_later_continuation(
                scope.log, scope.survey.end, self._service, epoch=epoch.number, stop=position
            )
        if went_on is not None:
            cause = error.__cause__
            why = f" ({type(cause).__name__}: {cause})" if cause is not None else ""
            self._difference = self._difference or Difference(
                what=What.STOP,
                position=position,
                cause=position,
                epoch=self.kernel.epoch,
                k=0,
                detail=f"{error}{why}. The service continued; see position {went_on}.",
            )
        elif (
            epoch is not None
            and abandoned_at is not None
            and (following := self._successor(epoch)) is not None
        ):
            self._early[epoch.number] = position, following.version.number
            return False
        else:
            self._stopped_at = position
            if is_waiting and position >= scope.compare_from:
                self._compare_behind(position, max(position, abandoned_at or self._until))
        return True

    def _successor(self, epoch: Epoch) -> Epoch | None:
        """Return the epoch of the chain whose code takes an abandoned one over."""
        following = (
            one for one in self._chain.epochs if one.start == epoch.end and one.version != epoch.version
        )
        return next(following, None) if self.kernel.is_observer else None

    def _read(self, schema_id: int, schema_version: int, payload: bytes) -> Answer:
        decoding = Decoding(self._scope.code.classes(self._chain.version), self.kernel.emitted_schemas)
        return decoding.read(schema_id, schema_version, payload)
