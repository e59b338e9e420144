"""Makes a message from the JSON, the path and the query string of a request, and JSON from an answer.

Invariant: a message gets only values that its class declares, and that are safe to compute with: integers of 64 bits,
finite floats, decimals that a service accepts, times with a zone, and text without the character 0, which PostgreSQL
refuses.
"""

import dataclasses
import math
import re
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any, Final

import msgspec
from msgspec import Struct, inspect

from sequencer._decimals import describe_unfit_amount
from sequencer.http_gateway.refusals import Refusal, invalid
from sequencer.state_machine.message_check import check_nothing_ignored
from sequencer.state_machine.requests import Request, request_field
from sequencer.state_machine.time_zones import check_zones, types_in

_INTEGER: Final = re.compile(r"-?(0|[1-9][0-9]{0,19})")
_NUMBER: Final = re.compile(r"-?[0-9]{1,40}(\.[0-9]{1,40})?([eE][-+]?[0-9]{1,3})?")
_DECODE: Final = msgspec.json.Decoder(float_hook=Decimal).decode
_ENCODE: Final = msgspec.json.Encoder().encode
_TEXTS: Final = (
    *(inspect.StrType, inspect.BytesType, inspect.DecimalType, inspect.UUIDType, inspect.DateTimeType),
    *(inspect.DateType, inspect.TimeType, inspect.TimeDeltaType),
)
_SCALARS: Final = (
    *_TEXTS,
    *(
        inspect.IntType,
        inspect.FloatType,
        inspect.BoolType,
        inspect.EnumType,
        inspect.LiteralType,
        inspect.NoneType,
    ),
)
_WITHOUT_JSON: Final = (inspect.CustomType, inspect.ExtType, inspect.RawType)


class UnfitError(Exception):
    """A route cannot be served; the text is a clause with the reason, and the next step."""


class Inputs:
    """The fields of a command or query, and where each comes from.

    Attributes:
        request: Name of the field that gets the `Request`; empty for none.
        in_path: The fields that are parameters of the path.
        others: Those of the body, or without one, of the query string.

    Raises:
        UnfitError: A parameter or the owner is no fitting field, or a caller could write a `Request`.
    """

    def __init__(
        self, message: type[Struct], parameters: Sequence[str], owner: str, *, has_body: bool
    ) -> None:
        self.message, self.has_body, self.request, self._owner = (
            message,
            has_body,
            request_field(message),
            owner,
        )
        name, kinds = message.__name__, {one.name: one.type for one in _fields_in(inspect.type_info(message))}
        if owner and not isinstance(plain(kinds.get(owner)), inspect.StrType):
            raise UnfitError(f"{name} has no field `{owner}` of the type str, which could get the caller")
        fields = msgspec.structs.fields(message)
        self._owner_type = next((one.type for one in fields if one.name == owner), str)
        given = [one for one in fields if one.name not in (owner, self.request)]
        self.in_path = [one for one in given if one.encode_name in parameters]
        self.others = [one for one in given if one.encode_name not in parameters]
        if len(self.in_path) < len(parameters):
            known = ", ".join(one.encode_name for one in given) or "none"
            raise UnfitError(f"each parameter of its path must be another field that callers write: {known}")
        self._anchored: dict[str, list[str]] = {}
        """By field: the patterns that end in `$`, which Python alone lets match in front of a last line break."""
        for one in given:
            inner = list(types_in(kinds[one.name], set()))
            patterns = (it.pattern or "" for it in inner if isinstance(it, inspect.StrType))
            self._anchored[one.name] = [it for it in patterns if it.endswith("$") and not it.endswith("\\$")]
            if any(getattr(it, "cls", None) is Request for it in inner):
                raise UnfitError(
                    f"a caller could forge the Request in `{one.name}`. Keep only one, at the top of {name}"
                )
            if any(isinstance(it, _WITHOUT_JSON) for it in inner):
                raise UnfitError(f"JSON cannot express the type of `{one.name}`")
            is_scalar = all(isinstance(it, _SCALARS) for it in _members(kinds[one.name]))
            if not is_scalar and (one in self.in_path or not has_body):
                raise UnfitError(f"`{one.name}` does not fit into a URL. Use POST, and leave it to the body")
        self._given = msgspec.defstruct(
            name, [(one.name, one.type, _default(one)) for one in given], kw_only=True
        )
        self._kinds = {one.encode_name: kinds[one.name] for one in given}

    def make(self, given: Mapping[str, Any], in_url: Mapping[str, str], request: Request) -> Struct:
        """Return the message for the fields of a body and of a URL.

        Raises:
            Refusal: They do not make a valid one.
        """
        if in_url:
            if twice := given.keys() & in_url.keys():
                raise invalid(f"The field `{min(twice)}` belongs in the path alone.")
            given = {**given, **{key: _from_url(text, self._kinds.get(key)) for key, text in in_url.items()}}
        try:
            try:
                found = msgspec.convert(given, self._given, str_keys=True)
            except msgspec.ValidationError:
                given = {key: _with_integers(value, self._kinds.get(key)) for key, value in given.items()}
                found = msgspec.convert(given, self._given, str_keys=True)
            check_nothing_ignored(given, found)
            values = msgspec.structs.asdict(found)
            for name, value in values.items():
                _check_value(value, name, self._anchored[name])
            if self.request:
                values[self.request] = request
            if self._owner:
                values[self._owner] = self._as_owner(request.caller)
            check_zones(command := self.message(**values))
        except (ValueError, TypeError, ArithmeticError) as error:
            raise invalid(f"{str(error).rstrip('.')}.") from error
        return command

    def _as_owner(self, caller: str) -> str:
        try:
            return caller if self._owner_type is str else str(msgspec.convert(caller, self._owner_type))
        except msgspec.ValidationError:
            raise Refusal(
                "forbidden", f"The subject of this token is no valid value of `{self._owner}`."
            ) from None


