"""Tells `decimals.rs` of the native module where a client's message has decimals, and what their bounds are."""

from dataclasses import is_dataclass

from msgspec import Struct, inspect

from sequencer._decimals import AMOUNT_PLACES_MAX, AMOUNT_WHOLE_DIGITS_MAX
from sequencer.state_machine._codec._field_types import has_decimals


class _Fields(dict[type, tuple[str, ...]]):
    """Names of the fields that may contain a decimal, by class."""

    def __missing__(self, cls: type) -> tuple[str, ...]:
        is_record = issubclass(cls, Struct) or is_dataclass(cls)
        fields = getattr(inspect.type_info(cls), "fields", ()) if is_record else ()
        is_generic = bool(getattr(cls, "__parameters__", ()))
        self[cls] = tuple(one.name for one in fields if is_generic or has_decimals(one.type))
        return self[cls]


class Amounts:
    """Native code reads these attributes once."""

    whole_digits_max = AMOUNT_WHOLE_DIGITS_MAX
    places_max = AMOUNT_PLACES_MAX

    def __init__(self) -> None:
        self.fields = _Fields()
