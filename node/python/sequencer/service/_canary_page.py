"""The page `/canary` of a replica: its report, and its verdicts on a promotion and a rollback.

The replica judges the age of its own report, so the operator needs no clock.
"""

import time
from typing import Final
from urllib.parse import parse_qsl

import msgspec

from sequencer.canary import CanaryReport, CanaryState, Gates, unmet, unmet_for_rollback
from sequencer.service._canary import Canary
from sequencer.service.canary_report import AGE_S_MAX

_WAIT_S_MAX: Final = 1.5
"""Longest wait for a trial of the rollback; the operator waits 2 s for the page."""
_LOOK_EVERY_S: Final = 0.02


def canary_page(canary: Canary | None, query: str) -> bytes:
    """Return the page as JSON; called in a thread of the server.

    Args:
        query: Fields of `Gates`. With `rollback=true`, the replica also tries a rollback on its current state.

    Raises:
        ValueError: A field has an invalid value.
    """
    options = dict(parse_qsl(query))
    gates = msgspec.convert(options, Gates, strict=False)
    wants_rollback = options.get("rollback") == "true"
    if canary is not None and wants_rollback:
        _try_rollback(canary)
    if canary is None or (report := canary.report) is None:
        return msgspec.json.encode({"report": None, "unmet": []})
    age_s = time.time() - canary.reported_at
    stale = [f"its report is more than {AGE_S_MAX:.0f} s old"] if age_s > AGE_S_MAX else []
    page: dict[str, object] = {"report": report, "unmet": [*unmet(report, gates), *stale]}
    if wants_rollback:
        page["rollback"] = _judge_rollback(report, stale)
    return msgspec.json.encode(page)


def _try_rollback(canary: Canary) -> None:
    """Request a trial, and wait a moment for it."""
    asked_at = time.time()
    canary.way_back.ask()
    for _ in range(round(_WAIT_S_MAX / _LOOK_EVERY_S)):
        report = canary.report
        if report is None or report.state is not CanaryState.ACTIVE:
            return
        if report.way_back is not None and report.way_back.copied_at >= asked_at:
            return
        time.sleep(_LOOK_EVERY_S)


def _judge_rollback(report: CanaryReport, stale: list[str]) -> dict[str, object]:
    found = report.way_back
    # While trials follow each other, the newest finished one began up to two durations ago.
    since = time.time() - AGE_S_MAX - (0.0 if found is None else 2 * found.seconds)
    return {
        "to": report.continues if found is None else found.version,
        "epoch": report.epoch,
        "unmet": [*unmet_for_rollback(report, since=since), *stale],
        "lost": [] if found is None else found.lost,
    }
