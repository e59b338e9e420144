"""Checks that a new replica of each service could get the state at the service's base.

A large state crosses a switch in a store, and the log before it is released. If the store loses that export, and has no
later snapshot, only the running replicas have the state.
"""

from typing import TYPE_CHECKING

from msgspec import Struct

from sequencer._problems import Problem, Step
from sequencer.errors import SequencerError
from sequencer.node.status import ServiceStatus

if TYPE_CHECKING:
    from sequencer.admin._admin import Admin


class BaseProbe(Struct, frozen=True, kw_only=True):
    """Whether a new replica of a service could get the state at its base.

    Attributes:
        service: Name of the service.
        problem: Why it could not, as a sentence; empty if it could.
        error: Why that is unknown; empty if it is known.
    """

    service: str
    problem: str = ""
    error: str = ""

    def finding(self) -> Problem | None:
        """Return the problem, unless a new replica could start."""
        if self.error:
            text = f"The exported state of service {self.service} was not checked: {self.error}."
            return Problem(
                "base_unchecked", text, {}, (Step("Name the stores of its replicas, and repeat this check."),)
            )
        if not self.problem:
            return None
        keep = "Keep its replicas and their directories, which alone have the state, and run {command}."
        steps = (
            Step(keep, "service snapshot", (self.service,)),
            Step("If they use another store, name that one."),
        )
        return Problem(
            "base_missing", f"A new replica of service {self.service} cannot start. {self.problem}", {}, steps
        )


def probe_base(admin: Admin, service: ServiceStatus, timeout_s: float) -> BaseProbe:
    """Find the export of a base that lies in the log of the nodes, and look for it in the stores if it is there."""
    # The libraries for stores load slowly.
    from sequencer.backup import SnapshotStore
    from sequencer.backup._exports import BaseFinder, export_problem
    from sequencer.object_store import ObjectStore

    base, name, connection = service.base, service.name, admin.resolved()
    assert base is not None  # noqa: S101  # the caller has looked
    try:
        finder, log = BaseFinder(service.id), admin.log
        parts = log.read_to_end(base.request or base.position, timeout_s=timeout_s)
        exports = (one for at, frames in parts for one in finder.read(frames, at))
        export = next(
            (one for one in exports if (one.position, one.epoch) == (base.position, base.epoch)), None
        )
        if export is None:
            return BaseProbe(service=name, error="the log does not name its export")
        if not export.needs_store:
            return BaseProbe(service=name)
        if not connection.stores:
            return BaseProbe(service=name, error="it is in a store, and none is named with --store")
        stores = [ObjectStore(url, environment=admin.environment) for url in connection.stores]
        for store in stores:
            if any(
                SnapshotStore(store, cluster=connection.cluster, service=service.id).places(base.position)
            ):
                return BaseProbe(service=name)
        return BaseProbe(
            service=name, problem=export_problem(stores, connection.cluster, export, reads=False)
        )
    except SequencerError as error:
        return BaseProbe(service=name, error=str(error).rstrip("."))
