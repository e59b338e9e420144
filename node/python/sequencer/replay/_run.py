"""One replay: applies the recorded log of a service to its state machines, and compares their outputs with the log.

1. The survey finds the skipped positions, the progress frames and the starts of epochs.
2. The kernel receives the log as in a replica. In epochs of its own version it compares its outputs with those in the
   log, byte for byte.
3. At each progress frame, the replay compares the digests of the state.
4. After the first difference, a second run up to the frame before it shows the output of this code. So the first run
   needs to keep no data for it.
"""

import time
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from sequencer._bodies import read_digest, read_epoch_start
from sequencer._native import Frame, decode_inputs
from sequencer.canary.decoding import Decoding
from sequencer.canary.differences import Answer, Difference, What
from sequencer.errors import FailedError
from sequencer.replay._explanation import explain
from sequencer.replay._log_history import LogHistory, Survey
from sequencer.replay._report import EpochShare, ReplayReport
from sequencer.replay._shadow import Shadow, ShadowKernel
from sequencer.state_machine import Diverged, Divergence, HandoverError, Input, StoppedError
from sequencer.state_machine.inputs import AT, CAUSE, EPOCH, KIND, SEQUENCE, SOURCE_ID
from sequencer.state_machine.query_failures import skipped_positions
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from sequencer.replay._replayer import Replayer

_QUERY: Final = int(FrameKind.SEQUENCED_QUERY)

Watcher = Callable[[str, Position], None]