def read_json(body: bytes, depth_max: int) -> dict[str, Any]:
    """Return the object in a body, with exact numbers. An empty body has no fields.

    Raises:
        Refusal: It is no JSON object, or too deep.
    """
    try:
        found = _DECODE(body) if body else {}
        if body.count(b"[") + body.count(b"{") > depth_max and _is_deeper(found, depth_max):
            raise RecursionError
    except RecursionError:
        raise invalid(f"The body is nested more than {depth_max} levels deep.") from None
    except (ValueError, ArithmeticError) as error:
        raise invalid(f"The body is not valid: {error}.") from error
    if not isinstance(found, dict):
        raise invalid("The body must be a JSON object.")
    return found


def write_json(message: Struct, *, integers_as_text: bool) -> bytes:
    """Return a message as a JSON object, also if its class is encoded as an array."""
    value: object = message
    if message.__struct_config__.array_like:
        pairs = zip(message.__struct_encode_fields__, msgspec.structs.astuple(message), strict=True)
        value = {name: one for name, one in pairs if one is not msgspec.UNSET}
    return _ENCODE(_with_texts(msgspec.to_builtins(value)) if integers_as_text else value)


def plain(kind: inspect.Type | None) -> inspect.Type | None:
    """Return a type without its description."""
    return plain(kind.type) if isinstance(kind, inspect.Metadata) else kind


def _default(field: msgspec.structs.FieldInfo) -> Any:  # noqa: ANN401  # as `msgspec.field`
    if field.default_factory is not msgspec.NODEFAULT:
        return msgspec.field(name=field.encode_name, default_factory=field.default_factory)
    return msgspec.field(name=field.encode_name, default=field.default)


def _fields_in(kind: object) -> tuple[inspect.Field, ...]:
    return getattr(kind, "fields", ())


