"""Turns the periods in which inputs waited into verdicts, and names those that a log cannot support."""

from collections.abc import Callable, Iterator
from typing import Final

from msgspec import convert
from msgspec.structs import asdict, replace

from sequencer._problems import Step, as_sentences, in_shell
from sequencer.analysis._measured import Measured, Periods, SampledPeriod, Service
from sequencer.analysis._text import count_text, ns_text, period_text, time_text
from sequencer.analysis._values import LogVerdict, Period, UnansweredInputs, Unknown
from sequencer.performance import VerdictKind
from sequencer.performance._verdicts import make_verdict
from sequencer.performance.trend import find_trend

_GROWTH_FOR_NS: Final = 30 * 10**9
_GROWTH_NS: Final = 500 * 10**6
_GROWTH_POINTS: Final = 8
_GROWTH_AGREEMENT: Final = 0.8
"""A backlog grows if the shortest waits rise for this long, by this much, and this steadily."""

_SCHEMAS_MAX: Final = 3
"""Schemas that a sentence names."""

_HANDLERS: Final = Step("If it happens again, {command} names the handler that takes the most time.", "top")


def _unknown(kind: VerdictKind, text: str, *steps: Step) -> Unknown:
    return Unknown(kind=kind, text=text, advice=as_sentences(steps, in_shell()), steps=steps)


UNKNOWN: Final = (
    _unknown(
        VerdictKind.STUCK,
        "Whether a service is stuck at the end of the log: only a later output proves a wait.",
        Step("{command} judges the running services by the reports of their replicas.", "status"),
    ),
    _unknown(
        VerdictKind.SLOWING_HANDLER,
        "The processing time of a handler: a round trip includes waiting, and rises with the load.",
        Step("{command} shows the times that the replicas measure.", "top"),
    ),
    _unknown(
        VerdictKind.SLOW_REPLICA,
        "One slow replica: the log has only the outputs of the fastest.",
        Step("{command} compares the replicas.", "status"),
    ),
    _unknown(
        VerdictKind.GROWING_STATE,
        "Growing state: the log does not record the memory of replicas.",
        Step("{command} judges it by their samples.", "status"),
    ),
    _unknown(
        VerdictKind.DISK_FILLING,
        "A filling disk: the log does not record free space.",
        Step("{command} checks the disk of each node.", "doctor"),
    ),
    _unknown(
        VerdictKind.CLOCK_OFF,
        "Whether the log's clock was right: the log has no other clock to compare it with.",
        Step("{command} compares it with the leader's wall clock.", "doctor"),
    ),
)


def judge(measured: Measured, name_of: Callable[[int], str]) -> list[LogVerdict]:
    """Return the verdicts by their kinds, most serious first, and then by their peaks."""
    verdicts = [
        verdict
        for number, one in measured.services.items()
        for verdict in _judge_service(name_of(number), one)
    ]
    if measured.jumps.worst:
        jump = measured.jumps.worst[0]
        verdicts.append(
            _verdict(
                VerdictKind.CLOCK_OFF,
                "",
                measured.jumps,
                f"The log's clock jumped by {ns_text(jump.peak_ns)}, {_when(jump)}, although ticks were due",
                [
                    Step(
                        "Either no leader ran for so long, or a new leader has set the clock forward. Overdue timers "
                        "then fired at once."
                    ),
                    Step(
                        "Unless the cluster was stopped, check the clocks of the hosts with {command}.",
                        "doctor",
                    ),
                ],
            )
        )
    order = list(VerdictKind)
    return sorted(verdicts, key=lambda one: (order.index(VerdictKind(one.kind)), -one.periods[0].peak_ns))


def find_unanswered(
    measured: Measured, name_of: Callable[[int], str], schema_name: Callable[[int], str]
) -> list[UnansweredInputs]:
    """Return the inputs that lack their usual answers at the end of the log, the oldest first."""
    found = []
    for number, service in measured.services.items():
        if not service.unanswered:
            continue
        missed = sorted(service.unanswered, key=lambda one: one.position)
        name, oldest = name_of(number), missed[0]
        names = ", ".join(schema_name(one.schema) for one in missed[:_SCHEMAS_MAX])
        heard_ns = max(service.last_output_ns or 0, service.last_progress_ns or 0)
        text = (
            f"{name} has not answered {count_text(sum(one.count for one in missed), 'input')} "
            f"({names}{', …' if len(missed) > _SCHEMAS_MAX else ''}) since {time_text(oldest.time_ns)} UTC, "
            f"{ns_text(measured.last_ns - oldest.time_ns)} before the end. It had answered each of the "
            f"{sum(one.answered for one in missed):,} such inputs before them. Its last output or progress was "
            f"{ns_text(measured.last_ns - heard_ns)} before the end."
        )
        steps = (
            Step("It may be stuck, stopped or behind, or these inputs may need no answer."),
            Step("Look at {command} and the logs of its replicas.", "status"),
            Step("{command} shows the oldest input.", "trace", (str(oldest.position),)),
        )
        found.append(
            UnansweredInputs(
                service=name,
                schemas={schema_name(one.schema): one.count for one in missed},
                position=oldest.position,
                time_ns=oldest.time_ns,
                text=text,
                advice=as_sentences(steps, in_shell()),
                steps=steps,
            )
        )
    return sorted(found, key=lambda one: one.position)


