"""The values that a mapping gets and returns."""

from typing import Any, Final

import msgspec

OTHER: Final = 0
UNSUPPORTED_TYPE: Final = 3
NOT_AVAILABLE: Final = 4
FIELD_MISSING: Final = 5
"""Values of BusinessRejectReason (380) that all versions have."""


class Counterparty(msgspec.Struct, frozen=True, kw_only=True):
    """The other side of a session, as the log knows it."""

    name: str
    """Its name in the configuration, in commands and in metrics."""
    version: str = "FIX.4.4"
    """BeginString: `FIX.4.2`, `FIX.4.4` or `FIXT.1.1`."""
    comp_id: str = ""
    """SenderCompID of its messages."""
    our_comp_id: str = ""
    """TargetCompID of its messages."""
    account: str = ""
    """Key by which `sends` finds it. Several counterparties may have the same one."""
    options: dict[str, str] = {}
    """Anything else that the mapping must know about it."""


class Refuse(Exception):
    """Raise it in a method marked with `receives`, to answer with a BusinessMessageReject.

    Args:
        text: Explanation for the counterparty.
        field: Name of the field that is wrong. The text then begins with it.
        reason: BusinessRejectReason (380): 0 other, 1 unknown id, 2 unknown security, 4 application not available.
    """

    def __init__(self, text: str, *, field: str = "", reason: int = OTHER) -> None:
        given: object = reason
        if not (isinstance(given, int) and 0 <= given < 1 << 31):
            raise ValueError(
                f"`reason` of Refuse must be a value of BusinessRejectReason, such as 0; not {reason!r}"
            )
        super().__init__(f"{field}: {text}" if field else text)
        self.reason = reason


class MissingFieldError(KeyError):
    """The mapping has read a field that the message lacks."""


class FixMessage(dict[str | int, Any]):
    """The fields of a message or of an entry in a repeating group, by their names in the dictionary.

    | type in the dictionary | value |
    | --- | --- |
    | `INT`, `SEQNUM`, `LENGTH` | `int` |
    | `PRICE`, `QTY`, `AMT`, `FLOAT`, `PRICEOFFSET`, `PERCENTAGE` | `Decimal`, and never `float` |
    | `BOOLEAN` | `bool` |
    | `UTCTIMESTAMP` | `datetime` with a time zone; it is sent as `timestamps` says |
    | `LOCALMKTDATE`, `UTCDATEONLY` | `date` |
    | `DATA` | `bytes`; the length field is added when it is sent |
    | counter of a repeating group | list of entries; any dicts may be sent |
    | all others | `str`; characters outside its `encoding` and the separator are sent as `?` |

    A received message includes its header. A field that the dictionary lacks has its tag as the key. If a mapping reads
    a missing field with `[]`, the counterparty gets a BusinessMessageReject that names it. `None`, empty text and empty
    groups are not sent.

    Attributes:
        type: Name of the message. One that is to be sent may also have its MsgType here.
    """

    __slots__ = ("type",)

    def __init__(self, type: str, /, **fields: object) -> None:  # noqa: A002
        self.type = type
        self.update(fields)

    def copy(self) -> FixMessage:
        """Return a message of the same type with the same fields."""
        return self | {}

    def __or__(self, fields: dict[Any, Any]) -> FixMessage:  # type: ignore[override]  # keys stay names or tags
        """Return a copy with further or other fields."""
        message = FixMessage(self.type)
        message.update(self)
        message.update(fields)
        return message

    def __missing__(self, key: str | int) -> Any:  # noqa: ANN401  # as for present keys
        raise MissingFieldError(key)

    def __eq__(self, other: object) -> bool:
        return super().__eq__(other) is True and getattr(other, "type", self.type) == self.type

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __repr__(self) -> str:
        return f"FixMessage({', '.join([repr(self.type), *(f'{key}={value!r}' for key, value in self.items())])})"