class Run:
    """One replay of one log.

    Attributes:
        kernel: Kernel that runs the state machines.
    """

    def __init__(
        self,
        replayer: "Replayer",
        log: LogHistory,
        survey: Survey,
        snapshot: bytes | None,
        compare_from: Position,
        watch: Watcher,
    ) -> None:
        self._replayer = replayer
        self._service = replayer._service
        self._log = log
        self._survey = survey
        self._snapshot = snapshot
        self._compare_from = compare_from
        self._watch = watch
        self._skips = self._find_skips()
        self.kernel = replayer._make_kernel(snapshot, self._skips)
        self._first_k = dict([self.kernel.admitted])
        self._last_k: dict[int, int] = {}
        self._is_own: dict[int, bool] = {}
        self._progress = {
            frame.cause: frame for frame in survey.of(FrameKind.PROGRESS) if frame.at >= compare_from
        }
        self._cuts = sorted(
            {*(self._progress if replayer._digests else ()), *_epoch_starts(survey), compare_from}
        )
        self._digests = self._wrong_digests = 0
        self._difference: Difference | None = None
        self._stopped_at: int | None = None
        self._shadow: Shadow | None = None
        if isinstance(self.kernel, ShadowKernel):
            self._shadow = Shadow(
                self._service,
                begin=compare_from,
                own_epochs=lambda epoch: self._is_own.get(epoch, False),
                read=self._read,
            )

    def report(self) -> ReplayReport:
        """Run the replay, and return the result."""
        began_s = time.perf_counter()
        for at, _, frames in self._log.parts(self._survey):
            upto = Position(at + len(frames))
            try:
                for part, first in self._slices(frames, at):
                    self._apply(part, first)
            except StoppedError as error:
                self._see_divergence(frames, at)
                self._on_stop(error)
                break
            self._see_divergence(frames, at)
            self._watch("replay", upto)
        seconds = time.perf_counter() - began_s
        kernel, survey = self.kernel, self._survey
        return ReplayReport(
            service=self._service,
            version=kernel.version,
            snapshot=None if self._snapshot is None else survey.begin,
            begin=survey.begin,
            end=kernel.position,
            compared_from=self._compare_from,
            committed=self._log.committed,
            frames=survey.frame_count,
            messages=kernel.messages,
            epochs=self._shares(),
            digests=self._digests,
            waiting=kernel.outbox_len,
            bad_inputs=sum(kernel.bad_input_counts.values()),
            difference=self._explained(),
            following=self._following(),
            stopped_at=self._stopped_at,
            shadow=None if self._shadow is None else self._shadow.report(),
            seconds=seconds,
        )

    def _find_skips(self) -> frozenset[int]:
        """Return the positions that the log skips. Reads the log again if it contains skip frames."""
        found: set[int] = set()
        failed: set[int] = set()
        if any(self._survey.of(FrameKind.SKIP)):
            for at, previous_term, frames in self._log.parts(self._survey):
                inputs, _ = decode_inputs(
                    frames,
                    at=at,
                    previous_term=previous_term,
                    kinds=1 << FrameKind.OUTPUT | 1 << FrameKind.SKIP,
                    schemas=frozenset(),
                    service=self._service,
                )
                found |= skipped_positions(inputs, self._service, failed)
        return frozenset(found)

    def _decode(self, frames: bytes, at: Position) -> tuple[list[Input], bytes]:
        kernel = self.kernel
        return decode_inputs(
            frames, at=at, previous_term=0, kinds=kernel.kinds, schemas=kernel.schemas, service=self._service
        )

    def _parts(self) -> Iterator[tuple[list[Input], bytes, Position]]:
        """Read the log again, as inputs."""
        for at, _, frames in self._log.parts(self._survey):
            yield *self._decode(frames, at), Position(at + len(frames))

    def _slices(self, frames: bytes, at: Position) -> Iterator[tuple[bytes, Position]]:
        """Split a part of the log at the positions that need a check."""
        end = at + len(frames)
        cuts = self._cuts[bisect_right(self._cuts, at) : bisect_left(self._cuts, end)]
        if cuts:
            # An epoch may start inside of a frame; then the next frame is the first of it.
            starts = memoryview(self._decode(frames, at)[1]).cast("Q")[::2].tolist()
            places = (bisect_left(starts, cut) for cut in cuts)
            cuts = sorted({starts[place] for place in places if place < len(starts)})
        for first, last in pairwise([at, *cuts, end]):
            yield frames[first - at : last - at], Position(first)

    def _apply(self, frames: bytes, at: Position) -> None:
        kernel, upto = self.kernel, Position(at + len(frames))
        if not frames:
            # The cluster was restored here.
            kernel.pass_over(at)
        kernel.apply_frames(frames, at)
        self._note_epoch()
        if at < self._compare_from:
            self._pass_over(upto)
        if self._shadow is not None and isinstance(kernel, ShadowKernel):
            self._shadow.take(self._decode(frames, at)[0], kernel.take_shadowed())
        progress = self._progress.get(upto)
        if progress is not None and self._replayer._digests:
            self._check_digest(progress)

    def _pass_over(self, upto: Position) -> None:
        """Reset the counts and differences, because the comparison begins at this position or later."""
        self.kernel.forget_differences()
        ends = {
            end.epoch: end.source_sequence for end in self._survey.of(FrameKind.OUTPUT_END) if end.at < upto
        }
        self._first_k = self._last_k | ends

    def _note_epoch(self) -> None:
        """Record whether the epoch belongs to this version, and the number of outputs read in the newest epoch."""
        kernel = self.kernel
        if kernel.epoch:
            self._is_own[kernel.epoch] = kernel.is_in_charge
        epoch, k = kernel.admitted
        if epoch:
            self._last_k[epoch] = max(k, self._last_k.get(epoch, 0))

    def _check_digest(self, progress: Frame) -> None:
        kernel = self.kernel
        if not kernel.is_in_charge or kernel.epoch != progress.epoch:
            return
        own = kernel.measure()
        logged = read_digest(progress.payload)
        self._digests += 1
        if (own.k, own.digest) == (progress.source_sequence, logged):
            return
        self._wrong_digests += 1
        if self._difference is None and kernel.divergence is None:
            self._difference = Difference(
                what=What.DIGEST,
                position=progress.at,
                cause=own.applied,
                epoch=own.epoch,
                k=own.k,
                computed_digest=own.digest,
                logged_digest=logged,
                detail=(
                    f"All outputs up to {own.k} are equal, but the state, the timers or the random state differ."
                    if own.k == progress.source_sequence
                    else f"This code had emitted {own.k} outputs here, and the service {progress.source_sequence}."
                ),
            )

    def _see_divergence(self, frames: bytes, at: Position) -> None:
        """Record the first output in the log that differs from the code's output."""
        found, known = self.kernel.divergence, self._difference
        if found is None or found.what is not Diverged.OUTPUT:
            return
        # The state contains outputs before they are in the log. If a wrong output was computed before the digest was
        # taken, the output explains the difference better than the digest.
        is_first = known is None or (known.what is What.DIGEST and found.cause < known.cause)
        if not is_first:
            return
        inputs, _ = self._decode(frames, at)
        item = next(item for item in inputs if _is_frame_of(item, found, self._service))
        self._difference = Difference(
            what=What.OUTPUT, position=item[AT], cause=item[CAUSE], epoch=found.epoch, k=found.k
        )

    def _on_stop(self, error: StoppedError) -> None:
        """Handle a stop of the code. It is a difference only if the log proves that the service continued."""
        self._note_epoch()
        went_on = self._find_later(error.position)
        if went_on is None and isinstance(error, HandoverError) and not self._replayer._previous:
            raise FailedError(
                f"The replay cannot pass the switch of versions ({error}). Name the code of the earlier version "
                "with --previous, or begin at a later snapshot with --state."
            ) from error
        if went_on is None:
            self._stopped_at = error.position
            return
        cause = error.__cause__
        why = f" ({type(cause).__name__}: {cause})" if cause is not None else ""
        self._difference = self._difference or Difference(
            what=What.STOP,
            position=error.position,
            cause=error.position,
            epoch=self.kernel.epoch,
            k=0,
            detail=f"{error}{why}. The service continued; see position {went_on}.",
        )

    def _find_later(self, position: int) -> int | None:
        """Return the position of a frame which proves that this version of the service continued after an input."""
        epochs = {number for number, is_own in self._is_own.items() if is_own}
        for progress in self._survey.of(FrameKind.PROGRESS):
            if progress.cause > position and progress.epoch in epochs:
                return progress.at
        for inputs, _, _ in self._parts():
            for item in inputs:
                if (
                    item[KIND] == FrameKind.OUTPUT
                    and item[SOURCE_ID] == self._service
                    and item[EPOCH] in epochs
                    and item[CAUSE] >= position
                ):
                    return item[AT]
        return None

    def _explained(self) -> Difference | None:
        if self._difference is None:
            return None
        second = self._replayer._make_kernel(self._snapshot, self._skips)
        return explain(self._difference, second, self._parts(), self._replayer._machines)

    def _following(self) -> int:
        """Return the number of differences after the first one."""
        first, divergence = self._difference, self.kernel.divergence
        count = self.kernel.following + self._wrong_digests + (divergence is not None)
        return count - (first is not None and first.what is not What.STOP)

    def _read(self, schema_id: int, schema_version: int, payload: bytes) -> Answer:
        decoding = Decoding(self._replayer._machines, self.kernel.emitted_schemas)
        return decoding.read(schema_id, schema_version, payload)

    def _shares(self) -> list[EpochShare]:
        ends = {frame.epoch: frame.source_sequence for frame in self._survey.of(FrameKind.OUTPUT_END)}
        return [
            EpochShare(
                epoch=epoch,
                is_own=is_own,
                outputs=max(ends.get(epoch, self._last_k.get(epoch, 0)) - self._first_k.get(epoch, 0), 0),
            )
            for epoch, is_own in sorted(self._is_own.items())
        ]


def _epoch_starts(survey: Survey) -> Iterator[int]:
    """Return the positions at which another epoch may begin."""
    for frame in survey.frames:
        if frame.kind in (FrameKind.PROMOTE, FrameKind.ROLLBACK):
            yield read_epoch_start(frame)


def _is_frame_of(item: Input, divergence: Divergence, service: int) -> bool:
    return (
        item[KIND] in (FrameKind.OUTPUT, FrameKind.OUTPUT_END)
        and item[SOURCE_ID] == service
        and (item[EPOCH], item[SEQUENCE]) == (divergence.epoch, divergence.k)
    )
