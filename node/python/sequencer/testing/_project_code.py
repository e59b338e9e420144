"""Imports the classes that a project lists, for `MemoryLog.from_project`, and lints them.

An error in a module stays the exception that it is, because a test shows its traceback.
"""

import importlib
import sys
from collections.abc import Mapping
from functools import cache
from pathlib import Path

from sequencer._project import (
    PROJECT_FILE,
    Entry,
    ServiceEntry,
    add_to_module_path,
    named,
    project_root,
    read_project,
    require_project,
)
from sequencer._system import _paths
from sequencer.errors import ConfigError
from sequencer.reader import Reader
from sequencer.reader.config import make_reader
from sequencer.state_machine import StateMachine
from sequencer.state_machine.instances import look_up
from sequencer.state_machine.lint import lint_warning


class ProjectCode:
    """The project in a directory, or in the nearest one above it.

    Raises:
        ConfigError: There is no project, or its list is empty or invalid.
    """

    def __init__(self, directory: Path) -> None:
        start = directory.resolve()
        root = project_root(start)
        if root is None or not _paths.is_dir(start):
            text = f"There is no project with a {PROJECT_FILE} in or above {start}. Pass its directory."
            raise ConfigError(text, path="directory")
        self._root = root
        self.list = require_project(root)
        add_to_module_path(root)

    def machines(self, entry: ServiceEntry) -> list[type[StateMachine]]:
        """Return the classes of a service."""
        return [_load(entry, one, StateMachine) for one in entry.entrypoints]

    def reader(self, name: str, config: Mapping[str, object]) -> Reader:
        """Create a reader with its configuration, of which `config` replaces fields."""
        entry = named(self.list.readers, name, "reader")
        reader = make_reader(
            _load(entry, entry.entrypoint, Reader), {**entry.read_config(self._root), **config}
        )
        reader.name = name
        return reader


@cache
def lint_if_listed(cls: type) -> str:
    """Return the linter's warning for the listed service of a class. Other classes may share a module with tests."""
    file = getattr(sys.modules.get(cls.__module__), "__file__", None)
    if file is None or (root := project_root(Path(file).absolute().parent)) is None:
        return ""
    try:
        services = read_project(root).services
    except ConfigError:
        return ""
    for entry in services:
        listed = [look_up(one) for one in entry.entrypoints]
        if cls in listed:
            return lint_warning(
                [one for one in listed if isinstance(one, type) and issubclass(one, StateMachine)]
            )
    return ""


def _load[C: (StateMachine, Reader)](entry: Entry, entrypoint: str, base: type[C]) -> type[C]:
    module, _, name = entrypoint.partition(":")
    found = getattr(importlib.import_module(module), name, None)
    if not (isinstance(found, type) and issubclass(found, base)):
        raise entry.error(f"{entrypoint} is not a class in Python that is derived from {base.__name__}.")
    return found
