"""Checks a class before it runs: method signatures, mutable class attributes and snapshot hooks."""

import inspect
import types
from collections import deque
from typing import Any

import msgspec

from sequencer._annotations import method_hints, signature_of, variables_of
from sequencer.state_machine._context import Context, Moment
from sequencer.state_machine._errors import MisuseError, unresolved_error

_MUTABLE = (list, dict, set, bytearray, deque)
_SIGNATURES = {
    "handles": "(self, message, ctx) -> None",
    "validates": "(self, message, moment) -> None",
    "on_timer": "(self, payload, ctx) -> None",
    "answers": "(self, query, moment) -> Reply",
}


def check_no_shared_defaults(cls: type, base: type) -> None:
    """Check that no class attribute is mutable, since all instances would share it.

    Raises:
        MisuseError: A class attribute is mutable.
    """
    for owner in cls.__mro__:
        if owner in base.__mro__:
            continue
        for name, found in owner.__dict__.items():
            is_struct = isinstance(found, msgspec.Struct) and not found.__struct_config__.frozen
            if not name.startswith("__") and (isinstance(found, _MUTABLE) or is_struct):
                raise MisuseError(
                    f"all instances would share this {type(found).__name__}; declare its type here and assign it in "
                    "__init__",
                    path=f"{owner.__qualname__}.{name}",
                )


def check_snapshot_hooks(cls: type) -> None:
    """Check that a state machine defines both `snapshot` and `restore`, or neither.

    Raises:
        MisuseError: One of the two is missing.
    """
    has = {name: hasattr(cls, name) for name in ("snapshot", "restore")}
    if has["snapshot"] != has["restore"]:
        missing = "restore" if has["snapshot"] else "snapshot"
        raise MisuseError(
            f"`{missing}` is missing; define both `snapshot(self) -> X` and `restore(self, saved: X) -> None`, or "
            "neither",
            path=cls.__qualname__,
        )


def check_method(cls: type, attribute: str, kind: str, message: type | None) -> str:
    """Check that a marked method accepts its arguments.

    Args:
        message: Class of the first argument; None if the annotation of the method declares it.

    Returns:
        Name of the first parameter after `self`; empty for a timer without a payload.

    Raises:
        MisuseError: The signature does not fit.
    """
    path = f"{cls.__qualname__}.{attribute}"
    function = getattr(cls, attribute)
    if not isinstance(function, types.FunctionType):
        raise MisuseError(f"@{kind} must be the outermost decorator of a plain method", path=path)
    if inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function):
        raise MisuseError(
            "a handler must run without interruption; write `def`, without await or yield", path=path
        )
    parameters = list(signature_of(function).parameters.values())
    is_positional = all(
        it.kind in (it.POSITIONAL_ONLY, it.POSITIONAL_OR_KEYWORD) and it.default is it.empty
        for it in parameters
    )
    if kind == "on_timer" and len(parameters) == 2 and is_positional:
        only = hints_of(cls, attribute).get(parameters[1].name, Context)
        if only in (Context, Moment):
            return ""
    if len(parameters) != 3 or not is_positional:
        raise MisuseError(f"the signature must be `def {attribute}{_SIGNATURES[kind]}`", path=path)
    first = parameters[1].name
    annotated = hints_of(cls, attribute).get(first)
    if message is not None and isinstance(annotated, type) and not issubclass(message, annotated):
        raise MisuseError(
            f"`{first}` is annotated as {annotated.__qualname__}, but @{kind} names {message.__qualname__}; use the "
            "same class in both places",
            path=path,
        )
    return first


def check_migration(cls: type, attribute: str) -> None:
    """Check that a method marked with `@migrates` accepts the state machine of the previous version.

    Raises:
        MisuseError: The signature does not fit.
    """
    path = f"{cls.__qualname__}.{attribute}"
    function = getattr(cls, attribute)
    if not isinstance(function, types.FunctionType):
        raise MisuseError("@migrates must be the outermost decorator of a plain method", path=path)
    if list(signature_of(function).parameters)[1:] != ["before"]:
        raise MisuseError(f"the signature must be `def {attribute}(self, before) -> None`", path=path)


def check_invariant(cls: type, attribute: str) -> None:
    """Check that a method marked with `@invariant` can be called without a message.

    Raises:
        MisuseError: The signature does not fit.
    """
    path = f"{cls.__qualname__}.{attribute}"
    function = inspect.getattr_static(cls, attribute)
    if not isinstance(function, types.FunctionType):
        raise MisuseError("@invariant must be the outermost decorator of a plain method", path=path)
    if function.__code__.co_flags & (
        inspect.CO_COROUTINE | inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR
    ):
        raise MisuseError(
            "an invariant must return its result; write `def`, without await or yield", path=path
        )
    parameters = signature_of(function).parameters.values()
    if len(parameters) not in (1, 2) or any(it.kind > it.POSITIONAL_OR_KEYWORD for it in parameters):
        raise MisuseError(
            f"the signature must be `def {attribute}(self) -> bool`, or `def {attribute}(self, moment) -> bool`",
            path=path,
        )


def hints_of(cls: type, attribute: str) -> dict[str, Any]:
    """Return the annotations of a method, with names resolved to types.

    Raises:
        MisuseError: A name cannot be resolved.
    """
    try:
        return method_hints(getattr(cls, attribute), variables_of(cls, attribute))
    except NameError as error:
        raise unresolved_error(error, path=f"{cls.__qualname__}.{attribute}") from error
