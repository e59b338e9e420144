"""Runs one replica with its state directory and its object stores."""

import contextlib
from collections.abc import Callable, Sequence
from types import MappingProxyType

from sequencer.backup import ArchivedLog, LogArchive, SnapshotStore
from sequencer.canary import Expectation, OutsideGate
from sequencer.errors import ConfigError, SequencerError, StorageError
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.hosting.uploads import Uploads
from sequencer.object_store import ObjectStore
from sequencer.service._canary import Canary
from sequencer.service._divergence import DivergenceError
from sequencer.service._host import Host
from sequencer.service._settings import ServiceSettings
from sequencer.service._snapshot_schedule import ReplicaSnapshots
from sequencer.service.diverged_state import save_diverged_state
from sequencer.service.machine_loader import Machines, Previous, handled_schemas, python_machines
from sequencer.state_machine import Kernel
from sequencer.state_machine.sent_messages import check_declared
from sequencer.types import with_service_name


def run_service(
    settings: ServiceSettings,
    machines: Machines,
    *,
    is_stopping: Callable[[], bool],
    previous: Previous = MappingProxyType({}),
    expectations: Sequence[Expectation] = (),
    outside: Sequence[OutsideGate] = (),
    recomputes: bool = False,
    on_start: Callable[[Host], None] = lambda _: None,
) -> None:
    """Run one replica until asked to stop.

    Args:
        is_stopping: Called between turns, at least ten times per second.
        previous: State machines of previous versions, by version. If there are any, the replica is a canary until its
            version is promoted; then it continues their state.
        expectations: Intended differences between this version and the active one.
        outside: Conditions for the promotion that other systems decide.
        recomputes: Whether to compare a version without `previous`, which computes its state from the start of the log.
        on_start: Called with the host before it starts, for monitoring.

    Raises:
        ConfigError: A setting is out of bounds, the state belongs to another service, or a URL names no store.
        StorageError: Another process uses the state directory, or it cannot be written.
        SequencerError: As for `Host.run`.
    """
    settings.check()
    check_declared(python_machines(machines))
    handled = handled_schemas(machines)
    for schema_id in settings.client_schemas:
        if schema_id not in handled:
            raise ConfigError(
                f"No state machine handles client schema {schema_id}. Handled schemas: "
                f"{', '.join(map(str, sorted(handled)))}.",
                path="client_schemas",
            )
    places = [ObjectStore(url) for url in settings.stores]
    stores = [SnapshotStore(place, cluster=settings.cluster, service=settings.service) for place in places]
    archived = ArchivedLog([LogArchive(place, cluster=settings.cluster) for place in places])
    with (
        SnapshotDirectory(settings.state) as snapshots,
        contextlib.closing(ReplicaSnapshots(settings, machines, snapshots, stores, previous)) as keeper,
    ):
        uploads = None
        if stores:
            uploads = Uploads(settings.state, stores, name=settings.name, replica=settings.replica)
        host = Host(settings, machines, keeper, uploads=uploads, archived=archived)
        if (previous or recomputes) and isinstance(host.kernel, Kernel):
            host.canary = Canary(host, python_machines(machines), previous, expectations, outside)
        on_start(host)
        try:
            host.run(is_stopping)
        except StorageError:
            raise
        except SequencerError as error:
            if isinstance(error, DivergenceError) and isinstance(host.kernel, Kernel):
                save_diverged_state(settings.state, host.kernel)
                if outputs := host.kernel.describe_divergence():
                    error.args = (f"{error} It computed {outputs}.",)
            error.args = (with_service_name(str(error), settings.service, settings.name),)
            # Save the applied state, so that the next start is faster.
            host.save()
            raise
        finally:
            if host.canary is not None:
                host.canary.close()
