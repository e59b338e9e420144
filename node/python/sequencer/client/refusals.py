"""Converts refusals of the cluster and its nodes to exceptions."""

import logging
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

import msgspec

from sequencer._problems import Problem, Step
from sequencer._records._anchors import OTHER_HISTORY
from sequencer.errors import (
    BackpressureError,
    ConfigError,
    LogFullError,
    NotActiveError,
    NotAuthorizedError,
    NotLeaderError,
    RejectedError,
    SequencerError,
    SubscriptionEndedError,
    TooLargeError,
    UnavailableError,
)
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer._native import _Why as Why

_LOG = logging.getLogger("sequencer.client")
_RETRY_AFTER_S = 1.0
# Refusals that last until the client or the configuration changes. All nodes give the same one.
_LASTING = frozenset({"not_authorized", "wrong_cluster", "unsupported_version"})
CLUSTER_GONE = frozenset({"wrong_cluster", "restored"})
"""Kinds of a lasting error that no change of the credentials ends."""
# Normal reasons for the end of a connection.
_USUAL = frozenset({"redirected", "unneeded", "stopping"})


class NotStoredError(SubscriptionEndedError):
    """The log is trimmed, and the stores have only a later part of it, which begins at `position`."""


class UnreadStoreError(SubscriptionEndedError):
    """The log is trimmed, and a store that may have it cannot be read now."""


class PartialLogError(NotAuthorizedError):
    """The permission `read` hides a frame from a reader that needs the whole log."""

    def __init__(self, position: Position) -> None:
        self.problem = Problem(
            "partial_log",
            f"A node hides the frame at {position}, because the permission `read` of this identity covers only some "
            "services. This program needs the whole log, and reads no further.",
            {"permission": "read", "position": position},
            (Step('Give the identity read = "all" on each member.'),),
        )
        super().__init__(self.problem.render(), kind="not_permitted", facts=self.problem.facts)
        self.problem.attach(self)


def ended_error(at: Position | None, reason: str, position: Position) -> SequencerError:
    """Return the exception for a subscription that has read the log up to `at`, and has ended."""
    if reason == "hidden":
        return PartialLogError(position)
    if reason == "not_permitted":
        return read_not_permitted()
    if reason == "no_such_position" and position == at:
        return no_frame_at(position)
    if reason == "restored":
        text = (
            f"The cluster was restored from a backup whose log ends at {position}. So what was read from there to {at} "
            "does not count."
        )
    elif reason == OTHER_HISTORY:
        text = (
            f"The cluster has lost committed log, and no longer has the frame that was read at {position}. Continue "
            "from a state that is older than the loss."
        )
    else:
        where = "the log begins at" if reason == "trimmed" else "the committed log ends at"
        text = f"The log cannot be read from position {at} on ({reason}): {where} {position}."
        if reason == "trimmed":
            text += " Give the object stores that contain the earlier part, if there are any."
        elif reason == "no_such_position":
            code = "beyond_log" if at is not None and at > position else "no_frame"
            problem = Problem(code, text, {"position": at, "end": position})
            return problem.error(SubscriptionEndedError, reason=reason, position=position)
    return SubscriptionEndedError(text, reason=reason, position=position)


def no_frame_at(position: Position) -> SubscriptionEndedError:
    """Return the error for a subscription that begins within a frame, of the nodes or of a store."""
    text = (
        f"The log cannot be read from position {position} on (no_such_position): no frame begins there. "
        "Use the position of a frame, or the end of a batch."
    )
    problem = Problem("no_frame", text, {"position": position})
    return problem.error(SubscriptionEndedError, reason="no_such_position", position=position)


