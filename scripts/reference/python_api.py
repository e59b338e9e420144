"""The Python API: one page for each module that has public names in `__all__`."""

import ast
import copy
import inspect
import pkgutil
import re
import textwrap
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from types import ModuleType

import sequencer

from reference.markdown import anchor, code, page, prose, table
from reference.source import Definition, find, members

_SOURCE = "the docstrings of the package"
_INTRODUCTION = """\
The public names of a package are those in its `__all__`, and these pages list all of them. Import them from the
package, as in `from sequencer.admin import Admin`. [Compatibility](../internals/compatibility.md) says what later
releases keep. [Errors and refusals](errors.md) explains what to do about each exception. An application needs only the
first group."""
_GROUPS = {
    "Write an application": "sequencer state_machine client reader connectors gateway fix testing",
    "Operate a cluster": "admin monitoring replay analysis capacity local kubernetes cli",
    "Run its processes": "node service reading archiving environment",
    "Decide on versions and performance": "canary verdict performance",
    "Store backups": "backup object_store",
}
_SECTION = re.compile(
    r"^(Args|Attributes|Raises|Returns|Yields|Examples?):\n((?:(?:    .*)?(?:\n|$))+)", re.MULTILINE
)
_SHOWN_DECORATORS = {
    "classmethod",
    "staticmethod",
    "property",
    "cached_property",
    "contextmanager",
    "asynccontextmanager",
}
_PROTOCOLS = {
    "__enter__": "with",
    "__aenter__": "async with",
    "__iter__": "for",
    "__aiter__": "async for",
    "__await__": "await",
    "__len__": "len",
}
_WIDTH = 100


@cache
def public_modules() -> list[ModuleType]:
    """Return the packages and modules that have public names."""
    names = [
        one.name for one in pkgutil.walk_packages(sequencer.__path__, "sequencer.") if "._" not in one.name
    ]
    modules = [sequencer, *map(import_module, names)]
    return [module for module in modules if getattr(module, "__all__", None)]


def public_members(owner: Definition) -> list[Definition]:
    """Return the public fields and methods of a class, with those that it inherits from classes without a page."""
    found = [one for one in members(owner) if not one.name.startswith("_") or one.name in _PROTOCOLS]
    for base in getattr(owner.node, "bases", ()):
        name = ast.unparse(base).partition("[")[0]
        for parent in find(owner.module, name):
            if not any(name in module.__all__ for module in public_modules()):
                own = {one.name for one in found}
                found += [one for one in public_members(parent) if one.name not in own]
    return found


def pages() -> dict[str, str]:
    """Render the list of packages, and the page of each."""
    found = {f"python/{module.__name__}.md": module for module in public_modules()}
    titles = {package: title for title, packages in _GROUPS.items() for package in packages.split()}
    rows: dict[str, list[tuple[str, str]]] = {title: [] for title in _GROUPS}
    for path, module in found.items():
        title = titles[module.__name__.removeprefix("sequencer.").partition(".")[0]]
        rows[title].append((f"[`{module.__name__}`]({path})", _summary(module.__doc__ or "")))
    groups = (f"## {title}\n\n{table(('package', 'purpose'), one)}" for title, one in rows.items())
    index = page("Python API", _SOURCE, _INTRODUCTION, *groups)
    return {"python-api.md": index} | {path: _module_page(module) for path, module in found.items()}


def _module_page(module: ModuleType) -> str:
    names = {name: find(module.__name__, name) for name in module.__all__}
    homes = {name: _home_page(module, name) for name in names}
    rows = [
        (f"[`{name}`]({homes[name]}{anchor(name)})", _summary(_text(forms))) for name, forms in names.items()
    ]
    parts = [_docstring(inspect.getdoc(module) or ""), table(("name", "summary"), rows)]
    for name, forms in names.items():
        if not homes[name]:
            parts += [f"## `{name}`", _signatures(forms), _docstring(_text(forms)), *_class_parts(forms[0])]
    return page(f"`{module.__name__}`", _SOURCE, *parts)


def _home_page(module: ModuleType, name: str) -> str:
    """Return the page of the subpackage from which the root takes a name; empty if the module's own page has it."""
    package = ".".join(find(module.__name__, name)[0].module.split(".")[:2])
    is_elsewhere = module is sequencer and hasattr(import_module(package), "__path__")
    return f"{package}.md" if is_elsewhere else ""


