"""Checks a cluster from outside, and says what to do about each finding; docs/guides/doctor.md describes the checks.

1. `_probes` collects observations. It changes nothing, and each wait has a limit.
2. One pure function for each check turns the observations into findings.
3. Equal findings of several checks become one, so that one cause is reported once.

Invariant: a check that could not run says `unknown`. Each check has at least one finding.
"""

from collections.abc import Callable, Collection, Iterable, Mapping

import msgspec

from sequencer._problems import Step
from sequencer.admin import Connection
from sequencer.environment import SYSTEM, Environment
from sequencer.monitoring.doctor._certificates import judge_certificates
from sequencer.monitoring.doctor._clocks import judge_clocks
from sequencer.monitoring.doctor._connection import judge_connection, judge_secondary
from sequencer.monitoring.doctor._disks import judge_disks
from sequencer.monitoring.doctor._findings import Check, Diagnosis, Finding, Verdict
from sequencer.monitoring.doctor._gateways import judge_gateways
from sequencer.monitoring.doctor._observations import Observations, Thresholds
from sequencer.monitoring.doctor._probes import observe
from sequencer.monitoring.doctor._readers import judge_reader_health
from sequencer.monitoring.doctor._services import judge_service_health
from sequencer.monitoring.doctor._stores import judge_stores
from sequencer.monitoring.doctor._versions import judge_versions

__all__ = ["Check", "Diagnosis", "Finding", "Thresholds", "Verdict", "diagnose"]

_JUDGES: Mapping[Check, Callable[[Observations], Iterable[Finding]]] = {
    Check.CONNECTION: judge_connection,
    Check.CERTIFICATES: judge_certificates,
    Check.VERSIONS: judge_versions,
    Check.CLOCKS: judge_clocks,
    Check.DISKS: judge_disks,
    Check.STORES: judge_stores,
    Check.SERVICES: lambda seen: (*judge_service_health(seen), *judge_gateways(seen)),
    Check.READERS: judge_reader_health,
}


def diagnose(
    connection: Connection,
    *,
    checks: Collection[Check] = (),
    timeout_s: float = 5.0,
    thresholds: Thresholds | None = None,
    command_options: str = "",
    environment: Environment = SYSTEM,
) -> Diagnosis:
    """Check a cluster for each subject of `Check`, like `sequencer doctor`.

    Nothing is changed. Failures of the cluster are findings, not exceptions.

    Args:
        connection: The cluster and its stores.
        checks: The checks to run; by default all.
        timeout_s: Longest wait for a host or a store. There are three rounds of requests, so the call takes at most
            about three times as long.
        thresholds: Limits above which a figure is a finding.
        command_options: Text to append to advised commands, such as ` --profile prod`.
        environment: Clock and transport.
    """
    wanted = [check for check in Check if not checks or check in checks]
    seen = observe(connection, environment, timeout_s=timeout_s, with_stores=Check.STORES in wanted)
    seen = msgspec.structs.replace(seen, thresholds=thresholds or Thresholds(), options=command_options)
    return judge(seen, wanted)


def judge(seen: Observations, checks: Iterable[Check] = tuple(Check)) -> Diagnosis:
    """Return the findings of these checks for the observations."""
    found: dict[Finding, list[Check]] = {}
    verdicts = {}
    is_secondary = seen.newest is None and any(one.is_secondary for one in seen.admins)
    for check in checks:
        findings = list((judge_secondary if is_secondary else _JUDGES[check])(seen))
        verdicts[check] = max((one.verdict for one in findings), key=list(Verdict).index)
        for finding in findings:
            found.setdefault(finding, []).append(check)
    return Diagnosis(
        cluster=seen.cluster or None,
        is_healthy=all(verdict.holds for verdict in verdicts.values()),
        checks=verdicts,
        findings=tuple(_completed(one, by) for one, by in found.items()),
    )


def _completed(finding: Finding, checks: list[Check]) -> Finding:
    steps = finding.steps or tuple(map(Step, finding.advice.splitlines()))
    return msgspec.structs.replace(finding, checks=tuple(checks), steps=steps)
