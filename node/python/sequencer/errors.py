"""Exceptions of this package. The class tells the caller how to react; attributes hold the details."""

from collections.abc import Mapping
from typing import Any

from sequencer.types import NodeId, Position


class SequencerError(Exception):
    """Base class of all exceptions in this package."""


class RetryableError(SequencerError):
    """A temporary failure: the same call may succeed later.

    Attributes:
        retry_after_s: Recommended delay before a retry, in seconds.
        kind: Name of the cluster's refusal, such as `log_full`; empty if the cluster did not refuse.
    """

    def __init__(self, message: str, *, retry_after_s: float, kind: str = "") -> None:
        super().__init__(message)
        self.retry_after_s = retry_after_s
        self.kind = kind


class UnavailableError(RetryableError):
    """No node answered: the cluster is down, overloaded, or electing a leader."""


class TimedOutError(RetryableError):
    """The operation timed out. Retry, or use a longer timeout; the message says what it was waiting for."""


class NotLeaderError(RetryableError):
    """This node is not the leader. Clients find the leader by themselves.

    Attributes:
        leader: Id of the leader, if the node knows one.
    """

    def __init__(self, message: str, *, retry_after_s: float = 0.1, leader: NodeId | None = None) -> None:
        super().__init__(message, retry_after_s=retry_after_s, kind="not_leader")
        self.leader = leader


class NotActiveError(RetryableError):
    """This gateway is not active, or cannot be sure that it is. Nothing was published.

    Attributes:
        use: Address of the active gateway; empty while none is known.
    """

    def __init__(self, message: str, *, retry_after_s: float = 0.1, use: str = "") -> None:
        super().__init__(message, retry_after_s=retry_after_s, kind="not_active")
        self.use = use


class BackpressureError(RetryableError):
    """The cluster or client is overloaded. Wait, or send less."""


class WindowFullError(BackpressureError):
    """The session's window is full. Publish again after the next acknowledgement.

    Attributes:
        messages: Number of unacknowledged messages.
        bytes: Size of these messages in the window.
    """

    def __init__(self, message: str, *, messages: int, bytes: int) -> None:  # noqa: A002  # same name as the attribute
        super().__init__(message, retry_after_s=0.001)
        self.messages = messages
        self.bytes = bytes


class LogFullError(BackpressureError):
    """The disk of the leader, or those of a majority, have reached their reserve. An operator must free space first."""


class SkippedError(RetryableError):
    """The cluster refused an earlier message, so this one was dropped. Publish it again if it can stand alone.

    `__cause__` is the refusal of the earlier message.
    """


class NoAnswerError(SequencerError):
    """`call` got no answer, but its message may take effect. Repeat it only if the service recognizes repetitions.

    Attributes:
        position: Position of the message; None if it is unknown whether or where the log contains it.
        kind: Name of the reason, such as `service_halted`; empty after a timeout.
        facts: Details of the reason, by name.
    """

    def __init__(
        self,
        message: str,
        *,
        position: Position | None,
        kind: str = "",
        facts: Mapping[str, object] | None = None,
    ) -> None:
        super().__init__(message)
        self.position = position
        self.kind = kind
        self.facts: Mapping[str, object] = facts or {}


class NotHandledError(NoAnswerError):
    """A service has sent a notice: it has not handled the message of a call, or an output of its chain, and never will.

    Other services may have acted on the message. For `Session.ask`, this error is a `RejectedError` too.

    Attributes:
        service: The service, as the caller has named it.
        position: Position of the message. `facts["input"]` is that of the input, which differs in a chain.
        reason: `skipped`, `undecodable`, `too_new`, `no_upcaster` or `no_answer`.
    """

    position: Position

    def __init__(
        self,
        message: str,
        *,
        service: int | str,
        position: Position,
        reason: str,
        kind: str = "not_handled",
        facts: Mapping[str, object] | None = None,
    ) -> None:
        super().__init__(message, position=position, kind=kind, facts=facts)
        self.service = service
        self.reason = reason


class ConfigError(SequencerError):
    """A setting is wrong. Correct it and start again.

    Attributes:
        path: Field name, such as `limits.sessions`.
    """

    def __init__(self, message: str, *, path: str) -> None:
        super().__init__(message)
        self.path = path


class StartError(SequencerError):
    """The node cannot start because of its environment, such as a port in use. The message has the details."""


class StorageError(SequencerError):
    """The log on disk is unusable or failed. The message says what to do."""


