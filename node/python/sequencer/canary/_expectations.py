"""Intended differences between two versions, declared before the comparison."""

import re
from collections.abc import Iterator, Sequence
from decimal import Context, Decimal, DecimalException, Inexact, InvalidOperation
from itertools import zip_longest
from typing import Final, NamedTuple

import msgspec

from sequencer.canary.decoding import Decoding, Leaf
from sequencer.canary.differences import Answer
from sequencer.errors import ConfigError

_NUMBER: Final = r"[+-]?\d+(?:\.\d+)?"
_BOUNDED: Final = re.compile(rf"(.+)\[({_NUMBER})\.\.({_NUMBER})\]")
_EXACT: Final = Context(prec=200, traps=[Inexact, InvalidOperation])


class Expectation(msgspec.Struct, frozen=True, kw_only=True):
    """An intended difference.

    Attributes:
        message: Name of a class of outputs, queries or answers; the schema id of outputs; or the name of a state
            machine.
        field: Path of the only field that may differ, or an attribute of the state machine. If it is empty, whole
            messages may differ, be added or be missing, and a query may get any answer.
        change: Least and greatest amount that the new version may add to the number in that field; None for any value.
        reason: Why the difference is intended; shown in reports.
    """

    message: str
    field: str = ""
    change: tuple[Decimal, Decimal] | None = None
    reason: str

    @property
    def name(self) -> str:
        """What may differ, as the command line names it."""
        bounds = "" if self.change is None else "[{:f}..{:f}]".format(*self.change)
        return f"{self.message}.{self.field}{bounds}" if self.field else self.message


def read_expectation(text: str) -> Expectation:
    """Parse `Message=reason`, `Message.field=reason`, `Query=reason` or `Machine.attribute=reason`.

    `Message.field[-5..0]=reason` allows only a number that is lower by at most 5.

    Raises:
        ConfigError: The text has another form, or no reason.
    """
    what, _, reason = text.partition("=")
    message, _, field = what.strip().partition(".")
    if not message or not reason.strip():
        raise ConfigError(
            f"{text!r} is not an expected difference. Write Message=reason, Message.field=reason, Query=reason "
            "or Machine.attribute=reason.",
            path="expected",
        )
    if "[" not in what or not what.strip().endswith("]"):
        return Expectation(message=message, field=field, reason=reason.strip())
    bounded = _BOUNDED.fullmatch(field)
    if bounded is None or Decimal(bounded[2]) > Decimal(bounded[3]):
        raise ConfigError(
            f"{text!r} has no valid bounds. Write the least and the greatest change of a field, as in "
            "Message.field[-5..0]=reason.",
            path="expected",
        )
    change = Decimal(bounded[2]), Decimal(bounded[3])
    return Expectation(message=message, field=bounded[1], change=change, reason=reason.strip())


def check_bounds(expectations: Sequence[Expectation], machines: Sequence[str]) -> None:
    """Raise a `ConfigError` for a bound on an attribute of one of these state machines."""
    for one in expectations:
        if one.change is not None and one.message in machines:
            raise ConfigError(
                f"{one.name} cannot have bounds, because attributes are compared by their hashes. Declare "
                f"{one.message}.{one.field}, and bound the field of an output or answer that shows its value.",
                path="expected",
            )


class _Output(NamedTuple):
    """The part of an output that must not differ, and the values that may differ within bounds."""

    ordinal: int
    rest: object
    bounded: Sequence[tuple[bytes, list[tuple[Decimal, Decimal]]]] = ()

    def may_replace(self, logged: _Output) -> bool:
        """Return whether this output of the new version differs from one in the log only as declared."""
        return self.rest == logged.rest and all(
            new == old or _is_within(new, old, bounds)
            for (new, bounds), (old, _) in zip(self.bounded, logged.bounded, strict=True)
        )


def _is_within(new: bytes, old: bytes, bounds: Sequence[tuple[Decimal, Decimal]]) -> bool:
    """Return whether two values in msgpack are numbers whose difference lies within one of the bounds."""
    values = [msgspec.msgpack.decode(one) for one in (new, old)]
    # A decimal is sent as text.
    if type(values[0]) is not type(values[1]) or type(values[0]) not in (int, float, str):
        return False
    try:
        change = _EXACT.subtract(*(_EXACT.create_decimal(str(one)) for one in values))
    except DecimalException:
        return False
    return change.is_finite() and any(least <= change <= most for least, most in bounds)


def first_unexpected(
    expectations: Sequence[Expectation],
    decoding: Decoding,
    computed: Sequence[Answer],
    logged: Sequence[Answer],
) -> tuple[int, int] | None:
    """Return the indexes of the first outputs whose difference is not declared; None if there are none.

    The length of a list stands for an output that it lacks.

    Invariant: payloads are compared, never their text for display. A declaration hides only what it names.
    """
    both = zip_longest(_reduced(expectations, decoding, computed), _reduced(expectations, decoding, logged))
    for own, other in both:
        if own is None or other is None or not own.may_replace(other):
            return len(computed) if own is None else own.ordinal, len(
                logged
            ) if other is None else other.ordinal
    return None


def _reduced(
    expectations: Sequence[Expectation], decoding: Decoding, outputs: Sequence[Answer]
) -> Iterator[_Output]:
    """Return the outputs without everything that may differ."""
    for ordinal, output in enumerate(outputs):
        # The log may have a version of an output that the new code has no class for.
        names = {output.name, str(output.schema_id), *decoding.names(output.schema_id)}
        declared = [one for one in expectations if one.message in names]
        if any(not one.field for one in declared):
            continue
        leaves = (
            decoding.leaves(output.schema_id, output.schema_version, output.payload) if declared else None
        )
        if leaves is None:
            yield _Output(ordinal, (output.schema_id, output.schema_version, output.payload))
        else:
            named = tuple(f"{one.field}." for one in declared)
            # fault: expectation-hides-long-text
            left = [leaf for leaf in leaves if not f"{leaf.path}.".startswith(named)]
            # Both outputs must have a value with bounds.
            bounded = {leaf: bounds for leaf in leaves if (bounds := _bounds_of(leaf, declared))}
            rest = output.schema_id, left, [leaf.keys for leaf in bounded]
            yield _Output(ordinal, rest, [(leaf.value, bounds) for leaf, bounds in bounded.items()])


def _bounds_of(leaf: Leaf, declared: Sequence[Expectation]) -> list[tuple[Decimal, Decimal]]:
    """Return the bounds that are declared for a value; none if any declaration lets it change freely."""
    changes = [one.change for one in declared if f"{leaf.path}.".startswith(f"{one.field}.")]
    return [] if None in changes else list(filter(None, changes))
