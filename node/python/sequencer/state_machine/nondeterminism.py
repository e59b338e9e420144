"""Finds nondeterministic operations in source code, above all those that the guard cannot detect.

The rules look at the names in one module: an import gives a name its meaning, and an assignment or annotation shows
what is a set. They know no other types. So they help to find mistakes, but prove nothing; a replay is the proof.
"""

import ast
from collections.abc import Iterator
from dataclasses import dataclass, field

LEAKS: dict[str, str] = {
    "time": "use `ctx.time_ns`",
    "random": "use `ctx.random`",
    "secrets": "use `ctx.random`; secrets do not belong in the log",
    "uuid.uuid1": "use `ctx.new_id()`",
    "uuid.uuid4": "use `ctx.new_id()`",
    "uuid.uuid6": "use `ctx.new_id()`",
    "uuid.uuid7": "use `ctx.new_id()`",
    "datetime.datetime.now": "use `ctx.time_ns`",
    "datetime.datetime.utcnow": "use `ctx.time_ns`",
    "datetime.datetime.today": "use `ctx.time_ns`",
    "datetime.date.today": "use `ctx.time_ns`",
    "os.environ": "pass it in a message",
    "os.getenv": "pass it in a message",
    "os.urandom": "use `ctx.random`",
    "os.getpid": "use `ctx.new_id()`",
    "os.getcwd": "pass it in a message",
    "os.cpu_count": "pass it in a message",
    "os.process_cpu_count": "pass it in a message",
    "os.uname": "pass it in a message",
    "platform": "pass it in a message",
    "tempfile": "keep it in the state",
    "threading": "do all work in the handler itself",
    "multiprocessing": "do all work in the handler itself",
    "concurrent.futures": "do all work in the handler itself",
    "asyncio": "do all work in the handler itself",
    "socket": "let a gateway send external data as messages",
    "requests": "let a gateway send external data as messages",
    "httpx": "let a gateway send external data as messages",
    "urllib.request": "let a gateway send external data as messages",
    "subprocess": "let a gateway send external data as messages",
    "locale": "format numbers and text without the locale",
}
"""Forbidden operations by dotted name, each with its replacement. The name of a module stands for everything in it."""

_MODULES = frozenset(
    (
        "time",
        "random",
        "secrets",
        "threading",
        "multiprocessing",
        "concurrent.futures",
        "asyncio",
        "socket",
        "requests",
        "httpx",
        "urllib.request",
        "subprocess",
        "locale",
        "platform",
        "tempfile",
    )
)
_OF_ARGUMENTS = {"time.gmtime": 1, "time.asctime": 1, "time.strftime": 2, "time.struct_time": 1}
"""Functions that depend only on their arguments, if they have at least this many."""

_CALLS = {
    "id": "addresses differ between replicas; use ids from `ctx.new_id()`",
    "hash": "hashes of text differ between processes; use `hashlib`",
    "open": "files differ between replicas; pass their contents in messages",
    "input": "a replica has no terminal; pass the value in a message",
    "globals": "snapshots do not contain global variables; use attributes of the state machine",
    "breakpoint": "it would block the replica; use it in tests only",
}
_ZONE = (
    "uses the local time zone, which differs between replicas; specify one, as in "
    "`datetime.fromtimestamp(ctx.time_ns / 1e9, UTC)`"
)
_MAKE_NAIVE = {
    "datetime.datetime": 8,
    "datetime.datetime.strptime": 9,
    "datetime.datetime.utcfromtimestamp": 9,
}
"""Calls that create a `datetime` without a time zone, if they have fewer arguments than this and no `tzinfo`."""
_DEFAULTS = "collections.defaultdict"
_CHANGING = frozenset(
    (
        *(
            "add",
            "append",
            "appendleft",
            "clear",
            "discard",
            "extend",
            "extendleft",
            "insert",
            "move_to_end",
            "pop",
        ),
        *("popitem", "popleft", "remove", "reverse", "rotate", "setdefault", "sort", "update"),
    )
)
"""Methods that modify their object."""
_ORDERED_BY = {"sorted", "min", "max", "sum", "len", "any", "all", "set", "frozenset", "bool"}
"""Functions whose result does not depend on the order of the items."""
_IN_ORDER = {"list", "tuple", "enumerate", "iter", "next", "zip", "map", "filter", "reversed"}
_SET_METHODS = {"union", "intersection", "difference", "symmetric_difference", "copy"}


@dataclass(frozen=True, kw_only=True, order=True)
class Leak:
    """One nondeterministic operation."""

    line: int
    column: int
    name: str
    why: str


@dataclass(kw_only=True)
class _Names:
    """Meaning of the names in a module."""

    imported: dict[str, str] = field(default_factory=dict)
    sets: set[str] = field(default_factory=set)
    """Names, and attributes of `self`, that hold sets."""
    set_types: set[str] = field(
        default_factory=lambda: {"set", "frozenset", "Set", "AbstractSet", "FrozenSet"}
    )
    timers: set[str] = field(default_factory=set)
    defaults: set[str] = field(default_factory=set)
    """Attributes of `self` that hold a `defaultdict`."""
    harmless: set[int] = field(default_factory=set)
    """Functions whose arguments make them harmless, by identity of the node."""


