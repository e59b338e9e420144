"""`sequencer schema`: shows the catalogue of messages, checks code against it, and frees schema ids."""

import json
from pathlib import Path
from typing import Annotated

import msgspec
import typer

from sequencer._problems import Problem, Step
from sequencer._project import (
    listed_service,
)
from sequencer._text._text_files import read_text_file
from sequencer.catalogue.changes import field_text
from sequencer.catalogue.check import SchemaFinding, without_accepted
from sequencer.catalogue.check import check as check_parts
from sequencer.catalogue.forms import Form
from sequencer.catalogue.listing import Listing, Message, read_listing, to_listing
from sequencer.catalogue.values import CATALOGUE_CLUSTER_VERSION, Catalogue
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import EPILOG, ExitCode
from sequencer.cli.log_options import LogOption, StoredOption
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import (
    Output,
    OutputOption,
    make_table,
    print_json,
    print_note,
    print_table,
    print_text,
)
from sequencer.cli.typed_messages import find_schema, read_catalogue
from sequencer.errors import FailedError

app = Commands(help="Show the catalogue of messages, and check code against it.", no_args_is_help=True)

_MessageArgument = Annotated[
    str, typer.Argument(metavar="NAME|SCHEMA", help="Name or schema id of a message.")
]
AcceptOption = Annotated[
    list[str] | None,
    typer.Option(
        "--accept",
        metavar="NAME|SCHEMA",
        help="Let the breaks of this message pass, or the problems of this program; may be repeated.",
    ),
]
_WRITING = ("emits", "replies", "mentions")


