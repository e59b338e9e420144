"""Fills one class of messages with the fields of a request.

Invariants:
1. The field `owner` gets only an account that the token gives to the caller: the one that the request names, or else
   its only one. Unless the settings name a claim for accounts, that is the caller's name.
2. A message gets only values that its class declares, and that are safe to compute with: integers of 64 bits, finite
   floats, decimals that a service accepts, times with a zone, and text without the character 0, which PostgreSQL
   refuses.
"""

import dataclasses
import math
import re
from collections.abc import Collection, Mapping, Sequence, Set
from decimal import Decimal
from typing import Any, Final

import msgspec
from msgspec import UNSET, Struct, convert, inspect
from msgspec.structs import asdict, replace

from sequencer._decimals import describe_unfit_amount
from sequencer.http_gateway.refusals import Refusal, invalid
from sequencer.state_machine.message_check import check_nothing_ignored
from sequencer.state_machine.requests import Request, request_field
from sequencer.state_machine.time_zones import check_zones, types_in

SAFE_INTEGER_MAX: Final = 2**53 - 1
"""Beyond it, JavaScript reads several integers as the same number."""
_INTEGER: Final = re.compile(r"-?(0|[1-9][0-9]{0,19})")
_NUMBER: Final = re.compile(r"-?[0-9]{1,40}(\.[0-9]{1,40})?([eE][-+]?[0-9]{1,3})?")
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


class Fields:
    """The fields of a command or query, and where each comes from.

    Args:
        chooses_owner: Whether callers may write the field `owner`.

    Attributes:
        in_path: The fields that are parameters of the path.
        others: Those of the body, or without one, of the query string.
        given: A class with both.
        owner_key: Name of the owner's field in JSON; empty without one.

    Raises:
        UnfitError: A parameter or the owner is no fitting field, or a caller could write a `Request`.
    """

    def __init__(
        self,
        message: type[Struct],
        parameters: Sequence[str],
        owner: str,
        *,
        has_body: bool,
        chooses_owner: bool,
    ) -> None:
        self.message, self._request, self._owner = message, request_field(message), owner
        name, kinds = message.__name__, {one.name: one.type for one in _fields_in(inspect.type_info(message))}
        if owner and not isinstance(plain(kinds.get(owner)), inspect.StrType):
            raise UnfitError(f"{name} has no field `{owner}` of the type str, which could get the caller")
        fields = msgspec.structs.fields(message)
        self._owner_field = next((one for one in fields if one.name == owner), None)
        self.owner_key = self._owner_field.encode_name if self._owner_field else ""
        given = [
            replace(one, default=UNSET, default_factory=msgspec.NODEFAULT) if one.name == owner else one
            for one in fields
            if one.name != self._request and (chooses_owner or one.name != owner)
        ]
        self.in_path = [one for one in given if one.encode_name in parameters]
        self.others = [one for one in given if one.encode_name not in parameters]
        if len(self.in_path) < len(parameters):
            known = ", ".join(one.encode_name for one in given) or "none"
            advice = ". A path names the owner only with tokens.accounts" * (owner in parameters)
            raise UnfitError(
                f"each parameter of its path must be another field that callers write: {known}{advice}"
            )
        self._texts: list[str] = []
        self._integers: list[str] = []
        self._deep: list[tuple[str, str, list[str]]] = []
        """The other fields, with their patterns that end in `$`: only Python matches that before a line break."""
        for one in given:
            inner = list(types_in(kinds[one.name], set()))
            if any(getattr(it, "cls", None) is Request for it in inner):
                raise UnfitError(
                    f"a caller could forge the Request in `{one.name}`. Keep only one, at the top of {name}"
                )
            if any(isinstance(it, _WITHOUT_JSON) for it in inner):
                raise UnfitError(f"JSON cannot express the type of `{one.name}`")
            is_scalar = all(isinstance(it, _SCALARS) for it in _members(kinds[one.name]))
            if not is_scalar and (one in self.in_path or not has_body):
                raise UnfitError(f"`{one.name}` does not fit into a URL. Use POST, and leave it to the body")
            patterns = (it.pattern or "" for it in inner if isinstance(it, inspect.StrType))
            anchored = [it for it in patterns if it.endswith("$") and not it.endswith("\\$")]
            kind = plain(kinds[one.name])
            if (
                isinstance(kind, inspect.StrType)
                and not anchored
                and (one.required or type(one.default) is str)
            ):
                self._texts.append(one.name)
            elif isinstance(kind, inspect.IntType) and (one.required or type(one.default) is int):
                self._integers.append(one.name)
            else:
                self._deep.append((one.encode_name, one.name, anchored))
        self.given = msgspec.defstruct(
            name,
            [(one.name, one.type, _default(one)) for one in given],
            kw_only=True,
            forbid_unknown_fields=True,
        )
        self._kinds = {one.encode_name: kinds[one.name] for one in given}
        self._required = {one.encode_name for one in given if one.required}

    def make(
        self, given: Mapping[str, Any], in_url: Mapping[str, str], request: Request, accounts: Collection[str]
    ) -> Struct:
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
                values = asdict(convert(given, self.given, str_keys=True))
            except msgspec.ValidationError:
                if unknown := given.keys() - self._kinds.keys():
                    known = ", ".join(self._kinds) or "none"
                    raise invalid(f"`$` has no field {min(unknown)!r} (it has {known}).") from None
                given = {key: _with_integers(value, self._kinds[key]) for key, value in given.items()}
                values = asdict(convert(given, self.given, str_keys=True))
            # Most fields are plain, and need no call.
            for name in self._texts:
                if "\0" in values[name]:
                    check_value(values[name], name)
            for name in self._integers:
                if not -(2**63) <= values[name] < 2**63:
                    check_value(values[name], name)
            for key, name, anchored in self._deep:
                if key in given:
                    check_nothing_ignored(given[key], values[name], f"$.{key}")
                    check_value(values[name], name, anchored)
            if self._request:
                values[self._request] = request
            if (owner := self._owner_field) is not None:
                values[owner.name] = _account(owner, values.get(owner.name, UNSET), accounts)
            check_zones(command := self.message(**values))
        except (ValueError, TypeError, ArithmeticError) as error:
            raise invalid(f"{str(error).rstrip('.')}.") from error
        return command

    def misfits(self, names: Set[str]) -> int:
        """Return the number of unknown and of missing fields in a request with these."""
        return len(names - self._kinds.keys()) + len(self._required - names)


