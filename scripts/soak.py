"""`make soak`: runs the long suites, and records the commit on which each one last passed.

    soak.py run MAKE [PATTERN...]
    soak.py list [PATTERN...]

A run leaves out the suites that have passed on the present code, unless a pattern is their exact name. So the same
command continues an interrupted run. The others run in the order of their last pass, the oldest first.

A pass counts only if the suite skipped no test, and the checkout had no uncommitted change before and after it.
"""

import subprocess
import sys
import time
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

import suites
from soak_suites import SOAK

RECORD = Path("tests/soak-passed.tsv")
_CODE = (".", f":(exclude){RECORD}")
"""All files but the record, so that a commit of the record outdates no pass."""


class Pass(NamedTuple):
    """The last pass of a suite, as a line of the record has it."""

    commit: str
    date: str
    """Of the commit, in UTC."""
    minutes: str


def _git(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["git", *words], capture_output=True, text=True, check=False)


def clean_commit() -> str:
    """Return the commit that is checked out; empty if a file differs from it, or git does not know."""
    changes = _git("status", "--porcelain", "--", *_CODE)
    return (
        "" if changes.returncode or changes.stdout else _git("rev-parse", "--short=12", "HEAD").stdout.strip()
    )


def read_passes() -> dict[str, Pass]:
    """Return the last pass of each suite that has one."""
    lines = RECORD.read_text(encoding="utf-8").splitlines()[1:] if RECORD.exists() else []
    return {suite: Pass(*rest) for suite, *rest in map(str.split, lines)}


def _record(outcome: suites.Outcome, commit: str, known: dict[str, str]) -> None:
    seconds = int(_git("show", "--no-patch", "--format=%ct", commit).stdout)
    new = Pass(commit, time.strftime("%Y-%m-%dT%H:%MZ", time.gmtime(seconds)), f"{outcome.minutes:.1f}")
    passes = read_passes() | {outcome.suite: new}
    rows = [("suite", *Pass._fields), *((name, *passes[name]) for name in known if name in passes)]
    RECORD.write_text("".join("\t".join(row) + "\n" for row in rows), encoding="utf-8")


def up_to_date(passes: dict[str, Pass]) -> set[str]:
    """Return the suites whose last pass was on the present code."""
    commits = {one.commit for one in passes.values()} if clean_commit() else set()
    same = {one for one in commits if _git("diff", "--quiet", one, "HEAD", "--", *_CODE).returncode == 0}
    return {name for name, one in passes.items() if one.commit in same}


def select(patterns: list[str], known: dict[str, str]) -> list[str]:
    """Return the suites that match a pattern of the shell; all without patterns. Exit if a pattern matches none."""
    for pattern in patterns:
        if not any(fnmatchcase(name, pattern) for name in known):
            sys.exit(f"No suite of `make soak` matches `{pattern}`. `make soak-list` lists them.")
    return [name for name in known if any(fnmatchcase(name, one) for one in patterns or ["*"])]


def listing(patterns: list[str], known: dict[str, str] = SOAK) -> str:
    """Render the table of suites with their last pass."""
    names, passes = select(patterns, known), read_passes()
    current, width = up_to_date(passes).intersection(names), max(map(len, ["suite", *names]))
    lines = [f"{'suite':<{width}}  {'last passed on':<31}  minutes"]
    for name in names:
        one, note = passes.get(name), "  up to date" if name in current else ""
        facts = f"{one.commit}  {one.date}  {one.minutes:>7}{note}" if one else "never"
        lines.append(f"{name:<{width}}  {facts}")
    ever = len(passes.keys() & names)
    return "\n".join([*lines, f"{len(names)} suites: {ever} have passed, {len(current)} on the present code"])


def main(make: str, patterns: list[str], known: dict[str, str] = SOAK) -> int:
    """Run the suites that are due; return 0 if none has failed, and 1 otherwise."""
    names, passes = select(patterns, known), read_passes()
    done = up_to_date(passes).intersection(names).difference(patterns)
    due = sorted(
        (one for one in names if one not in done), key=lambda one: passes[one].date if one in passes else ""
    )
    print(f"{len(due)} suites to run; {len(done)} have passed on the present code.", flush=True)
    outcomes = []
    for name in due:
        commit = clean_commit()
        command = ["env", f"MAKE={make}", "bash", "-euo", "pipefail", "-c", known[name]]
        outcomes.append(outcome := suites.run(name, command))
        if outcome.result == "passed" and not outcome.skipped:
            if commit and commit == clean_commit():
                _record(outcome, commit, known)
            else:
                print(
                    f"{name} has passed, but is not recorded: the code is not that of one commit.", flush=True
                )
    if outcomes:
        print(suites.report(outcomes, sum(one.minutes for one in outcomes), "soak"), flush=True)
    return 0 if all(one.passed for one in outcomes) else 1


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["run", program, *wanted]:
            sys.exit(main(program, wanted))
        case ["list", *wanted]:
            print(listing(wanted))
        case _:
            sys.exit("usage: soak.py run MAKE [PATTERN...] | list [PATTERN...]")
