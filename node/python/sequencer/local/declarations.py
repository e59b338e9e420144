"""Imports the code of a project, and returns what its services, gateways and readers would declare."""

import sys
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from msgspec.structs import replace

from sequencer._project import Project
from sequencer.catalogue.declaring import edge_part, entries_of, service_part
from sequencer.catalogue.values import Catalogue, Entry, Part, Use
from sequencer.gateway import Gateway
from sequencer.hosting.loading import load_class
from sequencer.http_gateway.routes import gateway_part, load_routes
from sequencer.http_gateway.settings import read_settings
from sequencer.reader import Reader
from sequencer.reader.calls import results_of
from sequencer.reader.dispatch import handlers_of
from sequencer.service.machine_loader import default_name, load_machines, python_machines
from sequencer.state_machine.messages import is_message


def machines_part(entrypoints: Sequence[str], name: str | None, catalogue: Catalogue) -> Part:
    """Return the declaration of one service on the cluster with this catalogue. One in Rust declares nothing.

    Raises:
        ConfigError: The code cannot be imported.
    """
    machines = load_machines(entrypoints)
    of_clients = [schema for schema, owner in catalogue.owners.items() if owner.service is None]
    part = service_part(name or default_name(machines), python_machines(machines), of_clients)
    return replace(part, entries=(*part.entries, *_hidden_outputs(part, catalogue)))


def project_parts(project: Project, catalogue: Catalogue) -> list[Part]:
    """Return the declarations of all parts of a project. Raises as `machines_part`."""
    parts = [machines_part(one.entrypoints, one.name, catalogue) for one in project.services]
    for entry in (*project.gateways, *project.readers):
        _, code = load_class(entry.entrypoint, path=entry.path)
        if issubclass(code, Gateway):
            parts.append(edge_part("gateway", entry.name, code, code.messages))
        elif issubclass(code, Reader):
            parts.append(edge_part("reader", entry.name, code, handlers_of(code), results_of(code)))
        else:
            raise entry.error(f"{entry.entrypoint} is neither a gateway nor a reader.")
    declared = {one.name for one in catalogue.parts}
    # A gateway without an issuer of tokens runs only under `sequencer dev`.
    for one in (it for it in project.http if "tokens" in it.table or it.name in declared):
        routes = load_routes(project, one, read_settings(one, may_lack_variables=True))
        parts.append(gateway_part(one.name, routes))
    return parts


def accepted_schemas(names: Collection[str], parts: Sequence[Part], catalogue: Catalogue) -> set[int]:
    """Return the schemas among the names of messages and programs.

    Raises:
        FailedError: A name is neither.
    """
    return {catalogue.find(name) for name in names if all(one.name != name for one in parts)}


def _hidden_outputs(part: Part, catalogue: Catalogue) -> Iterator[Entry]:
    """Yield the changed classes of outputs that the deployed service has emitted, although the code does not name them.

    The code may choose such a class at run time, so it counts as sent as long as the project has it.
    """
    named = {one.schema for one in part.entries}
    emitted = [one for it in catalogue.parts if str(it) == str(part) for one in it.current(Use.EMITS)]
    if not part.entries or not (hidden := {one.schema: one for one in emitted if one.schema not in named}):
        return
    newest: dict[int, Entry] = {}
    for module in list(sys.modules.values()):
        file = getattr(module, "__dict__", {}).get("__file__") or "site-packages"
        if "-packages" not in file and Path(file).is_relative_to(Path.cwd()):
            for entry in (
                it for one in vars(module).values() if is_message(one) for it in entries_of(one, Use.MENTIONS)
            ):
                if entry.schema in hidden and entry.version >= newest.get(entry.schema, entry).version:
                    newest[entry.schema] = entry
    yield from (
        one for one in newest.values() if replace(one, uses=hidden[one.schema].uses) != hidden[one.schema]
    )