def _class_parts(owner: Definition) -> Iterator[str]:
    """Yield the parts of a class below its docstring: constructor, fields, protocols and methods."""
    yield _docstring(_text([one for one in members(owner) if one.name == "__init__"]))
    fields, methods = [], dict[str, list[Definition]]()
    for one in public_members(owner):
        if not isinstance(one.node, ast.FunctionDef | ast.AsyncFunctionDef):
            fields.append(one)
        elif not any(ast.unparse(decorator).endswith(".setter") for decorator in one.node.decorator_list):
            methods.setdefault(one.name, []).append(one)
    yield "\n".join(f"- `{one.name}`{_item(one.text)}" for one in fields if one.text)
    if protocols := [word for name, word in _PROTOCOLS.items() if methods.pop(name, None)]:
        yield f"Supports {code(*protocols)}."
    for name, forms in methods.items():
        yield from (f"### `{owner.name}.{name}`", _signatures(forms), _docstring(_text(forms)))


def _signatures(forms: list[Definition]) -> str:
    """Return the code block of a name. An overloaded function shows its overloads instead of its implementation."""
    overloads = [
        one for one in forms if "overload" in map(ast.unparse, getattr(one.node, "decorator_list", ()))
    ]
    lines = [line for one in overloads or forms for line in _signature(one)]
    return "\n".join(["```python", *lines, "```"])


def _signature(one: Definition) -> Iterator[str]:
    node = one.node
    if isinstance(node, ast.ClassDef):
        bases = [base for base in map(ast.unparse, node.bases) if not base.startswith("_")]
        settings = [*bases, *map(ast.unparse, node.keywords)]
        yield from (
            f"@{text}" for text in map(ast.unparse, node.decorator_list) if text.startswith("dataclass")
        )
        yield f"class {node.name}{_type_parameters(node)}" + (f"({', '.join(settings)})" if settings else "")
        fields = [
            inner for inner in public_members(one) if isinstance(inner.node, ast.Assign | ast.AnnAssign)
        ]
        for inner in [*fields, *(inner for inner in members(one) if inner.name == "__init__")]:
            yield from (f"    {line}" for line in _signature(inner))
    elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        yield from (f"@{text}" for text in map(ast.unparse, node.decorator_list) if text in _SHOWN_DECORATORS)
        arguments = copy.deepcopy(node.args)
        for argument in ast.walk(arguments):
            if isinstance(argument, ast.arg) and argument.annotation:
                argument.annotation = ast.Name(_type(argument.annotation))
        arguments.args = [argument for argument in arguments.args if argument.arg not in {"self", "cls"}]
        # Commas inside of brackets belong to a type or a default.
        listed = re.split(r", (?=\*|/|\w+: )", ast.unparse(arguments))
        listed = [re.sub(r"^(\w+: [^=]*)=", r"\1 = ", text) for text in listed]
        start = f"{'async ' * isinstance(node, ast.AsyncFunctionDef)}def {node.name}{_type_parameters(node)}("
        end = ")" if node.returns is None or node.name == "__init__" else f") -> {_type(node.returns)}"
        line = start + ", ".join(listed) + end
        yield from [line] if len(line) <= _WIDTH else [start, *(f"    {text}," for text in listed), end]
    elif isinstance(node, ast.AnnAssign):
        yield f"{one.name}: {_type(node.annotation)}" + (
            f" = {ast.unparse(node.value)}" if node.value else ""
        )
    else:
        yield ast.unparse(node)


def _type_parameters(node: ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    return f"[{', '.join(map(ast.unparse, node.type_params))}]" if node.type_params else ""


def _type(annotation: ast.expr) -> str:
    """Return an annotation, without the metadata of `Annotated` and the quotes of a forward reference."""
    match annotation:
        case ast.Subscript(value=ast.Name(id="Annotated"), slice=ast.Tuple(elts=[annotation, *_])):
            return _type(annotation)
    return str(annotation.value) if isinstance(annotation, ast.Constant) else ast.unparse(annotation)


def _docstring(text: str) -> str:
    """Convert a docstring in Google's form to Markdown."""

    def section(found: re.Match[str]) -> str:
        title, body = found[1], textwrap.dedent(found[2]).strip()
        if title.startswith("Example"):
            return f"{title}:\n\n```python\n{body}\n```\n\n"
        if title in {"Returns", "Yields"} or not re.match(r"[\w*., ]+:", body):
            return f"**{title}:** {body}\n\n"
        entries = [" ".join(entry.split()) for entry in re.split(r"\n+(?=\S)", body)]
        items = "\n".join("- " + re.sub(r"^([\w*., ]+):", r"`\1`:", entry) for entry in entries)
        return f"**{'Arguments' if title == 'Args' else title}:**\n\n{items}\n\n"

    text = re.sub(r"\bdocs/([\w/-]+\.md)", r"[docs/\1](../../\1)", text)
    return prose(_SECTION.sub(section, text)).strip()


def _item(text: str) -> str:
    return ": " + " ".join(text.split())


def _text(forms: list[Definition]) -> str:
    return next((one.text for one in reversed(forms) if one.text), "")


def _summary(text: str) -> str:
    return text.partition("\n\n")[0]
