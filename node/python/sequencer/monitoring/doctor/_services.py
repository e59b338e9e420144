"""Reports the services that do not answer, with the judgement of `sequencer service status`."""

from collections.abc import Iterator

from sequencer.admin._service_health import is_in_use
from sequencer.admin._service_views import judge_with_view
from sequencer.monitoring.doctor._findings import Finding, Verdict, listed
from sequencer.monitoring.doctor._observations import NO_LEADER_STATUS, NO_STATUS, Observations


def judge_service_health(seen: Observations) -> Iterator[Finding]:
    """Return the findings of the check `services`."""
    if seen.leader is None:
        yield NO_LEADER_STATUS if seen.nodes else NO_STATUS
        return
    known = [one for one in seen.leader.services if is_in_use(one)]
    services = [judge_with_view(one, seen.views.get(one.id), seen.options) for one in known]
    if not services:
        yield Finding(Verdict.OK, "no_services", "No service is registered.")
    if working := [one.name for one in services if one.state == "up" and not one.remedies]:
        yield Finding(Verdict.OK, "services_up", f"These services answer: {listed(working)}.")
    if unknown := [one.name for one in known if one.connected is None]:
        text = f"The leader's release does not report whether these services answer: {listed(unknown)}."
        yield Finding(Verdict.UNKNOWN, "old_release", text, "Upgrade the nodes, one at a time.")
    for status, one in zip(known, services, strict=True):
        if one.state == "unknown":
            if status.connected is not None:
                yield Finding(
                    Verdict.UNKNOWN, "no_view", f"Service {one.name}: {one.why}", "Repeat this check."
                )
        elif one.state != "up" or one.remedies:
            text, *remedies = one.lines() or [f"Service {one.name}: {one.why}"]
            verdict, code = (
                (Verdict.WARNING, "replica_trouble")
                if one.state == "up"
                else (Verdict.FAILED, f"service_{one.state}")
            )
            yield Finding(verdict, code, text, "\n".join(line.strip() for line in remedies))
