"""Checks the source of state machines for code that behaves differently on each replica."""

import os
from collections.abc import Iterable, Sequence
from inspect import getsourcelines
from types import ModuleType
from typing import Final

import msgspec

from sequencer._annotations import annotations_of
from sequencer.errors import ConfigError
from sequencer.state_machine import Kernel, StateMachine, schema_of
from sequencer.state_machine.linted_modules import modules_of
from sequencer.state_machine.messages import is_message
from sequencer.state_machine.nondeterminism import Leak, find_leaks

_EXEMPTION: Final = "noqa: determinism"
"""Comment that exempts a line from the check."""


class LintFinding(msgspec.Struct, frozen=True, kw_only=True):
    """One place in the source that can make replicas differ.

    Attributes:
        path: Relative to the current directory, if the file lies in there.
        name: What the code uses there.
    """

    path: str
    line: int
    column: int
    name: str
    why: str

    def __str__(self) -> str:
        """Return the line that editors understand."""
        return f"{self.path}:{self.line}:{self.column}: {self.name}: {self.why}"


class LintReport(msgspec.Struct, frozen=True, kw_only=True):
    """Names of the modules that were read, and the findings in them."""

    modules: tuple[str, ...]
    findings: tuple[LintFinding, ...]


def lint_machines(classes: Sequence[type[StateMachine]]) -> LintReport:
    """Check all classes of one service, with the modules that they import from the same package or directory.

    Raises:
        MisuseError: A replica would refuse to start with these classes.
        ConfigError: The source of a class cannot be read.
    """
    Kernel(classes, service=1, version=1).check_state()
    return _lint_source(classes)


def lint_warning(classes: Sequence[type[StateMachine]]) -> str:
    """Return the findings for one service as lines, or why there can be none; empty if the code has passed."""
    try:
        lines = [f"  {one}" for one in _lint_source(classes).findings]
    except ConfigError as error:
        return f"The code was not linted. {error}"
    # Projects filter warnings by the first three words.
    head = f"Replicas may differ. Correct each line, or exempt it with `# {_EXEMPTION}`:"
    return "\n".join([head, *lines]) if lines else ""


def _lint_source(classes: Sequence[type[StateMachine]]) -> LintReport:
    # A timer may be set in one module and handled in another.
    timers = {f"timer {name!r}" for cls in classes for name in cls._spec.timers}
    modules = modules_of(classes)
    for cls in classes:
        if not any(module.__name__ == cls.__module__ for module in modules):
            raise ConfigError(f"The source of {cls.__module__} cannot be read.", path="machines")
    shared = _find_shared_schemas(modules)
    findings = (
        LintFinding(
            path=_shown_path(module), line=leak.line, column=leak.column, name=leak.name, why=leak.why
        )
        for module, source in modules.items()
        for leak in (*_find_unexempted(source), *shared.get(module, ()))
        if leak.name not in timers
    )
    return LintReport(modules=tuple(module.__name__ for module in modules), findings=tuple(findings))


def _find_unexempted(source: str) -> list[Leak]:
    lines = source.splitlines()
    return [leak for leak in find_leaks(source) if _EXEMPTION not in lines[leak.line - 1]]


def _find_shared_schemas(modules: Iterable[ModuleType]) -> dict[ModuleType, list[Leak]]:
    """Find message classes of different modules that have the same schema and different fields."""
    known: dict[tuple[int, int], type] = {}
    found: dict[ModuleType, list[Leak]] = {}
    for module in modules:
        for cls in list(vars(module).values()):
            if not is_message(cls) or cls.__module__ != module.__name__:
                continue
            schema = schema_of(cls, cls.__qualname__)
            other = known.setdefault(schema[:2], cls)
            if other is not cls and annotations_of(cls) != annotations_of(other):
                leak = Leak(
                    line=getsourcelines(cls)[1],
                    column=1,
                    name=f"schema {schema.schema_id}",
                    why=f"{cls.__qualname__} and {other.__module__}.{other.__qualname__} both use it; each message "
                    "class needs its own",
                )
                found.setdefault(module, []).append(leak)
    return found


def _shown_path(module: ModuleType) -> str:
    path = module.__file__ or module.__name__
    relative = os.path.relpath(path)
    return path if relative.startswith("..") else relative
