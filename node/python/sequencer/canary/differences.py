"""Differences between code and the log, or the active version, as plain values that can be written as JSON."""

import shlex
from enum import StrEnum
from typing import Literal

import msgspec


class What(StrEnum):
    """Kind of a difference between the code and the log."""

    OUTPUT = "output"
    """An output differs, or is missing on one side."""
    DIGEST = "digest"
    """The digest of the state differs from that of a progress frame, although all outputs before it are equal."""
    STOP = "stop"
    """The code fails at an input that the service has handled."""


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """Decoded output, or the decoded message that caused it.

    Attributes:
        name: Name of the message class, if it is known.
        fields: Values by path in the message, in Python notation; None if the payload is not msgpack.
    """

    schema_id: int
    schema_version: int
    name: str | None
    fields: dict[str, str] | None
    payload: bytes


class Difference(msgspec.Struct, frozen=True, kw_only=True):
    """One difference between the code and the log.

    Attributes:
        what: Kind of the difference.
        position: Position of the frame in the log: the output, the progress frame, or the input at which the code
            fails. If only the code has the output, position of the input that caused it.
        cause: Position of the frame that caused the output; for a digest, the applied position.
        epoch: Epoch of the frame; 0 without one.
        k: Output sequence in the epoch; for a digest, output sequence before it.
        ordinal: Index of the output among those of the same cause, from 0. Only set by a shadow comparison.
        input: Message that caused the output, if it was read.
        computed: Output of the code; None if it has no such output.
        logged: Output in the log; None if it has no such output.
        computed_digest: For a digest, the value that the code computed.
        logged_digest: For a digest, the value in the log.
        detail: Additional explanation as a sentence; empty for none.
    """

    what: What
    position: int
    cause: int
    epoch: int
    k: int
    ordinal: int | None = None
    input: Answer | None = None
    computed: Answer | None = None
    logged: Answer | None = None
    computed_digest: int | None = None
    logged_digest: int | None = None
    detail: str = ""


class Mismatch(msgspec.Struct, frozen=True, kw_only=True):
    """An attribute, or the answer to a query, in which a new version differs from the active one.

    Attributes:
        what: Kind of the value.
        name: The attribute as `Machine.attribute`, or the class of the query. An expectation names it in this way.
        position: Position of both states.
        since: Position at which the new version's state was converted. It equals `position` if no input lies between.
        query: The query.
        computed: Answer of the new version; None if it has refused the query.
        active: Answer of the active version.
    """

    what: Literal["state", "query"]
    name: str
    position: int
    since: int
    query: Answer | None = None
    computed: Answer | None = None
    active: Answer | None = None

    def __str__(self) -> str:
        """Return a sentence without a full stop, which contains no data of users."""
        subject = self.name if self.what == "state" else f"the answer to the query {self.name}"
        when = f"after the inputs from {self.since} to {self.position}"
        if self.since == self.position:
            when = f"directly after the conversion at {self.position}"
        return (
            f"{subject} differs from that of the active version {when}; if this is intended, declare it with "
            f"`--expect {shlex.quote(f'{self.name}=REASON')}`"
        )
