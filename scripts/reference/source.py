"""Reads definitions from the source, because only the source has the docstrings of constants and fields."""

import ast
import inspect
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import NamedTuple


class Definition(NamedTuple):
    """A class, function, constant or field, with its docstring and the module that contains it."""

    name: str
    node: ast.stmt
    text: str
    module: str


def definitions(body: list[ast.stmt], module: str) -> Iterator[Definition]:
    """Yield the definitions in the body of a module or class. An overloaded function appears once for each form."""
    for node, after in zip(body, [*body[1:], None], strict=False):
        match node:
            case ast.ClassDef() | ast.FunctionDef() | ast.AsyncFunctionDef():
                yield Definition(node.name, node, ast.get_docstring(node) or "", module)
            case (
                ast.Assign(targets=[ast.Name(id=name)])
                | ast.AnnAssign(target=ast.Name(id=name))
                | ast.TypeAlias(name=ast.Name(id=name))
            ):
                value = after.value if isinstance(after, ast.Expr) else None
                text = value.value if isinstance(value, ast.Constant) else ""
                text = inspect.cleandoc(text) if isinstance(text, str) else ""
                yield Definition(name, node, _description(node) or text, module)


def find(module: str, name: str) -> list[Definition]:
    """Follow the imports from a module to the definitions of a name; none if another project defines it."""
    if module.partition(".")[0] != "sequencer":
        return []
    tree = _parse(module)
    if found := [one for one in definitions(tree.body, module) if one.name == name]:
        return found
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom):
            for alias in node.names:
                if (alias.asname or alias.name) == name:
                    return find(node.module or "", alias.name)
    return []


def members(owner: Definition) -> list[Definition]:
    """Return the definitions in a class."""
    return list(definitions(owner.node.body, owner.module)) if isinstance(owner.node, ast.ClassDef) else []


def _description(node: ast.stmt) -> str:
    """Return the description of a field of the type `Annotated[T, Meta(description=...)]`."""
    for inner in ast.walk(node):
        match inner:
            case ast.keyword(arg="description", value=ast.Constant(value=str(text))):
                return text
    return ""


@cache
def _parse(module: str) -> ast.Module:
    path = Path(inspect.getfile(import_module(module)))
    if path.suffix != ".py":
        path = path.with_name(f"{module.rpartition('.')[2]}.pyi")
    return ast.parse(path.read_text(encoding="utf-8"))
