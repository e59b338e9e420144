"""The log and the leader's status, narrowed to one service. The operations on services are built from these steps."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from sequencer._native import Frame
from sequencer._problems import Problem, Step
from sequencer.admin._log import WAIT_S, Appended
from sequencer.errors import (
    ConfigError,
    FailedError,
    NotAuthorizedError,
    RefusedError,
    RejectedError,
    RetryableError,
    UnavailableError,
)
from sequencer.node.status import NodeStatus, ServiceStatus
from sequencer.types import FrameKind, with_service_name

if TYPE_CHECKING:
    from sequencer.admin._admin import Admin

_REPLACED = Problem(
    "replaced",
    "Another cluster replaces this one. Nothing has changed.",
    steps=(Step("Select the new cluster, and repeat the command there."),),
)


def check_numbers(**numbers: int | None) -> None:
    """Check the arguments of a change, by their names: versions, epochs and positions. None is always valid.

    Raises:
        ConfigError: A number does not fit into the log.
    """
    for name, value in numbers.items():
        least, bits = {"at": (0, 64), "position": (0, 64), "epoch": (1, 32)}.get(name, (1, 63))
        if value is not None and not least <= value < 2**bits:
            raise ConfigError(f"{value} is not a number from {least} to {2**bits - 1}.", path=name)


@dataclass(frozen=True)
class ServiceLog:
    """Sends and finds the frames of one service."""

    admin: Admin
    name: str
    id: int

    def require_open(self) -> None:
        """Refuse if the cluster is replaced, where a wait for the replicas would end with a misleading error."""
        is_replaced = False
        # Some switches need no admin endpoint, and the others report its errors themselves.
        if self.admin.connection.admin_endpoints:
            with suppress(FailedError, RejectedError, RetryableError):
                is_replaced = self.admin.leader(wait_s=0).retention.is_replaced
        if is_replaced:
            body = {"kind": "replaced", "message": _REPLACED.text, "is_retryable": False, "facts": {}}
            raise _REPLACED.error(RefusedError, body=body)

    def send(
        self,
        kind: FrameKind,
        body: bytes = b"",
        *,
        cause: int = 0,
        epoch: int = 0,
        sequence: int = 0,
        hints: Mapping[str, Problem | str] | None = None,
    ) -> Appended:
        """Append a frame of the service to the log.

        Args:
            hints: Messages by kind of refusal, which replace those of the cluster.

        Raises:
            RefusedError: The cluster refuses the frame.
            RetryableError: The cluster refuses it for now, or no node answers.
        """
        try:
            return self.admin.log.send(
                kind, body, source_id=self.id, cause=cause, epoch=epoch, sequence=sequence
            )
        except NotAuthorizedError:
            raise
        except RetryableError as error:
            if error.kind == "switch_pending":
                text = f"{with_service_name(str(error), self.id, self.name)}. Nothing has changed."
                step = Step("To cancel that switch", "service abort", (self.name,))
                problem = Problem("switch_unfinished", text, {"service": self.name}, (step,))
                problem.attach(error).args = (problem.render(),)
            raise
        except RejectedError as error:
            refusal = {
                "kind": error.kind,
                "message": str(error),
                "is_retryable": False,
                "facts": dict(error.facts),
            }
            hint = {"unknown_service": self.unknown(), "replaced": _REPLACED, **(hints or {})}.get(error.kind)
            if isinstance(hint, Problem):
                raise hint.error(RefusedError, body=refusal) from error
            raise RefusedError(hint or self._explain(error), body=refusal) from error

    def read_back(self, appended: Appended, what: str) -> Frame:
        """Return the frame that `send` has appended; the leader fills in some of its fields.

        Args:
            what: Name of the frame in errors, as the subject of a sentence.
        """
        position = appended.position
        if position is None:
            raise FailedError(f"{what} was not appended: the leader has replied `{appended.outcome}`.")
        return self.find(position, lambda frame: frame.at == position, what)

    def find(
        self,
        position: int,
        is_wanted: Callable[[Frame], bool],
        what: str,
        *,
        wait_s: float = WAIT_S,
        advice: tuple[Step, ...] = (),
    ) -> Frame:
        """Read the log from a position on, and return the first frame of the service that `is_wanted` accepts.

        Raises:
            UnavailableError: The frame did not arrive in time. The message ends with `advice`.
        """
        try:
            return self.admin.log.find(
                position,
                lambda frame: frame.source_id == self.id and is_wanted(frame),
                what=what,
                timeout_s=wait_s,
            )
        except UnavailableError as error:
            problem = Problem("change_unconfirmed", str(error), {"service": self.name}, advice)
            raise problem.error(UnavailableError, retry_after_s=error.retry_after_s) from error

    def status(self) -> ServiceStatus:
        """Ask the leader for the status of the service; raise `FailedError` if it is not registered."""
        if (found := self.status_in(self.admin.leader())) is None:
            raise self.unknown().error(FailedError)
        return found

    def status_in(self, leader: NodeStatus) -> ServiceStatus | None:
        """Return the service's part of the leader's status; None if it is not registered."""
        return next((one for one in leader.services if one.id == self.id), None)

    def unknown(self) -> Problem:
        """Return the problem of a service that the cluster does not know."""
        text = (
            f"Service {self.name} (id {self.id}) is not registered. Check the name. The first replica that starts "
            "registers the service."
        )
        return Problem("no_such_service", text, {"service": self.name})

    def _explain(self, error: RejectedError) -> str:
        if error.kind == "reserved_kind":
            return "These credentials cannot change services. Use credentials with the role `operator`."
        return with_service_name(str(error), self.id, self.name)
