"""Connects a trial with the log: requests rounds, and begins each one at its marker.

| marker | who begins a round | state |
| --- | --- | --- |
| `export_wanted` for a rehearsal | every canary of that version | the export of the active version |
| `export_wanted` for samples | observers of that version | their own copy; the export supplies the queries |
| snapshot marker | all observers | their own copy, with the last queries |

Between two rounds, a standby keeps large tables current: see `_table_upkeep`. An export may be stale once it is loaded;
the standby then catches up, and requests its round again.

Before a switch, such a standby ends its rounds, and keeps the export that has announced it. If the switch does not
happen, the next round begins there, so that the messages in between are compared too.

Observers request snapshot markers only if the cluster or the active version does not know the records.

Invariant: only a candidate for a promotion requests rounds. So a version that was replaced costs the active one nothing
until somebody asks whether it could return.
"""

import math
from collections.abc import Callable
from concurrent.futures import Future
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from sequencer._backoff import Backoff
from sequencer._records._bodies import is_wanted
from sequencer._records._switch_records import (
    BEFORE_SWITCH,
    ExportPart,
    ExportPurpose,
    ExportWanted,
    Record,
    SwitchRecord,
)
from sequencer.canary import Round, Trial
from sequencer.hosting.exports import LoggedExport
from sequencer.hosting.service_frames import frames_of_service
from sequencer.service._switching._table_upkeep import TableUpkeep
from sequencer.state_machine import Kernel
from sequencer.state_machine._links import LoadedExport
from sequencer.state_machine.exports import Query, read_export, write_export
from sequencer.state_machine.inputs import AT, END, PAYLOAD
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from sequencer.service._host import Host

_EVERY_S_MIN: Final = 5.0
_MARKER_EVERY_S_MIN: Final = 30.0
"""Shortest times between rounds under steady load. At a snapshot marker, all replicas save and store their state."""
_APPEAR_S: Final = 1.0
"""Time after which an observer requests a snapshot marker, if its record has not appeared in the log."""
_SAMPLES_S: Final = 2.0
_KNOWN_SAMPLES_S: Final = 60.0
"""Longest wait of an observer's round for the queries: before and after the active version has first supplied any."""
_AGAIN_S_MIN: Final = 5.0
_AGAIN_S_MAX: Final = 600.0
"""Times after which an unanswered request is repeated. They grow, because an export may take long."""


class _Loading(NamedTuple):
    """An export that the executor fetches, with its bytes and the time that this took."""

    export: LoggedExport
    waited_s: float
    """Time that its parts took through the log."""
    future: Future[tuple[bytes | LoadedExport, float]]


