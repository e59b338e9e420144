"""Judges readers by their reports in the log. `docs/internals/verdicts.md` has the rules.

Invariants:
- The result is a function of the leader's status alone.
- Silence is not lag: a reader is behind only by a message that it has seen and not finished.
- Without a recent report a reader is unknown, never fine.
"""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from sequencer._problems import Problem, Step
from sequencer._records._reader_problems import decode_problem
from sequencer._text._units import size_text, span_text
from sequencer.node.reader_status import ReaderStatus
from sequencer.node.status import NodeStatus, Retention
from sequencer.performance._verdicts import make_verdict
from sequencer.performance.values import OK, UNKNOWN, PerformanceVerdict, VerdictKind

_LAGGING_S: Final = 5.0
_CRITICAL_S: Final = 60.0
_CHANGE_S: Final = 5.0
"""Time that an instance gets to appear: after the last one has left, after an announcement, and after an election."""
_BUSY_SILENCE_S: Final = 10.0
_IDLE_SILENCE_S: Final = 180.0
"""Ages at which a report no longer counts. An instance reports every 2 s while it works, else once a minute."""


class ReaderHealth(Struct, frozen=True, kw_only=True):
    """Whether a reader works.

    Attributes:
        name: Name of the reader.
        state: `ok`, `unknown`, `retired`, or the kind of its verdict.
        why_unknown: Which evidence is missing, as a sentence.
        behind_s: Least age of the oldest message that it has not finished; 0 for none, and None if it is unknown.
        verdict: What is wrong, and what to do; None if nothing is known to be wrong.
        problem: The problem of that verdict: a code, facts, and steps.
        status: Its cursor, hold, newest report and orders.
    """

    name: str
    state: str
    why_unknown: str = ""
    behind_s: float | None = None
    verdict: PerformanceVerdict | None = None
    problem: Problem | None = None
    status: ReaderStatus

    @property
    def note(self) -> Problem | None:
        """What a reader that runs has to say about its target, with steps; None for nothing."""
        status = self.status
        if status.state != "running" or not status.problem or status.is_retired:
            return None
        note = decode_problem(status.problem, "")
        return replace(note, text=f"Reader {self.name}: {note.text}")


def judge_readers(leader: NodeStatus) -> list[ReaderHealth]:
    """Judge all readers, in the order of their names. A node that does not lead has no evidence, and gives none."""
    led_s = 0.0 if leader.performance is None else leader.performance.window_s
    readers = sorted(leader.readers, key=lambda one: one.name) if leader.admits else []
    return [_judge(one, leader.retention, led_s) for one in readers]


def _judge(reader: ReaderStatus, retention: Retention, led_s: float) -> ReaderHealth:
    name = reader.name

    def unknown(why: str) -> ReaderHealth:
        return ReaderHealth(name=name, state=UNKNOWN, why_unknown=why, status=reader)

    def found(verdict: PerformanceVerdict | None, behind_s: float | None = None) -> ReaderHealth:
        state, problem = (OK, None) if verdict is None else (verdict.kind, verdict.problem)
        return ReaderHealth(
            name=name, state=state, behind_s=behind_s, verdict=verdict, problem=problem, status=reader
        )

    if reader.is_retired:
        return ReaderHealth(name=name, state="retired", status=reader)
    if reader.is_off:
        return found(_verdict(VerdictKind.READER_OFF, name, *why_off(retention), is_critical=False))
    if not reader.holder_name:
        since_ns = max(reader.vacant_ns, 0 if reader.reported_ns else reader.ordered_ns)
        is_changing = min(led_s, (reader.now_ns - since_ns) / 1e9) < _CHANGE_S
        if reader.instances or (is_changing and reader.state != "stopped"):
            return unknown("No instance has taken the role yet.")
        return found(_absent(reader))
    silent_s = (reader.now_ns - reader.reported_ns) / 1e9
    is_busy = reader.waiting_ns and reader.state == "running"
    is_rewound = reader.rewind and reader.rewind == reader.ordered and reader.reported_ns < reader.ordered_ns
    if not reader.reported_ns or is_rewound:
        return unknown("The active instance has not begun yet.")
    if silent_s > (_BUSY_SILENCE_S if is_busy else _IDLE_SILENCE_S):
        return unknown(f"The newest report of the active instance is {span_text(silent_s)} old.")
    # Trouble lasts until a report says otherwise.
    until_ns = reader.reported_ns if reader.state == "running" else reader.now_ns
    behind_s = max(0, until_ns - reader.waiting_ns) / 1e9 if reader.waiting_ns else 0.0
    if reader.state == "running":
        return found(_lagging(name, behind_s) if behind_s >= _LAGGING_S else None, behind_s)
    # An instance that cannot reach its target may not read the log either.
    verdict = _stopped(reader) if reader.state == "stopped" else _retrying(reader, behind_s)
    return found(verdict, behind_s or None)


