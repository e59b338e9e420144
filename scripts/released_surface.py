"""Lists the public names of a release, so that a test can detect names that disappear.

`python scripts/released_surface.py VERSION` writes tests/data/released/VERSION/surface.json. Run it once for each
release, with the Python of a checkout of its commit after `make setup`: it lists the public names of the installed
packages, and of the files in their checkout. Each entry consists of a path and a fact. There are five sections:

- `python`: names in the `__all__` of a package or module, their attributes, and the parameters of callables;
- `commands`: commands of all programs, their flags, arguments, choices and environment variables, and the exit codes;
- `settings`: fields of custom resources, of the chart's values, of a node's configuration, and of the admin endpoint;
- `numbers`: numbers of the kinds of frames and messages, in the log and on the wire;
- `names`: names of refusals, of the operator's metrics, and of alerts.
"""

import enum
import importlib
import inspect
import json
import pkgutil
import re
import sys
import typing
from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Any, Final

import msgspec
import sequencer
import typer
import yaml
from sequencer.cli.app import make_app
from sequencer.cli.exits import ExitCode
from sequencer.cli.kubectl.plugin import make_app as make_plugin
from sequencer.node.config import NodeConfig
from sequencer_operator.__main__ import app as operator_app
from typer.models import ArgumentInfo

ROOT: Final = Path(sequencer.__file__).resolve().parents[3]
"""The checkout that the packages are installed from."""

REQUIRED: Final = " required"
"""Suffix of the fact of required parameters and fields."""

Surface = dict[str, dict[str, str]]

_MODULES: Final = (
    *("sequencer.counters", "sequencer.errors", "sequencer.types"),
    *("sequencer.gateway.testing", "sequencer.service.echo", "sequencer.testing.plugin"),
)
"""Public modules that are no package and have no `__all__`."""
_ENUMS: Final = ("Kind", "PeerKind", "RefusalCode", "QueryOutcome", "EndReason")
_ENUM = r"pub enum %s \{(.*?)\n\}"
_KEYWORD: Final = inspect.Parameter.KEYWORD_ONLY
_COLLECTING: Final[dict[Any, str]] = {
    inspect.Parameter.VAR_POSITIONAL: "*",
    inspect.Parameter.VAR_KEYWORD: "**",
}


def surface_path(release: str) -> Path:
    """Return the file with the public names of a release."""
    return Path(__file__).resolve().parents[1] / "tests/data/released" / release / "surface.json"


def surface() -> Surface:
    """Return all sections; see the module's description."""
    return {
        "python": dict(_python()),
        "commands": dict(_commands()),
        "settings": dict(_settings()),
        "numbers": dict(_numbers()),
        "names": dict.fromkeys(_names(), ""),
    }


# Python


def _python() -> Iterator[tuple[str, str]]:
    for module in _public_modules():
        for name in _public_names(module):
            yield from _python_name(f"{module.__name__}.{name}", getattr(module, name))


def _public_modules() -> Iterator[ModuleType]:
    """Yield the packages, the modules that have an `__all__`, and `_MODULES`."""
    yield sequencer
    for found in pkgutil.walk_packages(sequencer.__path__, "sequencer."):
        if "._" not in found.name:
            module = importlib.import_module(found.name)
            if found.ispkg or hasattr(module, "__all__") or found.name in _MODULES:
                yield module


def _public_names(module: ModuleType) -> list[str]:
    """Return the public names of a module; without `__all__`, those that the module defines itself."""
    if hasattr(module, "__all__"):
        return list(module.__all__)
    return [
        name
        for name, value in vars(module).items()
        if not name.startswith("_") and getattr(value, "__module__", None) == module.__name__
    ]


def _python_name(path: str, value: Any) -> Iterator[tuple[str, str]]:  # noqa: ANN401  # whatever is public
    if not inspect.isclass(value):
        yield path, _parameters(value) if callable(value) else "value"
        return
    bases = [base.__name__ for base in value.__mro__[1:] if base.__module__.startswith("sequencer")]
    yield path, f"class {_parameters(value)}"
    for base in bases:
        yield f"{path} is a {base}", ""
    if issubclass(value, enum.Enum):
        for member in value:
            yield f"{path}.{member.name}", str(member.value)
        return
    owners = [cls for cls in value.__mro__ if cls.__module__.startswith("sequencer")]
    for name in sorted({name for cls in owners for name in vars(cls) if not name.startswith("_")}):
        found = inspect.getattr_static(value, name)
        if isinstance(found, classmethod | staticmethod):
            found = getattr(value, name)
        yield f"{path}.{name}", _parameters(found) if inspect.isroutine(found) else "value"