class RoundDriver:
    """Rounds of one replica. Times are in seconds of a monotonic clock.

    Args:
        has_copies: As for `TableUpkeep`.

    Attributes:
        upkeep: Keeps the held tables current.
    """

    def __init__(self, host: Host, trial: Trial, has_copies: Callable[[], bool]) -> None:
        self.upkeep = TableUpkeep(host, has_copies)
        self._host, self._trial = host, trial
        self._version = host.settings.version
        self._clock = host.environment.clock.monotonic
        self._executor = host.tables.executor
        self._ask_s, self._again = -math.inf, Backoff(_AGAIN_S_MIN, _AGAIN_S_MAX)
        self._queries: list[Query] = []
        self._loading: dict[ExportPurpose, _Loading] = {}
        trial.pace.every_s_min = trial.pace.every_s = _EVERY_S_MIN
        self.restart()

    def restart(self) -> None:
        """Drop all rounds and requests."""
        self._trial.restart()
        while self._loading:
            self._loading.popitem()[1].future.cancel()
        self._first_parts: dict[int, float] = {}
        """Time at which the first part of each recent export was read, by request."""
        self._unsampled: dict[int, float] = {}
        """Time until which each round waits for its queries."""
        self._marker_s, self._samples_s = math.inf, _SAMPLES_S
        self._announced: _Loading | None = None
        self._is_round_owed = False
        self.upkeep.restart()
        self._answered()

    def close(self) -> None:
        """End the workers, and stop loading."""
        self.restart()
        self._executor.shutdown(wait=False, cancel_futures=True)

    @property
    def is_busy(self) -> bool:
        """Whether background work is about to finish."""
        return (
            self.upkeep.is_preparing or self._trial.is_busy or (bool(self._loading) and self._trial.has_room)
        )

    def read(
        self,
        frames: bytes,
        at: Position,
        records: list[tuple[Position, Position, Record]],
        observer: Kernel | None,
    ) -> None:
        """Take a part of the log, with the service's records in it.

        Args:
            observer: Kernel with the active version's state behind this part; None if the replica has none.
        """
        markers = []
        for start, end, request in records:
            if isinstance(request, ExportPart) and request.offset == 0:
                self._first_parts = dict([*self._first_parts.items(), (request.request, self._clock())][-8:])
            if isinstance(request, ExportWanted) and request.purpose is ExportPurpose.REHEARSAL:
                self.upkeep.on_request(start, request)
            elif isinstance(request, SwitchRecord):
                self.upkeep.on_switch()
            if not isinstance(request, ExportWanted) or request.version != self._version:
                continue
            if request.purpose is ExportPurpose.REHEARSAL and self._trial.expect(start):
                self._is_round_owed = False
                self._marker_s, self._ask_s = math.inf, self._clock() + self._again.next_s
            elif request.purpose is ExportPurpose.SAMPLES:
                markers.append((start, end, True))
        self._trial.take(frames, at)
        if observer is None:
            return
        snapshots = frames_of_service(frames, at, service=observer.service, kind=FrameKind.SNAPSHOT_MARKER)
        markers += [
            (Position(one[AT]), Position(one[END]), False) for one in snapshots if is_wanted(one[PAYLOAD])
        ]
        for start, end, has_samples in markers:
            if end == observer.position:
                self._trial.begin_in_process(observer, start)
                self._unsampled[start] = self._clock() + self._samples_s if has_samples else -math.inf
                self._marker_s = math.inf
                self._answered()

    def on_export(self, export: LoggedExport, *, is_observer: bool) -> None:
        """Begin to load an export, if it is meant for this replica."""
        request, record = export.request, export.record
        if isinstance(request, ExportWanted) and request.purpose is ExportPurpose.REHEARSAL:
            is_kept = request.version == BEFORE_SWITCH and self._would_compare and not record.problem
            if is_kept:
                self._announced = _Loading(export, 0.0, self._executor.submit(self._load, export))
            self.upkeep.on_export(export, request, is_loaded=is_kept)
        if not isinstance(request, ExportWanted) or request.version != self._version:
            return
        if request.purpose is ExportPurpose.SAMPLES and not is_observer:
            return
        if (replaced := self._loading.get(request.purpose)) is not None:
            replaced.future.cancel()
        waited_s = self._clock() - self._first_parts.pop(record.request, self._clock())
        self._loading[request.purpose] = _Loading(export, waited_s, self._executor.submit(self._load, export))

    @property
    def _would_compare(self) -> bool:
        """Whether a round should begin at the announcement of a switch, in case that does not happen."""
        is_higher = self._version > LogVersion.read(self._host.active_version).version
        return is_higher and self.upkeep.is_preparing and self._announced is None

    def _resume(self, announced: _Loading) -> None:
        """Begin the round at an announcement, unless its rows are lost, or converted for a lower version."""
        self._announced = None
        if announced.future.exception() is None:
            data = announced.future.result()[0]
            if isinstance(data, LoadedExport) and len(data.own_tables) == len(data.tables):
                self._begin(announced)

    def _load(self, export: LoggedExport) -> tuple[bytes | LoadedExport, float]:
        began_s = self._clock()
        return self._host.tables.load(export), self._clock() - began_s

    def turn(self, now_s: float, *, is_observer: bool, is_candidate: bool) -> None:
        """Begin the rounds whose exports have arrived, let the workers go on, and request what is missing."""
        trial, upkeep, held = self._trial, self.upkeep, self._host.tables.position
        if upkeep.is_preparing:
            trial._end_rounds()
        elif self._announced is not None and self._announced.future.done():
            self._resume(self._announced)
        for purpose, loading in list(self._loading.items()):
            if not loading.future.done() or purpose not in self._loading:
                continue
            if purpose is ExportPurpose.SAMPLES:
                self._take_samples(self._loading.pop(purpose))
            elif held is not None and upkeep.delays_round(loading.export.record.position, now_s):
                # If this state were kept, each further link would copy pages of it.
                del self._loading[purpose]
                self._is_round_owed = True
            elif trial.has_room:
                self._begin(self._loading.pop(purpose))
        # An observer that has stopped gets no samples any more.
        for request in [one for one, due_s in self._unsampled.items() if now_s >= due_s or not is_observer]:
            self._sample(request)
        trial.work()
        if (missing := trial.take_missing()) is not None:
            if is_observer:
                # The workers cannot keep up, and an observer must not fall behind for their sake.
                self.restart()
            else:
                self._host.read_again(missing)
        if self._is_round_owed:
            if not self._loading and not upkeep.delays_round(held, now_s):
                self._is_round_owed = False
                self._host.records.send(ExportWanted(purpose=ExportPurpose.REHEARSAL, version=self._version))
        elif is_candidate and not (self._loading or upkeep.is_preparing):
            self._request(now_s, is_observer=is_observer)
        is_loading = not all(one.future.done() for one in self._loading.values())
        upkeep.turn(now_s, is_candidate=is_candidate, is_loading=is_loading)

    def _begin(self, loading: _Loading) -> None:
        record = loading.export.record
        export_s = record.seconds_ns / 1e9
        begun = Round(request=record.request, epoch=record.epoch, position=record.position, export_s=export_s)
        self._answered()
        self.upkeep.on_round()
        try:
            data, load_s = loading.future.result()
        except Exception as error:  # noqa: BLE001  # no rehearsal may end the replica
            what = (
                "the active version cannot export its state"
                if record.problem
                else "the export cannot be read"
            )
            self._trial.refuse(msgspec.structs.replace(begun, problem=f"{what}: {str(error).rstrip('.')}"))
            return
        begun = msgspec.structs.replace(begun, transfer_s=loading.waited_s + load_s)
        continue_from = self._host.snapshots.loader.continue_from
        if isinstance(data, bytes):
            self._trial.begin_transfer(begun, data, continue_from)
        else:
            # Changed rows cross once, however many rounds there are.
            self._trial.begin_transfer(
                begun, write_export(data.header), lambda _: continue_from(data), data.plain_bytes
            )

    def _take_samples(self, loading: _Loading) -> None:
        request, known = loading.export.record.request, set(self._queries)
        self._trial.pace.every_s_min, self._samples_s = _EVERY_S_MIN, _KNOWN_SAMPLES_S
        try:
            data = loading.future.result()[0]
            self._queries = [
                one.query for one in (read_export(data) if isinstance(data, bytes) else data).queries
            ]
        except Exception as error:  # noqa: BLE001  # no rehearsal may end the replica
            problem = f"the active version cannot supply its queries: {str(error).rstrip('.')}"
            record = loading.export.record
            failed = Round(
                request=request,
                epoch=record.epoch,
                position=record.position,
                method="in_process",
                problem=problem,
            )
            self.restart()
            self._trial.refuse(failed)
            return
        if request not in self._unsampled and not known.issuperset(self._queries):
            self._trial.repeat()
        self._sample(request)

    def _sample(self, request: int) -> None:
        self._unsampled = {one: due_s for one, due_s in self._unsampled.items() if one > request}
        self._trial.sample(request, self._queries)

    def _answered(self) -> None:
        self._ask_s = -math.inf
        self._again.reset()

    def _request(self, now_s: float, *, is_observer: bool) -> None:
        if now_s >= self._marker_s:
            self._marker_s, self._trial.pace.every_s_min = math.inf, _MARKER_EVERY_S_MIN
            self._host.requests.request_marker()
        elif now_s >= self._ask_s and self._trial.wants_round:
            purpose = ExportPurpose.SAMPLES if is_observer else ExportPurpose.REHEARSAL
            self._host.records.send(ExportWanted(purpose=purpose, version=self._version))
            self._marker_s = now_s + _APPEAR_S if is_observer else math.inf
            self._ask_s = now_s + self._again.take()
