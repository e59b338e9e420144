"""Lets a replica at a secondary site prove its code against the primary's stored log, again and again.

A copy of the process does the work. It has the very classes that the replica will run, and its end frees all memory at
once, also in the middle of a drill or of a request to a store that hangs.

Invariants:
1. The status has no obstacle only if a drill with this code has found no difference, and was of the epoch that is
   active at the end of the stored log, as a recent look has shown.
2. That look has also shown that the primary runs this very build. No drill can replace this: another build may differ
   at the next message, or in state that no output shows.
3. There are two exceptions: a person vouches for the build, or the cluster is too old to name builds. The drill must
   then compare `OUTPUTS_MIN` outputs, or at least one and all since the base or the start, and new log makes it due.
"""

import contextlib
import multiprocessing
import os
import shutil
import signal
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import islice
from multiprocessing.connection import Connection
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from sequencer._native import CoreState
from sequencer._problems import Problem, Step, problem_of
from sequencer._records._secondary_status import ProgramStatus
from sequencer.backup import BackupStores, LogArchive, LogPoint, SnapshotStore, StoredCluster, StoredSnapshot
from sequencer.backup._cadence import Cadence, overdue
from sequencer.backup._secondary import CHECK_EVERY_S, active_services
from sequencer.backup._store_race import first_answer
from sequencer.environment import SYSTEM
from sequencer.errors import ConfigError, FailedError, SequencerError, StorageError
from sequencer.hosting.snapshots import SnapshotDirectory, check_belongs
from sequencer.object_store import ObjectStore
from sequencer.replay._drill import run_drill
from sequencer.replay._report import ReplayReport
from sequencer.service._check_extent import OUTPUTS_MIN
from sequencer.service._identity import Build
from sequencer.state_machine import BadInputPolicy
from sequencer.types import Position, service_id

if TYPE_CHECKING:
    from multiprocessing.process import BaseProcess

_RETRY_S: Final = 2.0
_CRASH_PAUSE_S: Final = 30.0
_HEAD_START_S: Final = 2.0
_STORES_S_MAX: Final = 30.0
_BUILDS_SINCE: Final = 5
"""Cluster version from which the log names builds."""


@dataclass(frozen=True, kw_only=True)
class DrilledCode:
    """The replica, and its primary. `run_drill` describes most fields."""

    primary: str
    stores: Sequence[str]
    machines: Sequence[str]
    previous: Sequence[str]
    service: str
    version: int
    build: Build
    is_trusted: bool
    """Whether a person vouches for this build, with `--no-check-code`."""
    bad_input: BadInputPolicy

    def status(self, obstacle: str) -> ProgramStatus:
        """Return a status without a proof."""
        return ProgramStatus(
            primary=self.primary, service=self.service, version=self.version, obstacle=obstacle
        )


@contextlib.contextmanager
def secondary_drills(code: DrilledCode, state: Path, cluster: str) -> Iterator[Callable[[], ProgramStatus]]:
    """Run drills in the background, and yield a function that returns their status.

    Args:
        state: State directory of the replica.
        cluster: UUID of its cluster; empty if only the members know it.

    Raises:
        ConfigError: No store is given, or the directory has the state of another cluster.
        StorageError: Another process uses the directory.
    """
    if not code.stores:
        raise ConfigError("A secondary reads the stores of its primary: use --store.", path="store")
    with SnapshotDirectory(state) as directory:
        # The start after a switchover would refuse these.
        for snapshot in islice(directory.whole(), bool(cluster)):
            check_belongs(snapshot, cluster=cluster, service=service_id(code.service))
        with contextlib.closing(_Drills(code, directory)) as drills:
            yield drills.report


