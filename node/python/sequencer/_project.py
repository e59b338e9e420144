"""Reads the list of a project: the tables below `tool.sequencer` in its pyproject.toml.

`sequencer dev`, `manifests`, `replay`, `lint` and `MemoryLog.from_project` all use this list. Reading it imports none
of the project's code. A misspelt table or field would drop a service or a setting unnoticed, so it is refused.
"""

import os
import re
import sys
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated, Any, Final, Literal

import msgspec

from sequencer._problems import Problem, Step
from sequencer._resource_schemas import schemas
from sequencer._system import _paths
from sequencer._text._text_files import parse_toml, read_text_file
from sequencer.errors import ConfigError

PROJECT_FILE: Final = Path("pyproject.toml")
_SPEC_FIELDS: Final = frozenset(schemas()["StateMachineService"]["properties"]["spec"]["properties"])
_OF_MACHINES: Final = {"agree", "badInput", "clientSchemas", "entrypoints", "start"}
_FIELDS: Final[Mapping[str, Collection[str]]] = {
    "services": _SPEC_FIELDS - {"config", "network"} | {"rate"},
    "gateways": _SPEC_FIELDS - _OF_MACHINES | {"entrypoint"},
    "readers": _SPEC_FIELDS - _OF_MACHINES - {"network"} | {"entrypoint", "needs"},
    "programs": {"command", "env", "needs", "port"},
}
HTTP_POD_FIELDS: Final = frozenset(
    {
        "args",
        "env",
        "envFrom",
        "imagePullPolicy",
        "imagePullSecrets",
        "mounts",
        "network",
        "paused",
        "placement",
    }
    | {"pod", "publish", "replicas", "resources", "restart", "terminationGraceSeconds"}
)
"""Fields of an HTTP gateway that only `sequencer manifests` uses. The gateway checks the others."""
_NAME: Final = re.compile(r"[a-z]([-a-z0-9]{0,38}[a-z0-9])?")
_ENTRYPOINT: Final = re.compile(r"[A-Za-z_][\w.]*:[A-Za-z_]\w*", re.ASCII)
_NO_SERVICE: Final = (
    f"{PROJECT_FILE} names no service. Add a table [tool.sequencer.services.NAME] with the line "
    'entrypoints = ["module:Class"].'
)
_REQUIRED: Final[Any] = object()
_Words = Annotated[list[str], msgspec.Meta(min_length=1)]


@dataclass(frozen=True, kw_only=True)
class Entry:
    """One table of the list.

    Attributes:
        path: Name of the table, such as `tool.sequencer.services.accounts`.
        table: Its fields as they are written, with those that only Kubernetes reads.
    """

    name: str
    path: str = ""
    table: Mapping[str, Any] = field(default_factory=dict, compare=False)

    def error(self, text: str) -> ConfigError:
        """Return an error about this table."""
        return ConfigError(f"[{self.path}] in {PROJECT_FILE}: {text}", path=self.path)

    def read[T](self, key: str, kind: Any, default: T = _REQUIRED) -> T:  # noqa: ANN401  # any annotation
        """Return a field of the table.

        Raises:
            ConfigError: The field has another type, or is missing and has no default.
        """
        if key not in self.table:
            if default is _REQUIRED:
                raise self.error(f"the field {key} is missing.")
            return default
        try:
            value: T = msgspec.convert(self.table[key], kind)
        except msgspec.ValidationError as error:
            choices = getattr(kind, "__args__", ()) if getattr(kind, "__origin__", None) is Literal else ()
            advice = f" Write {' or '.join(map(repr, choices))}." if choices else ""
            raise self.error(f"the field {key} is invalid: {error}.{advice}") from error
        return value


@dataclass(frozen=True, kw_only=True)
class ServiceEntry(Entry):
    """A service. Without `client_schemas`, clients may send what it handles and no service emits."""

    entrypoints: tuple[str, ...]
    version: int = 1
    start: str = "registration"
    bad_input: str = "skip"
    client_schemas: tuple[int, ...] | None = None