def refusal_error(why: Why) -> SequencerError:
    """Return the exception for a refusal of the cluster."""
    kind, message, is_retryable, facts_json = why
    facts: dict[str, Any] = msgspec.json.decode(facts_json, type=dict[str, Any])
    text = f"{message} ({kind})"
    match kind:
        case "not_leader" | "handing_over":
            return NotLeaderError(text, leader=facts.get("leader") or facts.get("target"))
        case "not_active":
            return NotActiveError(text)
        case "not_permitted":
            return NotAuthorizedError(text, kind=kind, facts=facts)
        case "log_full":
            return LogFullError(text, retry_after_s=_RETRY_AFTER_S, kind=kind)
        case "backpressure":
            return BackpressureError(text, retry_after_s=_RETRY_AFTER_S, kind=kind)
        case "too_large":
            return TooLargeError(
                text,
                payload_bytes=facts.get("bytes", 0),
                payload_bytes_max=facts.get("limit_bytes", 0),
            )
        case "unknown_schema":
            schema = facts.get("schema", "")
            hint = (
                f"add {schema} to spec.clientSchemas of the service that handles it, or without Kubernetes, start "
                f"that service with --client-schema {schema}"
            )
            if facts.get("newest") == 0:
                text = (
                    f"The code that has handled schema {schema} is gone, so nobody would answer this message"
                )
                hint = "start that code again, or send the message no more"
            elif facts.get("version") == 0 and facts.get("newest"):
                hint = f"pass the schema version of the payload: schema_version={facts['newest']}, or an older one"
            elif facts.get("newest"):
                step = Step(
                    "first deploy each of its handlers with that version ({command})",
                    "schema show",
                    (str(schema),),
                )
                return Problem("schema_too_new", f"{text};", facts, (step,)).error(
                    RejectedError, kind=kind, facts=facts
                )
            return RejectedError(f"{text}; {hint}", kind=kind, facts=facts)
        case "unknown_service":
            hint = "check the name; the first replica that starts registers the service"
            return RejectedError(f"{text}; {hint}", kind=kind, facts=facts)
        case _ if is_retryable:
            return UnavailableError(text, retry_after_s=_RETRY_AFTER_S, kind=kind)
        case _:
            return RejectedError(text, kind=kind, facts=facts)


def timeout_bounds_s(error: RejectedError) -> tuple[float, float] | None:
    """Return the least and the largest timeout that the cluster admits; None unless it has refused a session's."""
    if (error.kind, error.facts.get("field")) != ("out_of_range", "timeout_ns"):
        return None
    least_ns, most_ns = msgspec.convert((error.facts["least"], error.facts["most"]), tuple[int, int])
    return least_ns / 1e9, most_ns / 1e9


def next_takeover_timeout_s(error: RejectedError, timeout_s: float, *, default_s: float) -> float:
    """Return the takeover timeout to use after a refused session: a default gives way to the cluster's minimum.

    Raises:
        ConfigError: The cluster does not admit the timeout that the user has chosen.
        RejectedError: `error`, if it has another cause.
    """
    if (bounds := timeout_bounds_s(error)) is None:
        raise error
    if timeout_s == default_s < bounds[0]:
        return bounds[0]
    raise ConfigError(
        f"The takeover timeout is {timeout_s:g} s, but this cluster admits {bounds[0]:g} to {bounds[1]:g} s: at least "
        "four of its election timeouts. Set it with --takeover-after, or with `timeout_s` in Python.",
        path="timeout_s",
    ) from error


class ConnectionErrors:
    """Last connection error of each address."""

    def __init__(self, addresses: Iterable[str]) -> None:
        self._addresses = tuple(addresses)
        self._last: dict[str, tuple[str, str]] = {}

    def note(self, address: str, kind: str, message: str) -> None:
        """Record the end of a connection, or a failed attempt."""
        if kind in _USUAL:
            _LOG.debug("%s: %s", address, message)
            return
        # A repeated error of the same address is logged only once at level INFO.
        is_known = self._last.get(address) == (kind, message)
        _LOG.log(logging.DEBUG if is_known else logging.INFO, "%s: %s", address, message)
        self._last[address] = (kind, message)

    def connected(self, address: str) -> None:
        """Record a new connection, and forget the last error of its address."""
        _LOG.debug("%s: connected", address)
        self._last.pop(address, None)

    def lasting(self) -> RejectedError | None:
        """Return an error if every node refuses the client for a permanent reason; otherwise None."""
        if all(address in self._last for address in self._addresses):
            # The other nodes of a restored cluster may not be running yet.
            for kind, message in self._last.values():
                if kind == "restored":
                    return RejectedError(f"The cluster is gone: {message} ({kind}).", kind=kind)
        if any(self._last.get(address, ("", ""))[0] not in _LASTING for address in self._addresses):
            return None
        kind, message = self._last[self._addresses[0]]
        text = f"Every node refuses the connection: {message} ({kind})."
        return (
            NotAuthorizedError(text, kind=kind)
            if kind == "not_authorized"
            else RejectedError(text, kind=kind)
        )

    def describe(self) -> str:
        """Return the errors as part of a sentence."""
        if not self._last:
            return f"{', '.join(self._addresses)}: no response, or no leader that accepts messages"
        return "; ".join(f"{address}: {message}" for address, (_, message) in self._last.items())


def read_not_permitted() -> NotAuthorizedError:
    """Return the error for an identity that may read nothing."""
    text = "This identity lacks the permission `read`. Ask the administrator of the cluster."
    return NotAuthorizedError(text, kind="not_permitted", facts={"permission": "read"})
