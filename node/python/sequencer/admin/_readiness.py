"""Decides whether a cluster or a service is ready, for `sequencer wait` and for local clusters."""

from collections.abc import Callable, Iterable

from sequencer._problems import Problem, Step
from sequencer.admin._cluster_status import ClusterStatus
from sequencer.node.service_view import ServiceView
from sequencer.verdict.service_facts import Replica, read_replicas, trusted_replicas


def nodes_behind(status: ClusterStatus, nodes: Iterable[int]) -> list[int]:
    """Return those of the nodes that do not answer, follow no current leader, or have not caught up with it."""
    leader = status.leader
    current = {
        one.node for one in status.statuses if leader and one.is_caught_up and one.leader == leader.node
    }
    return sorted(set(nodes) - current)


class ServiceWait:
    """Judges a service only by reports that have arrived since the first look, and cover the log up to then.

    Args:
        number: The replica to wait for; None for as many active ones as must agree.
    """

    def __init__(self, number: int | None, monotonic: Callable[[], float]) -> None:
        self._number, self._monotonic = number, monotonic
        self._first: tuple[float, int] | None = None
        """Time of the first look, and the end of the log then."""

    def lacks(self, read_view: Callable[[], ServiceView]) -> Problem | None:
        """Look once, and return what is still missing; None if nothing is."""
        asked_s, view = self._monotonic(), read_view()
        since_s, end = self._first = self._first or (self._monotonic(), view.commit)
        trusted = {one.replica for one in trusted_replicas(view)}
        found = [
            _replica_lacks(view.name, one, age_s_max=asked_s - since_s, end=end)
            for one in read_replicas(view)
            if (
                one.is_active and one.number in trusted
                if self._number is None
                else one.number == self._number
            )
        ]
        needed = max(view.agree, 1) if self._number is None else 1
        if found.count(None) >= needed:
            return None
        few = [f"Connected replicas: {len(found)} of {needed}; see their logs."] * (len(found) < needed)
        problems = [one for one in found if one is not None]
        steps = dict.fromkeys(step for one in problems for step in one.steps)
        return not_ready(" ".join([*few, *(one.text for one in problems)]), *steps)


def not_ready(text: str, *steps: Step) -> Problem:
    """Return the problem of a wait whose obstacle has no code of its own."""
    return Problem("not_ready", text, steps=steps)


def _replica_lacks(service: str, replica: Replica, *, age_s_max: float, end: int) -> Problem | None:
    if (report := replica.report) is None or replica.is_stale or replica.age_s > age_s_max:
        return not_ready(f"Replica {replica.number} sends no reports.")
    is_ready = report.mode in ("running", "standby") if report.is_ready is None else report.is_ready
    if is_ready and report.position >= end:
        return None
    if not (replica.is_active or report.problem or report.waits_for) and report.position >= end:
        step = Step("{command} says why.", "service canary status", (service,))
        return not_ready(f"Replica {replica.number} does not compare messages.", step)
    behind = max(report.lag_bytes, end - report.position)
    why = report.problem or report.waits_for or f"its mode is {report.mode}, {behind:,} bytes behind"
    return not_ready(f"Replica {replica.number}: {why.rstrip('.')}.")
