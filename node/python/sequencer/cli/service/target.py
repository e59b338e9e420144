"""Selects the cluster and the service for a command by its options, and sends changes to the cluster."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import typer

from sequencer.cli.connection import ClusterAccess
from sequencer.cli.output import Output, print_json
from sequencer.cli.target import AdminAccess, find_leader
from sequencer.errors import NotAuthorizedError, RefusedError, RejectedError, UnavailableError
from sequencer.types import FrameKind, Position, with_service_name

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from sequencer._native import Frame
    from sequencer.node.status import ServiceStatus
    from sequencer.service.machine_loader import Machines

READ_WAIT_S = 10.0
"""Longest wait for a frame that the cluster has reported as committed."""

NameOption = Annotated[str | None, typer.Option("--name", help="Service name, which determines its id.")]
NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Service name.")]
ServiceOption = Annotated[
    int | None,
    typer.Option(
        "--service",
        help="Service id; required only if it was not derived from the name.",
        min=1,
        max=2**32 - 1,
    ),
]


class ServiceTarget(NamedTuple):
    """One service, with the access data of its cluster."""

    cluster: str
    addresses: list[str]
    identity: str
    secret: bytes | None
    name: str
    service: int

    def send(
        self,
        kind: FrameKind,
        body: bytes,
        output: Output,
        *,
        cause: int = 0,
        epoch: int = 0,
        sequence: int = 0,
        hints: "Mapping[str, str] | None" = None,
    ) -> dict[str, Any]:
        """Append a frame to the log, and return the cluster's reply.

        Args:
            hints: Messages by kind of refusal, which replace those of the cluster.

        Raises:
            RefusedError: The cluster refused. With JSON output, the refusal is printed.
            RetryableError: The cluster refused for now, or no node answered.
        """
        from sequencer.admin._command import send_command

        try:
            return send_command(
                cluster=self.cluster,
                addresses=self.addresses,
                identity=self.identity,
                secret=self.secret,
                kind=kind,
                body=body,
                source_id=self.service,
                cause=cause,
                epoch=epoch,
                sequence=sequence,
            )
        except NotAuthorizedError:
            raise
        except RejectedError as error:
            refusal = {
                "kind": error.kind,
                "message": str(error),
                "is_retryable": False,
                "facts": dict(error.facts),
            }
            if output is Output.JSON:
                print_json(refusal)
            raise RefusedError((hints or {}).get(error.kind) or self._explain(error), body=refusal) from error

    def find(
        self, position: int, is_found: "Callable[[Frame], bool]", what: str, wait_s: float = READ_WAIT_S
    ) -> "Frame":
        """Read the log from a position on until a frame of the service is found.

        Args:
            what: Name of the frame, as the subject of a sentence.

        Raises:
            UnavailableError: The frame did not arrive in time.
        """
        from sequencer.admin._log_wait import read_until

        return read_until(
            cluster=self.cluster,
            addresses=self.addresses,
            identity=self.identity,
            secret=self.secret,
            position=position,
            is_found=lambda frame: frame.source_id == self.service and is_found(frame),
            what=what,
            timeout_s=wait_s,
        )

    def read_to_end(self, position: int) -> "Iterator[tuple[Position, bytes]]":
        """Return the parts of the log from a position to its end, each with its position."""
        from sequencer.admin._log_wait import read_to_end

        return read_to_end(
            cluster=self.cluster,
            addresses=self.addresses,
            identity=self.identity,
            secret=self.secret,
            position=position,
            timeout_s=READ_WAIT_S,
        )

    def wait_until_answering(self, wait_s: float) -> None:
        """Wait until a replica of the active version has applied the whole log.

        Raises:
            UnavailableError: None has within that time.
        """
        from sequencer.admin._command import find_silence

        why = find_silence(
            cluster=self.cluster,
            addresses=self.addresses,
            identity=self.identity,
            secret=self.secret,
            service=self.service,
            timeout_s=wait_s,
        )
        if why is not None:
            raise UnavailableError(
                f"The switch is in the log, but {self.name} does not answer after {wait_s:g} s: "
                f"{with_service_name(why, self.service, self.name)}. `sequencer service status` names the next step.",
                retry_after_s=1.0,
            )

    def _explain(self, error: RejectedError) -> str:
        if error.kind == "unknown_service":
            return (
                f"Service {self.name} (id {self.service}) is not registered. Check the name. The first replica that "
                "starts registers the service."
            )
        if error.kind == "reserved_kind":
            return "These credentials cannot change services. Use credentials with the role `operator`."
        return with_service_name(str(error), self.service, self.name)


@dataclass(frozen=True)
class ServiceAccess(ClusterAccess):
    """Options that select a cluster and, if its id was not derived from the name, a service."""

    service: ServiceOption = None

    def target(self, name: str | None) -> ServiceTarget:
        """Return the selected service.

        Raises:
            FailedError, typer.BadParameter: As for `ClusterAccess`.
        """
        cluster, addresses = self.members()
        name = name_of(name, self.service)
        # Import the SDK only here: it loads slowly, and other commands do not need it.
        from sequencer.service import service_id

        return ServiceTarget(
            cluster, addresses, self.identity, self.secret(), name, self.service or service_id(name)
        )

    def status(self, name: str) -> "ServiceStatus | None":
        """Return what the leader knows about the service; None if it is not registered, or with --connect.

        Only the admin endpoint has the status, and only the cluster's directory says where that is.

        Raises:
            UnavailableError: The nodes in the cluster's directory have no leader.
        """
        clients = [] if self.connect else AdminAccess(self.directory).clients()
        status = find_leader(clients).status if clients else None
        service = self.target(name).service
        return None if status is None else next((one for one in status.services if one.id == service), None)


def name_of(name: str | None, service: int | None) -> str:
    """Return the display name of the service."""
    if name is None and service is None:
        raise typer.BadParameter("select a service with --name or --service.")
    return name or f"service-{service}"


def name_after(machines: "Machines") -> str:
    """Return the default name of a service: that of its first state machine, in lower case."""
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.state_machine import StateMachine

    first: object = machines[0]
    if isinstance(first, type) and issubclass(first, StateMachine):
        return first._spec.name.lower()
    return getattr(first, "__name__", "service").lower()