def _members(kind: inspect.Type | None) -> list[inspect.Type | None]:
    found = plain(kind)
    return list(map(plain, found.types)) if isinstance(found, inspect.UnionType) else [found]


def _takes(member: inspect.Type | None, cls: type) -> bool:
    """Return whether a literal or an enum has a value of a class."""
    values = [one.value for one in member.cls] if isinstance(member, inspect.EnumType) else []
    return cls in map(type, member.values if isinstance(member, inspect.LiteralType) else values)


def _from_url(text: str, kind: inspect.Type | None) -> object:
    members = _members(kind)
    if text in ("true", "false") and any(isinstance(one, inspect.BoolType) for one in members):
        return text == "true"
    if _NUMBER.fullmatch(text) and any(isinstance(one, inspect.FloatType) for one in members):
        return float(text)
    return _with_integers(text, kind)


def _with_integers(value: object, kind: inspect.Type | None) -> object:
    """Replace the texts that stand for integers, which JavaScript cannot hold exactly from 2**53 on."""
    members = _members(kind)
    if isinstance(value, str):
        takes_text = any(isinstance(one, _TEXTS) or _takes(one, str) for one in members)
        takes_int = any(isinstance(one, inspect.IntType) or _takes(one, int) for one in members)
        return int(value) if takes_int and not takes_text and _INTEGER.fullmatch(value) else value
    for one in members:
        fields, tag = _fields_in(one), getattr(one, "tag", None)
        if isinstance(value, list) and isinstance(one, inspect.CollectionType):
            return [_with_integers(item, one.item_type) for item in value]
        if isinstance(value, dict) and isinstance(one, inspect.DictType | inspect.FrozenDictType):
            return {key: _with_integers(item, one.value_type) for key, item in value.items()}
        if isinstance(value, list) and (tag is None or value[:1] == [tag]):
            places = [*[None] * (tag is not None), *getattr(one, "item_types", (it.type for it in fields))]
            if places:
                return [*map(_with_integers, value, places, strict=False), *value[len(places) :]]
        if (
            isinstance(value, dict)
            and fields
            and (tag is None or value.get(getattr(one, "tag_field", "")) == tag)
        ):
            kinds = {field.encode_name: field.type for field in fields}
            return {key: _with_integers(item, kinds.get(key)) for key, item in value.items()}
    return value


def _with_texts(value: object) -> object:
    if isinstance(value, dict):
        return {key: _with_texts(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return list(map(_with_texts, value))
    return str(value) if type(value) is int else value


def _is_deeper(value: object, levels: int) -> bool:
    if not isinstance(value, dict | list):
        return False
    return not levels or any(
        _is_deeper(one, levels - 1) for one in (value.values() if isinstance(value, dict) else value)
    )


def _check_value(value: object, name: str, anchored: Sequence[str]) -> None:
    inner: Any = ()
    if isinstance(value, str):
        if "\0" in value:
            raise ValueError(f"`{name}` must not contain the character 0")
        if value.endswith("\n") and any(
            re.search(it, value) and not re.search(rf"{it}\Z", value) for it in anchored
        ):
            raise ValueError(f"`{name}` must not end with a line break")
    elif isinstance(value, int):
        if not -(2**63) <= value < 2**63:
            raise ValueError(f"`{name}` has an integer beyond 64 bits")
    elif isinstance(value, float):
        if not math.isfinite(value):
            raise ValueError(f"`{name}` must be finite")
    elif isinstance(value, Decimal):
        if why := describe_unfit_amount(value, f"`{name}`"):
            raise ValueError(why)
    elif isinstance(value, Struct):
        inner = msgspec.structs.astuple(value)
    elif isinstance(value, dict | frozendict):
        inner = (*value, *value.values())
    elif isinstance(value, list | tuple):
        inner = value
    elif dataclasses.is_dataclass(value):
        inner = [getattr(value, field.name) for field in dataclasses.fields(value)]
    for one in inner:
        _check_value(one, name, anchored)