def find_leaks(source: str, *, first_line: int = 1) -> list[Leak]:
    """Find the nondeterministic operations in the source of a module.

    Raises:
        SyntaxError: The source is not valid Python.
    """
    tree = ast.parse(source)
    names = _Names()
    for node in ast.walk(tree):
        _learn(node, names)
    found = {leak for node in ast.walk(tree) for leak in _judge(node, names)}
    moved = (
        Leak(line=leak.line + first_line - 1, column=leak.column, name=leak.name, why=leak.why)
        for leak in found
    )
    return sorted(moved)


def _learn(node: ast.AST, names: _Names) -> None:
    match node:
        case ast.Import(names=aliases):
            for alias in aliases:
                names.imported[alias.asname or alias.name.partition(".")[0]] = (
                    alias.name if alias.asname else alias.name.partition(".")[0]
                )
        case ast.ImportFrom(module=str(module), names=aliases):
            for alias in aliases:
                names.imported[alias.asname or alias.name] = f"{module}.{alias.name}"
        case ast.TypeAlias(name=ast.Name(id=name), value=value) if _is_set_type(value, names):
            names.set_types.add(name)
        case ast.AnnAssign(target=target, annotation=annotation) if _is_set_type(annotation, names):
            names.sets.add(_key(target))
        case ast.arg(arg=name, annotation=ast.expr() as annotation) if _is_set_type(annotation, names):
            names.sets.add(name)
        case ast.Assign(targets=targets, value=value) if _is_set(value, names):
            names.sets.update(_key(target) for target in targets)
        case ast.Assign(targets=targets, value=ast.Call(func=made)) if _dotted(made, names) == _DEFAULTS:
            names.defaults.update(_key(target) for target in targets)
        case ast.Call(func=ast.Name(id="on_timer"), args=[ast.Constant(value=str(timer)), *_]):
            names.timers.add(timer)
        case ast.Call(func=function, args=arguments):
            if len(arguments) >= _OF_ARGUMENTS.get(_dotted(function, names), len(arguments) + 1):
                names.harmless.add(id(function))
        case _:
            pass


def _key(target: ast.expr) -> str:
    """Return the name of a variable, or of an attribute of `self`; empty for anything else."""
    match target:
        case ast.Name(id=name):
            return name
        case ast.Attribute(value=ast.Name(id="self"), attr=name):
            return name
        case _:
            return ""


def _is_set_type(annotation: ast.expr, names: _Names) -> bool:
    match annotation:
        case ast.Name(id=name):
            return name in names.set_types
        case ast.Subscript(value=value):
            return _is_set_type(value, names)
        case _:
            return False


def _is_set(value: ast.expr, names: _Names) -> bool:
    match value:
        case ast.Set() | ast.SetComp() | ast.Call(func=ast.Name(id="set" | "frozenset")):
            return True
        case ast.Name() | ast.Attribute(value=ast.Name(id="self")):
            return _key(value) in names.sets
        case ast.Call(func=ast.Attribute(value=inner, attr=method)):
            return method in _SET_METHODS and _is_set(inner, names)
        case ast.BinOp(left=left, op=ast.BitOr() | ast.BitAnd() | ast.Sub() | ast.BitXor(), right=right):
            return _is_set(left, names) or _is_set(right, names)
        case _:
            return False


def _judge(node: ast.AST, names: _Names) -> Iterator[Leak]:
    order = "the order of a set differs between replicas; iterate over `sorted(...)`, or use a dict"
    match node:
        case ast.For(iter=walked) if _is_set(walked, names):
            yield _leak(walked, "set order", order)
        case ast.ListComp(generators=generators) | ast.DictComp(generators=generators):
            for generator in generators:
                if _is_set(generator.iter, names):
                    yield _leak(generator.iter, "set order", order)
        case ast.Starred(value=walked) if _is_set(walked, names):
            yield _leak(walked, "set order", order)
        case ast.Call(func=ast.Attribute(value=owner, attr="pop"), args=[]) if _is_set(owner, names):
            yield _leak(
                node,
                "set.pop",
                "the removed item differs between replicas; select it with `min(...)`, and discard it",
            )
        case ast.Call(func=ast.Attribute(attr="join"), args=[walked]) if _is_set(walked, names):
            yield _leak(walked, "set order", order)
        case ast.Call(func=ast.Name(id=name), args=arguments):
            yield from _judge_call(node, name, arguments, names)
        case ast.Call(func=ast.Attribute(attr="schedule"), args=[ast.Constant(value=str(timer)), *_]):
            if timer not in names.timers:
                yield _leak(node, f"timer {timer!r}", f"no method is marked `@on_timer({timer!r})`")
        case ast.Global(names=[name, *_]):
            yield _leak(
                node,
                f"global {name}",
                "snapshots do not contain global variables; use attributes of the state machine",
            )
        case ast.FormattedValue(format_spec=ast.JoinedStr(values=[*_, ast.Constant(value=str(spec))])):
            if spec.endswith("n"):
                yield _leak(node, "locale", "`n` depends on the locale of the host; use `,` or no format")
        case ast.FunctionDef(decorator_list=marks) if any(map(_is_looking, marks)):
            yield from _judge_looking(node, names)
        case _:
            pass
    if isinstance(node, ast.Call):
        yield from _judge_zone(node, names)
    if isinstance(node, ast.Attribute | ast.Name) and isinstance(node.ctx, ast.Load):
        yield from _judge_name(node, names)


