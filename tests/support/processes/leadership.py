"""Moves the leadership to a node, also on a busy host.

A leader gives a transfer up after one election timeout, and accepts messages again. Any pause of the target or of its
disk can cause that, so no test may assume that a transfer succeeds at the first request.
"""

import re
from collections.abc import Callable
from typing import TypeVar

from support.processes.dev_cluster import wait_for

T = TypeVar("T")

_GIVEN_UP = re.compile(
    "No new leader was elected|became the leader instead|Nobody took over|Leadership went to node"
)
"""What commands and `Admin` say if the transfer has not happened, in this build and in the releases."""
_OVERTAKEN = ("not_leader", "handing_over")
"""Refusals of a node whose role has changed since the last look."""


def hand_over(leader: Callable[[], int], to: int | None, ask: Callable[[], T]) -> T | None:
    """Request a transfer until node `to` leads, and return the result of the last request that has one.

    Args:
        leader: Waits until a leader accepts messages, which none does during a transfer, and returns its id.
        to: The new leader; None for any other than the present one.
        ask: Requests the transfer. Its errors are passed on, unless another request may succeed.
    """
    result, errors, first = None, [], leader()

    def look() -> bool | None:
        nonlocal result
        if (now := leader()) == to or (to is None and now != first):
            return True
        try:
            result = ask()
        except Exception as error:
            if getattr(error, "kind", None) not in _OVERTAKEN and not _GIVEN_UP.search(str(error)):
                raise
            errors.append(error)
        return None

    try:
        wait_for(look, f"a transfer from node {first} to {to or 'another'}")
    except AssertionError as failure:
        failure.add_note(f"Earlier requests failed with: {errors}")
        raise
    return result
