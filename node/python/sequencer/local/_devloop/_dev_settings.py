"""What `run_dev` runs. A service or gateway that the caller names becomes a list of its own, like that of a project."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from sequencer._project import (
    EdgeEntry,
    Project,
    ServiceEntry,
    listed_entry,
    listed_service,
    require_project,
    service_with,
)
from sequencer.errors import ConfigError

REPLICAS_MAX: Final = 9


@dataclass(frozen=True, kw_only=True)
class DevProject:
    """Makes `run_dev` run the services, gateways, readers and programs that ./pyproject.toml lists.

    Attributes:
        replicas: Number of processes for each service, gateway and reader; at most 9.
        reload: Whether edits of the code and of the list take effect.
    """

    replicas: int = 1
    reload: bool = False

    def __post_init__(self) -> None:
        _check_replicas(self.replicas)


@dataclass(frozen=True, kw_only=True)
class DevService:
    """One service that `run_dev` runs from the code in the current directory.

    If ./pyproject.toml lists a service with these state machines, its name and settings apply.

    Attributes:
        machines: State machines as `module:Class`, or the name of a listed service.
        replicas: Number of replicas, at most 9.
        reload: Whether each change of the code is checked and promoted. Otherwise only the code at the start is.
        client_schemas: Ids of the schemas that clients send. If empty, these are the handled messages that no state
            machine in the project emits.
    """

    machines: Sequence[str]
    replicas: int = 2
    reload: bool = False
    client_schemas: Sequence[int] = ()

    def __post_init__(self) -> None:
        _check_replicas(self.replicas)


@dataclass(frozen=True, kw_only=True)
class DevGateway:
    """A pair of gateways that `run_dev` runs from the code in the current directory. It is reloaded with the service.

    Attributes:
        gateway: Its class, as `module:Class`. The group has the name of the class, in lower case.
            Or the name of a listed gateway.
        config: TOML file for the class.
    """

    gateway: str
    config: Path | None = None


@dataclass(frozen=True, kw_only=True)
class RunOptions:
    """How the entries of a list run.

    Attributes:
        instances: Number of processes for each gateway and reader.
        is_listed: Whether the list is that of pyproject.toml.
    """

    replicas: int
    instances: int
    reload: bool
    is_listed: bool

    @property
    def is_strict(self) -> bool:
        """Whether code that cannot run ends the whole run."""
        return not (self.is_listed or self.reload)

    @property
    def next_step(self) -> str:
        """The sentence that ends a notice about code that cannot run."""
        return "Waiting for the next change." if self.reload else "Fix it and start again, or use --reload."


def plan_run(
    project: DevProject | None, service: DevService | None, gateway: DevGateway | None
) -> tuple[Project, RunOptions]:
    """Return the list to run, and how.

    Raises:
        ConfigError: The list is invalid, or the arguments exclude each other.
    """
    if project is not None:
        if service is not None or gateway is not None:
            raise ConfigError("Run either the project's list, or a service and a gateway.", path="project")
        count = project.replicas
        return require_project(), RunOptions(
            replicas=count, instances=count, reload=project.reload, is_listed=True
        )
    listed = Project(
        services=() if service is None else (_service_entry(service),),
        gateways=() if gateway is None else (_gateway_entry(gateway),),
    )
    service = service or DevService(machines=())
    return listed, RunOptions(replicas=service.replicas, instances=2, reload=service.reload, is_listed=False)


def _service_entry(service: DevService) -> ServiceEntry:
    words = tuple(service.machines)
    entry = listed_service(words) or service_with(words) or ServiceEntry(name="", entrypoints=words)
    return replace(entry, client_schemas=tuple(service.client_schemas) or entry.client_schemas)


def _gateway_entry(gateway: DevGateway) -> EdgeEntry:
    config = None if gateway.config is None else str(gateway.config)
    if (entry := listed_entry(gateway.gateway, "gateway")) is not None:
        return replace(entry, config=config or entry.config)
    return EdgeEntry(
        name=gateway.gateway.rpartition(":")[2].lower(), entrypoint=gateway.gateway, config=config
    )


def _check_replicas(count: int) -> None:
    if not 1 <= count <= REPLICAS_MAX:
        raise ConfigError(f"The number must be from 1 to {REPLICAS_MAX}.", path="replicas")
