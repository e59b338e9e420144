"""Makes a message from the JSON, the path and the query string of a request, and JSON from an answer.

A route takes each version of its message that has an upcaster: the newest one that fits the request. The gateway
converts it, so an upcaster that fails costs only that request.

Invariant: in whichever version a request comes, the field that the route calls `owner` is an account of its caller,
and the `Request` is that of the gateway.
"""

import codecs
import contextlib
from collections.abc import Callable, Collection, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import Struct

from sequencer._decimals import exact_decimals
from sequencer._text._json_texts import parse_json
from sequencer.errors import RejectedError
from sequencer.http_gateway.fields import SAFE_INTEGER_MAX, Fields, UnfitError, check_value, plain
from sequencer.http_gateway.refusals import Refusal, invalid
from sequencer.state_machine.message_check import encode_checked
from sequencer.state_machine.messages import is_message, schema_of
from sequencer.state_machine.requests import Request, request_field

_DECODE: Final = msgspec.json.Decoder(float_hook=Decimal).decode
_ENCODE: Final = msgspec.json.Encoder().encode
_DIGITS_AS_ZEROS: Final = bytes.maketrans(b"123456789", b"0" * 9)
_LONG_NUMBER: Final = b"0" * len(str(SAFE_INTEGER_MAX))
_HALF_PAIR: Final = (
    r"The body has half of a character, such as \ud83d. Do not cut a text within a surrogate pair."
)


class Version(NamedTuple):
    """One version of a message on a route.

    Attributes:
        upcast: Converts it to the newest class; None for that class.
        in_path: Its own name for each parameter of the path.
        kept: For the owner and each renamed parameter, the attribute in this class and in the newest one.
    """

    number: int
    fields: Fields
    upcast: Callable[[Any], Struct] | None
    in_path: Mapping[str, str]
    kept: Mapping[str, str]


class Inputs:
    """The versions of a command or query that one route takes.

    Args:
        named: The class in the route's table, whose fields `parameters` and `owner` are.
        newest: The class that the service handles, if `named` is an older version. The route takes only `named` then.
        chooses_owner: Whether a caller may own several accounts, and so may name one.

    Attributes:
        message: The class that `make` returns.
        fields: Those of `named`.
        versions: The newest first.

    Raises:
        UnfitError: As `Fields`.
    """

    def __init__(
        self,
        named: type[Struct],
        parameters: Sequence[str],
        owner: str,
        *,
        has_body: bool,
        chooses_owner: bool = False,
        newest: type[Struct] | None = None,
    ) -> None:
        self.message, self.has_body = newest or named, has_body
        self.fields = Fields(named, parameters, owner, has_body=has_body, chooses_owner=chooses_owner)
        own = schema_of(named, "").version if is_message(named) else 1
        upcasters = schema_of(self.message, "").upcasters if is_message(self.message) else {}
        in_path = {one: one for one in parameters}
        if named is not self.message:
            self.versions = [Version(own, self.fields, upcasters[own][1], in_path, {})]
            return
        self.versions = [Version(own, self.fields, None, in_path, {})]
        attributes = {one.encode_name: one.name for one in self.fields.in_path}
        for number, (old, upcast) in sorted(upcasters.items(), reverse=True):
            former = _former_names(named, old)
            encoded = dict(zip(old.__struct_fields__, old.__struct_encode_fields__, strict=True))
            # `sequencer plan` fails if callers use a version that the route cannot take.
            with contextlib.suppress(KeyError, UnfitError):
                in_path = {one: encoded[former[attributes[one]]] for one in parameters}
                fields = Fields(
                    old,
                    [*in_path.values()],
                    owner and former[owner],
                    has_body=has_body,
                    chooses_owner=chooses_owner,
                )
                guessed = [one for one in attributes.values() if former[one] != one]
                kept = {former[one]: one for one in (owner, *guessed) if one}
                self.versions.append(Version(number, fields, upcast, in_path, kept))

    @property
    def takes_fields(self) -> bool:
        """Whether a caller can write a field outside of the path, other than the owner."""
        return any(
            it.encode_name != one.fields.owner_key for one in self.versions for it in one.fields.others
        )

    def implies_owner(self, given: Collection[str]) -> bool:
        """Return whether only the token names the owner of a request, whose body has these fields."""
        keys = [one.fields.owner_key for one in self.versions]
        is_in_path = any(one.encode_name == keys[0] for one in self.fields.in_path)
        return bool(keys[0]) and not is_in_path and not any(one in given for one in keys)

    def make(
        self,
        given: Mapping[str, Any],
        in_url: Mapping[str, str],
        request: Request,
        accounts: Collection[str],
    ) -> Struct:
        """Return the message for the fields of a body and of a URL, from a caller that owns these accounts.

        Raises:
            Refusal: They do not make a valid one.
        """
        refusals: list[tuple[int, Refusal]] = []
        for _, fields, upcast, in_path, kept in self.versions:
            own = in_url
            try:
                if upcast is None:
                    return fields.make(given, own, request, accounts)
                if len(own := {in_path.get(key, key): text for key, text in in_url.items()}) == len(in_url):
                    return self._converted(fields.make(given, own, request, accounts), upcast, kept, request)
            except Refusal as refusal:
                refusals.append((fields.misfits({*given, *own}), refusal))
        # The version with the most fitting names is the one that the caller has meant.
        raise min(refusals, key=lambda one: one[0])[1]

    def _converted(
        self, old: Struct, upcast: Callable[[Any], Struct], kept: Mapping[str, str], request: Request
    ) -> Struct:
        try:
            with exact_decimals():
                found = upcast(old)
            if name := request_field(self.message):
                found = msgspec.structs.replace(found, **{name: request})
            encode_checked(found)
            check_value(found, self.message.__name__)
            is_kept = all(getattr(old, former) == getattr(found, name) for former, name in kept.items())
        except Exception as error:  # an upcaster may raise anything
            why = error.__cause__ if isinstance(error, RejectedError) else type(error).__name__
            raise invalid(f"These values of an older version cannot be converted: {why}.") from error
        if not is_kept or type(found) is not self.message:
            raise invalid("This route cannot take this older version. Send the fields of the newest one.")
        return found


