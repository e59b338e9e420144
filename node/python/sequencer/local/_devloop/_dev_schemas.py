"""Keeps the owners of schemas in step with the code of all services, for `sequencer dev`.

Replicas register the schemas. A schema with a wrong owner is released here, which the cluster refuses until that owner
runs without it. Until then, the service that emits the message is not ready.
"""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from sequencer._problems import Step
from sequencer._project import PROJECT_FILE
from sequencer.catalogue.values import Catalogue
from sequencer.errors import RejectedError
from sequencer.local._client_schemas import SchemaChoice, SchemaUse, choose_client_schemas
from sequencer.local._devloop._dev_service import ServiceSupervisor, advice_in
from sequencer.local._devloop._dev_settings import RunOptions
from sequencer.local._running import RunningCluster
from sequencer.local.events import DevEvent, NoticeKind, ProjectNotice
from sequencer.local.project import emitters, project_files
from sequencer.types import service_id

_RELEASE_EVERY_S: Final = 1.0


class SchemaKeeper:
    """Chooses the client schemas again whenever a service has new code, or the list has changed."""

    def __init__(
        self, cluster: RunningCluster, options: RunOptions, report: Callable[[DevEvent], None]
    ) -> None:
        self._cluster, self._options, self._report = cluster, options, report
        self._basis: object = None
        self._chosen: dict[str, list[int]] = {}
        self._taken: dict[int, bool] = {}
        """The outputs whose schemas have another owner, and whether the leader has refused their release."""
        self._owners: set[tuple[int, int | None]] = set()
        self._release_due_s = 0.0
        self._said: set[str] = set()

    @property
    def is_releasing(self) -> bool:
        """Whether a service cannot emit one of its outputs yet."""
        return bool(self._taken)

    def blocks(self, service: ServiceSupervisor) -> bool:
        """Return whether the developer has to take one of a service's outputs from its owner."""
        return any(map(self._taken.get, service.code.outputs or ()))

    def settle(self, services: Sequence[ServiceSupervisor]) -> dict[str, list[int]]:
        """Take the next steps, and return the client schemas of each service whose code is known.

        Raises:
            RetryableError: The cluster has no leader.
        """
        known = {one.code.name: one for one in services if one.code.outputs is not None}
        if (basis := [(one.code, one.entry) for one in services]) != self._basis and known:
            self._choose(known, is_whole=len(known) == len(services))
            self._basis = basis
        elif (
            self._taken or any(one.has_failed for one in services)
        ) and time.monotonic() >= self._release_due_s:
            self._release_due_s = time.monotonic() + _RELEASE_EVERY_S
            self._release(services)
        return self._chosen

    def _choose(self, services: Mapping[str, ServiceSupervisor], *, is_whole: bool) -> None:
        owners = self._read_catalogue(services.values()).owners
        uses = {
            name: SchemaUse(one.code.inputs, one.code.outputs or {}, one.entry.client_schemas)
            for name, one in services.items()
        }
        files = project_files(file for one in services.values() for file in one.code.files)
        choices = choose_client_schemas(uses, emitters(files))
        self._chosen = {name: one.chosen for name, one in choices.items()}
        self._taken = {}
        proved = {schema for schema, owner in owners.items() if owner.service is not None}
        free = {schema for chosen in self._chosen.values() for schema in chosen}
        for name, use in uses.items():
            # The unknown code of another service may remove the doubts.
            if is_whole:
                self._explain(services[name], choices[name], proved)
            doubtful = choices[name].doubtful.keys() - proved - free
            self._taken |= dict.fromkeys(doubtful & owners.keys(), False)
            for schema in use.outputs.keys() & owners.keys():
                if owners[schema].service != service_id(name):
                    self._taken[schema] = False

    def _read_catalogue(self, services: Iterable[ServiceSupervisor]) -> Catalogue:
        """Read the catalogue. Replicas that have kept ending get another try if a schema has left its owner."""
        catalogue = self._cluster.admin.schemas.catalogue()
        before, self._owners = (
            self._owners,
            {(schema, one.service) for schema, one in catalogue.owners.items()},
        )
        if before - self._owners:
            for one in services:
                one.start_again_if_given_up()
        return catalogue

    def _release(self, services: Sequence[ServiceSupervisor]) -> None:
        catalogue = self._read_catalogue(services)
        names = {
            schema: name
            for one in services
            for schema, name in (one.code.inputs | (one.newest.outputs or {})).items()
        }
        for schema, is_refused in list(self._taken.items()):
            message = f"{names.get(schema, 'A message')} (schema {schema})"
            emitting = [service_id(one.code.name) for one in services if schema in (one.code.outputs or ())]
            owner = catalogue.owners[schema].service if schema in catalogue.owners else None
            try:
                if [owner] != emitting:
                    self._cluster.admin.schemas.release(schema)
            except RejectedError as error:
                is_in_use = error.kind == "schema_in_use"
                # Its owner may be about to restart without it.
                if is_refused or (is_in_use and not all(one.is_steady for one in services)):
                    continue
                text = f"{message} belongs to {catalogue.owner_name(schema)}, so another service cannot emit it: "
                text += str(error)
                name = catalogue.services.get(owner or 0)
                if name is not None and all(one.code.name != name for one in services):
                    text += f"\n{self._advice_on_owner(name, emitting)}"
                self._report(ProjectNotice(kind="not_released", text=text))
                if is_in_use and emitting:
                    self._taken[schema] = True
                    continue
            else:
                text = f"{message} was released, so that the service that emits it gets it."
                self._report(ProjectNotice(kind="released", text=text))
            del self._taken[schema]

    def _advice_on_owner(self, name: str, emitting: Sequence[int]) -> str:
        """Return what to do about a service outside the list that owns the output of others."""
        services = self._cluster.admin.leader().services
        answered = max((one.last_cause for one in services if one.name == name), default=0)
        for one in services:
            if one.id in emitting and one.is_deleted and one.last_cause < answered:
                return f"{one.name} cannot return: it would repeat the answers of {name}. List its code as {name}."
        return advice_in(
            self._cluster.directory, Step(f"If {name} is no longer needed", "service delete", (name,))
        )

    def _explain(self, service: ServiceSupervisor, choice: SchemaChoice, proved: set[int]) -> None:
        for schema, why in choice.refused.items():
            text = f"--client-schema {schema} has no effect: the code has no such input."
            if self._options.is_listed:
                text = str(service.entry.error(f"{why}. Remove it from clientSchemas."))
            self._say_once(service, "not_handled", text)
        for schema in sorted(choice.doubtful.keys() - proved):
            schemas = sorted([*choice.chosen, schema])
            step = "restart with " + " ".join(f"--client-schema {one}" for one in schemas)
            if self._options.is_listed:
                step = f"add clientSchemas = {schemas} to [{service.entry.path}] in {PROJECT_FILE}"
            self._say_once(
                service,
                "left_to_service",
                f"{service.code.inputs[schema]} is not registered for clients, because {choice.doubtful[schema]} "
                f"seems to emit it. If clients send it, {step}.",
            )

    def _say_once(self, service: ServiceSupervisor, kind: NoticeKind, text: str) -> None:
        if text not in self._said:
            self._said.add(text)
            service.notify(kind, text)