def _judge_service(name: str, service: Service) -> Iterator[LogVerdict]:
    waits = service.waits
    if waits.stalls.worst:
        stall = waits.stalls.worst[0]
        yield _verdict(
            VerdictKind.STUCK,
            name,
            waits.stalls,
            f"{name} sent nothing for at least {ns_text(stall.peak_ns)} while an input or a timer waited, "
            f"{_when(stall)}",
            [
                Step(
                    "Look for a restart, a halt or a slow handler in the logs of its replicas. It may also have been "
                    "busy with a backlog, if its handlers became slow all at once or it runs release 0.2.0 or older."
                ),
                Step("If all services waited, look at the disks of the nodes."),
                Step("{command} shows the late output and its cause.", "trace", (str(stall.output),)),
            ],
            service.total.max_ns,
        )
    if waits.lags.worst:
        lag = waits.lags.worst[0]
        yield _verdict(
            VerdictKind.LAGGING,
            name,
            waits.lags,
            f"{name} lagged {_when(lag)}, and was at least {ns_text(lag.peak_ns)} behind at its worst",
            [
                Step(
                    "Compare that time with the rate of messages and the last promotion; {command} shows a late "
                    "output and its cause.",
                    "trace",
                    (str(lag.output),),
                ),
                _HANDLERS,
            ],
            service.total.max_ns,
        )
    if rises := [rise for one in waits.backlogs.worst if (rise := _rise(one))]:
        (_, first_ns), *_, (_, last_ns) = rises[0].points
        yield _verdict(
            VerdictKind.GROWING_BACKLOG,
            name,
            Periods(len(rises), rises),
            f"The backlog of {name} grew steadily {_when(rises[0])}: the shortest waits of new inputs rose from "
            f"{ns_text(first_ns)} to {ns_text(last_ns)}",
            [
                Step(
                    "Inputs arrived faster than it processed them. Check whether their rate rose at that time."
                ),
                _HANDLERS,
            ],
        )


def _rise(period: SampledPeriod) -> SampledPeriod | None:
    """Return the part of a period from its lowest point to its highest, if the waits rise steadily in it.

    The times are those at which the inputs arrived. By those of outputs, the waits also rise while a backlog drains.
    """
    # Inputs from before the window all count from its start. The last of them has nearly its whole wait.
    arrivals = sorted({time_ns - wait_ns: wait_ns for time_ns, wait_ns in period.points}.items())
    waits = [wait_ns for _, wait_ns in arrivals]
    top = waits.index(max(waits))
    # Of equally low points, the last one begins the rise.
    points = arrivals[min(range(top, -1, -1), key=waits.__getitem__) : top + 1]
    from_ns, until_ns = points[0][0], points[-1][0]
    trend = find_trend([(time_ns - from_ns, wait_ns) for time_ns, wait_ns in points])
    if (
        len(points) < _GROWTH_POINTS
        or until_ns - from_ns < _GROWTH_FOR_NS
        or trend.agreement < _GROWTH_AGREEMENT
        or trend.slope * (until_ns - from_ns) < _GROWTH_NS
    ):
        return None
    return replace(period, from_ns=from_ns, until_ns=until_ns, points=points)


def _when(period: Period) -> str:
    return period_text(period.from_ns, period.until_ns)


def _verdict(
    kind: VerdictKind, service: str, periods: Periods, text: str, steps: list[Step], longest_ns: int = 0
) -> LogVerdict:
    again = f" That is the worst of {count_text(periods.count, 'such period')}." if periods.count > 1 else ""
    if longest_ns > 1.1 * periods.worst[0].peak_ns:
        again += (
            " Elections, switches and pauses of the log divide a wait into periods; the longest whole round trip of "
            f"{service} was {ns_text(longest_ns)}."
        )
    worst = convert(periods.worst, list[Period], from_attributes=True)
    verdict = make_verdict(
        kind,
        f"{text}.{again}",
        steps,
        is_critical=kind in (VerdictKind.STUCK, VerdictKind.LAGGING),
        service=service,
        peak_ns=worst[0].peak_ns,
        position=worst[0].position,
    )
    return LogVerdict(**asdict(verdict), periods=worst)
