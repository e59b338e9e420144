"""Plain form of state: msgpack that `msgspec` decodes by the declared type. Earlier releases use only this form.

Equal values give equal bytes, so that digests can be compared: sets are sorted by the bytes of their items. Dicts keep
their order, since a handler may iterate over them.
"""

import types
from collections import Counter, OrderedDict, defaultdict, deque
from functools import cache
from typing import Any, Final, get_args, get_origin

import msgspec
from msgspec.msgpack import Decoder, Encoder

UNWRITABLE: Final = (OverflowError, UnicodeEncodeError)
"""Errors for a value that only the exact form can hold: an int of more than 64 bits, or text with surrogates."""
UNSAVABLE: Final = (TypeError, NotImplementedError, RecursionError)
"""Errors for a value of a type that has no plain form, or for one that contains itself."""


class Unnamed:
    """Stands for a type with a union of messages, whose values the plain form cannot hold; see `_unions`."""


def encode_plain(found: object, *, has_sets: bool) -> bytes:
    """Encode a value.

    Args:
        has_sets: Whether the declared type contains sets.

    Raises:
        Exception: One of `UNWRITABLE` or `UNSAVABLE`.
    """
    return _ENCODER.encode(_sorted_sets(found) if has_sets else found)


@cache
def decoder_of(annotation: Any) -> Decoder[Any]:  # noqa: ANN401  # types of types are what they are
    """Return the decoder for values of a declared type."""
    return Decoder(readable(annotation), dec_hook=_from_plain)


def readable(annotation: Any) -> Any:  # noqa: ANN401  # as above
    """Replace `Counter`, `defaultdict` and `OrderedDict` by dict, because `msgspec` cannot create them."""
    origin, arguments = get_origin(annotation), tuple(map(readable, get_args(annotation)))
    if origin is Counter:
        return dict[arguments[0], int]  # type: ignore[valid-type]  # known at run time alone
    if origin in (defaultdict, OrderedDict):
        return dict.__class_getitem__(arguments)
    if isinstance(origin, type) and issubclass(origin, dict | list | tuple | deque):
        return origin[arguments]  # type: ignore[index]  # as above
    return annotation


def _sorted_sets(found: object) -> object:
    """Replace sets by sorted lists of encoded items."""
    if isinstance(found, set | frozenset):
        return [msgspec.Raw(item) for item in sorted(_ENCODER.encode(_sorted_sets(item)) for item in found)]
    if isinstance(found, dict):
        return {key: _sorted_sets(inner) for key, inner in found.items()}
    if isinstance(found, list | tuple | deque):
        return [_sorted_sets(inner) for inner in found]
    return found


def _to_plain(found: object) -> object:
    if isinstance(found, deque):
        return list(found)
    raise NotImplementedError(f"values of type {type(found).__name__} cannot be encoded")


def _from_plain(annotation: Any, plain: Any) -> Any:  # noqa: ANN401  # a hook of msgspec
    if annotation is Unnamed:
        raise ValueError("it was saved without the schema ids that a union of messages needs")
    if annotation is deque or get_origin(annotation) is deque:
        arguments = get_args(annotation)
        items: Any = types.GenericAlias(list, arguments) if arguments else list
        return deque(msgspec.convert(plain, items, dec_hook=_from_plain))
    raise NotImplementedError(f"values of type {annotation} cannot be decoded")


_ENCODER = Encoder(enc_hook=_to_plain)
