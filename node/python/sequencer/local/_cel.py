"""Evaluates the rules of our resource definitions, which are written in Kubernetes' expression language CEL.

It knows only the part of CEL that those rules use, and a test checks that. This part is Python with other signs for
the operators, so Python's parser reads it. Nothing is passed to `eval`.
"""

import ast
import operator
import re
from collections.abc import Callable, Mapping
from fractions import Fraction
from typing import Any, Final

_SIGNS: Final = {"&&": " and ", "||": " or ", "!": "~", "? 1 : 0": ""}
"""`~` binds as tightly as `!`, and Python counts a boolean as 1 or 0."""
_TOKEN: Final = re.compile(r"'[^']*'|!=|" + "|".join(map(re.escape, _SIGNS)))
_UNITS: Final = {
    **{"": Fraction(1), "m": Fraction(1, 1000)},
    **{unit: Fraction(1000**power) for power, unit in enumerate(("k", "M", "G", "T"), 1)},
    **{unit: Fraction(1024**power) for power, unit in enumerate(("Ki", "Mi", "Gi", "Ti"), 1)},
}


def _quantity(text: str) -> Fraction:
    number = text.rstrip("".join(_UNITS))
    return Fraction(number) * _UNITS[text[len(number) :]]


_OPERATIONS: Final[Mapping[object, Callable[..., Any]]] = {
    ast.Add: operator.add,
    ast.Mult: operator.mul,
    ast.Mod: operator.mod,
    ast.Eq: operator.eq,
    ast.NotEq: operator.ne,
    ast.LtE: operator.le,
    ast.GtE: operator.ge,
    ast.In: lambda item, items: item in items,
    "size": len,
    "string": str,
    "quantity": _quantity,
    "compareTo": lambda one, other: (one > other) - (one < other),
    "matches": lambda text, pattern: re.search(pattern, text) is not None,
    "startsWith": str.startswith,
}


def holds(rule: str, value: object) -> bool:
    """Return whether a rule is true of a value, which has the types and the defaults of its schema."""
    return bool(_evaluate(parse(rule), {"self": value}))


def parse(rule: str) -> ast.expr:
    """Return the syntax tree of a rule."""
    return ast.parse(_TOKEN.sub(lambda found: _SIGNS.get(found[0], found[0]), rule), mode="eval").body


def _evaluate(node: ast.expr, names: Mapping[str, object]) -> Any:  # noqa: ANN401  # any value of JSON
    def of(inner: ast.expr) -> Any:  # noqa: ANN401  # the same
        return _evaluate(inner, names)

    match node:
        case ast.Constant(constant):
            return constant
        case ast.Name(name):
            return names[name]
        case ast.List(items):
            return [*map(of, items)]
        case ast.Attribute(owner, name):
            return of(owner)[name]
        case ast.UnaryOp(ast.Invert(), operand):
            return not of(operand)
        case ast.BoolOp(sign, operands):
            return (all if isinstance(sign, ast.And) else any)(map(of, operands))
        case ast.BinOp(left, operation, right):
            return _OPERATIONS[type(operation)](of(left), of(right))
        case ast.Compare(left, [comparison], [right]):
            return _OPERATIONS[type(comparison)](of(left), of(right))
        case ast.Call(ast.Name("has"), [ast.Attribute(owner, name)]):
            return name in of(owner)
        case ast.Call(ast.Attribute(owner, "all"), [ast.Name(name), condition]):
            return all(_evaluate(condition, {**names, name: one}) for one in of(owner))
        case ast.Call(ast.Attribute(owner, name), arguments):
            return _OPERATIONS[name](of(owner), *map(of, arguments))
        case ast.Call(ast.Name(name), arguments):
            return _OPERATIONS[name](*map(of, arguments))
        case _:
            raise NotImplementedError(ast.unparse(node))