def _parameters(value: Any) -> str:  # noqa: ANN401  # whatever can be called
    """Format parameters as `(first, second=, *, third=)`; `(...)` if Python does not know them."""
    try:
        parameters = inspect.signature(value).parameters.values()
    except (TypeError, ValueError):
        return "(...)"
    words: list[str] = []
    for parameter in parameters:
        if parameter.kind is _KEYWORD and not any(word.startswith("*") for word in words):
            words.append("*")
        optional = "" if parameter.default is inspect.Parameter.empty else "="
        words.append(f"{_COLLECTING.get(parameter.kind, '')}{parameter.name}{optional}")
    return f"({', '.join(words)})"


# Commands


def _commands() -> Iterator[tuple[str, str]]:
    yield from _group("sequencer", make_app())
    yield from _group("kubectl-sequencer", make_plugin())
    yield from _group("sequencer-operator", operator_app)
    for code in ExitCode:
        yield f"exit code {int(code)}", code.name.lower()


def _group(path: str, app: typer.Typer) -> Iterator[tuple[str, str]]:
    yield path, "command"
    for command in app.registered_commands:
        if command.callback is not None:
            name = command.name or command.callback.__name__.replace("_", "-")
            yield from _command(f"{path} {name}", command.callback)
    for group in app.registered_groups:
        if group.typer_instance is not None:
            yield from _group(f"{path} {group.name}", group.typer_instance)


def _command(path: str, callback: Callable[..., Any]) -> Iterator[tuple[str, str]]:
    yield path, "command"
    hints = typing.get_type_hints(callback, include_extras=True)
    position = 0
    for name, parameter in inspect.signature(callback).parameters.items():
        annotation, info = typing.get_args(hints[name])[:2]
        words = list(_type_words(annotation))
        fact = "|".join(sorted(words))
        if parameter.default is inspect.Parameter.empty:
            fact += REQUIRED
        if isinstance(info, ArgumentInfo):
            position += 1
            flags = [f"<{position}>"]
        else:
            # Inside `Annotated`, `typer.Option` keeps its first flag in `default`.
            named = [word for word in (info.default, *(info.param_decls or ())) if isinstance(word, str)]
            flags = "/".join(named or [f"--{name.replace('_', '-')}"]).split("/")
        for flag in flags:
            yield f"{path} {flag}", fact
            for choice in () if info.parser else _choices(annotation):
                yield f"{path} {flag} {choice}", "choice"
            if info.envvar:
                yield f"{path} {flag} ${info.envvar}", "environment"


def _type_words(annotation: Any) -> Iterator[str]:  # noqa: ANN401  # any type
    """Yield the names of the value types of an option, and `many` if it may be repeated."""
    if typing.get_origin(annotation) is list:
        yield "many"
    inner = [word for option in typing.get_args(annotation) for word in _type_words(option)]
    if inner:
        yield from inner
    elif annotation is not type(None):
        yield "choice" if issubclass(annotation, enum.Enum) else annotation.__name__


def _choices(annotation: Any) -> Iterator[str]:  # noqa: ANN401  # any type
    if inspect.isclass(annotation) and issubclass(annotation, enum.Enum):
        yield from (str(member.value) for member in annotation)
    for option in typing.get_args(annotation):
        yield from _choices(option)


# Settings


def _settings() -> Iterator[tuple[str, str]]:
    for path in sorted((ROOT / "crds").glob("*.yaml")):
        definition = yaml.safe_load(path.read_text(encoding="utf-8"))["spec"]
        names = definition["names"]
        for name in (names["kind"], names["plural"], *names.get("shortNames", ())):
            yield f"{definition['group']} {name}", "resource"
        for version in definition["versions"]:
            begin = f"{names['kind']} {version['name']}"
            yield from _schema(begin, version["schema"]["openAPIV3Schema"])
    chart = json.loads((ROOT / "charts/sequencer/values.schema.json").read_text(encoding="utf-8"))
    yield from _schema("chart", chart)
    yield from _configuration()
    document = json.loads((ROOT / "docs/reference/admin-openapi.json").read_text(encoding="utf-8"))
    for path, item in document["paths"].items():
        for method, operation in item.items():
            yield f"{method} {path}", "route"
            for parameter in operation.get("parameters", ()):
                yield f"{method} {path} {parameter['name']}", str(parameter["in"])
    for name, schema in document["components"]["schemas"].items():
        yield from _schema(f"admin {name}", schema)


