"""Prints for people what the replicas of a canary have found."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from sequencer.cli.output import make_table, print_table, print_text

if TYPE_CHECKING:
    from sequencer.admin import CanaryStatus
    from sequencer.canary import CanaryReport
    from sequencer.canary.differences import Mismatch
    from sequencer.verdict import Verdict

_COLUMNS = ("replica", "state", "compared", "different", "expected", "p99 new/active", "pause", "lag")
_METHODS = {"transfer": ", to export, transfer and convert the state", "in_process": ", to convert the state"}
_COUNTS = ("replica", "message", "compared", "different", "expected")


def print_findings(name: str, found: CanaryStatus) -> None:
    """Print the counts of each replica, and what the switch would do."""
    continues = next((one.continues for one in found.replicas), 0)
    how = f" It continues the state of version {continues}." if continues else ""
    print_text(f"{name}: version {found.version}.{how}")
    print_table(make_table(_COLUMNS, map(_row, found.replicas), right=_COLUMNS[2:]))
    counts = [
        (report.replica, count.name, count.compared, count.differing, count.expected)
        for report in found.replicas
        for count in report.messages.values()
    ]
    if counts:
        print_text("")
        print_table(make_table(_COUNTS, counts, right=_COUNTS[2:]))
    print_text("")
    for line in describe_switch(found.verdict):
        print_text(line)


def describe_switch(verdict: Verdict) -> Iterator[str]:
    """Yield sentences about the pause and the losses of a switch."""
    if verdict.is_halted:
        yield f"Version {verdict.continues} has halted. This version would continue in front of that message."
    if verdict.pause_s is not None:
        how = _METHODS.get(verdict.method or "", "")
        yield f"The switch would pause the service for about {_duration(verdict.pause_s)}{how}."
    rounds = (one.canary.rounds[-1] for one in verdict.reports if one.canary and one.canary.rounds)
    for one in {slow.method: slow for found in rounds for slow in found.slow}.values():
        pause = "the pause of a rollback" if one.is_way_back else "that pause"
        yield f"{one.method} takes {_duration(one.seconds)} of {pause}; `@migrates(table=...)` converts rows before it."
    if verdict.lost:
        yield f"It would drop {', '.join(verdict.lost)}."


def describe_mismatch(mismatch: Mismatch) -> Iterator[str]:
    """Yield the lines for an attribute or a query that differs."""
    from sequencer.cli.replay_report import describe_answer

    yield f"mismatch: {mismatch}"
    if mismatch.query is not None:
        yield f"  query: {describe_answer(mismatch.query)}"
        for label, answer in (("this code", mismatch.computed), ("active version", mismatch.active)):
            yield f"  {label}: {'refused' if answer is None else describe_answer(answer)}"


def _duration(seconds: float) -> str:
    return f"{seconds:.1f} s" if seconds >= 1 else f"{seconds * 1000:.1f} ms"


def _row(report: CanaryReport) -> tuple[object, ...]:
    p99 = "" if report.p99_us is None else "{:.0f}/{:.0f} µs".format(*report.p99_us)
    switch = "" if report.rehearsal is None else _duration(report.rehearsal.seconds)
    return (
        report.replica,
        report.state.value,
        report.compared,
        report.differing,
        report.expected,
        p99,
        switch,
        report.lag_bytes,
    )
