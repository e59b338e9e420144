"""Messages: `msgspec` structs with a schema id and a version.

The payload of a frame is the struct as `msgspec.msgpack` encodes it: a map from field names to values. With
`array_like=True` it is an array of the values in order, which is smaller and about twice as fast. Readers ignore fields
that they do not know, and use the defaults of missing ones. So you may add a field with a default without a new
version; in an array, add it at the end. Any other change needs a new version and an upcaster.
"""

import sys
from collections.abc import Callable
from functools import cache
from types import UnionType
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar, Union, get_args, get_origin

import msgspec

from sequencer._annotations import method_hints, resolved, signature_of
from sequencer.state_machine._codec._field_types import find_in_type
from sequencer.state_machine._errors import MisuseError

if TYPE_CHECKING:
    from typing import TypeForm

SCHEMA_ID_MAX = 4095
"""Highest schema id that a cluster registers; `SCHEMA_ID_MAX` of sequencer-core."""
SCHEMA_VERSION_MAX = 2**16 - 1

S = TypeVar("S", bound=msgspec.Struct)
Old = TypeVar("Old", bound=msgspec.Struct)

_ATTRIBUTE = "__sequencer_schema__"


class Schema(NamedTuple):
    """Schema of a message class."""

    schema_id: int
    version: int
    upcasters: dict[int, tuple[type[msgspec.Struct], Callable[[Any], msgspec.Struct]]]
    """By old version: the struct that decodes it, and the function that converts this struct to the current one."""


def message(*, schema: int, version: int = 1) -> Callable[[type[S]], type[S]]:
    """Mark a frozen `msgspec.Struct` as a message.

    Args:
        schema: Id of the schema, 1 to 4095. It identifies the message in every frame, and must never change.
        version: 1 to 65535. Raise it when old readers or old frames cannot cope with a change.

    Raises:
        MisuseError: The class cannot be a message.
    """

    def decorate(struct: type[S]) -> type[S]:
        path = _name_of(struct)
        candidate: object = struct
        if not (isinstance(candidate, type) and issubclass(candidate, msgspec.Struct)):
            raise MisuseError("a message must be a msgspec.Struct; derive the class from it", path=path)
        if not struct.__struct_config__.frozen:
            raise MisuseError(
                "a message must be immutable; write `class ...(msgspec.Struct, frozen=True)`", path=path
            )
        if not 1 <= schema <= SCHEMA_ID_MAX:
            raise MisuseError(f"a schema id must be from 1 to {SCHEMA_ID_MAX}, not {schema}", path=path)
        if not 1 <= version <= SCHEMA_VERSION_MAX:
            raise MisuseError(
                f"a schema version must be from 1 to {SCHEMA_VERSION_MAX}, not {version}", path=path
            )
        _check_is_only_one(struct, schema, version)
        setattr(struct, _ATTRIBUTE, Schema(schema, version, {}))
        return struct

    return decorate


def _check_is_only_one(struct: type[msgspec.Struct], schema: int, version: int) -> None:
    """Check that no other class of the module has this schema id and version.

    Classes in two modules may have the same schema: a client, for instance, need not import the module of the service.
    """
    if "<locals>" in struct.__qualname__:
        return
    for other in list(vars(sys.modules.get(struct.__module__)).values()):
        if not is_message(other) or other.__module__ != struct.__module__:
            continue
        found = schema_of(other, other.__qualname__)
        if found[:2] == (schema, version) and other.__qualname__ != struct.__qualname__:
            raise MisuseError(
                f"{other.__qualname__} already has version {version} of schema {schema}; use another id for another "
                "message, and the next version for a new version of the same message",
                path=struct.__qualname__,
            )


def upcast[S: msgspec.Struct](
    to: type[S], *, from_version: int
) -> Callable[[Callable[[Old], S]], Callable[[Old], S]]:
    """Mark the function that converts a message of an older version to the current version.

    The function takes one argument, annotated with the struct of the old version, and must be deterministic.

    Args:
        to: Current message class.
        from_version: Old version, below that of `to`.

    Raises:
        MisuseError: The function or the version is not suitable.
    """

    def decorate(function: Callable[[Old], S]) -> Callable[[Old], S]:
        path = f"upcast of {_name_of(to)} from version {from_version}"
        schema = schema_of(to, path)
        if not 1 <= from_version < schema.version:
            raise MisuseError(
                f"`from_version` must be at least 1, and below the current version {schema.version}",
                path=path,
            )
        if from_version in schema.upcasters:
            raise MisuseError("this version already has an upcaster", path=path)
        schema.upcasters[from_version] = (_old_struct(function, path), function)
        return function

    return decorate


def is_message(candidate: object) -> bool:
    """Return whether a class is marked with `message`; its subclasses are not messages."""
    return isinstance(candidate, type) and _ATTRIBUTE in candidate.__dict__


def schema_of(struct: type[msgspec.Struct], path: str) -> Schema:
    """Return the schema of a message class.

    Args:
        path: Name of the caller, for the error.

    Raises:
        MisuseError: The class is not a message.
    """
    found = getattr(struct, "__dict__", {}).get(_ATTRIBUTE)
    if not isinstance(found, Schema):
        raise MisuseError(
            f"{_name_of(struct)} is not a message; decorate its class with `@message(schema=..., version=1)`",
            path=path,
        )
    return found


def message_classes[S: msgspec.Struct](answer: TypeForm[S]) -> dict[int, type[S]]:
    """Split the type of an expected answer into classes: one message class, or a union such as `Has | NotFound`.

    Returns:
        Message classes, by schema id.

    Raises:
        MisuseError: One of them is not a message.
    """
    return {schema_of(struct, _name_of(struct)).schema_id: struct for struct in classes_in(answer)}


def classes_in[S: msgspec.Struct](messages: TypeForm[S]) -> tuple[type[S], ...]:
    """Return the members of a union, or the one class that is given."""
    form = resolved(messages)
    return get_args(form) if get_origin(form) in (Union, UnionType) else (form,)


@cache
def check_fields(struct: type[msgspec.Struct], path: str) -> None:
    """Check that equal messages give equal bytes, since all replicas must send the same bytes.

    This runs when a state machine is started, because fields may refer to classes that are defined further down.

    Raises:
        MisuseError: A field contains a set, whose order differs between replicas.
    """
    found = find_in_type(struct, path)
    if found.has_sets:
        raise MisuseError(
            f"{_name_of(struct)} contains a set, whose order differs between replicas; use a sorted tuple or list",
            path=path,
        )


def _old_struct(function: Callable[..., object], path: str) -> type[msgspec.Struct]:
    parameters = list(signature_of(function).parameters)
    hints = method_hints(function)
    old = hints.get(parameters[0]) if len(parameters) == 1 else None
    if not (isinstance(old, type) and issubclass(old, msgspec.Struct)):
        raise MisuseError(
            "an upcaster must take one argument, annotated with the struct of the old version", path=path
        )
    return old


def _name_of(candidate: object) -> str:
    return getattr(candidate, "__qualname__", repr(candidate))
