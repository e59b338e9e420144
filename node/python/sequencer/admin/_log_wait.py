"""Reads the committed log for a command: up to a certain frame, or to its end."""

import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from sequencer import _native
from sequencer.client.refusals import Troubles
from sequencer.errors import SubscriptionEndedError, UnavailableError
from sequencer.types import Position, Term


class _Part(NamedTuple):
    at: Position
    previous_term: Term
    commit: Position
    frames: bytes


def read_until(
    *,
    cluster: str,
    addresses: Sequence[str],
    identity: str,
    secret: bytes | None,
    position: int,
    is_found: Callable[[_native.Frame], bool],
    what: str,
    timeout_s: float,
) -> _native.Frame:
    """Read frames until `is_found` accepts one.

    Args:
        position: Position of the first frame.
        what: Description of the frame, as the subject of a sentence in errors.

    Raises:
        UnavailableError: The frame did not arrive within `timeout_s`.
        RejectedError: The nodes refuse the connection.
        SubscriptionEndedError: The log does not contain that position.
    """
    client = _native.Client(cluster, addresses, identity=identity, secret=secret, role="operator")
    troubles = Troubles(addresses)
    client.subscribe(Position(position))
    deadline_s = time.monotonic() + timeout_s
    read_to = position
    while (left_s := deadline_s - time.monotonic()) > 0:
        for at, term, _, frames in _poll(client, troubles, position, left_s):
            read_to = at + len(frames)
            for frame in _native.decode_frames(frames, at=at, previous_term=term):
                if is_found(frame):
                    return frame
    why = f": {troubles.describe()}" if read_to == position else ""
    raise UnavailableError(
        f"{what} did not appear in the log within {timeout_s:g} s; the log was read from {position} to "
        f"{read_to}{why}.",
        retry_after_s=1.0,
    )


def read_to_end(
    *,
    cluster: str,
    addresses: Sequence[str],
    identity: str,
    secret: bytes | None,
    position: int,
    timeout_s: float,
) -> Iterator[tuple[Position, bytes]]:
    """Yield the parts of the leader's log from a position on, each with its position, up to the commit position.

    Raises:
        UnavailableError: No part arrived for `timeout_s`.
        RejectedError, SubscriptionEndedError: As for `read_until`.
    """
    client = _native.Client(cluster, addresses, identity=identity, secret=secret, role="operator")
    troubles = Troubles(addresses)
    client.subscribe(Position(position), at="leader")
    deadline_s = time.monotonic() + timeout_s
    while (left_s := deadline_s - time.monotonic()) > 0:
        for at, _, commit, frames in _poll(client, troubles, position, left_s):
            yield at, frames
            if at + len(frames) >= commit:
                return
            deadline_s = time.monotonic() + timeout_s
    raise UnavailableError(f"The log cannot be read to its end: {troubles.describe()}.", retry_after_s=1.0)


def _poll(client: _native.Client, troubles: Troubles, position: int, wait_s: float) -> Iterator[_Part]:
    """Yield the parts that one poll returns, of a subscription that began at a position."""
    for event in client.poll(wait_s):
        match event:
            case ("frames", at, term, commit, frames):
                yield _Part(at, term, commit, frames)
            case ("connected", _, _, address):
                troubles.connected(address)
            case ("disconnected", _, address, reason, message):
                troubles.note(address, reason, message)
                if (lasting := troubles.lasting()) is not None:
                    raise lasting
            case ("subscription_ended", reason, first):
                raise SubscriptionEndedError(
                    f"The log cannot be read from {position} ({reason}). Read it from {first} instead.",
                    reason=reason,
                    position=first,
                )
            case _:
                pass