def _verdict(
    kind: VerdictKind,
    name: str,
    text: str,
    steps: Sequence[Step],
    *,
    is_critical: bool,
    behind_s: float | None = None,
    position: int = 0,
    cause: Problem | None = None,
) -> PerformanceVerdict:
    verdict = make_verdict(
        kind,
        f"Reader {name} {text}",
        steps,
        is_critical=is_critical,
        reader=name,
        behind_s=behind_s,
        position=position or None,
    )
    if cause is None or (problem := verdict.problem) is None:
        return verdict
    return replace(verdict, problem=replace(problem, code=cause.code, facts={**cause.facts, **problem.facts}))


def why_off(retention: Retention) -> tuple[str, list[Step]]:
    """Return the rest of a sentence about a gateway or reader that the cluster keeps inactive, and the steps."""
    if retention.is_replaced:
        return (
            "does not run, because this cluster is closed.",
            [Step("Run it with the cluster that replaces this one.")],
        )
    if retention.fence is not None:
        return "waits, because this cluster is fenced.", list(retention.fenced().steps)
    if any(one.mode == "drill" for one in retention.restores):
        return "does not run in a drill.", [Step("Restore a copy or a replacement to run it.")]
    return (
        "waits until this copy is activated.",
        [Step("If the original cluster no longer acts on the same targets", "backup activate")],
    )


def _absent(reader: ReaderStatus) -> PerformanceVerdict:
    text = "has no active instance" if reader.reported_ns else "is announced, but has never run"
    held = "" if reader.held_from is None else f", and holds {size_text(reader.held_bytes)} of log"
    steps = (
        Step("Start it, or look at the log of its process."),
        *(_reported(reader).steps if reader.state != "running" else ()),
        Step("If it is no longer needed", "reader delete", (reader.name,)),
    )
    last = {
        "stopped": f" Its last instance {_stop_text(reader)}",
        "retrying": f" Its last failure: {_reported(reader).text}",
    }.get(reader.state, "")
    return _verdict(VerdictKind.READER_ABSENT, reader.name, f"{text}{held}.{last}", steps, is_critical=True)


def _reported(reader: ReaderStatus) -> Problem:
    """Return the problem in the newest report. The reader knows best what helps."""
    kind = VerdictKind.READER_STOPPED if reader.state == "stopped" else VerdictKind.READER_RETRYING
    problem = decode_problem(reader.problem, kind.value)
    return replace(problem, text=f"{problem.text.rstrip('. ')}.")


def _stop_text(reader: ReaderStatus) -> str:
    where = f" at position {reader.problem_at}" if reader.problem_at else ""
    return f"has stopped{where}: {_reported(reader).text}"


def _stopped(reader: ReaderStatus) -> PerformanceVerdict:
    cause = _reported(reader)
    retry = Step("Remove the cause, and run {command}.", "reader retry", (reader.name,))
    return _verdict(
        VerdictKind.READER_STOPPED,
        reader.name,
        _stop_text(reader),
        cause.steps or (retry,),
        is_critical=True,
        position=reader.problem_at,
        cause=cause,
    )


def _retrying(reader: ReaderStatus, behind_s: float) -> PerformanceVerdict:
    cause = _reported(reader)
    behind = f"is {span_text(behind_s)} behind, and " if behind_s >= _LAGGING_S else ""
    steps = cause.steps or (Step("Check its target."),)
    return _verdict(
        VerdictKind.READER_RETRYING,
        reader.name,
        f"{behind}tries again after a failure: {cause.text}",
        (*steps, Step(f"The log of {reader.holder_name} has the details.")),
        is_critical=behind_s >= _CRITICAL_S,
        behind_s=behind_s,
        position=reader.problem_at,
        cause=cause,
    )


def _lagging(name: str, behind_s: float) -> PerformanceVerdict:
    advice = (
        "After a start, an outage or a rebuild, it catches up by itself. If the figure does not fall, make its "
        "handlers or its target faster: only one instance works at a time."
    )
    text = f"is {span_text(behind_s)} behind."
    return _verdict(
        VerdictKind.READER_LAGGING,
        name,
        text,
        [Step(advice)],
        is_critical=behind_s >= _CRITICAL_S,
        behind_s=behind_s,
    )