def _judge_zone(node: ast.Call, names: _Names) -> Iterator[Leak]:
    """Find calls that use the local time zone."""
    dotted, count = _dotted(node.func, names), len(node.args) + len(node.keywords)
    if dotted == "datetime.date.fromtimestamp" or (
        dotted == "datetime.datetime.fromtimestamp" and count == 1
    ):
        yield _leak(node, dotted, _ZONE)
    match node.func:
        case ast.Attribute(attr="astimezone") if count == 0:
            yield _leak(node, "astimezone", _ZONE)
        case ast.Attribute(attr="timestamp", value=ast.Call(func=made, args=arguments, keywords=named)):
            has_zone = any(it.arg == "tzinfo" for it in named)
            if not has_zone and len(arguments) < _MAKE_NAIVE.get(_dotted(made, names), 0):
                yield _leak(node, "timestamp", f"without a time zone, it {_ZONE}")
        case _:
            pass


def _is_looking(mark: ast.expr) -> bool:
    return (
        isinstance(mark, ast.Call)
        and isinstance(mark.func, ast.Name)
        and mark.func.id in ("answers", "validates")
    )


def _judge_looking(method: ast.FunctionDef, names: _Names) -> Iterator[Leak]:
    """Find changes of the state in a method that must only read it."""
    why = f"`{method.name}` must only read the state: an unsequenced query would change a single replica"
    for node in ast.walk(method):
        match node:
            case ast.Attribute(ctx=ast.Store() | ast.Del()) | ast.Subscript(ctx=ast.Store() | ast.Del()):
                target: ast.expr = node
            case ast.Call(func=ast.Attribute(value=target, attr=name)) if name in _CHANGING:
                pass
            case ast.Subscript(value=ast.Attribute(value=ast.Name(id="self"), attr=name)) if (
                name in names.defaults
            ):
                yield _leak(
                    node, "changed state", f"`{name}[...]` of a defaultdict adds the key; use `{name}.get`"
                )
                continue
            case _:
                continue
        if _is_of_self(target):
            yield _leak(node, "changed state", why)


def _is_of_self(target: ast.expr) -> bool:
    """Return whether the target is an attribute of `self`, or a part of one."""
    while isinstance(target, ast.Attribute | ast.Subscript):
        if isinstance(target, ast.Attribute) and isinstance(target.value, ast.Name):
            return target.value.id == "self"
        target = target.value
    return False


def _judge_call(node: ast.Call, name: str, arguments: list[ast.expr], names: _Names) -> Iterator[Leak]:
    if name in _CALLS and name not in names.imported:
        yield _leak(node, name, _CALLS[name])
    for argument in arguments:
        if name in _IN_ORDER and _is_set(argument, names):
            yield _leak(
                argument,
                "set order",
                f"{name}() uses the order of a set, which differs between replicas; sort the set first",
            )
        if name not in _ORDERED_BY and isinstance(argument, ast.GeneratorExp):
            for generator in argument.generators:
                if _is_set(generator.iter, names):
                    yield _leak(
                        generator.iter,
                        "set order",
                        f"{name}() iterates over a set, whose order differs between replicas; sort the set first",
                    )


def _judge_name(node: ast.Attribute | ast.Name, names: _Names) -> Iterator[Leak]:
    dotted = _dotted(node, names)
    if id(node) not in names.harmless and (instead := instead_of(dotted)):
        yield _leak(node, dotted, f"differs between replicas; {instead}")


def instead_of(dotted: str) -> str:
    """Return what to use instead of a nondeterministic operation; empty for any other name."""
    for leak, instead in LEAKS.items():
        # A module is used if anything in it is used.
        if dotted.startswith(f"{leak}.") if leak in _MODULES else dotted == leak:
            return instead
    return ""


def _dotted(node: ast.expr, names: _Names) -> str:
    match node:
        case ast.Name(id=name):
            return names.imported.get(name, "")
        case ast.Attribute(value=value, attr=attribute):
            owner = _dotted(value, names)
            return f"{owner}.{attribute}" if owner else ""
        case _:
            return ""


def _leak(node: ast.AST, name: str, why: str) -> Leak:
    line, column = getattr(node, "lineno", 0), getattr(node, "col_offset", 0)
    return Leak(line=line, column=column + 1, name=name, why=why)
