"""Runs one replica with its state directory and its object stores."""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from types import MappingProxyType

from sequencer._problems import Problem
from sequencer._records._anchors import OTHER_HISTORY
from sequencer._text._quotes import quoted
from sequencer.canary import Expectation, OutsideGate
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import ConfigError, SequencerError, StorageError, SubscriptionEndedError
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.service._divergence import DivergenceError
from sequencer.service._host import Host
from sequencer.service._identity import pin_late_imports
from sequencer.service._sampler import sending_samples
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._settings import ServiceSettings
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
    standby: bool = False,
    on_start: Callable[[Host], None] = lambda _: None,
    environment: Environment = SYSTEM,
) -> None:
    """Run one replica until asked to stop.

    Args:
        is_stopping: Called between turns, at least ten times per second.
        previous: State machines of previous versions, by version. With them, the replica is a canary until its
            version is promoted. It then continues their state.
        expectations: Intended differences between this version and the active one.
        outside: Conditions for the promotion that other systems decide.
        recomputes: Whether to compare a version without `previous`, which computes its state from the start of the log.
        standby: Whether the replica is a canary that gets its state by a transfer, and computes none before. Once its
            version is active, this changes nothing.
        on_start: Called with the host before it starts, for monitoring.
        environment: Clock, transport and executor.

    Raises:
        ConfigError: A setting is out of bounds, the state belongs to another service, or a URL names no store.
        StorageError: Another process uses the state directory, or it cannot be opened.
        SequencerError: As for `Host.run`.
    """
    pin_late_imports(machines)
    with open_replica(
        settings,
        machines,
        previous=previous,
        expectations=expectations,
        outside=outside,
        recomputes=recomputes,
        standby=standby,
        environment=environment,
    ) as host:
        on_start(host)
        with sending_samples(host, settings, environment), host.watch.ticking():
            host.run(is_stopping)


@contextlib.contextmanager
def open_replica(
    settings: ServiceSettings,
    machines: Machines,
    *,
    previous: Previous = MappingProxyType({}),
    expectations: Sequence[Expectation] = (),
    outside: Sequence[OutsideGate] = (),
    recomputes: bool = False,
    standby: bool = False,
    environment: Environment = SYSTEM,
) -> Iterator[Host]:
    """Lock the state directory and restore a replica, for a caller that drives it with `Host.begin` and `Host.turn`.

    Arguments and errors are those of `run_service`. If the body ends with an error of the replica, its state is saved
    as far as it may be. Otherwise only `Host.save` and `Host.run` take a last snapshot.
    """
    settings.check()
    check_declared(python_machines(machines))
    handled = handled_schemas(machines)
    for schema_id in settings.client_schemas:
        if schema_id not in handled:
            text = (
                f"No state machine handles client schema {schema_id}. Handled schemas: "
                f"{', '.join(map(str, sorted(handled)))}."
            )
            raise Problem("unhandled_client_schema", text, {"schema": schema_id}).error(
                ConfigError, path="client_schemas"
            )
    with (
        SnapshotDirectory(settings.state) as directory,
        contextlib.closing(
            ReplicaSnapshots(settings, machines, directory, previous=previous, environment=environment)
        ) as snapshots,
    ):
        host = Host(
            settings,
            machines,
            snapshots,
            environment=environment,
            standby=standby,
            recomputes=recomputes,
            expectations=expectations,
            outside=outside,
        )
        try:
            yield host
        except StorageError:
            raise
        except SequencerError as error:
            if isinstance(error, DivergenceError) and isinstance(host.kernel, Kernel) and not host.is_standby:
                save_diverged_state(settings.state, host.kernel, is_of_check=snapshots.code.is_new)
                if outputs := host.kernel.describe_divergence():
                    error.args = (f"{error} It computed {quoted(outputs)}.",)
            error.args = (with_service_name(str(error), settings.service, settings.name),)
            # Save the applied state, so that the next start is faster.
            if not (isinstance(error, SubscriptionEndedError) and error.reason == OTHER_HISTORY):
                host.save()
            raise
        finally:
            host.close()