@dataclass(frozen=True, kw_only=True)
class EdgeEntry(Entry):
    """A group of gateways, or a reader.

    Attributes:
        config: Its settings, or the path of their TOML file in the project.
        needs: Environment variables without which `sequencer dev` leaves it out.
    """

    entrypoint: str
    config: dict[str, Any] | str | None = None
    needs: tuple[str, ...] = ()

    @property
    def config_source(self) -> Path | dict[str, Any] | None:
        """`config` for the loader of a process that runs in the directory of the project."""
        return Path(self.config) if isinstance(self.config, str) else self.config

    def read_config(self, directory: Path = Path()) -> dict[str, Any]:
        """Return its settings, given the directory of the project.

        Raises:
            ConfigError: Their file cannot be read.
        """
        if not isinstance(self.config, str):
            return self.config or {}
        try:
            return parse_toml(read_text_file(directory / self.config))
        except (OSError, ValueError) as error:
            raise self.error(f"{self.config} cannot be read: {getattr(error, 'strerror', error)}.") from error


@dataclass(frozen=True, kw_only=True)
class ProgramEntry(Entry):
    """Another process that `sequencer dev` runs. Its texts may name environment variables; see `_text._variables`."""

    command: tuple[str, ...]
    env: dict[str, str] = field(default_factory=dict)
    port: int | str | None = None
    needs: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class HttpEntry(Entry):
    """An HTTP gateway; `http_gateway.settings` reads its table."""

    table: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Project:
    """The list of a project, in the order of its file. Each name occurs once."""

    services: tuple[ServiceEntry, ...] = ()
    gateways: tuple[EdgeEntry, ...] = ()
    readers: tuple[EdgeEntry, ...] = ()
    programs: tuple[ProgramEntry, ...] = ()
    http: tuple[HttpEntry, ...] = ()
    cluster: dict[str, Any] | None = None

    @property
    def entries(self) -> tuple[Entry, ...]:
        """All tables that name something to run."""
        return (*self.services, *self.gateways, *self.readers, *self.programs, *self.http)

    def chosen_services(self, names: Collection[str]) -> list[ServiceEntry]:
        """Return the named services, or all without names.

        Raises:
            ConfigError: A name is unknown, or there is no service.
        """
        if not self.services:
            raise ConfigError(_NO_SERVICE, path="services")
        return [self.service(name) for name in dict.fromkeys(names)] or [*self.services]

    def service(self, name: str) -> ServiceEntry:
        """Return a service, or raise a `ConfigError` that lists the others."""
        return named(self.services, name, "service")


def named[E: Entry](entries: Collection[E], name: str, kind: str) -> E:
    """Return the entry with a name, or raise a `ConfigError` that lists the others."""
    known = {one.name: one for one in entries}
    if name not in known:
        text = f"{PROJECT_FILE} has no {kind} {name!r}.{_suggestion(name, known)}"
        raise ConfigError(f"{text} Its {kind}s: {', '.join(known) or 'none'}.", path=f"{kind}s")
    return known[name]


def read_project(directory: Path = Path()) -> Project:
    """Read the list of the project in a directory. Without a file or without tables, the list is empty.

    Raises:
        ConfigError: The file cannot be read, or a table is wrong.
    """
    top = _top(directory)
    _check_fields(top, {*_FIELDS, "http", "types", "cluster"})
    top.read("types", list[str], [""])
    tables = {kind: _tables(top, kind) for kind in _FIELDS}
    moved = list(filter(_is_gateway, tables["services"]))
    project = Project(
        services=tuple(_service(one) for one in tables["services"] if one not in moved),
        gateways=(*map(gateway_in_services, moved), *(_edge(one, "gateways") for one in tables["gateways"])),
        readers=tuple(_edge(one, "readers") for one in tables["readers"]),
        programs=tuple(map(_program, tables["programs"])),
        http=tuple(HttpEntry(**vars(one)) for one in _tables(top, "http")),
        cluster=top.read("cluster", dict[str, Any], None),
    )
    first: dict[str, Entry] = {}
    for one in project.entries:
        if first.setdefault(one.name, one) is not one:
            raise one.error(f"[{first[one.name].path}] has the same name. Rename one of them.")
    return project


def require_project(directory: Path = Path()) -> Project:
    """As `read_project`, but an empty list is a `ConfigError` that says what to add."""
    if (project := read_project(directory)).entries:
        return project
    if _paths.exists(directory / PROJECT_FILE):
        raise ConfigError(_NO_SERVICE, path="services")
    text = f"There is no {PROJECT_FILE} here."
    step = Step("Run the command in your project; {command} writes one.", "new")
    raise Problem("no_project", text, {}, (step,)).error(ConfigError, path="services")


