"""Intended differences between two versions, declared before the comparison."""

from collections.abc import Iterator, Sequence
from itertools import zip_longest
from typing import NamedTuple

import msgspec

from sequencer.canary.decoding import Decoding
from sequencer.canary.differences import Answer
from sequencer.errors import ConfigError


class Expectation(msgspec.Struct, frozen=True, kw_only=True):
    """An intended difference.

    Attributes:
        message: Name of a class of outputs, queries or answers; the schema id of outputs; or the name of a state
            machine.
        field: Path of the only field that may differ, or an attribute of the state machine. If it is empty, whole
            messages may differ, be added or be missing, and a query may get any answer.
        reason: Why the difference is intended; shown in reports.
    """

    message: str
    field: str = ""
    reason: str

    @property
    def name(self) -> str:
        """What may differ, as the command line names it."""
        return f"{self.message}.{self.field}" if self.field else self.message


def read_expectation(text: str) -> Expectation:
    """Parse `Message=reason`, `Message.field=reason`, `Query=reason` or `Machine.attribute=reason`.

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
    return Expectation(message=message, field=field, reason=reason.strip())


class _Output(NamedTuple):
    """The part of an output that must not differ."""

    ordinal: int
    rest: object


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
        if own is None or other is None or own.rest != other.rest:
            return len(computed) if own is None else own.ordinal, len(
                logged
            ) if other is None else other.ordinal
    return None


def _reduced(
    expectations: Sequence[Expectation], decoding: Decoding, outputs: Sequence[Answer]
) -> Iterator[_Output]:
    """Return the outputs without everything that may differ."""
    for ordinal, output in enumerate(outputs):
        names = output.name, str(output.schema_id)
        ignored = tuple(f"{one.field}." for one in expectations if one.message in names)
        if "." in ignored:
            continue
        leaves = decoding.leaves(output.schema_id, output.schema_version, output.payload) if ignored else None
        if leaves is None:
            yield _Output(ordinal, (output.schema_id, output.schema_version, output.payload))
        else:
            # fault: expectation-hides-long-text
            left = [leaf for leaf in leaves if not f"{leaf.path}.".startswith(ignored)]
            yield _Output(ordinal, (output.schema_id, left))
