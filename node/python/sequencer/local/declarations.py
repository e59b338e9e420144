"""Imports the code of a project, and returns what its services, gateways and readers would declare."""

from collections.abc import Sequence

from sequencer._project import Project
from sequencer.catalogue.declaring import edge_part, service_part
from sequencer.catalogue.values import Part
from sequencer.gateway import Gateway
from sequencer.hosting.loading import load_class
from sequencer.reader import Reader
from sequencer.reader.dispatch import handlers_of
from sequencer.service.machine_loader import default_name, load_machines, python_machines


def machines_part(entrypoints: Sequence[str], name: str | None = None) -> Part:
    """Return the declaration of one service. One in Rust declares nothing.

    Raises:
        ConfigError: The code cannot be imported.
    """
    machines = load_machines(entrypoints)
    return service_part(name or default_name(machines), python_machines(machines))


def project_parts(project: Project) -> list[Part]:
    """Return the declarations of all parts of a project. Raises as `machines_part`."""
    parts = [machines_part(one.entrypoints, one.name) for one in project.services]
    for entry in (*project.gateways, *project.readers):
        _, code = load_class(entry.entrypoint, path=entry.path)
        if issubclass(code, Gateway):
            parts.append(edge_part("gateway", entry.name, code, code.messages))
        elif issubclass(code, Reader):
            parts.append(edge_part("reader", entry.name, code, handlers_of(code)))
        else:
            raise entry.error(f"{entry.entrypoint} is neither a gateway nor a reader.")
    return parts
