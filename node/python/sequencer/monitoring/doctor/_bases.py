"""Judges whether a new replica of each service could get the state at the service's base."""

from collections.abc import Iterator

from sequencer.monitoring.doctor._findings import Finding, Verdict, advised
from sequencer.monitoring.doctor._observations import Observations


def judge_bases(seen: Observations) -> Iterator[Finding]:
    """Return a finding for each service whose base is missing, or was not checked."""
    for one in seen.bases:
        if (problem := one.finding()) is not None:
            verdict = Verdict.UNKNOWN if one.error else Verdict.FAILED
            yield advised(verdict, problem.code, problem.text, problem.steps, options=seen.options)
