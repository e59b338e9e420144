"""Computes the state of a service again, from the base of a wrong epoch, with the code of this replica.

1. The kernel converts the base, and applies the log from there, each epoch by its own rules. It stays behind what
   `LogFacts` calls settled, so it knows the skips and notices of its inputs.
2. In each later epoch, a second kernel begins at the base of that epoch. It must reproduce the log.
3. At the end of the log, the state is compared with an export of the present one. That is the report.
4. The kernel follows the log until the switch, and its state becomes the export of that switch.

Invariants:
1. Values change, never decisions. The state is exported only if each input in it has given the outputs that the log
   has: the same number, classes and ids. Only their numbers and times may differ.
2. Nothing in front of the wrong epoch changes. A later epoch is computed by other code than its own only if that
   code has reproduced its outputs and its last state, or with a consent that names the epoch.
3. An input that has a notice or a skip in the log does not run. A key keeps the answer that the log has.
4. No id, timer number or random number is used a second time.
5. No repair undoes an earlier one.
6. No value of an input is ignored without a consent that names its class.
7. Only the export changes the service. Up to there, a failure, a restart or a newer request loses only work.
"""

import heapq
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple, cast

import msgspec
from msgspec.structs import replace

from sequencer import _native
from sequencer._records._anchors import frame_size
from sequencer._records._log_piece import LogPiece
from sequencer._records._rules import Rules
from sequencer._records._switch_records import (
    RepairWanted,
    SwitchKind,
    SwitchMethod,
    SwitchRecord,
    epoch_consent,
    repaired_epoch,
)
from sequencer._text._quotes import quoted
from sequencer.canary._report import invariant_of
from sequencer.errors import FailedError
from sequencer.hosting.exports import LoggedExport
from sequencer.service._repair._log_facts import Begun, LogFacts, LogFeed
from sequencer.service._repair._track import OtherDecision, OtherValues, Track, Unhandled, unhandled_by
from sequencer.service._repair._values import Tally, changed_attributes, lowered_counters
from sequencer.service._saving._snapshot_loader import SnapshotLoader
from sequencer.state_machine import HandoverError, Kernel, StoppedError
from sequencer.state_machine._links import ExportDraft, is_with_tables
from sequencer.state_machine.exports import Continued, Export, read_export
from sequencer.state_machine.inputs import (
    AT,
    CAUSE,
    KIND,
    KINDS,
    PAYLOAD,
    SCHEMA_ID,
    SCHEMA_VERSION,
    SEQUENCE,
)
from sequencer.state_machine.message_check import check_nothing_ignored
from sequencer.state_machine.skips import skip_key
from sequencer.types import FrameKind
from sequencer.verdict._values import MIGRATIONS, UNCOMPARED, Decision, RepairReport
from sequencer.verdict.service_facts import DISPUTED_ANSWERS

_LISTED_DECISIONS: Final = 20
_MESSAGE_KINDS: Final = (FrameKind.MESSAGE, FrameKind.OUTPUT)
_JSON: Final = msgspec.json.Encoder(enc_hook=repr)


class Repaired(NamedTuple):
    """What a replica exports for a switch: the state in `draft`, or else why the switch must be void."""

    epoch: int
    position: int
    k: int
    draft: ExportDraft | None = None
    problem: str = ""


