"""Replays all epochs of a service for which code is given, each from its stored start, and combines the results.

| the epoch began with | its replay starts from |
| --- | --- |
| the registration, or a version that computes its own state | empty state, or the given snapshot |
| a transfer | the export, converted by the code of the epoch; the digest must be that in `converted` |
| a switch in the process of the new version | the replay of the epoch before, or else the first base export in it |

Invariant: an epoch counts as compared only if its own code has run on it. All others are listed, with the reason.
"""

import time
from collections.abc import Sequence
from functools import cache
from typing import NamedTuple

from msgspec.structs import replace

from sequencer._switch_records import ExportPlace, read_records
from sequencer.canary.differences import Difference, What
from sequencer.errors import FailedError
from sequencer.replay._chains import Chain, plan_chains
from sequencer.replay._code import Code
from sequencer.replay._epochs import Entry, Epoch, Epochs, LoggedRecord
from sequencer.replay._log_history import LogHistory, Survey
from sequencer.replay._report import EpochShare, Omission, ReplayReport
from sequencer.replay._run import Run, Scope, Watcher
from sequencer.replay._stops import find_skips
from sequencer.state_machine import HandoverError, Kernel
from sequencer.state_machine._snapshot import unpack
from sequencer.state_machine.exports import read_export
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position


class _Start(NamedTuple):
    """State from which a chain is replayed; None is the empty state."""

    chain: Chain
    snapshot: bytes | None
    is_export: bool = False


