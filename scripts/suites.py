"""Runs the test suites one after another, and prints the duration of each.

A suite is a target of the Makefile. All suites run, even if one fails, so that a single run shows all failures. If this
host cannot run a suite, the suite writes the reason to the file that SUITE_NOT_RUN names, and is reported separately.
The exit status is 0 if no suite has failed. The last line of the output contains the counts.

Tests of processes and pods often wait. So a run with `e2e` uses the idle cores: it compiles what later suites need, and
runs the suites without time limits, in the background and at the lowest priority. Those without cargo have a queue of
their own, so that the last ones do not leave a core idle.

The duration of each Python test goes to `.cache/durations.tsv`, the slowest first.
"""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

BACKGROUND = ("check", "sim", "second-opinion", "sim-mutations", "life")
"""Suites without time limits."""
WITHOUT_CARGO = ("life",)
BUILDS = {"test-released": "released-builds", "e2e": "e2e-programs", "test-rust": "rust-tests"}
"""Targets that compile what a suite needs."""
DURATIONS = Path(".cache/durations.tsv")
# Linux shares the cores among sessions first, so the session needs a low priority too.
_NICELY = '{ echo 19 > /proc/self/autogroup; } 2> /dev/null; exec nice -n 19 "$@"'
_STOP_WITHIN_S = 0.2


@dataclass(frozen=True)
class Outcome:
    """Result of one suite.

    Attributes:
        minutes: Time for which the run has waited for the suite.
        not_run: Reason why this host cannot run the suite; empty if it ran.
    """

    suite: str
    passed: bool
    minutes: float
    not_run: str = ""

    @property
    def result(self) -> str:
        """Result as a word for the table."""
        return "FAILED" if not self.passed else "not run" if self.not_run else "passed"


def _environment() -> dict[str, str]:
    return os.environ | {"SUITE_DURATIONS": str(DURATIONS.absolute())}


def run(make: str, suite: str) -> Outcome:
    """Run one target of the Makefile, without capturing its output."""
    print(f"\n=== {suite} ===", flush=True)
    start = time.monotonic()
    with tempfile.TemporaryDirectory() as folder:
        note = Path(folder) / "reason"
        command = [make, "--no-print-directory", suite]
        environment = _environment() | {"SUITE_NOT_RUN": str(note)}
        status = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, check=False)
        not_run = note.read_text() if note.exists() else ""
    return Outcome(suite, status.returncode == 0, (time.monotonic() - start) / 60, not_run)


def run_quietly(make: str, target: str, stopping: threading.Event) -> tuple[bool, str]:
    """Run a target at the lowest priority; return whether it has passed, and its output."""
    command = ["sh", "-c", _NICELY, "sh", make, "--no-print-directory", target]
    with subprocess.Popen(
        command,
        env=_environment(),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        start_new_session=True,
    ) as process:
        while not stopping.is_set():
            with contextlib.suppress(subprocess.TimeoutExpired):
                output, _ = process.communicate(timeout=_STOP_WITHIN_S)
                return process.returncode == 0, output.decode(errors="replace")
        os.killpg(process.pid, signal.SIGTERM)
    return False, ""


def run_overlapped(make: str, suites: list[str]) -> list[Outcome]:
    """Run suites, some of them in the background."""
    stopping = threading.Event()
    with ThreadPoolExecutor(1) as pool, ThreadPoolExecutor(1) as beside:
        try:
            # If a build fails, its suite repeats it and reports the reason.
            for build in (BUILDS[one] for one in suites if one in BUILDS):
                pool.submit(run_quietly, make, build, stopping)
            quiet = {
                one: (beside if one in WITHOUT_CARGO else pool).submit(run_quietly, make, one, stopping)
                for one in suites
                if one in BACKGROUND
            }
            outcomes = [run(make, one) for one in suites if one not in BACKGROUND]
            for suite, result in quiet.items():
                print(f"\n=== {suite}, from the background ===", flush=True)
                start = time.monotonic()
                passed, output = result.result()
                print(output, end="", flush=True)
                outcomes.append(Outcome(suite, passed, (time.monotonic() - start) / 60))
        finally:
            stopping.set()
    return outcomes


def report(outcomes: list[Outcome]) -> str:
    """Render the table of suites with a total, the failed suites, the suites that could not run, and the counts."""
    width = max(len("suite"), *(len(outcome.suite) for outcome in outcomes))
    lines = ["", f"{'suite':<{width}}  minutes  result"]
    lines += [f"{o.suite:<{width}}  {o.minutes:7.2f}  {o.result}" for o in outcomes]
    lines.append(f"{'total':<{width}}  {sum(o.minutes for o in outcomes):7.2f}")
    failed = [outcome.suite for outcome in outcomes if not outcome.passed]
    if failed:
        lines.append(f"Failed: {', '.join(failed)}. Run a single suite with `make {failed[0]}`.")
    lines += [
        f"Not supported on this host: {o.suite}. {o.not_run}" for o in outcomes if o.result == "not run"
    ]
    counts = Counter(outcome.result for outcome in outcomes)
    skipped = f", {counts['not run']} skipped" if counts["not run"] else ""
    lines.append(f"{counts['passed']} passed, {counts['FAILED']} failed{skipped}")
    return "\n".join(lines)


def main(make: str, suites: list[str]) -> int:
    """Run `suites`; return 0 if all passed, and 1 otherwise."""
    DURATIONS.parent.mkdir(exist_ok=True)
    DURATIONS.write_text("")
    outcomes = run_overlapped(make, suites) if "e2e" in suites else [run(make, one) for one in suites]
    tests = sorted(DURATIONS.read_text().splitlines(True), key=lambda line: -float(line.split()[0]))
    DURATIONS.write_text("".join(tests))
    print(f"\nThe slowest tests, in seconds; {DURATIONS} has all:\n{''.join(tests[:10])}", end="")
    print(report(outcomes), flush=True)
    return 0 if all(outcome.passed for outcome in outcomes) else 1


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit("usage: suites.py MAKE SUITE...")
    # No signal of the terminal reaches the background, so this process has to stop it.
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    sys.exit(main(sys.argv[1], sys.argv[2:]))