def _account(owner: msgspec.structs.FieldInfo, named: object, accounts: Collection[str]) -> object:
    if named is UNSET:
        if len(accounts) > 1:
            raise invalid(f"This caller owns several accounts. Name one in `{owner.encode_name}`.")
        if not accounts:
            raise Refusal("forbidden", "The token gives its caller no account.")
        (named,) = accounts
    elif named not in accounts:
        raise Refusal("forbidden", f"The caller does not own the account in `{owner.encode_name}`.")
    try:
        return named if owner.type is str else convert(named, owner.type)
    except msgspec.ValidationError:
        raise Refusal(
            "forbidden", f"The account of this token is no valid value of `{owner.name}`."
        ) from None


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
    """Replace the texts and the numbers such as 700.0 that stand for integers."""
    members = _members(kind)
    takes_int = any(isinstance(one, inspect.IntType) or _takes(one, int) for one in members)
    if isinstance(value, Decimal):
        takes_more = any(isinstance(one, inspect.FloatType | inspect.DecimalType) for one in members)
        # A larger one comes from a float, which has rounded it.
        is_whole = -SAFE_INTEGER_MAX <= value <= SAFE_INTEGER_MAX and value == int(value)
        return int(value) if takes_int and is_whole and not takes_more else value
    if isinstance(value, str):
        takes_text = any(isinstance(one, _TEXTS) or _takes(one, str) for one in members)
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


def check_value(value: object, name: str, anchored: Sequence[str] = ()) -> None:
    """Raise a `ValueError` if a value is not safe at some depth."""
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
        check_value(one, name, anchored)