def listed_services(words: Collection[str]) -> list[ServiceEntry] | None:
    """Return the services of the current directory that a command line names; all of them if it names none.

    Returns:
        None if the words are meant as classes.

    Raises:
        ConfigError: The list is invalid, or lacks a service.
    """
    if not all(map(_NAME.fullmatch, words)) or (words and not read_project().services):
        return None
    return require_project().chosen_services(words)


def listed_entry(word: str, kind: Literal["gateway", "reader"]) -> EdgeEntry | None:
    """Return the gateway or reader that a command line names. Otherwise as `listed_services`."""
    if not _NAME.fullmatch(word) or not (project := read_project()).entries:
        return None
    return named(project.gateways if kind == "gateway" else project.readers, word, kind)


def listed_http_gateway(project: Project, name: str | None) -> HttpEntry:
    """Return the HTTP gateway with a name, or the only one. Otherwise raise a `ConfigError`."""
    if name is not None:
        return named(project.http, name, "HTTP gateway")
    if len(project.http) != 1:
        names = " or ".join(one.name for one in project.http)
        text = (
            f"Name one: {names}."
            if names
            else "Add a table [tool.sequencer.http.NAME]; see docs/guides/http.md."
        )
        raise ConfigError(
            f"{PROJECT_FILE} has {len(project.http) or 'no'} HTTP gateways. {text}", path="http"
        )
    return project.http[0]


def listed_service(words: Collection[str]) -> ServiceEntry | None:
    """As `listed_services`, for a command that takes one service."""
    listed = listed_services(words) if words else None
    if listed and len(listed) > 1:
        raise ConfigError(f"This command takes one service, not {' and '.join(words)}.", path="machines")
    return listed[0] if listed else None


def service_with(entrypoints: Collection[str]) -> ServiceEntry | None:
    """Return the listed service with these classes. The caller has not asked for the list, so it may be invalid."""
    try:
        return next((one for one in read_project().services if one.entrypoints == tuple(entrypoints)), None)
    except ConfigError:
        return None


