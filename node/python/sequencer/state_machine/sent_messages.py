"""Finds the messages that code sends, as far as its source shows them: `emit(Class(...))`, `publish` and `Reject`.

The message may pass through a variable of the same function. Others are declared: the `commands` in the `mappings` of a
FIX gateway, and the answers in `Requests`.
"""

import ast
import contextlib
import inspect
import os
import sys
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import Any

from sequencer.errors import ConfigError
from sequencer.state_machine._keys import declared_requests
from sequencer.state_machine.messages import is_message, schema_of

_SENDING = frozenset({"emit", "publish", "Reject"})


def sent_schemas(classes: Iterable[type], *, follows_variables: bool = True) -> dict[int, str]:
    """Return the names of the messages that these classes and their bases send, by schema id."""
    classes = tuple(classes)
    answers = (one for _, _, declared in declared_requests(classes) for one in declared if is_message(one))
    found = {schema_of(one, "").schema_id: one.__name__ for one in answers}
    for mappings in (getattr(one, "mappings", ()) for one in classes):
        for mapping in mappings if isinstance(mappings, list | tuple) else ():
            for command in getattr(mapping, "commands", ()):
                if isinstance(command, type) and is_message(command):
                    found[schema_of(command, command.__name__).schema_id] = command.__name__
    for owner in (base for one in classes for base in one.__mro__):
        # Built-in classes have no source.
        with contextlib.suppress(OSError, TypeError, SyntaxError, RecursionError):
            follows = follows_variables and not owner.__module__.startswith("sequencer.")
            for name in sent_names(_statements_of(owner), follows_variables=follows):
                value: object = sys.modules.get(owner.__module__)
                for part in name.split("."):
                    value = getattr(value, part, None)
                if isinstance(value, type) and is_message(value):
                    found[schema_of(value, name).schema_id] = name
    return found


@lru_cache
def _statements_of(owner: Any) -> list[ast.stmt]:  # noqa: ANN401  # a type of classes need not be hashable
    """Return the source of a class. To find it, Python may parse the whole file."""
    source = inspect.getsource(owner)
    # The class may be indented.
    return ast.parse(f"if True:\n{source}" if source[0].isspace() else source).body


def sent_names(block: list[ast.stmt], *, follows_variables: bool = True) -> list[str]:
    """Return the classes that statements visibly send, as the source spells them."""
    values = (value for statement in block for value in _sent_values(statement))
    names = [ast.unparse(one.func) for one in values if isinstance(one, ast.Call)]
    if follows_variables:
        _follow(block, {}, names)
    return names


def shared_outputs(services: Mapping[str, Mapping[int, str]]) -> dict[str, str]:
    """Return the services that emit a schema of an earlier one, each with a sentence; see `sent_schemas`."""
    first: dict[int, str] = {}
    return {
        name: f"it emits {message} (schema {schema}), and so does {first[schema]}. A schema belongs to one service: "
        "give each its own output classes and schema ids."
        for name, outputs in services.items()
        for schema, message in outputs.items()
        if first.setdefault(schema, name) != name
    }


def _sent_values(tree: ast.AST) -> Iterator[ast.expr]:
    """Yield the first argument of each call that sends a message."""
    for node in ast.walk(tree):
        match node:
            case ast.Call(func=ast.Attribute(attr=name) | ast.Name(id=name), args=[first, *_]) if (
                name in _SENDING
            ):
                yield first


def _follow(block: list[ast.stmt], held: dict[str, list[str]], sent: list[str]) -> dict[str, list[str]]:
    """Add the classes that a block sends to `sent`. `held` and the result are the classes in each variable."""
    for statement in block:
        parts = (statement, *getattr(statement, "handlers", ()), *getattr(statement, "cases", ()))
        blocks = [getattr(one, field) for one in parts for field in ("body", "orelse") if hasattr(one, field)]
        if blocks:
            ends = [_follow(one, dict(held), sent) for one in blocks]
            if not isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
                held = {
                    name: [*{it: 0 for end in ends for it in end.get(name, ())}]
                    for one in ends
                    for name in one
                }
            continue
        sent += [name for value in _sent_values(statement) for name in _classes(value, held)]
        match statement:
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                held[name] = [*_classes(statement.value, held)]
            case ast.Return() | ast.Raise():
                return {}
    return held


def _classes(value: ast.expr | None, held: Mapping[str, list[str]]) -> Iterator[str]:
    match value:
        case ast.Call(func=called):
            yield ast.unparse(called)
        case ast.Name(id=name):
            yield from held.get(name, ())
        case ast.IfExp(body=one, orelse=other):
            yield from (*_classes(one, held), *_classes(other, held))


def check_declared(classes: Iterable[type]) -> None:
    """Compare the code with SEQUENCER_PUBLISH, so that a missing permission shows at the start.

    The leader enforces the permission, whatever the code does.

    Raises:
        ConfigError: The code sends a message whose schema id is not in this list.
    """
    if (declared := os.environ.get("SEQUENCER_PUBLISH")) is None:
        return
    # Earlier releases start with a list that lacks the messages in variables.
    sent = sent_schemas(classes, follows_variables=False).items()
    if missing := [
        f"{name} (schema {schema})" for schema, name in sent if str(schema) not in declared.split(",")
    ]:
        raise ConfigError(
            f"The code sends {', '.join(missing)} without the permission. Add the schema to spec.publish.",
            path="publish",
        )