def _former_names(new: type[Struct], old: type[Struct]) -> dict[str, str]:
    """Return for the attributes of a class those of an older one. Renamed ones are matched by type and order.

    That is a guess, so whoever relies on it must compare the values.
    """
    now, before = ({one.name: _bare(one.type) for one in msgspec.structs.fields(it)} for it in (new, old))
    found = {name: name for name in now if name in before}
    for kind in now.values():
        added, removed = (
            [name for name, its in own.items() if its == kind and name not in other]
            for own, other in ((now, before), (before, now))
        )
        if len(added) == len(removed):
            found.update(zip(added, removed, strict=True))
    return found


def _bare(annotation: object) -> type:
    return type(plain(msgspec.inspect.type_info(annotation)))


def read_json(body: bytes, depth_max: int) -> dict[str, Any]:
    """Return the object in a body, with exact numbers. An empty body has no fields.

    Raises:
        Refusal: It is no JSON object, is too deep, or has a field twice.
    """
    try:
        try:
            found = _DECODE(body.removeprefix(codecs.BOM_UTF8)) if body else {}
        except (ValueError, RecursionError) as error:
            # Its errors say more. The only malformed text that it takes is half of a surrogate pair.
            parse_json(body, depth_max)
            if isinstance(error, msgspec.ValidationError):
                raise
            raise invalid(_HALF_PAIR) from error
        if type(found) is not dict:
            raise invalid("The body must be a JSON object.")
        # `msgspec` keeps the last of two equal fields. A body with one colon for each field has no such pair.
        if body.count(b":") != len(found) or body.count(b"[") + 2 > depth_max:
            parse_json(body, depth_max)
    except ArithmeticError as error:
        raise invalid("The body has a number whose exponent is too large.") from error
    except ValueError as error:
        raise invalid(f"The body is refused: {str(error).rstrip('.')}.") from error
    return found


def write_json(message: Struct, *, integers_as_text: bool) -> bytes:
    """Return a message as a JSON object, also if its class is encoded as an array.

    An integer that JavaScript would round is always text.
    """
    value: object = message
    if message.__struct_config__.array_like:
        pairs = zip(message.__struct_encode_fields__, msgspec.structs.astuple(message), strict=True)
        value = {name: one for name, one in pairs if one is not msgspec.UNSET}
    if not integers_as_text and _LONG_NUMBER not in (text := _ENCODE(value)).translate(_DIGITS_AS_ZEROS):
        return text
    return _ENCODE(_with_texts(msgspec.to_builtins(value), -1 if integers_as_text else SAFE_INTEGER_MAX))


def _with_texts(value: object, number_max: int) -> object:
    if isinstance(value, dict | frozendict):
        return {key: _with_texts(one, number_max) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return [_with_texts(one, number_max) for one in value]
    return str(value) if type(value) is int and abs(value) > number_max else value
