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

from sequencer._problems import Problem
from sequencer._records._switch_records import ExportPlace, read_records
from sequencer.canary.differences import Difference, What
from sequencer.errors import FailedError
from sequencer.replay._chains import Chain, plan_chains
from sequencer.replay._code import Code
from sequencer.replay._epochs import Entry, Epoch, Epochs, LoggedRecord
from sequencer.replay._later_log import find_later_skips
from sequencer.replay._log_history import LogHistory, Survey
from sequencer.replay._native_replay import AnyKernel
from sequencer.replay._report import EpochShare, Omission, ReplayReport
from sequencer.replay._run import Run
from sequencer.replay._scope import Outcome, Scope, Watcher
from sequencer.replay._stops import find_skips
from sequencer.state_machine import HandoverError
from sequencer.state_machine.exports import read_export
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position


class _Start(NamedTuple):
    """State from which a chain is replayed; None is the empty state."""

    chain: Chain
    snapshot: bytes | memoryview | None
    is_export: bool = False


class Audit:
    """One replay of one log.

    Args:
        snapshot: State at the start of the survey; None for none.
        is_partial: Whether the log may go on behind the survey, with skips and outputs for the inputs in it.

    Attributes:
        epochs: Epochs of the survey.
    """

    def __init__(
        self,
        code: Code,
        log: LogHistory,
        survey: Survey,
        snapshot: bytes | memoryview | None,
        *,
        compare_from: Position,
        digests: bool,
        shadow: bool,
        watch: Watcher,
        is_partial: bool,
    ) -> None:
        self._code, self._log, self._survey, self._snapshot = code, log, survey, snapshot
        self._has_shadow = shadow
        self._has_origin = snapshot is not None or survey.begin == 0
        self._first_export = cache(self._load)
        origin = code.origin(snapshot)
        self._is_continued = origin.is_continued
        self.epochs = Epochs(
            survey.frames,
            survey.end,
            saved=origin.epochs,
            current=origin.current,
            version_of=lambda base: LogVersion.read(read_export(self._first_export(base)).number),
        )
        later_skips = find_later_skips(log, survey.end, code.service) if is_partial else {}
        skips = later_skips | find_skips(log, survey, code.service)
        self._scope = Scope(code, log, survey, self.epochs, skips, compare_from, digests, watch, is_partial)
        self._last: Run | None = None
        """Replay that has got furthest. The others lose their kernels, so memory does not grow with the versions."""
        self._before: dict[int, Run] = {}
        """Replays whose state a switch in process has yet to convert, by the number of the epoch that it begins."""
        self._outcomes: list[Outcome] = []
        self._is_from_export = True
        self._omitted: dict[int, Omission] = {}
        self._checked: dict[int, int] = {}
        """Digests that were compared at the start of an epoch."""
        self._differences: list[Difference] = []

    @property
    def kernel(self) -> AnyKernel | None:
        """Kernel of the last replay; None before `report`, or if no state could be converted."""
        return None if self._last is None else self._last.kernel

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
        self._run_chains()
        outcomes, shadow = self._outcomes, None
        has_result = bool(outcomes or self._differences)
        if not has_result and (self._omitted or not self._has_origin):
            raise Problem("not_compared", self._why_nothing_runs()).error(FailedError)
        if self._has_origin and (self._has_shadow or not has_result):
            shadow = Run(self._scope, self._own_chain([]), self._snapshot, has_shadow=self._has_shadow)
            outcome = shadow.run()
            if not outcomes:
                self._add(shadow, outcome, is_from_export=False)
        # Chains that begin with the same epochs find the same differences there.
        distinct = {(one.what, one.position): one for one in self._differences}
        differences = sorted(distinct.values(), key=lambda one: one.cause)
        begin = outcomes[0].begin if outcomes else differences[0].cause
        end = max((one.end for one in outcomes), default=begin)
        epochs = [self._share(epoch) for epoch in self.epochs.all]
        return ReplayReport(
            service=self._code.service,
            version=self._code.version,
            snapshot=None if outcomes and outcomes[0].is_from_empty else begin,
            is_from_export=self._is_from_export,
            begin=begin,
            end=end,
            compared_from=max(begin, self._scope.compare_from),
            committed=self._log.committed,
            frames=self._survey.frame_count,
            messages=sum(one.messages for one in outcomes),
            epochs=epochs,
            digests=sum(share.digests for share in epochs),
            undigested=next((one.undigested for one in reversed(outcomes) if one.end == end), 0),
            waiting=sum(one.waiting for one in outcomes),
            bad_inputs=sum(one.bad_inputs for one in outcomes),
            difference=next(iter(differences), None),
            following=sum(one.following for one in outcomes) + len(differences[1:]),
            violation=next((one.violation for one in outcomes if one.violation is not None), None),
            stopped_at=next((one.stopped_at for one in reversed(outcomes) if one.end == end), None),
            is_end_compared=all(one.is_end_compared for one in outcomes),
            shadow=None if shadow is None else shadow.shadow_report(),
            seconds=time.perf_counter() - began_s,
        )

    def _run_chains(self) -> None:
        chains = plan_chains(self.epochs.all, self._code.machines.keys())
        # After a rewind, the chain with the newest epoch is not the last one.
        newest = max((chain.epochs[-1].number for chain in chains), default=0)
        firsts = [chain.epochs[0] for chain in chains if chain.epochs[0].entry is Entry.IN_PROCESS]
        for index, chain in enumerate(chains):
            last = chain.epochs[-1]
            following = next((one for one in firsts if one.source == last.last), None)
            is_needed = last.number == newest or following is not None
            if last.closed_at is not None and last.closed_at <= self._scope.compare_from and not is_needed:
                self._omit(chain.epochs, Omission.OUT_OF_RANGE)
            elif (start := self._find_start(chain)) is not None:
                run = Run(self._scope, start.chain, start.snapshot, goes_on=last.number == newest)
                self._add(run, run.run(), is_from_export=start.is_export)
                if following is not None and run.is_held:
                    self._before[following.number] = run
            if all(one.epochs[0] is not chain.epochs[0] for one in chains[index + 1 :]):
                self._before.pop(chain.epochs[0].number, None)

    def _add(self, run: Run, outcome: Outcome, *, is_from_export: bool) -> None:
        if not self._outcomes:
            self._is_from_export = is_from_export
        if all(one.end <= outcome.end for one in self._outcomes):
            self._last = run
        self._outcomes.append(outcome)
        self._differences += [] if outcome.difference is None else [outcome.difference]

    def _find_start(self, chain: Chain) -> _Start | None:
        first = chain.epochs[0]
        before = self._before.get(first.number)
        # A snapshot is the state of the epoch that is current in it, or of the replayed version.
        is_of_origin = (
            self._snapshot is None or first is self.epochs.all[0] or chain.version == self._code.version
        )
        if first.entry is Entry.TRANSFER or (first.entry is Entry.IN_PROCESS and before is not None):
            snapshot = self._convert(first, before)
            if snapshot is not None:
                return _Start(chain, snapshot, is_export=True)
        elif first.entry in (Entry.OWN, Entry.PROMOTED) and self._has_origin and is_of_origin:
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
            if before is None:
                continued = self._code.continue_from(read_export(self._load(epoch.source)), epoch)
            else:
                continued = self._code.continue_here(before.kernel, epoch)
        except HandoverError as error:
            self._differences.append(replace(found, detail=f"{error}. The service has converted this state."))
            return None
        detail = f"This code converts the state for epoch {epoch.number} in another way than the service did."
        self._compare(continued.digest, epoch.converted.digest, replace(found, detail=detail))
        continued.kernel.expect_rules(epoch.number, epoch.converted.rules)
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
        # A link in the log continues exports in the stores.
        if log.cluster is not None:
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

    def _share(self, epoch: Epoch) -> EpochShare:
        number, omission = epoch.number, self._omitted.get(epoch.number)
        own = next((one for one in self._outcomes if any(it is epoch for it in one.chain.epochs)), None)
        if own is None:
            omission = omission or Omission.NO_CODE
        elif own.epoch < number:
            omission = Omission.NOT_REACHED
        left_out = 0
        if own is None or omission is not None:
            outputs = max(
                (one.outputs[number] for one in self._outcomes if number in one.outputs), default=epoch.k
            )
        else:
            taken = [one.taken_over[number] for one in self._outcomes if number in one.taken_over]
            outputs = own.outputs.get(number, 0) + sum(taken)
            if epoch.abandoned_at is not None and own.chain.epochs[-1] is epoch and not taken:
                left_out = max(0, epoch.k - epoch.abandoned_k)
        return EpochShare(
            epoch=number,
            is_own=omission is None,
            outputs=outputs,
            version=epoch.version.version,
            runner=epoch.version.runner,
            start=epoch.start if own is None else max(epoch.start, own.begin),
            digests=self._checked.get(number, 0) + (0 if own is None else own.digests.get(number, 0)),
            omission=omission,
            left_out=left_out,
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
