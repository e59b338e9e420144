"""The encoded attributes of a state machine, one by one and joined as a snapshot contains them."""

from collections.abc import Collection, Mapping
from types import MappingProxyType
from typing import NamedTuple

import msgspec
from msgspec.msgpack import Decoder, Encoder

from sequencer.state_machine._codec._pieces import Encoded, Pieces, joined, map_of
from sequencer.state_machine._table_types import KeptTable

_ENCODER = Encoder()
_GONE = msgspec.Raw(_ENCODER.encode(["gone"]))
"""Marks an attribute that `__init__` sets and that was deleted later."""
_EMPTY = (_ENCODER.encode({}), _ENCODER.encode([]))
_FIELDS = Decoder(dict[str, msgspec.Raw])


class Kept(NamedTuple):
    """Attribute as a snapshot contains it."""

    data: bytes | msgspec.Raw
    is_exact: bool
    table: KeptTable | None = None


class KeptAttributes(NamedTuple):
    """The attributes of one state machine: in the plain form, in the exact form if there are any, and the tables."""

    plain: Encoded
    exact: Encoded = b""
    tables: Mapping[str, KeptTable] = MappingProxyType({})


def join_attributes(kept: Mapping[str, Kept], deleted: Collection[str]) -> KeptAttributes:
    """Put the attributes of a state machine together."""
    plain = {name: one.data for name, one in kept.items() if not one.is_exact}
    exact = {name: one.data for name, one in kept.items() if one.is_exact}
    exact |= dict.fromkeys(deleted, _GONE)
    tables = {name: one.table for name, one in kept.items() if one.table is not None}
    return KeptAttributes(map_of(plain), map_of(exact) if exact else Pieces(), tables)


def split_attributes(saved: KeptAttributes) -> tuple[dict[str, Kept], list[str]]:
    """Return the arguments of `join_attributes`, without copying the attributes."""
    plain = _FIELDS.decode(joined(saved.plain))
    kept = {name: Kept(data, is_exact=False, table=saved.tables.get(name)) for name, data in plain.items()}
    others = _FIELDS.decode(joined(saved.exact)) if saved.exact else {}
    kept |= {name: Kept(data, is_exact=True) for name, data in others.items() if data != _GONE}
    return kept, [name for name, data in others.items() if data == _GONE]


def is_same(one: bytes | msgspec.Raw | None, other: bytes | msgspec.Raw) -> bool:
    """Compare two encoded attributes without copying them."""
    return one is not None and msgspec.Raw(one) == msgspec.Raw(other)


def is_empty(data: bytes | msgspec.Raw) -> bool:
    """Return whether an encoded attribute is a container without items."""
    return len(data) == 1 and bytes(data) in _EMPTY
