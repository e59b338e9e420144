"""Translates arithmetic, casts and the calls of functions."""

from collections.abc import Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from types import NoneType
from typing import Final
from uuid import UUID

from sequencer.connectors.sql._sqlite_functions import NUMERIC
from sequencer.connectors.sql._translation._tokens import Items, written
from sequencer.connectors.sql._translation._typing import INTEGERS, NUMBERS, InexactError, Term, Typing
from sequencer.connectors.sql._values import Int32

TYPE_NAMES: Final[Mapping[type, str]] = {
    str: "text",
    int: "bigint",
    Int32: "integer",
    bool: "boolean",
    float: "double precision",
    bytes: "bytea",
    Decimal: "numeric",
    datetime: "timestamptz",
    date: "date",
    UUID: "uuid",
}
"""PostgreSQL's name for each kind."""
_TYPES: Final = {name: kind for kind, name in TYPE_NAMES.items()} | {
    "varchar": str,
    "int": Int32,
    "int8": int,
    "float": float,
    "float8": float,
    "decimal": Decimal,
}
AGGREGATES: Final = ("count", "sum", "avg", "min", "max")
_ON_TEXTS: Final = {"lower": 1, "upper": 1, "length": 1, "trim": 1, "ltrim": 1, "rtrim": 1, "replace": 3}
"""Functions that both databases have, with the number of their arguments."""
_TAKE_TEXT: Final = (
    *("concat", "group_concat", "string_agg", "instr", "substr", "quote", "typeof", "ltrim", "rtrim"),
    *("json_array", "json_object", "json_insert", "json_set", "json_group_array", "json_group_object"),
)
"""Functions of SQLite that keep the digits of a decimal."""


def arithmetic(types: Typing, left: Term, sign: str, right: Term) -> Term:
    """Translate `+`, `-`, `*`, `/` or `%`."""
    if not types.is_native and {types.own(left), types.own(right)} & {date, datetime}:
        raise InexactError(sign)
    if left.kind is right.kind is NoneType and not left.uses + right.uses:
        types.note_dialect(sign)
    left, right = types.unify((left, right), sign, int)
    if left.kind not in NUMBERS or (left.kind, sign) == (float, "%"):
        types.note_dialect(sign)
        return Term(f"{left.text} {sign} {right.text}", None)
    # A chain becomes one call. SQLite allows about 20 calls within each other, and 127 arguments.
    start = f"sequencer_compute({types.label(left.kind)}, "
    length = left.operators % 60 if left.text.startswith(start) else 0
    text = f"{left.text[:-1] if length else start + left.text}, '{sign}', {right.text})"
    return Term(text, left.kind, operators=length + 1)


def concatenation(types: Typing, *terms: Term) -> Term:
    """Translate `||`."""
    if bytes in map(types.own, terms) and str not in (one.kind for one in terms) and not types.is_native:
        return Term(
            f"CAST({' || '.join(types.expect(one, bytes, '||').text for one in terms)} AS blob)", bytes
        )
    left, right = (types.placed(one, str) if types.own(one) is str else types.closed(one) for one in terms)
    if str not in (left.kind, right.kind):
        types.note_dialect("||")
    left, right = (types.cast(one, str, "||") for one in (left, right))
    return Term(f"{left.text} || {right.text}", left.kind and right.kind)


def cast(types: Typing, term: Term, to: Items) -> Term:
    """Translate CAST or `::`."""
    name = written(to)
    kind = _TYPES.get(name)
    if kind is None:
        types.note_dialect(name)
        kind = float if name in ("real", "double") else str if name.startswith("varchar") else None
    is_number = kind in INTEGERS and types.own(term) in (Decimal, float)
    term = types.closed(term) if is_number else types.placed(term, kind)
    if term.kind is not Decimal and types.is_native:
        kind = None
    if kind is not None and (result := types.cast(term, kind, name)).kind is not None:
        return Term(result.text, kind, name=term.name)
    if term.kind is Decimal:
        raise InexactError(name)
    return Term(f"CAST({term.text} AS {name})", None)


def choice(types: Typing, terms: Sequence[Term], word: str) -> tuple[list[str], Term]:
    """Return the texts of alternatives, and their result without a text. If all are NULL, that stays open."""
    uses = tuple(use for one in terms for use in one.uses)
    if uses and all(types.own(one) is NoneType for one in terms):
        return [one.text for one in terms], Term("", NoneType, uses)
    terms = types.unify(terms, word)
    return [one.text for one in terms], Term("", terms[0].kind)