class Computation:
    """One repair in one replica. One thread at a time may use it. Its methods raise whatever ends the repair.

    Args:
        feed: The log from the base on; `facts` has a feed of its own.
        path: File that gets a line of JSON for each difference from the log.

    Attributes:
        report: Newest comparison with the present state; None before the first.
        wants_export: Whether that comparison waits for an export of the active version.
    """

    def __init__(
        self, wanted: RepairWanted, facts: LogFacts, feed: LogFeed, loader: SnapshotLoader, path: Path
    ) -> None:
        self._wanted, self._facts, self._feed, self._loader, self._path = wanted, facts, feed, loader, path
        self._piece: LogPiece | None = None
        self._position = wanted.position
        self._track: Track | None = None
        self._check: Track | None = None
        """Kernel from the base of a later epoch, until it has differed or the first report is made."""
        self._epoch = wanted.epoch
        self._unhandled: dict[int, Unhandled] = {}
        self._cuts: list[int] = []
        """Heap of the positions of the inputs that `Track.apply` takes only as its first frame."""
        self._skips: set[int] = set()
        self._lines: list[bytes] = []
        self._outputs: dict[int, Tally] = {}
        self._decisions: dict[int, str] = {}
        self._losses: dict[str, str] = {}
        self._unrun: set[int] = set()
        """Versions for which the code has a migration, while it has none for that of the base."""
        self._is_answering = bool(wanted.compares)
        self._exported: object = None
        self.report: RepairReport | None = None
        self.wants_export = False
        path.write_bytes(b"")

    @property
    def position(self) -> int:
        """Position up to which the state is computed."""
        return self._position

    def step(self, request: int, switch: int | None, *, compares: bool) -> bool:
        """Do the next piece of work; return False if there is none until the log grows.

        Args:
            request: Position of the newest request for this repair. Each gets a report.
            compares: As in that request.
            switch: Position of the pending switch that is to take this state.
        """
        facts, is_owed = self._facts, self.report is None or self.report.request != request
        if self._track is None and self._wanted.epoch == 1:
            self._begin(self._loader.kernel(None), 1, self._loader.rules.get(1, Rules.LENIENT))
        if facts.begun and facts.begun[0].converted.start <= self._position:
            self._enter(facts.begun.popleft())
            return True
        limit, present = self._limit(switch), facts.rehearsal
        self.wants_export &= is_owed and compares and switch is None
        if self.wants_export:
            is_fresh = present is not None and present.record.request > request
            if present is None or not is_fresh or present.record.position < self._position:
                return self._read_ahead()
            if present.record.position == self._position:
                self._compare(request, present)
                return True
            limit = min(limit, present.record.position)
        if self._track is not None and self._position < limit:
            return self._apply(limit)
        if is_owed and self._track is not None and facts.feed.is_at_end and not self.wants_export:
            if not compares and self._is_answering:
                self._is_answering = False
            elif not compares:
                self._compare(request, None)
            elif switch is None:
                self.wants_export = True
        return self._read_ahead()

    # Reading and applying the log.

    def _limit(self, switch: int | None) -> int:
        """Return the position up to which the kernel may apply the log; one inside a frame includes that frame."""
        facts = self._facts
        if facts.begun:
            return facts.begun[0].converted.start
        if not self._is_answering:
            # The next epoch begins behind the last input with an answer, as after a halt.
            return facts.settled if facts.last_cause is None else max(facts.settled, facts.last_cause + 1)
        is_pending = facts.pending is not None and facts.pending[0] == switch
        return switch if switch is not None and is_pending else facts.settled

    def _read_ahead(self) -> bool:
        facts = self._facts
        if not facts.read():
            return False
        if facts.has_frame_switch:
            raise FailedError("a later epoch has begun without a transfer, so its first state is unknown")
        # fault: repair-forgets-skips
        while facts.skips:
            skip = facts.skips.popleft()
            if skip[CAUSE] < self._position:
                raise FailedError(f"the input at {skip[CAUSE]} was skipped meanwhile; repeat the command")
            self._skips.add(skip_key(skip[CAUSE], skip[SEQUENCE]))
            for track in self._tracks:
                track.kernel._expect_skip(skip[CAUSE], skip[SEQUENCE])
        if self._track is not None:
            self._take_outputs(self._track.kernel.schemas)
        return True

    def _take_outputs(self, handled: frozenset[int]) -> None:
        facts, tracks = self._facts, self._tracks
        for output in facts.outputs:
            if output[SCHEMA_ID] in handled:
                heapq.heappush(self._cuts, output[AT])
            elif not output[SCHEMA_ID] and output[CAUSE] >= self._position and (why := unhandled_by(output)):
                # fault: repair-runs-an-input-with-a-notice
                self._unhandled[output[CAUSE]] = why
                heapq.heappush(self._cuts, output[CAUSE])
        for track in tracks:
            track.logged += facts.outputs
            track.compare(facts.settled)
        facts.outputs.clear()

    @property
    def _tracks(self) -> list[Track]:
        return [one for one in (self._track, self._check) if one is not None]

    def _apply(self, limit: int) -> bool:
        if (piece := self._piece or self._feed.read()) is None:
            return False
        at, cuts = self._position, self._cuts
        while cuts and cuts[0] <= at:
            heapq.heappop(cuts)
        end = min(limit, piece.end, *cuts[:1])
        if end - 1 == self._facts.last_cause:
            end += frame_size(piece.frames, end - 1 - piece.at) - 1
        frames = piece.frames[at - piece.at : end - piece.at]
        for track in self._tracks:
            try:
                if frames:
                    track.apply(frames, at, self._facts.settled)
                elif end > at:
                    track.kernel.pass_over(piece.end)
            except StoppedError:
                if track is self._track:
                    raise
                self._fail_check(f"it fails at the input at {track.kernel.position}")
        if frames and self._track is not None:
            self._check_inputs(self._track.kernel, frames, at)
        self._position, self._piece = end, None if end == piece.end else piece
        self._write()
        return True

    def _check_inputs(self, kernel: Kernel, frames: bytes, at: int) -> None:
        """Look for values that the wrong code may have booked, and that this code cannot see."""
        # Only its own registration tells a replica the rules of the first epoch.
        _require_strict(self._epoch, kernel.rules if kernel.is_registered else Rules.STRICT)
        routes = kernel._machines.routes.messages
        inputs, _ = _native.decode_inputs(
            frames, at=at, previous_term=0, kinds=KINDS, schemas=frozenset(routes)
        )
        for item in inputs:
            route = routes.get(item[SCHEMA_ID]) if item[KIND] in _MESSAGE_KINDS else None
            if route is None or route.version != item[SCHEMA_VERSION] or item[AT] in self._unhandled:
                continue
            try:
                read = route.decode(item[PAYLOAD])
            except msgspec.MsgspecError:
                continue
            if (name := type(read).__qualname__) not in self._losses:
                try:
                    check_nothing_ignored(msgspec.msgpack.decode(item[PAYLOAD]), read, name)
                except msgspec.ValidationError as error:
                    self._losses[name] = (
                        f"this code ignores a field of the {name} at {item[AT]}, and so undoes what that field has "
                        f"caused: {quoted(str(error))}"
                    )

    def _note(self, found: OtherValues | OtherDecision) -> None:
        if isinstance(found, OtherValues):
            name = type(found.computed).__qualname__
            tally = self._outputs.get(found.schema) or self._outputs.setdefault(
                found.schema, Tally(name, found.schema)
            )
            tally.add(found.position, found.logged, found.computed)
            self._lines.append(_JSON.encode({"message": name, **found._asdict()}))
        elif found.cause not in self._decisions:
            self._decisions[found.cause] = found.text
            self._lines.append(_JSON.encode({"cause": found.cause, "decision": found.text}))

    def _write(self) -> None:
        if self._lines:
            with self._path.open("ab") as file:
                file.write(b"\n".join([*self._lines, b""]))
            self._lines.clear()

    # Epochs.

    def _enter(self, begun: Begun) -> None:
        """Go on in an epoch; the kernel stands at its start."""
        switch, logged, converted = begun
        if switch.method is not SwitchMethod.TRANSFER:
            raise FailedError(
                f"epoch {converted.epoch} has begun without a transfer, so its first state is unknown"
            )
        is_repair, track = switch.kind is SwitchKind.REPAIR, self._track
        if track is None:
            if (export := _as_continued(_load(logged))).version > self._wanted.version:
                raise FailedError(
                    f"epoch {converted.epoch} has begun with the state of version {export.version}, which an earlier "
                    "version cannot read; begin at an earlier epoch, or repair with a later version"
                )
            kernel, digest, lost = self._convert(export, converted.epoch)
            self._losses |= {name: f"this code drops {name} from the base" for name in lost}
            self._note_migrations(
                kernel, export.version, is_unlike=export.digest != converted.digest != digest
            )
            self._begin(kernel, converted.epoch, converted.rules)
            return
        # fault: repair-undoes-an-earlier-one
        if is_repair and (earlier := repaired_epoch(switch.may_lose)) < self._wanted.epoch:
            raise FailedError(
                f"the base of epoch {self._wanted.epoch} has the wrong values of epoch {earlier}, which a later repair "
                f"has corrected; begin at epoch {earlier}"
            )
        if switch.continues in self._unrun:
            self._losses[MIGRATIONS] = (
                f"the migration of this code from version {switch.continues} would not run"
            )
        self._end_check(None if is_repair else logged)
        # The rules of an epoch decide the form of its state, so the state crosses as it has at that switch.
        kernel = self._convert(track.kernel.export(self._wanted.version), converted.epoch).kernel
        self._begin(kernel, converted.epoch, converted.rules)
        try:
            kernel = self._convert(_as_continued(_load(logged)), converted.epoch).kernel
        except HandoverError:
            self._fail_check("it cannot read the first state")
        else:
            track.kernel._take_counters(kernel)
            kernel._fall_silent(converted.epoch, converted.rules)
            self._check = Track(kernel, self._unhandled, self._note_in_check, track.logged)

    def _begin(self, kernel: object, epoch: int, rules: Rules) -> None:
        assert isinstance(kernel, Kernel)  # noqa: S101  # a replica in Rust begins no repair
        if epoch > 1:
            _require_strict(epoch, rules)
        kernel._fall_silent(epoch, rules)
        self._epoch, self._track = epoch, self._track or Track(kernel, self._unhandled, self._note)
        self._track.kernel = kernel
        self._take_outputs(kernel.schemas)

    def _convert(self, export: Export | bytes, epoch: int | None) -> Continued[Kernel]:
        continued = self._loader.continue_from(export, epoch=epoch, skips=frozenset(self._skips))
        return cast("Continued[Kernel]", continued)

    def _note_migrations(self, kernel: Kernel, version: int, *, is_unlike: bool) -> None:
        """Look for conversions that the service has made, and that the code would leave out.

        Args:
            version: Version whose state the base is.
            is_unlike: Whether the wrong version has changed that state by its conversion, and this code gives another.
        """
        migrated = kernel._migrated_versions()
        if version < self._wanted.version and version not in migrated:
            self._unrun = set(migrated)
            if is_unlike:
                self._losses[MIGRATIONS] = (
                    f"this code has no migration from version {version}, and epoch {self._wanted.epoch} has begun with "
                    "a conversion of that state"
                )

    def _note_in_check(self, found: OtherValues | OtherDecision) -> None:
        self._fail_check(f"it answers the input at {found.cause} differently")

    def _fail_check(self, why: str) -> None:
        self._check = None
        # fault: repair-rewrites-a-later-epoch
        self._losses.setdefault(
            epoch_consent(self._epoch), f"this code does not reproduce epoch {self._epoch}: {why}"
        )

    def _end_check(self, logged: LoggedExport | None) -> None:
        """Compare the second kernel with an export of the same position, if there is one."""
        check, self._check = self._check, None
        if check is None or logged is None:
            return
        export = _as_continued(_load(logged))
        try:
            kernel = self._convert(export, None).kernel
        except HandoverError:
            self._fail_check("it cannot read the last state")
        else:
            if changed := changed_attributes(kernel, check.kernel, among=export.attributes):
                self._fail_check(f"it computes another {changed[0].name}")

    # Results.

    def _compare(self, request: int, present: LoggedExport | None) -> None:
        """Make the report; the kernel stands at the position of the export."""
        assert self._track is not None  # noqa: S101  # the caller has looked
        kernel, losses, before = self._track.kernel, dict[str, str](), None
        self._is_answering = present is not None and present.record.position >= present.record.request
        if present is None or present.record.problem:
            why = "no active replica runs" if present is None else present.record.problem
            present, losses[UNCOMPARED] = None, f"the present state cannot be shown: {why}"
        else:
            try:
                before, _, lost = self._convert(_load(present), None)
                losses |= {name: f"this code lacks {name}" for name in lost if name != DISPUTED_ANSWERS}
            except HandoverError as error:
                present, losses[UNCOMPARED] = None, f"the present state cannot be shown: {error}"
        self._end_check(present)
        self._track.restore_answers()
        known = {invariant_of(one) for one in before.violations()} if before else set()
        problems = [
            f"the state would violate {one}" for one in kernel.violations() if invariant_of(one) not in known
        ]
        problems += [
            f"the counter {one} would go back" for one in (lowered_counters(before, kernel) if before else ())
        ]
        self.wants_export = False
        self.report = RepairReport(
            request=request,
            epoch=self._wanted.epoch,
            position=self._position,
            is_done=True,
            problem="; ".join(problems),
            decided=len(self._decisions),
            decisions=tuple(Decision(*one) for one in islice(self._decisions.items(), _LISTED_DECISIONS)),
            attributes=tuple(changed_attributes(before, kernel)) if before else (),
            outputs=tuple(one.changes() for one in self._outputs.values()),
            losses=self._losses | losses,
            file=str(self._path),
        )

    def draft(self) -> ExportDraft:
        """Return the state as it is now, for an export that later ones can continue."""
        assert self._track is not None  # noqa: S101  # there is a report
        return self._track.kernel._draft_export(self._wanted.version)

    def finish(self, at: int, switch: SwitchRecord) -> Repaired | None:
        """Return the export for the pending switch; None if it is not complete, or if it has been returned before.

        If the active version still sends an output, the leader refuses that export, and another one follows.
        """
        facts, track, report = self._facts, self._track, self.report
        is_pending = facts.pending is not None and facts.pending[0] == at and not facts.begun
        if track is None or report is None or not is_pending or self._position < self._limit(at):
            return None
        place = Repaired(self._epoch, self._position, facts.k)
        needed = (epoch_consent(self._wanted.epoch), *report.losses, *self._losses)
        unreadable = (
            position
            for (schema, version), position in facts.newest.items()
            if position >= self._position and version > dict(switch.schemas).get(schema, version)
        )
        self._write()
        # fault: repair-changes-a-late-decision
        if self._decisions:
            cause, text = next(iter(self._decisions.items()))
            place = place._replace(problem=f"the repair would change a decision at {cause}: {text}")
        elif report.problem or not set(switch.may_lose).issuperset(needed):
            place = place._replace(problem="the replicas have computed another repair than the approved one")
        elif (position := min(unreadable, default=None)) is not None and position < at:
            place = place._replace(
                problem=f"version {self._wanted.version} cannot read the message at {position}"
            )
        elif track.awaits_outputs:
            return None
        # fault: repair-leaves-a-wrong-output-to-handle
        elif track.has_wrong_inputs:
            place = place._replace(
                problem="the service has yet to handle an output of its own with wrong values; let it go on first, "
                "by a rollback if it has halted"
            )
        if self._exported == (at, place):
            return None
        self._exported = at, place
        if place.problem:
            return place
        track.restore_answers()
        return place._replace(
            draft=track.kernel._draft_repair(facts.k, leap=self._position - self._wanted.position)
        )


def _require_strict(epoch: int, rules: Rules) -> None:
    if rules is Rules.LENIENT:
        raise FailedError(f"epoch {epoch} is not strict, so the log does not say which inputs it has dropped")


def _load(logged: LoggedExport) -> Export:
    data = logged.fetch()
    return logged.unpack(data) if is_with_tables(data) else read_export(data)


def _as_continued(export: Export) -> Export:
    """Return an export for a lower version as if that version had made it, so that any higher one can read it too."""
    return replace(export, version=export.for_version) if export.is_lowered else export