class _Drills:
    """The copy of the process, as the replica sees it."""

    def __init__(self, code: DrilledCode, directory: SnapshotDirectory) -> None:
        self._code, self._directory = code, directory
        self._status = code.status("The first drill has not ended yet.")
        self._worker: tuple[BaseProcess, Connection] | None = None
        self._heard_s = time.monotonic()
        self._start()

    def report(self) -> ProgramStatus:
        """Return the newest status, as far as it still counts."""
        now_s = time.monotonic()
        if self._worker is None and now_s >= self._heard_s + _CRASH_PAUSE_S:
            self._start()
        try:
            while self._worker is not None and self._worker[1].poll():
                self._status, self._heard_s = self._worker[1].recv(), now_s
        except EOFError, OSError:
            text = f"The process of the drill has ended with the status {self.close()}."
            step = Step("See the log of this replica. If the process was killed, give it more memory.")
            self._status = self._code.status(Problem("secondary_not_ready", text, {}, (step,)).render())
            self._heard_s = now_s
        status = self._status
        return replace(status, obstacle=status.obstacle or overdue(now_s - self._heard_s, status.start_s))

    def _start(self) -> None:
        context = multiprocessing.get_context("fork")
        own, other = context.Pipe()
        process = context.Process(target=_work, args=(self._code, self._directory, other, own))
        process.start()
        other.close()
        self._worker = process, own

    def close(self) -> int | None:
        """End the copy, and return its exit status."""
        if self._worker is None:
            return None
        (process, pipe), self._worker = self._worker, None
        process.kill()
        process.join()
        pipe.close()
        shutil.rmtree(_scratch(self._directory), ignore_errors=True)
        return process.exitcode


def _scratch(directory: SnapshotDirectory) -> Path:
    return directory.path / "drill"


def _work(code: DrilledCode, directory: SnapshotDirectory, pipe: Connection, parents: Connection) -> None:
    def end_with_parent() -> None:
        # This process shares the lock on the state directory.
        with contextlib.suppress(EOFError, OSError):
            pipe.recv()
        os._exit(0)

    parents.close()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    threading.Thread(target=end_with_parent, daemon=True).start()
    prover = _Prover(code, directory, pipe.send)
    while True:
        try:
            status = prover.turn()
        except SequencerError as error:
            status = code.status(problem_of(error).render())
        pipe.send(status)
        time.sleep(_RETRY_S if status.obstacle else CHECK_EVERY_S)


