"""Plants known faults in the product's functions, in this process only, and searches for a history that finds each.

A comment `# fault: NAME` marks a statement or a `def` of the product, and a table `MUTATIONS` says how to edit it. An
edit uses no name of the product, so the marked code may move and be renamed. See docs/internals/life.md.
"""

import ast
import contextlib
import functools
import inspect
import re
import textwrap
from collections import defaultdict
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple

SUITES = (
    "life",
    "life.application",
    "life.backups",
    "life.fix",
    "life.operator",
    "life.readers",
    "life.repairs",
)
TABLES = (*(f"{suite}.mutations" for suite in SUITES), "life.unit_mutations")
PACKAGES = ("sequencer", "sequencer_operator")
SEEDS = range(1, 201)
"""A mutation is missed if neither these histories nor that of its hint break a property."""
NOTES = {}
"""Planted code may import this, to keep values between calls."""
MARKER = re.compile(r"\s*# fault: (.*)")
_FUNCTION = ast.FunctionDef | ast.AsyncFunctionDef
_STATEMENT = ast.stmt | ast.ExceptHandler


class Edit(NamedTuple):
    """A change of one marked statement. The functions below make one."""

    kind: str
    code: str = ""
    pattern: str = ""
    operands: tuple = ()


def omit():
    """Leave the statement out."""
    return Edit("replace", "pass")


def returns(value):
    """Return a constant before the statement, or at the start of the `def`."""
    return insert(f"return {value!r}")


def always(value, *operands):
    """Put a constant in place of the statement's condition, or of the value that it assigns or returns.

    Args:
        operands: Path to one operand of `and` or `or`, counted from 1. In `a or not (b and c)`, `2, 1` is `b`.
    """
    return Edit("always", repr(value), operands=operands)


def replace(pattern, code):
    """Replace the only part of the statement that has the shape of a pattern. Statements replace the whole statement.

    Each name in a pattern matches any expression, and each attribute or keyword matches any other. `code` uses them
    for what they have matched, also in later edits of the mutation. `_` matches without being remembered.
    """
    return Edit("replace", code, pattern)


def insert(code, pattern=""):
    """Run code before the statement, or at the start of the `def`. The pattern is as for `replace`."""
    return Edit("insert", code, pattern)


def borrow(pattern):
    """Only match a pattern, for later edits. Above a module's `def`, the pattern is one name for that function."""
    return Edit("borrow", pattern=pattern)


class Mutation:
    """A fault. With several edits, their markers are `NAME/1`, `NAME/2` and so on.

    Attributes:
        hint: A seed that has found it.
        needs: Pattern for the steps and the setting of the histories that are worth a try; it only saves time.
    """

    def __init__(self, *edits, hint=None, needs=""):
        self.edits, self.hint, self.needs = edits, hint, needs

    def markers(self, name):
        """Return the edits by the names of their markers."""
        if len(self.edits) == 1:
            return {name: self.edits[0]}
        return {f"{name}/{number}": edit for number, edit in enumerate(self.edits, 1)}


class Place(NamedTuple):
    """The first line of code after a marker."""

    module: str
    file: Path
    line: int


def mutation(name):
    """Return a mutation of any table."""
    tables = (import_module(table).MUTATIONS for table in TABLES)
    return next(table[name] for table in tables if name in table)


def find_markers(*folders):
    """Return the places of each marker in the folders of some packages."""
    places = defaultdict(list)
    for folder in folders:
        for file in sorted(folder.rglob("*.py")):
            text, names = file.read_text("utf-8"), []
            for number, line in enumerate(text.split("\n") if "# fault:" in text else (), 1):
                if found := MARKER.fullmatch(line):
                    names += found[1].split(", ")
                elif names and not line.lstrip().startswith("#"):
                    module = ".".join(file.relative_to(folder.parent).with_suffix("").parts)
                    while names:
                        places[names.pop()].append(Place(module.removesuffix(".__init__"), file, number))
    return dict(places)


def product_folders():
    """Return the folders from which this process imports the product."""
    return [Path(find_spec(package).origin).parent for package in PACKAGES]


@functools.cache
def product_markers():
    """Return the places of each marker in the product."""
    return find_markers(*product_folders())


@contextlib.contextmanager
def planted(name):
    """Plant a fault during the block."""
    codes = mutate(name, mutation(name), product_markers())
    codes = {_function(*where): code for where, code in codes.items()}
    before = {function: function.__code__ for function in codes}
    try:
        for function, code in codes.items():
            function.__code__ = code
        yield
    finally:
        for function, code in before.items():
            function.__code__ = code
        NOTES.clear()


def hunt(suite, name):
    """Return the first history of a suite that breaks a property only with the fault; None if there is none."""
    search, fault = import_module(f"{suite}.search"), mutation(name)
    others = search.seeds_like(fault.hint) if hasattr(search, "seeds_like") else SEEDS
    for seed in dict.fromkeys((fault.hint, *others)):
        setting, steps = search.plan(seed)
        if not re.search(fault.needs, ", ".join(map(str, (*steps, setting)))):
            continue
        with planted(name):
            outcome = search.play(seed)
        # An error in the planted code itself proves nothing.
        if outcome.broken and 'File "mutated' not in outcome.text and not search.play(seed).broken:
            return outcome
    return None


