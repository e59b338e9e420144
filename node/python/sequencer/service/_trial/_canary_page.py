"""The page `/canary` of a replica: its report, and its verdicts on a promotion and a rollback.

The replica judges the age of its own report, so the operator needs no clock.
"""

from typing import Final
from urllib.parse import parse_qsl

import msgspec

from sequencer.canary import CanaryReport, CanaryState, Gates, unmet, unmet_for_rollback
from sequencer.canary.report_file import AGE_S_MAX
from sequencer.service._trial._canary import ReplicaCanary

_WAIT_S_MAX: Final = 1.5
"""Longest wait for a trial of the rollback; the operator waits 2 s for the page."""
_LOOK_EVERY_S: Final = 0.02
_STANDBY: Final = (
    "it gets its state by a transfer, which needs an operator and commands of release 0.3.0 or later"
)
"""Whoever decides by this page would write a `promote` frame, and so leave the replica without state."""


def canary_page(canary: ReplicaCanary | None, query: str) -> bytes:
    """Return the page as JSON; called in a thread of the server.

    Args:
        query: Fields of `Gates`. With `rollback=true`, the replica also tries a rollback on its current state.

    Raises:
        ValueError: A field has an invalid value.
    """
    options = dict(parse_qsl(query))
    gates = msgspec.convert(options, Gates, strict=False)
    wants_rollback = options.get("rollback") == "true"
    asked_at = _try_rollback(canary) if canary is not None and wants_rollback else None
    if canary is None or (report := canary.report) is None:
        return msgspec.json.encode({"report": None, "unmet": []})
    now = canary.clock.time()
    age_s = now - canary.reported_at
    stale = [f"its report is more than {AGE_S_MAX:.0f} s old"] if age_s > AGE_S_MAX else []
    reasons = [*unmet(report, gates), *stale, *([_STANDBY] if report.is_standby else [])]
    page: dict[str, object] = {"report": report, "unmet": reasons, "age_s": age_s}
    if wants_rollback:
        page["rollback"] = _judge_rollback(report, stale, now) | {"asked_at": asked_at}
    return msgspec.json.encode(page)


def _try_rollback(canary: ReplicaCanary) -> float:
    """Request a trial, and wait a moment for it; return the time of the request, in seconds since 1970."""
    asked_at = canary.clock.time()
    canary.way_back.ask()
    for _ in range(round(_WAIT_S_MAX / _LOOK_EVERY_S)):
        report = canary.report
        if report is None or report.state is not CanaryState.ACTIVE:
            break
        if report.way_back is not None and report.way_back.copied_at >= asked_at:
            break
        canary.clock.sleep(_LOOK_EVERY_S)
    return asked_at


def _judge_rollback(report: CanaryReport, stale: list[str], now: float) -> dict[str, object]:
    found = report.way_back
    # While trials follow each other, the newest finished one began up to two durations ago.
    since = now - AGE_S_MAX - (0.0 if found is None else 2 * found.seconds)
    return {
        "to": report.continues if found is None else found.version,
        "epoch": report.epoch,
        "unmet": [*unmet_for_rollback(report, since=since), *stale],
        "lost": [] if found is None else found.lost,
    }
