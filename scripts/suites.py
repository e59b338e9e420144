"""Runs test suites, shows their progress, and ends with the time of each.

A suite is a target of the Makefile; `soak.py` runs the long suites in the same way. All suites run, even if one fails,
so that a single run shows all failures. The output of each goes to a file in `.cache/suites`, and is printed if it
fails. If this host cannot run a suite, the suite writes the reason to the file that SUITE_NOT_RUN names. For each test
that it skips, it appends a line to the file that SUITE_SKIPPED names: the test, a tab, and the reason. The exit status
is 0 if no suite has failed. The last line of the output contains the counts, what did not run, and the command that
runs it.

Tests of processes and pods often wait, and have time limits. So they run one suite after another, while builds and the
suites without time limits use the idle cores, at the lowest priority.

The duration of each Python test goes to `.cache/durations.tsv`, the slowest first.
"""

import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

BACKGROUND = (
    (
        "released-build",
        "e2e-programs",
        "rust-tests",
        "sim",
        "check",
        "sim-more",
        "second-opinion",
        "check-platforms",
    ),
    ("life", "life-more", "test-contract", "docs"),
)
"""Queues of builds and of suites without time limits. Only the first one uses cargo, which locks its folder."""
BUILDS = {"journey": ("released-build", "e2e-programs"), "test-rust": ("rust-tests",)}
"""Targets that compile ahead what a suite needs."""
DURATIONS = Path(".cache/durations.tsv")
LOGS = Path(".cache/suites")
# Linux shares the cores among sessions first, so the session needs a low priority too.
_NICELY = '{ echo 19 > /proc/self/autogroup; } 2> /dev/null; exec nice -n 19 "$@"'
_LOOK_EVERY_S = 0.2
_PROGRESS_EVERY_S = 30
_SHOWN_LINES = 300


@dataclass(frozen=True)
class Outcome:
    """Result of one suite.

    Attributes:
        minutes: Time from its start to its end.
        not_run: Reason why this host cannot run the suite; empty if it ran.
        skipped: Reason for each test that it has skipped.
        failures: A line for each test that has failed.
        cpu_minutes: CPU time of its processes, apart from those of Kubernetes.
    """

    suite: str
    passed: bool
    minutes: float
    not_run: str = ""
    skipped: dict[str, str] = field(default_factory=dict)
    failures: tuple[str, ...] = ()
    cpu_minutes: float = 0.0

    @property
    def result(self) -> str:
        """Result as a word for the table."""
        return "FAILED" if not self.passed else "not run" if self.not_run else "passed"


@dataclass(frozen=True)
class _Notes:
    """The files in which a suite says what it has not run, and what has failed."""

    not_run: Path
    skipped: Path
    failed: Path

    @property
    def environment(self) -> dict[str, str]:
        return os.environ | {
            "SUITE_NOT_RUN": str(self.not_run),
            "SUITE_SKIPPED": str(self.skipped),
            "SUITE_FAILED": str(self.failed),
        }

    def outcome(self, suite: str, status: int, minutes: float) -> Outcome:
        lines = (line.partition("\t") for line in self.skipped.read_text().splitlines())
        skipped = {test: reason for test, _, reason in lines}
        failures = tuple(self.failed.read_text().splitlines())
        return Outcome(suite, status == 0, minutes, self.not_run.read_text(), skipped, failures)


@contextlib.contextmanager
def _notes() -> Iterator[_Notes]:
    with (
        tempfile.NamedTemporaryFile() as not_run,
        tempfile.NamedTemporaryFile() as skipped,
        tempfile.NamedTemporaryFile() as failed,
    ):
        yield _Notes(Path(not_run.name), Path(skipped.name), Path(failed.name))


def run(suite: str, command: list[str]) -> Outcome:
    """Run one suite, without capturing its output."""
    print(f"\n=== {suite} ===", flush=True)
    with _notes() as notes, _Job(suite, command, notes) as job:
        return job.wait()


