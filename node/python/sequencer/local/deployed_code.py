"""Asks the deployed code of a project for the types of its state, and for the state itself from a backup.

Old and new code have the same module names, and snapshots name classes by their modules. So the old code runs in a
process of its own: this module is its program, and a file carries the question and the answer.
"""

import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from sequencer._project import (
    PROJECT_FILE,
    ServiceEntry,
    source_folders,
)
from sequencer.errors import ConfigError, FailedError, SequencerError
from sequencer.local.manifests import load_list
from sequencer.service.machine_loader import Machines, load_machines, python_machines
from sequencer.state_machine import BadInputPolicy, Kernel
from sequencer.state_machine._codec._outline import describe

if TYPE_CHECKING:
    from sequencer.replay import ServiceReplay

IF_ASSIGNED: Final = " (if assigned)"
"""End of the name of an attribute that a new state machine does not have yet."""


class Backup(msgspec.Struct, frozen=True):
    """URLs of stores, and the UUID of the cluster in them."""

    stores: tuple[str, ...]
    cluster: str

    def drill(self, entry: ServiceEntry, version: int) -> ServiceReplay:
        """Run the drill with the code of a service, as if it were this version. Raises as `run_drill`."""
        # The libraries of the stores load slowly.
        from sequencer.backup import BackupStores
        from sequencer.replay import run_drill

        return run_drill(
            BackupStores(self.stores),
            entry.entrypoints,
            service=entry.name,
            version=version,
            cluster=self.cluster,
            bad_input=BadInputPolicy(entry.bad_input),
        )


class DeployedService(msgspec.Struct, frozen=True):
    """The answer for one service.

    Attributes:
        types: Result of `state_types`.
        export: Its state at the end of the backup, for the new version; empty if the version stays, or with `why_not`.
    """

    version: int
    types: dict[str, str]
    export: bytes = b""
    why_not: str = ""


def state_types(machines: Machines) -> dict[str, str]:
    """Return the structure of each attribute and timer, by name; nothing for Rust. Raises as `Kernel`."""
    if not (classes := python_machines(machines)):
        return {}
    kernel = Kernel(classes, service=1, version=1)
    types = {name: one.type for name, one in kernel.attribute_facts().items()}
    # A class attribute becomes state only when a handler assigns it.
    codecs = kernel._machines.codecs
    declared = {
        f"{one.cls._spec.name}.{name}": describe(one.shape(name)) for one in codecs for name in one.types
    }
    return types | {f"{name}{IF_ASSIGNED}": text for name, text in declared.items() if name not in types}


def ask_deployed(
    directory: Path, versions: Mapping[str, int], backup: Backup | None
) -> dict[str, DeployedService]:
    """Return the answers for those services of the project in a directory that have a new version in `versions`.

    Raises:
        ConfigError: The directory has no project, or its code cannot be imported.
    """
    if not (directory / PROJECT_FILE).is_file():
        text = f"{directory} has no {PROJECT_FILE}. Name a copy of the project as it is deployed."
        raise ConfigError(text, path="--deployed")
    with tempfile.TemporaryDirectory(prefix="sequencer-plan-") as folder:
        file = Path(folder, "exchange")
        file.write_bytes(msgspec.msgpack.encode((dict(versions), backup)))
        words = [sys.executable, "-B", "-m", __name__, str(file)]
        ended = subprocess.run(  # noqa: S603  # this module
            words, cwd=directory, capture_output=True, text=True, errors="replace", check=False
        )  # this module
        if ended.returncode:
            raise ConfigError(
                f"The code in {directory} cannot be used: {ended.stderr.strip()}", path="--deployed"
            )
        return msgspec.msgpack.decode(file.read_bytes(), type=dict[str, DeployedService])


def _answer(entry: ServiceEntry, new_version: int, backup: Backup | None) -> DeployedService:
    machines = load_machines(entry.entrypoints)
    for one in python_machines(machines):
        # An installed copy of the project may be the new code, which would then be compared with itself.
        if not Path(sys.modules[one.__module__].__file__ or "/").resolve().is_relative_to(Path.cwd()):
            raise FailedError(
                f"module {one.__module__} is not in this directory, but somewhere else on the path."
            )
    found = DeployedService(entry.version, state_types(machines))
    if backup is None or new_version == entry.version or not python_machines(machines):
        return found
    try:
        drilled = backup.drill(entry, entry.version)
        if not (drilled.report.is_equal and drilled.is_active):
            return msgspec.structs.replace(found, why_not="the deployed code does not reproduce the backup")
        return msgspec.structs.replace(found, export=drilled.kernel.export(new_version))
    except SequencerError as error:
        return msgspec.structs.replace(found, why_not=str(error))


def _main(file: Path) -> None:
    # The deployed code comes before an installed copy of the new one.
    sys.path[1:1] = source_folders(Path.cwd())
    versions, backup = msgspec.msgpack.decode(file.read_bytes(), type=tuple[dict[str, int], Backup | None])
    try:
        services = [one for one in load_list().services if one.name in versions]
        file.write_bytes(
            msgspec.msgpack.encode({one.name: _answer(one, versions[one.name], backup) for one in services})
        )
    except SequencerError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    _main(Path(sys.argv[1]))