class Audit:
    """One replay of one log.

    Args:
        snapshot: State at the start of the survey; None for none.

    Attributes:
        epochs: Epochs of the survey.
        kernel: Kernel of the last replay; None before `report`, or if no chain has a start.
    """

    def __init__(
        self,
        code: Code,
        log: LogHistory,
        survey: Survey,
        snapshot: bytes | None,
        *,
        compare_from: Position,
        digests: bool,
        shadow: bool,
        watch: Watcher,
    ) -> None:
        self._code, self._log, self._survey, self._snapshot = code, log, survey, snapshot
        self._has_shadow = shadow
        self._has_origin = snapshot is not None or survey.begin == 0
        self._first_export = cache(self._load)
        body, self._is_continued = (None, False) if snapshot is None else unpack(snapshot)
        self.epochs = Epochs(
            survey.frames,
            survey.end,
            saved=() if body is None else body.epochs,
            current=0 if body is None else body.epoch_index,
            version_of=lambda base: LogVersion.read(read_export(self._first_export(base)).number),
        )
        skips = find_skips(log, survey, code.service)
        self._scope = Scope(code, log, survey, self.epochs, skips, compare_from, digests, watch)
        self.kernel: Kernel | None = None
        self._omitted: dict[int, Omission] = {}
        self._checked: dict[int, int] = {}
        """Digests that were compared at the start of an epoch."""
        self._differences: list[Difference] = []

    @property
    def has_start(self) -> bool:
        """Whether the survey contains any state from which a replay can start, with whatever code."""
        return self._has_origin or any(
            epoch.entry is Entry.TRANSFER or epoch.base for epoch in self.epochs.all
        )

    def report(self) -> ReplayReport:
        """Run the replays, and return the result.

        Raises:
            FailedError: No epoch of the given code has a start that can be reached.
            SequencerError: An export is missing or damaged.
        """
        began_s = time.perf_counter()
        starts, runs = self._run_chains()
        if not runs and not self._differences and (self._omitted or not self._has_origin):
            raise FailedError(self._why_nothing_runs())
        shadow = None
        if self._has_origin and (self._has_shadow or not (runs or self._differences)):
            shadow = Run(self._scope, self._own_chain([]), self._snapshot, has_shadow=self._has_shadow).run()
            if not runs:
                starts, runs = [_Start(shadow.chain, self._snapshot)], [shadow]
                self._differences += [shadow.difference] if shadow.difference else []
        self.kernel = runs[-1].kernel if runs else None
        begin = runs[0].begin if runs else self._differences[0].cause
        differences = sorted(self._differences, key=lambda one: one.cause)
        return ReplayReport(
            service=self._code.service,
            version=self._code.version,
            snapshot=None if runs and starts[0].snapshot is None else begin,
            is_from_export=not runs or starts[0].is_export,
            begin=begin,
            end=max((run.kernel.position for run in runs), default=begin),
            compared_from=max(begin, self._scope.compare_from),
            committed=self._log.committed,
            frames=self._survey.frame_count,
            messages=sum(run.kernel.messages for run in runs),
            epochs=[self._share(epoch, runs) for epoch in self.epochs.all],
            digests=sum(self._checked.values()) + sum(sum(run.digests.values()) for run in runs),
            waiting=sum(run.waiting for run in runs),
            bad_inputs=sum(sum(run.kernel.bad_input_counts.values()) for run in runs),
            difference=next(iter(differences), None),
            following=sum(run.following for run in runs) + len(differences[1:]),
            violation=next((run.violation for run in runs if run.violation is not None), None),
            stopped_at=next((run.stopped_at for run in reversed(runs) if run.stopped_at is not None), None),
            shadow=None if shadow is None else shadow.shadow_report(),
            seconds=time.perf_counter() - began_s,
        )

    def _run_chains(self) -> tuple[list[_Start], list[Run]]:
        starts: list[_Start] = []
        runs: list[Run] = []
        chains = plan_chains(self.epochs.all, self._code.machines.keys())
        for chain, following in zip(chains, [*chains[1:], None], strict=False):
            closed_at = chain.epochs[-1].closed_at
            is_needed = following is not None and following.epochs[0].entry is Entry.IN_PROCESS
            if (
                closed_at is not None
                and closed_at <= self._scope.compare_from
                and following
                and not is_needed
            ):
                self._omit(chain.epochs, Omission.OUT_OF_RANGE)
            elif (start := self._find_start(chain, runs)) is not None:
                run = Run(self._scope, start.chain, start.snapshot, goes_on=following is None).run()
                starts.append(start)
                runs.append(run)
                self._differences += [run.difference] if run.difference else []
        return starts, runs

    def _find_start(self, chain: Chain, runs: Sequence[Run]) -> _Start | None:
        first = chain.epochs[0]
        before = next((run for run in runs if first.source and run.is_held_at(first.source)), None)
        if first.entry is Entry.TRANSFER or (first.entry is Entry.IN_PROCESS and before is not None):
            snapshot = self._convert(first, before)
            if snapshot is not None:
                return _Start(chain, snapshot, is_export=True)
        elif first.entry in (Entry.OWN, Entry.PROMOTED) and self._has_origin:
            return _Start(self._own_chain(chain.epochs) if self._is_continued else chain, self._snapshot)
        for index, epoch in enumerate(chain.epochs):
            if epoch.base is not None:
                self._omit(chain.epochs[:index], Omission.NO_START)
                return self._from_base(Chain.of(chain.epochs[index:]), epoch.base)
        self._omit(chain.epochs, Omission.NO_START)
        return None

    def _own_chain(self, epochs: list[Epoch]) -> Chain:
        """Return a chain whose kernel has all code that a replica of the replayed version would have."""
        version = self._code.version
        return Chain(version, epochs, {number for number in self._code.machines if number < version})

    def _convert(self, epoch: Epoch, before: Run | None) -> bytes | None:
        """Return a snapshot at the start of an epoch; None if its code cannot convert the state."""
        assert epoch.source is not None and epoch.converted is not None  # noqa: S101  # the entry says so
        found = Difference(
            what=What.STOP, position=epoch.converted_at, cause=epoch.start, epoch=epoch.number, k=0
        )
        try:
            if before is None or epoch.entry is Entry.TRANSFER:
                continued = self._code.continue_from(read_export(self._load(epoch.source)), epoch)
            else:
                continued = self._code.continue_here(before.kernel, epoch)
        except HandoverError as error:
            self._differences.append(replace(found, detail=f"{error}. The service has converted this state."))
            return None
        detail = f"This code converts the state for epoch {epoch.number} in another way than the service did."
        self._compare(continued.digest, epoch.converted.digest, replace(found, detail=detail))
        return continued.kernel.snapshot()

    def _from_base(self, chain: Chain, base: LoggedRecord) -> _Start:
        epoch = chain.epochs[0]
        export = read_export((self._first_export if epoch.entry is Entry.UNKNOWN else self._load)(base))
        self._first_export.cache_clear()
        snapshot = export.snapshot
        own = read_export(self._code.kernel(chain, snapshot).export(export.version)).digest
        found = Difference(
            what=What.DIGEST, position=base.at, cause=export.position, epoch=epoch.number, k=export.k
        )
        self._compare(
            own, export.digest, replace(found, detail="This code restores another state from the base.")
        )
        return _Start(chain, snapshot, is_export=True)

    def _compare(self, own: int, logged: int, otherwise: Difference) -> None:
        """Compare two digests of the state with which a replay begins, unless one was not computed."""
        if own and logged:
            self._checked[otherwise.epoch] = self._checked.get(otherwise.epoch, 0) + 1
            if own != logged:
                found = replace(otherwise, what=What.DIGEST, computed_digest=own, logged_digest=logged)
                self._differences.append(found)

    def _load(self, logged: LoggedRecord) -> bytes:
        """Return the verified bytes of an export, from the log or from the stores."""
        # The libraries for stores load slowly, and most replays need no export.
        from sequencer.hosting.exports import ExportReader, ExportStores
        from sequencer.object_store import ObjectStore

        log, service, stores = self._log, self._code.service, None
        if logged.record.place is ExportPlace.STORE and log.cluster is not None:
            places = [ObjectStore(url) for url in log.earlier.stores]
            stores = ExportStores(places, cluster=log.cluster, service=service)
        reader = ExportReader(stores)
        begin = logged.record.request if logged.record.place is ExportPlace.LOG else logged.at
        parts = log.between(self._survey, Position(begin), logged.end)
        found = [
            one for at, _, frames in parts for one in reader.read(read_records(frames, at, service=service))
        ]
        return found[-1].load()

    def _omit(self, epochs: Sequence[Epoch], reason: Omission) -> None:
        self._omitted |= {epoch.number: reason for epoch in epochs}

    def _share(self, epoch: Epoch, runs: Sequence[Run]) -> EpochShare:
        run = next((run for run in runs if epoch in run.chain.epochs), None)
        number, omission = epoch.number, self._omitted.get(epoch.number)
        if run is None:
            omission = omission or Omission.NO_CODE
        elif run.kernel.epoch < number:
            omission = Omission.NOT_REACHED
        if run is None or omission is not None:
            outputs = max((one.outputs(number) for one in runs if number in one.last_k), default=epoch.k)
        else:
            outputs = run.outputs(number)
        return EpochShare(
            epoch=number,
            is_own=omission is None,
            outputs=outputs,
            version=epoch.version.version,
            runner=epoch.version.runner,
            start=epoch.start if run is None else max(epoch.start, run.begin),
            digests=self._checked.get(number, 0) + (0 if run is None else run.digests[number]),
            omission=omission,
        )

    def _why_nothing_runs(self) -> str:
        name, versions = self._code.name, sorted({epoch.version.version for epoch in self.epochs.all})
        if not self._omitted:
            return (
                f"Nothing was compared: from {self._survey.begin} on, the log contains epochs of {name} only for "
                f"version {', '.join(map(str, versions))}. Name the version of this code with --version."
            )
        return (
            f"The replay cannot begin: version {self._code.version} of {name} continues the state of the version "
            "before, and the log has no export of it. Name the code of the earlier version with --previous, or begin "
            "at a later snapshot with --state."
        )
