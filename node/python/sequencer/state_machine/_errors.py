"""Errors of state machines: wrong use of the API, inputs that stop a service, and damaged snapshots."""

import re
from typing import Self

from sequencer._problems import Problem
from sequencer._text._quotes import quoted
from sequencer.errors import ConfigError, CorruptionError, SequencerError
from sequencer.types import Position


class MisuseError(ConfigError):
    """A state machine is written in a way that cannot work; the message says how to fix it.

    Raised when the class is defined or the state machine is started, and by `Context` for mistakes that only show when
    a handler runs.
    """

    _names = re.compile(r"[^\[]*")
    """The start of a path that has no value of a message."""

    def __init__(self, message: str, *, path: str) -> None:
        super().__init__(f"{self._shown(path)}: {message}", path=path)

    def _shown(self, path: str) -> str:
        keys = self._names.sub("", path, count=1)
        return path.removesuffix(keys) + quoted(keys)

    @property
    def _why(self) -> str:
        """The message without the path."""
        return str(self).removeprefix(f"{self._shown(self.path)}: ")


def unresolved_error(error: Exception, *, path: str) -> MisuseError:
    """Return the error for an annotation with a name that may exist only for type checkers."""
    return MisuseError(f"{error}; define or import the name at run time too", path=path)


class UnkeptStateError(MisuseError):
    """A snapshot would not restore this state unchanged, so none is taken; the message names the attribute.

    Earlier releases accepted such state, so this error never prevents a service from starting.
    """


class UnfitSnapshotError(MisuseError):
    """This code would get another state from a snapshot than the one that was saved, so it loads none of it."""

    # Within a saved attribute, the key of a dict looks like a field.
    _names = re.compile(r"[^.\[]*(\.[^.\[]*)?")

    def __init__(self, problem: Problem, *, path: str) -> None:
        super().__init__(problem.render(), path=path)
        self.problem = problem
        problem.attach(self)


class StoppedError(SequencerError):
    """A service has stopped at an input, on every replica: fix the code, or skip the input.

    Attributes:
        position: Position of the input; everything before it has been applied.
    """

    def __init__(self, message: str, *, position: Position) -> None:
        super().__init__(message)
        self.position = position
        self._failure = message


class PoisonError(StoppedError):
    """A handler failed, or the service stopped at an input that cannot be decoded; see the cause of this error.

    Attributes:
        service: Id of the service.
        schema_id: Schema of the input; 0 for none.
        schema_version: Version of the schema.
        handler: Method that failed, as `Machine.method`; empty if no handler was reached.
    """

    def __init__(
        self,
        message: str,
        *,
        position: Position,
        service: int,
        schema_id: int,
        schema_version: int,
        handler: str,
    ) -> None:
        super().__init__(message, position=position)
        self.service = service
        self.schema_id = schema_id
        self.schema_version = schema_version
        self.handler = handler

    def _advising_skip(self) -> Self:
        """Add the usual advice to the message, and return the error. `_failure` stays without it."""
        self.args = (f"{self._failure}; fix the code, or skip the input",)
        return self


class DeterminismError(StoppedError):
    """A handler used something that differs between replicas: take it from `ctx`, or send it in a message.

    Attributes:
        name: Name of the forbidden operation, for instance `time.time`.
    """

    def __init__(self, message: str, *, position: Position, name: str) -> None:
        super().__init__(message, position=position)
        self.name = name


class HandlerTimeout(BaseException):
    """A replica interrupts a handler that does not return; the cause of a `PoisonError`.

    It is no `Exception`: a failed query or a skip must not make an outcome of a limit that only one replica may reach.
    """


class OutputRefused(BaseException):
    """A handler emits an output that the leader would refuse; the cause of a `PoisonError`.

    It is no `Exception`, because administrators can change the reason: no state may depend on it.

    Attributes:
        foreign: Id of the output's schema if that has another owner; 0 if the output is too large.
    """

    def __init__(self, message: str, *, foreign: int = 0) -> None:
        super().__init__(message)
        self.foreign = foreign


def is_timeout(error: StoppedError | None) -> bool:
    """Return whether a stop is the replica's own decision, because a handler has not returned."""
    return error is not None and isinstance(error.__cause__, HandlerTimeout)


class HandoverError(StoppedError):
    """A version cannot continue the state of the previous one, or lacks its code. No input was handled since then."""


def missing_code_error(message: str, *, position: Position) -> HandoverError:
    """Return the error of a replica that needs the code of another version."""
    return Problem("code_missing", message, {"position": position}).error(HandoverError, position=position)


class DamagedSnapshotError(CorruptionError):
    """The bytes of a snapshot are damaged: use an older snapshot."""
