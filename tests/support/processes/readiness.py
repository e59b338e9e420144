"""Waits for a replica by the rule of `sequencer wait`, without the start of another process."""

import time
from collections.abc import Callable

import msgspec
from sequencer.admin._readiness import ServiceWait
from sequencer.admin.endpoint import AdminClient
from sequencer.errors import SequencerError, UnavailableError
from sequencer.node.service_view import ServiceView
from sequencer.types import service_id
from support.processes.dev_cluster import wait_for


def read_view(leader: AdminClient, service: str) -> ServiceView:
    """Return the leader's view of a service, with the reports of its replicas."""
    answer = leader.send("GET", f"/v1/services/{service_id(service)}", None)
    if (view := msgspec.convert(answer, ServiceView, str_keys=True)).reports is None:
        raise UnavailableError("The leader has changed.", retry_after_s=0)
    return view


def wait_for_replica(
    leader: Callable[[], AdminClient],
    service: str,
    number: int = 0,
    poll: Callable[[], int | None] = lambda: None,
) -> None:
    """Wait until a replica tells the leader that it is ready, and has read the log up to now.

    Unlike the command, this also works below cluster version 3, because all replicas report.

    Args:
        leader: Returns the admin endpoint of the present leader.
        poll: Returns the exit code of the replica, once it has ended.
    """
    wait, why, what = ServiceWait(number, time.monotonic), "", f"replica {number} of {service}"

    def is_ready() -> bool:
        nonlocal why
        assert (code := poll()) is None, f"{what} has ended with {code}"
        try:
            why = problem.render() if (problem := wait.lacks(lambda: read_view(leader(), service))) else ""
        except SequencerError as error:
            why = str(error)
        return not why

    try:
        wait_for(is_ready, what)
    except AssertionError as error:
        error.add_note(why)
        raise
