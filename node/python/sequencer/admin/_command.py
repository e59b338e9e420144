"""Sends one request of an operator, and waits for the answer."""

import time
from collections.abc import Sequence
from typing import Any

import msgspec

from sequencer import _native
from sequencer.client.refusals import Troubles, refusal_error
from sequencer.errors import UnavailableError

WAIT_S = 10.0


def send_command(
    *,
    cluster: str,
    addresses: Sequence[str],
    identity: str,
    secret: bytes | None,
    kind: int,
    body: bytes,
    source_id: int,
    cause: int = 0,
    epoch: int = 0,
    sequence: int = 0,
    timeout_s: float = WAIT_S,
) -> dict[str, Any]:
    """Propose a frame for the log.

    Returns:
        Answer of the leader: `outcome`, and the frame's `position` and `timestamp_ns`.

    Raises:
        RejectedError: The cluster refuses the command.
        RetryableError: The cluster refuses the command for now.
        UnavailableError: No answer arrived in time; the frame may or may not be in the log.
    """
    client = _native.Client(cluster, addresses, identity=identity, secret=secret, role="operator")
    troubles = Troubles(addresses)
    tag = client.command(kind, body, source_id=source_id, cause=cause, epoch=epoch, sequence=sequence)
    deadline_s = time.monotonic() + timeout_s
    while (left_s := deadline_s - time.monotonic()) > 0:
        for event in client.poll(left_s):
            match event:
                case ("answer", found, answer) if found == tag:
                    return _done(answer)
                case ("answer_lost", found) if found == tag:
                    raise UnavailableError(
                        "The connection to the leader was lost before it replied. The command may or may not be in "
                        "the log.",
                        retry_after_s=1.0,
                    )
                case ("disconnected", _, address, reason, message):
                    troubles.note(address, reason, message)
                    if (lasting := troubles.lasting()) is not None:
                        raise lasting
                case _:
                    pass
    raise UnavailableError(
        f"No leader answered within {timeout_s} s: {troubles.describe()}.", retry_after_s=1.0
    )


def find_silence(
    *,
    cluster: str,
    addresses: Sequence[str],
    identity: str,
    secret: bytes | None,
    service: int,
    timeout_s: float,
) -> str | None:
    """Wait until a replica of the active version has applied the whole log; if none does, return the reason.

    This sends a query without a schema. Only such a replica gets as far as to say that it does not know the schema.

    Raises:
        RejectedError: The nodes refuse the connection.
    """
    client = _native.Client(cluster, addresses, identity=identity, secret=secret, role="operator")
    troubles = Troubles(addresses)
    client.query_service(service, b"", timeout_s=timeout_s, latest=True)
    while True:
        for event in client.poll(timeout_s):
            match event:
                case ("query_answered", *_) | ("query_refused", _, ("unknown_query", *_)):
                    return None
                case ("query_refused" | "query_timed_out", _, why):
                    return "no replica has replied" if why is None else why[1]
                case ("disconnected", _, address, reason, message):
                    troubles.note(address, reason, message)
                    if (lasting := troubles.lasting()) is not None:
                        raise lasting
                case _:
                    pass


def _done(answer: bytes) -> dict[str, Any]:
    reply = msgspec.json.decode(answer, type=dict[str, Any])
    if "refusal" in reply:
        facts = msgspec.json.encode(reply.get("facts", {}))
        raise refusal_error((reply["refusal"], reply["message"], reply["is_retryable"], facts))
    return reply