class _Job:
    """The process of a suite. Leaving the `with` block interrupts it, as Ctrl-C does."""

    def __init__(
        self, suite: str, command: list[str], notes: _Notes, log: Path | None = None, *, is_nice: bool = False
    ) -> None:
        self.suite, self.log, self._notes, self._is_nice = suite, log, notes, is_nice
        self._began_s = time.monotonic()
        with log.open("wb") if log else contextlib.nullcontext() as output:
            self._process = subprocess.Popen(
                ["sh", "-c", _NICELY, "sh", *command] if is_nice else command,
                env=notes.environment | {"PYTHONUNBUFFERED": "1"},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=is_nice,
            )

    def __enter__(self) -> _Job:
        return self

    def __exit__(self, *_: object) -> None:
        if self._process.poll() is None:
            # No signal of the terminal reaches a session of its own.
            (os.killpg if self._is_nice else os.kill)(self._process.pid, signal.SIGTERM)
            self._process.wait()

    def poll(self) -> Outcome | None:
        """Return the outcome, once the process has ended."""
        pid, status, used = os.wait4(self._process.pid, os.WNOHANG)
        if not pid:
            return None
        self._process.returncode = os.waitstatus_to_exitcode(status)
        outcome = self._notes.outcome(self.suite, status, (time.monotonic() - self._began_s) / 60)
        return replace(outcome, cpu_minutes=(used.ru_utime + used.ru_stime) / 60)

    def wait(self) -> Outcome:
        """Wait for the outcome."""
        while (outcome := self.poll()) is None:
            time.sleep(_LOOK_EVERY_S)
        return outcome

    def lines(self) -> list[str]:
        """Return the output so far."""
        return self.log.read_text(errors="replace").splitlines() if self.log else []

    def progress(self) -> str:
        """Return the name of the suite, with the share of its tests that are done if pytest has told one."""
        shares = [share for line in self.lines() for share in re.findall(r"\[ *(\d+%)\]$", line)]
        return " ".join([self.suite, *shares[-1:]])


def run_all(make: str, suites: list[str]) -> list[Outcome]:
    """Run suites, some of them in the background, and print their progress."""
    # If a build fails, its suite repeats it and reports the reason.
    wanted = {*suites, *(build for one in suites for build in BUILDS.get(one, ()))}
    background = [[one for one in queue if one in wanted] for queue in BACKGROUND]
    queues = [[one for one in suites if not any(one in queue for queue in background)], *background]
    jobs: dict[int, _Job] = {}
    outcomes: dict[str, Outcome] = {}
    began_s = shown_s = time.monotonic()

    def say(text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - began_s), 60)
        print(f"{minutes:2}:{seconds:02}  {len(outcomes):2}/{len(wanted)}  {text}", flush=True)

    LOGS.mkdir(parents=True, exist_ok=True)
    say(f"{', '.join(suites)}; the output of each is in {LOGS}")
    with contextlib.ExitStack() as stack:
        while jobs or any(queues):
            for index, queue in enumerate(queues):
                if index in jobs and (outcome := jobs[index].poll()):
                    job, outcomes[outcome.suite] = jobs.pop(index), outcome
                    if not outcome.passed:
                        print(f"\n=== the end of {job.log} ===", *job.lines()[-_SHOWN_LINES:], "", sep="\n")
                    say(f"{outcome.suite}: {outcome.result}")
                if index not in jobs and queue:
                    suite, notes = queue.pop(0), stack.enter_context(_notes())
                    command = [
                        "env",
                        f"SUITE_DURATIONS={DURATIONS.absolute()}",
                        make,
                        "--no-print-directory",
                        suite,
                    ]
                    job = _Job(suite, command, notes, LOGS / f"{suite}.log", is_nice=index > 0)
                    jobs[index] = stack.enter_context(job)
            if jobs and time.monotonic() - shown_s >= _PROGRESS_EVERY_S:
                shown_s = time.monotonic()
                say(f"running {', '.join(jobs[index].progress() for index in sorted(jobs))}")
            time.sleep(_LOOK_EVERY_S)
    return [outcomes[one] for one in (*suites, *sorted(wanted.difference(suites)))]


