"""Conditions such as `account=ann` on the fields of a message."""

from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum
from typing import Any

import msgspec

from sequencer.errors import ConfigError
from sequencer.state_machine.json_values import json_value

_ABSENT = object()
_WORDS = {True: "true", False: "false", None: "null"}


class FieldCondition:
    """Holds if a field has a value, as JSON output shows it. In a list, one such item is enough.

    An enum also has its name as a value, and a time equals that in any other zone.

    Attributes:
        field: Name of the field at the top of the message.

    Raises:
        ConfigError: The text is not FIELD=VALUE.
    """

    def __init__(self, text: str) -> None:
        name, sign, self._text = text.partition("=")
        self.field, *self._inner = path = name.split(".")
        if not sign or not all(path):
            raise ConfigError(
                f"{text!r} is no condition. Write FIELD=VALUE, such as account=ann or payment.payee=bob.",
                path="where",
            )
        self._number: Decimal | None = None
        with suppress(ArithmeticError):
            self._number = number if (number := Decimal(self._text)).is_finite() else None
        self._time: datetime | None = None
        with suppress(ValueError):
            self._time = (time := datetime.fromisoformat(self._text)).replace(tzinfo=time.tzinfo or UTC)

    def holds(self, message: msgspec.Struct) -> bool:
        """Return whether a message has the value."""
        value = getattr(message, self.field, _ABSENT)
        if type(value) is str and not self._inner:
            return value == self._text
        return self._has(value, self._inner)

    def _has(self, value: Any, path: list[str]) -> bool:  # noqa: ANN401  # a value of any field
        if value is _ABSENT:
            return False
        if isinstance(value, list | tuple | set | frozenset):
            return any(self._has(one, path) for one in value)
        if not path:
            return self._equals(value)
        if isinstance(value, Mapping):
            return any(
                str(json_value(key)) == path[0] and self._has(one, path[1:]) for key, one in value.items()
            )
        names = getattr(value, "__struct_fields__", ()) or getattr(value, "__dataclass_fields__", ())
        return path[0] in names and self._has(getattr(value, path[0]), path[1:])

    def _equals(self, value: object) -> bool:
        if type(value) is int or (isinstance(value, Decimal) and value.is_finite()):
            return value == self._number
        if (isinstance(value, Enum) and value.name == self._text) or (
            isinstance(value, datetime) and value == self._time
        ):
            return True
        shown = json_value(value)
        if shown is None or isinstance(shown, bool):
            return self._text in (_WORDS[shown], str(shown))
        if isinstance(shown, int | float):
            return Decimal(str(shown)) == self._number
        return shown == self._text