def names_that_start_with(service: str, code: Iterable[Path] = ()) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the services and the readers that start with a service: its field `startsWith`, or else the whole list.

    The list is that of the current directory, or else of the project around the files of its `code`. A service outside
    these lists starts alone. Only the names count, so a mistake in another table drops no output.

    Raises:
        ConfigError: The names cannot be read.
    """
    for directory in filter(None, (Path(), *(project_root(one.absolute().parent) for one in code))):
        top = _top(directory) if os.access(directory / PROJECT_FILE, os.R_OK) else None
        services = [one for one in _tables(top, "services") if not _is_gateway(one)] if top else []
        if top and (entry := next((one for one in services if one.name == service), None)):
            break
    else:
        return (), ()
    listed = {"services": services, "readers": _tables(top, "readers")}
    whole = {kind: tuple(one.name for one in entries) for kind, entries in listed.items()}
    names = entry.read("startsWith", dict[Literal["services", "readers"], tuple[str, ...]], whole)
    return names.get("services", ()), names.get("readers", ())


def project_root(start: Path) -> Path | None:
    """Return the nearest directory with a project file, from an absolute path upwards."""
    return next((one for one in (start, *start.parents) if _paths.is_file(one / PROJECT_FILE)), None)


def source_folders(directory: Path) -> list[str]:
    """Return the folder `src` of a project, unless that is missing or a package itself."""
    folder = directory / "src"
    return [str(folder)] if _paths.is_dir(folder) and not _paths.exists(folder / "__init__.py") else []


def add_to_module_path(directory: Path) -> None:
    """Let imports find a project. `src` comes last, because an installed copy may have compiled parts."""
    if str(directory) not in sys.path:
        sys.path.insert(0, str(directory))
    sys.path += [one for one in source_folders(directory) if one not in sys.path]


def read_types(directory: Path = Path()) -> list[str]:
    """Return `tool.sequencer.types`, whatever the other tables contain.

    Raises:
        ConfigError: The file or this field cannot be read.
    """
    return _top(directory).read("types", list[str], list[str]())


def check_name(name: str, path: str) -> None:
    """Raise a `ConfigError` unless Kubernetes takes the name, so that a project keeps its names there."""
    if not _NAME.fullmatch(name):
        place = f"[{path}] in {PROJECT_FILE}: " if path.startswith("tool.") else ""
        raise ConfigError(
            f"{place}{name!r} cannot be the name of a resource. Use at most 40 of a-z, 0-9 and -, with a letter first.",
            path=path,
        )


def _top(directory: Path) -> Entry:
    try:
        tree = parse_toml(read_text_file(directory / PROJECT_FILE))
    except FileNotFoundError:
        tree = {}
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", error)
        raise ConfigError(f"{PROJECT_FILE} cannot be read: {why}.", path="tool.sequencer") from error
    tool = tree.get("tool")
    tools = Entry(name="", path="tool", table=tool if isinstance(tool, dict) else {})
    return Entry(name="", path="tool.sequencer", table=tools.read("sequencer", dict[str, Any], {}))


def _is_gateway(entry: Entry) -> bool:
    """A table in `services` that has the fields of a gateway is one."""
    return "configFile" in entry.table or "network" in entry.table


def _tables(top: Entry, kind: str) -> list[Entry]:
    entries = []
    for name, table in top.read(kind, dict[str, Any], dict[str, Any]()).items():
        if not isinstance(table, dict):
            raise top.error(f"{kind}.{name} is not a table. Write it below [{top.path}.{kind}.NAME].")
        entries.append(Entry(name=name, path=f"{top.path}.{kind}.{name}", table=table))
        check_name(name, entries[-1].path)
    return entries


def _suggestion(word: str, known: Collection[str]) -> str:
    spelt = {one.lower(): one for one in known}
    close = get_close_matches(word.lower().replace("_", ""), spelt, n=1, cutoff=0.7)
    return f" Did you mean {spelt[close[0]]}?" if close else ""


def field_advice(key: str, known: Collection[str]) -> str:
    """Return the sentence that follows the refusal of an unknown field, with a space in front."""
    return _suggestion(key, known) or f" Its fields: {', '.join(sorted(known))}."


def _check_fields(entry: Entry, known: Collection[str]) -> None:
    for key in entry.table:
        if key not in known:
            raise entry.error(f"this table takes no {key}.{field_advice(key, known)}")


def _entrypoint(entry: Entry, text: str) -> str:
    if not _ENTRYPOINT.fullmatch(text):
        raise entry.error(f"{text!r} is no entrypoint. Write module:Class.")
    return text


def _service(entry: Entry) -> ServiceEntry:
    _check_fields(entry, _FIELDS["services"])
    schemas: list[int] | None = entry.read("clientSchemas", list[int], None)
    entrypoints: list[str] = entry.read("entrypoints", _Words)
    return ServiceEntry(
        **vars(entry),
        entrypoints=tuple(_entrypoint(entry, one) for one in entrypoints),
        version=entry.read("version", Annotated[int, msgspec.Meta(ge=1)], 1),
        start=entry.read("start", Literal["registration", "history"], "registration"),
        bad_input=entry.read("badInput", Literal["Skip", "Stop"], "Skip").lower(),
        client_schemas=None if schemas is None else tuple(schemas),
    )


def _edge(entry: Entry, kind: str) -> EdgeEntry:
    _check_fields(entry, _FIELDS[kind])
    return EdgeEntry(
        **vars(entry),
        entrypoint=_entrypoint(entry, entry.read("entrypoint", str)),
        config=entry.read("config", dict[str, Any] | str, None),
        needs=entry.read("needs", tuple[str, ...], ()),
    )


def gateway_in_services(entry: Entry) -> EdgeEntry:
    """Return the gateway that a table in `services` describes, with `entrypoints` and `configFile`."""
    _check_fields(entry, {*_FIELDS["gateways"], "entrypoints", "configFile"} - {"entrypoint", "config"})
    entrypoints: list[str] = entry.read("entrypoints", _Words)
    if len(entrypoints) > 1:
        raise entry.error("a gateway must be the only entrypoint. Give it a table of its own.")
    return EdgeEntry(
        name=entry.name,
        path=entry.path,
        table=entry.table,
        entrypoint=_entrypoint(entry, entrypoints[0]),
        config=entry.read("configFile", str, None),
    )


def _program(entry: Entry) -> ProgramEntry:
    _check_fields(entry, _FIELDS["programs"])
    command: list[str] = entry.read("command", _Words)
    return ProgramEntry(
        **vars(entry),
        command=tuple(command),
        env=entry.read("env", dict[str, str], {}),
        port=entry.read("port", int | str, None),
        needs=entry.read("needs", tuple[str, ...], ()),
    )