def _configuration() -> Iterator[tuple[str, str]]:
    _, definitions = msgspec.json.schema_components([NodeConfig])
    for name, schema in definitions.items():
        yield from _schema(f"configuration {name}", schema)


def _schema(path: str, schema: dict[str, Any], ending: str = "") -> Iterator[tuple[str, str]]:
    """Yield the fields of a JSON Schema with their types."""
    yield path, "|".join(sorted(_types(schema))) + ending
    for value in schema.get("enum", ()):
        yield f"{path} = {value}", "choice"
    required = schema.get("required", ())
    for name, field in schema.get("properties", {}).items():
        yield from _schema(f"{path}.{name}", field, REQUIRED if name in required else "")
    if isinstance(schema.get("additionalProperties"), dict):
        yield from _schema(f"{path}.*", schema["additionalProperties"])
    if isinstance(schema.get("items"), dict):
        yield from _schema(f"{path}[]", schema["items"])
    for option in (*schema.get("anyOf", ()), *schema.get("oneOf", ())):
        if "properties" in option or "items" in option:
            yield from _schema(path, option, ending)


def _types(schema: dict[str, Any]) -> set[str]:
    if "$ref" in schema:
        return {schema["$ref"].rpartition("/")[2]}
    if schema.get("x-kubernetes-int-or-string"):
        return {"integer", "string"}
    found = schema.get("type", [])
    types = {found} if isinstance(found, str) else set(found)
    for option in (*schema.get("anyOf", ()), *schema.get("oneOf", ())):
        types |= _types(option)
    return types


# Numbers and names in Rust


def _rust() -> str:
    # The FIX crate has an enum of the same name as one of the client protocol.
    files = (one for one in (ROOT / "node/crates").glob("*/src/**/*.rs") if "sequencer-fix" not in one.parts)
    return "\n".join(file.read_text(encoding="utf-8") for file in sorted(files))


def _variants(source: str, name: str) -> Iterator[str]:
    """Yield the lines of an enum's variants, without comments, attributes and fields."""
    found = re.search(_ENUM % name, source, re.DOTALL)
    if found is None:
        raise LookupError(f"There is no `pub enum {name}` in node/crates.")
    for line in found[1].splitlines():
        if re.match(r"    [A-Z]\w*", line):
            yield line.strip()


def _numbers() -> Iterator[tuple[str, str]]:
    source = _rust()
    # Kinds of frames are a list of their own: number, variant, name.
    for number, variant in re.findall(r'^    (\d+) (\w+) "\w+"', source, re.MULTILINE):
        yield f"FrameKind.{variant}", number
    for name in _ENUMS:
        for line in _variants(source, name):
            variant, _, number = line.rstrip(",").partition(" = ")
            yield f"{name}.{variant}", number


def _names() -> Iterator[str]:
    for line in _variants(_rust(), "Refusal"):
        variant = re.split(r"\W", line)[0]
        yield "refusal " + re.sub(r"(?<!^)(?=[A-Z])", "_", variant).lower()
    for file in sorted((ROOT / "operator/sequencer_operator").rglob("*.py")):
        for name in re.findall(r'"(sequencer_operator_\w+)"', file.read_text(encoding="utf-8")):
            yield f"metric {name}"
    alerts = (ROOT / "charts/sequencer/files/monitoring/alerts.yaml").read_text(encoding="utf-8")
    for name in re.findall(r"- alert: (\w+)", alerts):
        yield f"alert {name}"


if __name__ == "__main__":
    (version,) = sys.argv[1:]
    written = surface_path(version)
    written.parent.mkdir(parents=True, exist_ok=True)
    written.write_text(json.dumps(surface(), indent=1, sort_keys=True) + "\n", encoding="utf-8")
    sys.stdout.write(f"{written}\n")