class NotFormattedError(StorageError):
    """The directory holds no log. Initialise it for a new node; an existing node has lost its disk."""


class RejectedError(SequencerError):
    """The request is wrong, and repeating it cannot help.

    Attributes:
        kind: Name of the cluster's refusal, such as `unknown_schema`; empty if the client refused.
        facts: Details of the refusal, by name.
    """

    def __init__(self, message: str, *, kind: str = "", facts: Mapping[str, object] | None = None) -> None:
        super().__init__(message)
        self.kind = kind
        self.facts: Mapping[str, object] = facts or {}


class NotAuthorizedError(RejectedError):
    """The credentials do not permit this. Check identity, secret and role."""


class SessionClosedError(RejectedError):
    """The session is closed. Open a new one."""


class SessionLostError(SessionClosedError):
    """The session no longer exists. Unacknowledged messages may be in the log: read it before you publish them again.

    Attributes:
        session: Session id.
        first: Number of the first uncertain message, counted from 1 in the order of publishing.
        count: Number of uncertain messages.
    """

    def __init__(
        self,
        message: str,
        *,
        session: int,
        first: int,
        count: int,
        kind: str = "",
        facts: Mapping[str, object] | None = None,
    ) -> None:
        super().__init__(message, kind=kind, facts=facts)
        self.session = session
        self.first = first
        self.count = count


class FencedError(SessionClosedError):
    """Another process has opened this session. Stop this one; its last messages may be in the log.

    Attributes:
        session: Session id.
        epoch: Last session epoch of this process.
        first: Number of the first uncertain message, counted from 1 in the order of publishing.
        count: Number of uncertain messages.
    """

    def __init__(self, message: str, *, session: int, epoch: int, first: int = 0, count: int = 0) -> None:
        super().__init__(message, kind="stale_epoch")
        self.session = session
        self.epoch = epoch
        self.first = first
        self.count = count


class SubscriptionEndedError(RejectedError):
    """The log does not contain the requested position.

    Attributes:
        reason: `trimmed`: the log begins later; `no_such_position`: no frame begins at the position; `restored`: the
            cluster was restored from a backup that ends before the position; `other_history`: the cluster has lost
            frames that were read, and has written others.
        position: First position of the log, in the stores if they continue that of the nodes; or the end of the
            committed log or of the backup; or that of a lost frame.
    """

    def __init__(self, message: str, *, reason: str, position: Position) -> None:
        super().__init__(message, kind=reason)
        self.reason = reason
        self.position = position


class UndecodableError(RejectedError):
    """A message in the log does not match the class with which the program reads it.

    Attributes:
        position: Position of the message.
        end: Position from which a subscription continues behind it.
    """

    def __init__(self, message: str, *, position: Position, end: Position) -> None:
        super().__init__(message, kind="undecodable")
        self.position = position
        self.end = end


class TooLargeError(RejectedError):
    """The payload exceeds the size of a frame. Split it, or store it elsewhere and publish a reference.

    Attributes:
        payload_bytes: Size of the payload.
        payload_bytes_max: Largest allowed payload.
    """

    def __init__(self, message: str, *, payload_bytes: int, payload_bytes_max: int) -> None:
        super().__init__(message)
        self.payload_bytes = payload_bytes
        self.payload_bytes_max = payload_bytes_max


class CorruptionError(SequencerError):
    """The log is damaged: a checksum fails. Stop, and never skip the damage.

    Attributes:
        position: Start of the damaged frame.
    """

    def __init__(self, message: str, *, position: Position) -> None:
        super().__init__(message)
        self.position = position


class UnsupportedError(SequencerError):
    """A newer release wrote this part of the log. Upgrade, then read again.

    Attributes:
        position: Start of the unknown frame.
    """

    def __init__(self, message: str, *, position: Position) -> None:
        super().__init__(message)
        self.position = position


class FailedError(SequencerError):
    """The operation failed; the message says why."""


class CertificateRefusedError(FailedError):
    """One side of the connection has refused the certificate of the other. Repeating the request does not help."""


class RefusedError(RejectedError):
    """The cluster refused a change that an administrator has requested.

    Attributes:
        body: The refusal as the node sent it: `kind`, `message`, `is_retryable`, `facts`.
    """

    def __init__(self, message: str, *, body: dict[str, Any]) -> None:
        super().__init__(message, kind=body.get("kind", ""), facts=body.get("facts"))
        self.body = body