def mutate(name, fault, places):
    """Return the faulty code of each function that a mutation changes, by its module and its qualified name."""
    trees, bound, changed = {}, {}, {}
    marked = []
    for marker, edit in fault.markers(name).items():
        count = len(places.get(marker, ()))
        assert count == 1, (
            f"The product has {count} comments `# fault: {marker}`. Put one above the statement that this fault edits."
        )
        (place,) = places[marker]
        if place.file not in trees:
            trees[place.file] = ast.parse(place.file.read_text("utf-8"))
        marked.append((marker, edit, place, *_locate(trees[place.file], place)))
    for marker, edit, place, scopes, statement in marked:
        try:
            _apply(edit, place, scopes[-1], statement, bound)
        except LookupError as error:
            raise AssertionError(
                f"{place.file}:{place.line}: {error}. Move the marker, or adapt the edit of {marker} in tests/life."
            ) from None
        if edit.kind != "borrow":
            changed[place.module, ".".join(one.name for one in scopes)] = scopes
    return {where: _compile(scopes) for where, scopes in changed.items()}


def _first_line(node):
    return min(one.lineno for one in (node, *getattr(node, "decorator_list", ())))


def _locate(tree, place):
    """Return the classes and the outermost function around a place, and the statement that begins there."""
    scopes, wrong = [tree], f"{place.file}:{place.line}: put the marker above a `def`, or a statement in one."
    while not isinstance(scopes[-1], _FUNCTION):
        inner = [one for one in scopes[-1].body if _first_line(one) <= place.line <= one.end_lineno]
        assert inner and isinstance(inner[0], _FUNCTION | ast.ClassDef), wrong
        scopes += inner
    found = [
        one for one in ast.walk(scopes[-1]) if isinstance(one, _STATEMENT) and _first_line(one) == place.line
    ]
    assert found, wrong
    return scopes[1:], found[0]


def _apply(edit, place, function, statement, bound):
    old = statement
    if edit.kind == "always":
        old = _operand(statement, edit.operands)
    elif edit.kind == "borrow" and statement is function:
        found = f"__import__('importlib').import_module({place.module!r}).{function.name}"
        bound[edit.pattern] = ast.parse(found, mode="eval").body
    elif edit.pattern:
        old = _search(edit.pattern, statement, bound)
    new = _Filler(bound).visit(ast.parse(edit.code)).body
    if edit.kind == "insert" and isinstance(statement, _FUNCTION):
        statement.body[:0] = new
    elif edit.kind == "insert":
        _Swapper(statement, [*new, statement]).visit(function)
    elif isinstance(old, ast.expr) and [type(one) for one in new] == [ast.Expr]:
        _Swapper(old, new[0].value).visit(function)
    elif new:
        _Swapper(statement, new).visit(function)


def _operand(statement, numbers):
    if (node := getattr(statement, "test", None) or getattr(statement, "value", None)) is None:
        raise LookupError("the statement has no condition and no value")
    for number in numbers:
        node = node.operand if isinstance(node, ast.UnaryOp) else node
        if not isinstance(node, ast.BoolOp) or number > len(node.values):
            raise LookupError(f"`{ast.unparse(node)}` has no operand {number}")
        node = node.values[number - 1]
    return node


def _own_nodes(node):
    """Yield a node and its parts, without the statements in its blocks."""
    yield node
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, _STATEMENT):
            yield from _own_nodes(child)


def _search(text, statement, bound):
    (pattern,) = ast.parse(text).body
    pattern = pattern.value if isinstance(pattern, ast.Expr) else pattern
    found = [(node, names) for node in _own_nodes(statement) if _matches(pattern, node, names := {})]
    if len(found) != 1:
        raise LookupError(f"`{text}` matches {len(found)} parts of the statement, instead of one")
    bound |= found[0][1]
    return found[0][0]


def _matches(pattern, node, names):
    if isinstance(pattern, ast.Name):
        return isinstance(node, ast.expr) and (
            pattern.id == "_" or ast.unparse(names.setdefault(pattern.id, node)) == ast.unparse(node)
        )
    if type(pattern) is not type(node):
        return False
    if isinstance(pattern, list):
        return len(pattern) == len(node) and all(
            _matches(*pair, names) for pair in zip(pattern, node, strict=True)
        )
    if not isinstance(pattern, ast.AST):
        return pattern == node
    for field, wanted in ast.iter_fields(pattern):
        found = getattr(node, field)
        if field in ("attr", "arg") and wanted and found:
            if names.setdefault(f".{wanted}", found) != found:
                return False
        elif field != "ctx" and not _matches(wanted, found, names):
            return False
    return True


class _Filler(ast.NodeTransformer):
    """Puts what the patterns have matched in place of their names."""

    def __init__(self, bound):
        self._bound = bound

    def visit(self, node):
        if isinstance(node, ast.Name):
            return self._bound.get(node.id, node)
        for field in ("attr", "arg"):
            if name := getattr(node, field, None):
                setattr(node, field, self._bound.get(f".{name}", name))
        return self.generic_visit(node)


class _Swapper(ast.NodeTransformer):
    def __init__(self, old, new):
        self._old, self._new = old, new

    def visit(self, node):
        return self._new if node is self._old else self.generic_visit(node)


def _compile(scopes):
    source = ast.unparse(scopes[-1])
    # `super()` compiles only inside a class.
    for one in reversed(scopes[:-1]):
        source = f"class {one.name}:\n{textwrap.indent(source, ' ')}"
    code = compile(source, f"mutated {scopes[-1].name}", "exec")
    for scope in scopes:
        code = next(one for one in code.co_consts if getattr(one, "co_name", "") == scope.name)
    return code


def _function(module, name):
    found = functools.reduce(inspect.getattr_static, name.split("."), import_module(module))
    # Properties, cached properties, and class methods.
    for field in ("fget", "func", "__func__"):
        found = getattr(found, field, found)
    return inspect.unwrap(found)
