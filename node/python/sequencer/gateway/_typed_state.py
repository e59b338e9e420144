"""Saves and restores the attributes that a gateway declares as `State[...]`, by the rules for state machines.

A snapshot is a map by attribute. Values in the plain form are part of it, so that comparisons can name their parts;
those in the exact form are opaque bytes under another key. One more key has the versions of messages.
"""

import sys
import typing
from annotationlib import Format, call_evaluate_function
from typing import Annotated, Any, Final, TypeVar

import msgspec

from sequencer._annotations import annotations_of, resolved, variables_of, without_extras
from sequencer.state_machine import MisuseError, StateMachine
from sequencer.state_machine._codec._kept import Kept, join_attributes
from sequencer.state_machine._codec._outline import compare_versions, message_versions
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine._errors import unresolved_error

T = TypeVar("T")
_MARK: Final = "state of a gateway"
_EXACT: Final = " (exact)"
_VERSIONS: Final = "(versions of messages)"

State = Annotated[T, _MARK]
"""Marks an attribute of a gateway as its state, as in `balances: State[dict[str, int]]`."""


def state_types(cls: type) -> dict[str, Any]:
    """Return the types of the attributes that a class of gateways declares as state.

    Raises:
        MisuseError: A name in one of them cannot be resolved.
    """
    found: dict[str, Any] = {}
    for base in reversed(cls.__mro__):
        names = dict(vars(sys.modules[base.__module__])) if base.__module__ in sys.modules else {}
        for name, written in annotations_of(base).items():
            # Other annotations may use names that exist only for type checkers, so each one is resolved alone.
            one = type("One", (), {"__annotations__": {name: written}})
            try:
                hint = resolved(
                    typing.get_type_hints(one, names, dict(vars(base)), include_extras=True)[name]
                )
            except (NameError, AttributeError, TypeError, SyntaxError) as error:
                if _MARK in getattr(written, "__metadata__", ()) or _is_text_of_state(written):
                    raise unresolved_error(error, path=f"{cls.__qualname__}.{name}") from error
                continue
            if _MARK in getattr(hint, "__metadata__", ()):
                found |= without_extras({name: hint}, variables_of(cls, name))
    return found


def _is_text_of_state(written: object) -> bool:
    if isinstance(alias := typing.get_origin(written) or written, typing.TypeAliasType):
        written = call_evaluate_function(alias.evaluate_value, Format.STRING)
    return (
        isinstance(written, str)
        and written.partition("[")[0].rpartition(".")[2] == "State"
        and "[" in written
    )


class TypedState:
    """The declared state of one gateway. Create it before anything changes what `__init__` has assigned.

    Raises:
        MisuseError: An attribute has no value, or cannot be saved.
    """

    def __init__(self, gateway: object) -> None:
        self._gateway, cls = gateway, type(gateway)
        self._types = state_types(cls)
        for name in self._types:
            is_shared = (
                name not in vars(gateway) and getattr(getattr(cls, name, None), "__hash__", None) is None
            )
            if is_shared or not hasattr(gateway, name):
                raise MisuseError("assign its first value in `__init__`", path=f"{cls.__qualname__}.{name}")

        def take_values(holder: StateMachine) -> None:
            vars(holder).update({name: getattr(gateway, name) for name in self._types})

        holder = type(cls.__name__, (StateMachine,), {"__init__": take_values})
        self._codec = StateCodec(holder, self._types)
        self._codec.learn(holder())
        versions = ((name, message_versions(self._codec.shape(name))) for name in sorted(self._types))
        self._versions = {name: found for name, found in versions if found}
        self.encode()

    def encode(self) -> bytes:
        """Encode the state; equal states give equal bytes.

        Raises:
            MisuseError: Two attributes share a mutable object, or a value cannot be saved.
        """
        reached: dict[int, str] = {}
        parts: dict[str, object] = {_VERSIONS: self._versions} if self._versions else {}
        for name in sorted(self._types):
            data, is_exact, _ = self._codec.keep_one(name, getattr(self._gateway, name), reached)
            parts[name + _EXACT * is_exact] = bytes(data) if is_exact else msgspec.Raw(data)
        return msgspec.msgpack.encode(parts)

    def restore(self, state: bytes) -> None:
        """Assign the attributes of an encoded state.

        Raises:
            MisuseError: The state lacks an attribute, or has another type, or another version of a message.
        """
        try:
            parts = msgspec.msgpack.decode(state, type=dict[str, msgspec.Raw])
            versions = msgspec.msgpack.decode(parts.pop(_VERSIONS, b"\x80"), type=dict[str, dict[int, int]])
            kept = {
                key.removesuffix(_EXACT): Kept(msgspec.msgpack.decode(data, type=bytes), is_exact=True)
                if key.endswith(_EXACT)
                else Kept(data, is_exact=False)
                for key, data in parts.items()
            }
        except msgspec.MsgspecError:
            kept, versions = {}, {}
        # A value from `__init__` would make the state depend on the snapshot at which a process has started.
        reasons = dict.fromkeys(self._types.keys() - kept.keys(), "it is missing")
        for name, held in versions.items():
            if why := compare_versions(held, self._versions.get(name, {})):
                reasons[name] = why
        restored = self._codec.decode(join_attributes(kept, ()), unread=reasons)
        if reasons:
            name = min(reasons)
            raise MisuseError(
                f"the snapshot does not fit the declared state ({reasons[name]}); raise `state_version`, so that the "
                "gateway computes its state from the log",
                path=self._codec.path(name),
            )
        for name in self._types:
            setattr(self._gateway, name, getattr(restored, name))