class _Prover:
    """The work of the copy. `send` withdraws a proof before a drill, which may take long."""

    def __init__(
        self,
        code: DrilledCode,
        directory: SnapshotDirectory,
        send: Callable[[ProgramStatus], None],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._code, self._directory, self._send, self._clock = code, directory, send, clock
        self._urls: dict[ObjectStore, str] = {}
        self._state: CoreState | None = None
        self._cadence, self._read_bytes = Cadence(), 0
        self._fetched: StoredSnapshot | None = None
        self._refusal = ""
        self._result = code.status("The first drill has not ended yet.")

    def turn(self) -> ProgramStatus:
        """Read the new log, and drill if that is due."""
        code, store = self._code, self._answering_store()
        known, self._state = self._state, None
        state = self._state = StoredCluster([store], code.primary, is_ignored=lambda _name: True).state_at(
            LogPoint(), reads_all=False, known=known
        )
        active = next((one for one in active_services(state) if one.name == code.service), None)
        if active is None:
            return code.status(f"The primary has no service {code.service}.")
        if active.version != code.version:
            text = f"The primary runs version {active.version} of {code.service}, and this replica has {code.version}."
            step = Step(f"Deploy the code of version {active.version} here.")
            return code.status(Problem("secondary_not_ready", text, {}, (step,)).render())
        if self._result.epoch not in {0, active.epoch}:
            self._result = code.status(f"The drill of epoch {active.epoch} has not ended yet.")
            self._send(self._result)
        named = state.active_build(service_id(code.service))
        is_same_build = code.build.has(named)
        is_admitted = is_same_build or code.is_trusted or state.version < _BUILDS_SINCE
        before, self._refusal = self._refusal, "" if is_admitted else _other_build(code, named).render()
        if self._refusal and not before:
            self._send(code.status(self._refusal))
        folder = SnapshotStore(store, cluster=code.primary, service=service_id(code.service))
        usable = (one for one in folder.usable(at_most=state.position) if isinstance(one, StoredSnapshot))
        newest = next((one for one in usable if one.version == code.version), None)
        rests_on_drill = is_admitted and not is_same_build
        # Each new build changes the catalogue.
        subject = active, newest, is_same_build, state.catalogue(0), rests_on_drill and state.position
        if self._cadence.is_due(subject, state.position, began_s := self._clock()):
            self._read_bytes = 0
            try:
                self._prove(self._urls[store], is_same_build=is_same_build)
                self._result = replace(code.status(""), epoch=active.epoch, drilled_at=datetime.now(UTC))
            except SequencerError as error:
                self._result = code.status(problem_of(error).render())
            done = None if self._result.obstacle else subject
            self._cadence.note(done, state.position, self._read_bytes, began_s, self._clock())
        if newest is not None and newest != self._fetched:
            SnapshotStore(store, cluster=newest.cluster, service=newest.service).fetch(
                newest, self._directory.prefetched
            )
            self._fetched = newest
        return replace(
            self._result,
            obstacle=" ".join(filter(None, (self._refusal, self._result.obstacle))),
            build=f"{named:016x}" if is_same_build else "",
            start_s=self._cadence.estimate_s(state.position),
        )

    def _answering_store(self) -> ObjectStore:
        """Return the first store that has the primary's log. The members check each one."""
        code = self._code
        self._urls = self._urls or {ObjectStore(url): url for url in code.stores}
        found = first_answer(
            list(self._urls),
            lambda store: store if LogArchive(store, cluster=code.primary).has_log() else None,
            SYSTEM,
            head_start_s=_HEAD_START_S,
            timeout_s=_STORES_S_MAX,
        )
        if found is None:
            raise StorageError(f"There is no log of cluster {code.primary} in {', '.join(code.stores)}.")
        return found

    def _prove(self, url: str, *, is_same_build: bool) -> None:
        """Raise unless the code reproduces enough of the log."""
        if _is_enough(self._drill(url, all_epochs=False)) or is_same_build:
            return
        # The stores may no longer have the whole log.
        with contextlib.suppress(ConfigError):
            if (report := self._drill(url, all_epochs=True)) is not None and report.outputs:
                return
        text = (
            f"This replica may have another build of {self._code.service} than the primary, and the drill has found "
            "too few outputs of this version to test it."
        )
        step = Step("Deploy the code and the packages that the primary runs.")
        raise Problem("secondary_not_ready", text, {}, (step,)).error(FailedError)

    def _drill(self, url: str, *, all_epochs: bool) -> ReplayReport | None:
        """Return the report of a drill that has found no difference; None if it had nothing to compare."""
        code, scratch = self._code, _scratch(self._directory)

        def on_progress(_step: str, _done: int, whole: int) -> None:
            self._read_bytes = max(self._read_bytes, whole)

        shutil.rmtree(scratch, ignore_errors=True)
        scratch.mkdir()
        try:
            report = run_drill(
                BackupStores([url]),
                code.machines,
                service=code.service,
                version=code.version,
                cluster=code.primary,
                scratch=scratch,
                bad_input=code.bad_input,
                previous=code.previous,
                all_epochs=all_epochs,
                on_progress=on_progress,
            ).report
        except FailedError as error:
            if (problem := problem_of(error)).code != "not_compared":
                raise
            if problem.facts.get("messages") == 0:
                return None
            if code.previous:
                raise
            step = Step(
                "To get something to compare, run {command} at the primary.",
                "service snapshot",
                (code.service,),
            )
            raise replace(problem, steps=(step,)).error(FailedError) from error
        if not report.is_equal:
            raise _difference(code, report).error(FailedError)
        return report


def _is_enough(report: ReplayReport | None) -> bool:
    if report is None:
        return False
    return report.outputs >= (1 if report.snapshot is None or report.is_from_export else OUTPUTS_MIN)


def _other_build(code: DrilledCode, named: int | None) -> Problem:
    if named is None:
        text = f"The log does not name the primary's build of {code.service}, so this replica may have another build."
        step = Step("Run a replica with the code and the packages of this one at the primary.")
    else:
        text = (
            f"This replica has another build of {code.service} ({code.build.own:016x}) than the primary "
            f"({named:016x}), so it may compute another state."
        )
        step = Step("Deploy the code and the packages that the primary runs.")
    return Problem("secondary_not_ready", text, {}, (step,))


def _difference(code: DrilledCode, report: ReplayReport) -> Problem:
    found = report.difference or report.violation
    position = Position(report.end if found is None else found.position)
    what = "does not reproduce the primary's log" if report.difference else "violates an invariant"
    steps = (
        Step("Deploy the code that the primary runs."),
        Step("{command} prints the details.", "backup drill", (*code.machines, "--service", code.service)),
    )
    return Problem(
        "secondary_not_ready", f"The code of {code.service} {what} at position {position}.", {}, steps
    )