def aggregate(types: Typing, name: str, term: Term, distinct: str, condition: str) -> Term:
    """Translate one of `AGGREGATES`."""

    def over(function: str) -> str:
        return f"{function}({distinct} {term.compared}){condition}"

    term = types.closed(term)
    if name == "count":
        return Term(over(name), int)
    if term.kind not in (NUMBERS if name in ("sum", "avg") else (*NUMBERS, str, date, datetime)):
        types.note_dialect(name)
        return Term(over(name), None)
    if name in ("min", "max"):
        types.note_locale(name, term)
        return Term(over(name), term.kind)
    if term.kind is int and types.widened_in(term):
        # With a wider parameter, PostgreSQL's sum would change from an integer to a decimal.
        types.note_dialect(name)
    is_small = (name, term.kind) == ("sum", Int32)
    term = types.cast(term, int if is_small else float if term.kind is float else Decimal, name)
    total = Term(over("sequencer_sum"), term.kind)
    return total if name == "sum" else arithmetic(types, total, "/", Term(over("count"), int))


def shared(types: Typing, name: str, terms: Sequence[Term]) -> Term | None:
    """Translate the call of a function whose types are known; return None for any other."""
    if name in ("ifnull", "iif", "min", "max"):
        types.note_dialect(name)
    match name, terms:
        case (("coalesce" | "ifnull" | "greatest" | "least"), [_, _, *_]):
            texts, result = choice(types, terms, name)
            if name in ("greatest", "least"):
                types.note_locale(name, result, *terms)
                name, texts = "sequencer_extreme", [repr(name), types.label(result.kind), *texts]
            return result._replace(text=f"{name}({', '.join(texts)})")
        case "iif", [test, _, _]:
            texts, result = choice(types, terms[1:], name)
            return result._replace(text=f"iif({types.expect(test, bool, name).text}, {', '.join(texts)})")
        case (("nullif" | "min" | "max"), [first, _, *_]):
            terms = types.unify(terms, name)
            # PostgreSQL compares two sizes of integers without a conversion.
            is_small = (name, first.kind, terms[0].kind) == ("nullif", Int32, int)
            return Term(
                f"{name}({', '.join(one.compared for one in terms)})", Int32 if is_small else terms[0].kind
            )
        case (("abs" | "round" | "floor" | "ceil" | "trunc"), [term]) | ("round", [term, _]):
            return _unary(types, name, term, terms[1:])
    if name in NUMERIC or _ON_TEXTS.get(name) == len(terms):
        kind = Decimal if name in NUMERIC else str
        terms = [types.expect(one, kind, name) for one in terms]
        if name in ("lower", "upper"):
            types.note_locale(name, *terms)
        text = f"{name}({', '.join(one.text for one in terms)})"
        return Term(text, Int32 if name in ("numeric_cmp", "length") else kind)
    return None


def unknown(types: Typing, word: str, terms: Sequence[Term], *, reads_decimals: bool) -> list[str]:
    """Return the operands of a word that only SQLite defines. Only a decimal made of other numbers may be rounded."""
    types.note_dialect(word)
    terms = [types.closed(one) for one in terms]
    if not reads_decimals:
        return [f"({one.text} + 0)" if one.kind is Decimal else one.text for one in terms]
    if word not in _TAKE_TEXT and any(one.kind is Decimal for one in terms):
        raise InexactError(word)
    return [one.text for one in terms]


def _unary(types: Typing, name: str, term: Term, scale: Sequence[Term]) -> Term | None:
    if term.uses and not types.is_native:
        # PostgreSQL would take a float for a parameter that has no type yet.
        term = types.placed(term, types.earlier(term) or (float if types.own(term) is float else Decimal))
    term = types.closed(term)
    if term.kind not in NUMBERS or (scale and term.kind is float):
        return None
    if name != "abs":
        types.rounded |= types.widened_in(term)
    if name != "abs" and term.kind in INTEGERS:
        term = types.cast(term, Decimal if scale else float, name)
    texts = [term.text, *(types.expect(one, Int32, name).text for one in scale)]
    return Term(f"sequencer_unary('{name}', {types.label(term.kind)}, {', '.join(texts)})", term.kind)