@app.command("list", epilog=EPILOG)
def list_messages(
    options: ConnectionOptions,
    log: LogOption = None,
    stored: StoredOption = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """List all messages, with their owners and their readers.

    The JSON output is the whole catalogue, with a JSON Schema for each message. `check --against` reads it.

    Example: sequencer schema list -o json
    """
    catalogue = read_catalogue(options, log, stored=stored)
    listing = to_listing(catalogue)
    if output is Output.JSON:
        _print_listing(listing)
    elif listing.messages:
        columns = ("schema", "name", "versions", "owner", "sent by", "read by")
        print_table(make_table(columns, map(_row, listing.messages), right=("schema",)))
    if not catalogue.parts:
        print_note(f"The catalogue describes no message. {catalogue.why_empty()}")


@app.command(epilog=EPILOG)
def show(
    message: _MessageArgument,
    options: ConnectionOptions,
    log: LogOption = None,
    stored: StoredOption = False,
    as_schema: Annotated[
        bool, typer.Option("--json-schema", help="Print only the JSON Schema of the newest version.")
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show the fields of a message in each of its versions, and who sends and reads them.

    Example: sequencer schema show Booked
    """
    catalogue = read_catalogue(options, log, stored=stored)
    listing = to_listing(catalogue, [find_schema(catalogue, message)])
    (found,) = listing.messages
    if as_schema:
        if not found.forms or found.forms[0].json_schema is None:
            text = f"{message} has no JSON Schema: nobody has described it, or it has a field of `Ext`."
            raise Problem("not_in_catalogue", text, {"message": message}).error(FailedError)
        _print_listing(found.forms[0].json_schema)
    elif output is Output.JSON:
        _print_listing(listing)
    else:
        print_text(f"Schema {found.schema} belongs to {found.owner or 'nobody yet'}.")
        for one in found.forms:
            users = "; ".join(f"{user.kind} {user.name}: {', '.join(user.uses)}" for user in one.users)
            print_text("", f"Version {one.version} ({users})", *_form_lines(one.form))


@app.command(epilog=EPILOG)
def check(
    *,
    machines: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[MODULE:CLASS|NAME]...",
            help="State machines or name of one service. Default: all services, gateways and readers in "
            "./pyproject.toml.",
        ),
    ] = None,
    options: ConnectionOptions,
    name: Annotated[
        str | None,
        typer.Option("--name", metavar="NAME", help="Name of that service; default: from its first class."),
    ] = None,
    against: Annotated[
        Path | None,
        typer.Option(
            "--against",
            metavar="FILE",
            help="JSON output of `list` or `show`, instead of the catalogue of a cluster.",
        ),
    ] = None,
    accepted: AcceptOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Check that the code in the current directory breaks no reader, and still reads the messages in the log.

    The exit code is 1 if a change would break something, or if the catalogue lacks a program that may run.

    Example: sequencer schema check --against catalogue.json
    """
    # These modules load slowly, and the other commands do not need them.
    from sequencer._project import require_project
    from sequencer.local.declarations import accepted_schemas, machines_part, project_parts

    if name is not None and not machines:
        raise typer.BadParameter("--name needs the state machines of the service, as MODULE:CLASS.")
    if (entry := listed_service(machines or ())) is not None:
        machines, name = [*entry.entrypoints], name or entry.name
    project = None if machines else require_project()
    catalogue = read_catalogue(options) if against is None else read_saved_catalogue(against)
    parts = project_parts(project, catalogue) if project else [machines_part(machines or (), name, catalogue)]
    report = check_parts(parts, catalogue, is_project=not machines)
    if not report.compared:
        why = "Select the cluster that runs this project." if catalogue.parts else catalogue.why_empty()
        text = f"Nothing was checked, because the catalogue has none of the code's messages. {why}"
        raise Problem("not_in_catalogue", text).error(FailedError)
    allowed = accepted_schemas(accepted or (), parts, catalogue)
    unchecked = without_accepted(report.unchecked, accepted or ())
    findings = [
        msgspec.structs.replace(one, is_break=False) if one.schema in allowed else one
        for one in report.findings
    ]
    breaks = sum(one.is_break for one in findings)
    if output is Output.JSON:
        facts = {"compared": report.compared, "findings": findings, "unchecked": unchecked}
        print_json({"ok": not (breaks or unchecked), **facts})
    else:
        for one in findings:
            _print_finding(one)
        for problem in unchecked:
            print_text(f"unchecked: {problem.text}", color="red")
            print_text(f"  {problem.advice()}")
        result = f"{counted(breaks, 'break')}" if breaks else "no break"
        if deployed := sum(one.is_deployed and one.schema not in allowed for one in findings):
            result = (
                f"{counted(breaks, 'new break')}, and {counted(deployed, 'break')} in the deployed code too"
            )
        if unchecked:
            result += f"; not checked: {', '.join(one.facts['program'] for one in unchecked)}"
        print_text(f"Compared {counted(len(report.compared), 'message')} with the catalogue: {result}.")
    if breaks or unchecked:
        raise typer.Exit(ExitCode.FAILED)


@app.command(epilog=EPILOG)
def release(
    message: _MessageArgument, options: ConnectionOptions, output: OutputOption = Output.TEXT
) -> None:
    """Take a schema from a wrong owner. The next service that emits it, or registers it for clients, gets it.

    The cluster refuses while a service still emits the schema, or registers it for clients. Old frames keep their
    schema id, so never give the id to another message.

    Example: sequencer schema release Filled
    """
    schemas = options.admin(changes=True).schemas
    catalogue = schemas.catalogue()
    if catalogue.cluster_version < CATALOGUE_CLUSTER_VERSION:
        text = f"No schema can be released yet. {catalogue.why_empty()}"
        raise Problem("not_in_catalogue", text).error(FailedError)
    schema = find_schema(catalogue, message)
    is_new = schemas.release(schema).position is not None
    if output is Output.JSON:
        print_json({"ok": True, "schema": schema, "owner": catalogue.owner_name(schema) if is_new else None})
    elif is_new:
        print_text(f"Schema {schema} no longer belongs to {catalogue.owner_name(schema)}.")
    else:
        print_text(f"Schema {schema} has no owner.")


@app.command(epilog=EPILOG)
def forget(
    name: Annotated[str, typer.Argument(metavar="NAME", help="Name of a gateway group, reader or service.")],
    options: ConnectionOptions,
    output: OutputOption = Output.TEXT,
) -> None:
    """Remove a gateway, reader or deleted service from the catalogue, so that `check` no longer protects it.

    Tools then no longer decode the outputs of such a service. A program that still runs returns at its next start.

    Example: sequencer schema forget old-desk
    """
    schemas = options.admin(changes=True).schemas
    parts = schemas.catalogue().parts
    if not (named := [one for one in parts if one.name == name]):
        known = ", ".join(sorted(one.name for one in parts)) or "none"
        text = f"The catalogue has no gateway, reader or service {name!r}. It has: {known}."
        raise Problem("no_such_program", text, {"name": name}).error(FailedError)
    if not (ended := [one for one in named if one.kind != "service" or not one.is_current]):
        text = f"Service {name} is not deleted."
        step = Step("Run {command} first.", "service delete", (name,))
        raise Problem("not_deleted", text, {"service": name}, (step,)).error(FailedError)
    for part in ended:
        schemas.forget(part.kind, name)
    if output is Output.JSON:
        print_json({"ok": True, "forgotten": list(map(str, ended))})
    else:
        print_text(f"The catalogue no longer has {' and '.join(map(str, ended))}.")


def read_saved_catalogue(file: Path, *, needs_all: bool = False) -> Catalogue:
    """Read the JSON output of `list`, or that of `show` unless the caller needs all messages."""
    try:
        return read_listing(read_text_file(file), needs_all=needs_all)
    except (OSError, ValueError, RecursionError) as error:
        text = f"{file} is no catalogue: {getattr(error, 'strerror', error)}."
        step = Step("Write it with {command}.", "schema list", ("-o", "json"))
        raise Problem("wrong_file", text, {"path": str(file)}, (step,)).error(FailedError) from error


def _print_listing(value: Listing | dict[str, object]) -> None:
    """Print JSON in many lines, because such a file is kept beside the code."""
    typer.echo(json.dumps(msgspec.to_builtins(value), indent=2))


def _row(message: Message) -> tuple[object, ...]:
    versions = sorted({one.version for one in message.forms}) or [message.version or 0]
    lists = (versions, message.users(*_WRITING), message.users("handles", "answers"))
    numbers, senders, readers = (", ".join(map(str, one)) or "-" for one in lists)
    return message.schema, message.name or "-", numbers, message.owner or "-", senders, readers


def _form_lines(form: Form) -> list[str]:
    lines: list[str] = []
    enums: dict[str, tuple[object, ...]] = {}
    for name, record in form.records.items():
        traits = ["an array"] * record.is_array + [f"tag {record.tag!r}"] * (record.tag is not None)
        lines.append(f"  {name}" + (f" ({', '.join(traits)})" if traits else ""))
        for field in record.fields:
            lines.append(f"    {field.name}: {field_text(field)}")
            shapes = [field.shape]
            for shape in shapes:
                shapes += shape.of
                enums |= {shape.name: shape.values} if shape.kind == "enum" else {}
    return lines + [f"  {name}: one of {', '.join(map(repr, values))}" for name, values in enums.items()]


def _print_finding(finding: SchemaFinding) -> None:
    word, color = ("break", "red") if finding.is_break else ("note", "yellow")
    too = " The deployed code has this break too." if finding.is_deployed else ""
    print_text(f"{word}: {finding.message} (schema {finding.schema}): {finding.text}.{too}", color=color)
    print_text(f"  {finding.advice}")


def counted(number: int, noun: str) -> str:
    """Return a number with its noun, in the plural if needed."""
    return f"{number} {noun}{'' if number == 1 else 's'}"
