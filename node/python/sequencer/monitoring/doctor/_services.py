"""Reports the services that do not answer, with the judgement of `sequencer service status`."""

from collections.abc import Iterator

from sequencer.admin import judge_services
from sequencer.monitoring.doctor._findings import Finding, Verdict, listed
from sequencer.monitoring.doctor._observations import NO_LEADER_STATUS, NO_STATUS, Observations


def judge_service_health(seen: Observations) -> Iterator[Finding]:
    """Return the findings of the check `services`."""
    if seen.leader is None:
        yield NO_LEADER_STATUS if seen.nodes else NO_STATUS
        return
    services = judge_services(seen.leader, seen.options)
    if not services:
        yield Finding(Verdict.OK, "no_services", "No service is registered.")
    if working := [one.name for one in services if one.state == "up" and not one.remedies]:
        yield Finding(Verdict.OK, "services_up", f"These services answer: {listed(working)}.")
    if unknown := [one.name for one in services if one.state == "unknown"]:
        text = f"The leader's release does not report whether these services answer: {listed(unknown)}."
        yield Finding(Verdict.UNKNOWN, "old_release", text, "Upgrade the nodes, one at a time.")
    for one in services:
        if one.state != "unknown" and (one.state != "up" or one.remedies):
            text, *remedies = one.lines() or [f"Service {one.name}: {one.why}"]
            verdict, code = (
                (Verdict.WARNING, "replica_trouble")
                if one.state == "up"
                else (Verdict.FAILED, f"service_{one.state}")
            )
            yield Finding(verdict, code, text, "\n".join(line.strip() for line in remedies))
