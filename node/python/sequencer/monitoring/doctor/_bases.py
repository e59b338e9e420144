"""Checks that a new replica of each service could get the state at the service's base.

A large state crosses a switch in a store, and the log before it is released. If the store loses that export, and has no
later snapshot, only the running replicas have the state.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from sequencer._problems import Step
from sequencer.admin import Admin, Connection
from sequencer.environment import Environment
from sequencer.errors import SequencerError
from sequencer.monitoring.doctor._findings import Finding, Verdict, advised
from sequencer.monitoring.doctor._observations import BaseProbe, Observations
from sequencer.node.status import ServiceStatus

_TRIM_TIMEOUT_S: Final = 10.0


def probe_base(
    connection: Connection, environment: Environment, service: ServiceStatus, timeout_s: float
) -> BaseProbe:
    """Find the export of a base that lies in the log of the nodes, and look for it in the stores if it is there."""
    # The libraries for stores load slowly.
    from sequencer.backup import SnapshotStore
    from sequencer.backup._exports import BaseFinder, export_problem
    from sequencer.object_store import ObjectStore

    base, name = service.base, service.name
    assert base is not None  # noqa: S101  # the caller has looked
    try:
        finder, log = BaseFinder(service.id), Admin(connection, environment).log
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
        stores = [ObjectStore(url, environment=environment) for url in connection.stores]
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


def check_bases_for_trim(admin: Admin, floor: int, *, command_options: str = "") -> list[Finding]:
    """Return a finding for each base that is missing or was not checked, if a trim would delete log in front of it.

    Without its base, that log is the only source of a service's state besides the replicas.

    Args:
        command_options: Text to append to advised commands, such as ` --profile prod`.
    """
    leader = admin.leader()
    probes = (
        probe_base(admin.resolved(), admin.environment, one, _TRIM_TIMEOUT_S)
        for one in leader.services
        if one.is_in_use and one.base and min(floor, one.base.position) > leader.retention.floor
    )
    return list(_judge(probes, command_options))


def judge_bases(seen: Observations) -> Iterator[Finding]:
    """Return a finding for each service whose base is missing, or was not checked."""
    return _judge(seen.bases, seen.options)


def _judge(probes: Iterable[BaseProbe], options: str) -> Iterator[Finding]:
    for one in probes:
        if one.error:
            text = f"The exported state of service {one.service} was not checked: {one.error}."
            yield Finding(
                Verdict.UNKNOWN,
                "base_unchecked",
                text,
                "Name the stores of its replicas, and repeat this check.",
            )
        elif one.problem:
            yield advised(
                Verdict.FAILED,
                "base_missing",
                f"A new replica of service {one.service} cannot start. {one.problem}",
                [
                    Step(
                        "Keep its replicas and their directories, which alone have the state, and run {command}.",
                        "service snapshot",
                        (one.service,),
                    ),
                    Step("If they use another store, name that one."),
                ],
                options=options,
            )