def report(outcomes: list[Outcome], minutes: float, target: str = "test", turn: str = "") -> str:
    """Render the table of suites with a total, the failed suites, all that did not run, and the counts.

    Args:
        minutes: Time of the whole run. It is less than the sum if suites have overlapped.
        target: The target of the Makefile that selects these suites with SUITES.
        turn: The part of the longest suites that has run.
    """
    width = max(len("suite"), *(len(outcome.suite) for outcome in outcomes))
    lines = ["", f"{'suite':<{width}}  minutes  of CPU  result"]
    lines += [f"{o.suite:<{width}}  {o.minutes:7.1f}  {o.cpu_minutes:6.1f}  {o.result}" for o in outcomes]
    lines.append(f"{'total':<{width}}  {minutes:7.1f}  {sum(o.cpu_minutes for o in outcomes):6.1f}")
    failed = [outcome.suite for outcome in outcomes if not outcome.passed]
    if failed:
        lines += [line for outcome in outcomes for line in outcome.failures[:5]]
        again = failed[0] if target == "test" else f"{target} SUITES={failed[0]}"
        lines.append(f"Failed: {', '.join(failed)}. Run a single suite with `make {again}`.")
    lines += [
        f"Not supported on this host: {o.suite}. {o.not_run}" for o in outcomes if o.result == "not run"
    ]
    for outcome in outcomes:
        reasons = Counter(outcome.skipped.values())
        lines += [f"Skipped {_tests(count)} of {outcome.suite}: {why}" for why, count in reasons.items()]
    counts = Counter(outcome.result for outcome in outcomes)
    skipped = f", {counts['not run']} skipped" if counts["not run"] else ""
    lines.append(f"{counts['passed']} passed, {counts['FAILED']} failed{skipped}{_gaps(outcomes, target)}")
    count = int(turn.partition("/")[2] or 0)
    if others := [f"TURN={one}/{count}" for one in range(1, count + 1) if f"{one}/{count}" != turn]:
        lines[-1] = (
            f"{lines[-1].rstrip('.')}. NOT RUN: the other turns. Run `make test-more` with {', '.join(others)}."
        )
    return "\n".join(lines)


def _tests(count: int) -> str:
    return "1 test" if count == 1 else f"{count} tests"


def _gaps(outcomes: list[Outcome], target: str) -> str:
    """Return the end of the last line: what did not run, and how to run it."""
    gaps = {
        o.suite: o.suite if o.not_run else f"{_tests(len(o.skipped))} of {o.suite}"
        for o in outcomes
        if o.not_run or o.skipped
    }
    if not gaps:
        return ""
    return (
        f". NOT RUN: {', '.join(gaps.values())}. Provide what the lines above name (root on Debian gets the packages "
        f'installed), and run `make {target} SUITES="{" ".join(gaps)}"`.'
    )


def main(make: str, suites: list[str]) -> int:
    """Run `suites`; return 0 if all passed, and 1 otherwise."""
    DURATIONS.parent.mkdir(exist_ok=True)
    DURATIONS.write_text("")
    began_s = time.monotonic()
    outcomes = run_all(make, suites)
    tests = sorted(DURATIONS.read_text().splitlines(True), key=lambda line: -float(line.split()[0]))
    DURATIONS.write_text("".join(tests))
    print(f"\nThe slowest tests, in seconds; {DURATIONS} has all:\n{''.join(tests[:5])}", end="")
    # Another suite may have run a skipped test: `e2e` provides helm, and runs the tests of the chart.
    ran = {line.rstrip("\n").partition("\t")[2] for line in tests}
    outcomes = [
        replace(o, skipped={t: why for t, why in o.skipped.items() if t not in ran}) for o in outcomes
    ]
    print(report(outcomes, (time.monotonic() - began_s) / 60, turn=os.environ.get("TURN", "")), flush=True)
    return 0 if all(outcome.passed for outcome in outcomes) else 1


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit("usage: suites.py MAKE SUITE...")
    # This process has to stop the background.
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    sys.exit(main(sys.argv[1], sys.argv[2:]))
