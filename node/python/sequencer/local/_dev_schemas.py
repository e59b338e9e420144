"""Keeps the client schemas of `sequencer dev` in step with the code of all services."""

from collections.abc import Callable, Sequence

from sequencer._project import PROJECT_FILE
from sequencer.local._client_schemas import SchemaChoice, SchemaUse, choose_client_schemas, shared_outputs
from sequencer.local._dev_service import ServiceSupervisor
from sequencer.local._dev_settings import RunOptions
from sequencer.local._running import RunningCluster
from sequencer.local.events import DevEvent, NoticeKind
from sequencer.local.project import emitters, project_files


class SchemaKeeper:
    """Chooses the client schemas again whenever a service has new code, or the list has changed."""

    def __init__(
        self, cluster: RunningCluster, options: RunOptions, report: Callable[[DevEvent], None]
    ) -> None:
        self._cluster, self._options, self._report = cluster, options, report
        self._basis: object = None
        self._chosen: dict[str, list[int]] = {}
        self._said: set[str] = set()

    def settle(self, services: Sequence[ServiceSupervisor]) -> dict[str, list[int]]:
        """Return the client schemas of each service whose code is known. Replicas with other ones are stopped."""
        known = {one.code.name: one for one in services if one.code.outputs is not None}
        basis = [(one.code, one.entry) for one in services]
        if basis != self._basis:
            uses = {
                name: SchemaUse(one.code.inputs, one.code.outputs or {}, one.entry.client_schemas)
                for name, one in known.items()
            }
            files = project_files(file for one in services for file in one.code.files)
            choices = choose_client_schemas(uses, emitters(files))
            for name, text in shared_outputs(uses).items():
                self._say_once(known[name], "left_to_service", str(known[name].entry.error(text)))
            for name, choice in choices.items():
                self._explain(known[name], choice)
                known[name].stop_if_changed(choice.chosen)
            self._basis, self._chosen = basis, {name: one.chosen for name, one in choices.items()}
        return self._chosen

    def _explain(self, service: ServiceSupervisor, choice: SchemaChoice) -> None:
        for schema, why in choice.refused.items():
            text = f"--client-schema {schema} has no effect: the code has no such input."
            if self._options.is_listed:
                text = str(service.entry.error(f"{why}. Remove it from clientSchemas."))
            self._say_once(service, "not_handled", text)
        for schema, emitter in choice.doubtful.items():
            schemas = sorted([*choice.chosen, schema])
            step = "restart with " + " ".join(f"--client-schema {one}" for one in schemas)
            if self._options.is_listed:
                step = f"add clientSchemas = {schemas} to [{service.entry.path}] in {PROJECT_FILE}"
            self._say_once(
                service,
                "left_to_service",
                f"{service.code.inputs[schema]} is not registered for clients, because {emitter} seems to emit it. "
                f"If clients send it, {step}.",
            )

    def _say_once(self, service: ServiceSupervisor, kind: NoticeKind, text: str) -> None:
        if text not in self._said:
            self._said.add(text)
            service.notify(kind, text)
