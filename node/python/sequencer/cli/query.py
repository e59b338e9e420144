"""`sequencer query`: queries the state of a service."""

import re
from typing import Annotated

import msgspec
import typer

from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.json_messages import parse_message
from sequencer.cli.output import Output, OutputOption, print_json, print_note, print_text
from sequencer.cli.typed_messages import find_message_class, import_types, with_catalogue
from sequencer.types import Position


def query(
    *,
    service: Annotated[str, typer.Argument(help="Name or id of the service.")],
    message: Annotated[
        str,
        typer.Argument(
            metavar="NAME|MODULE:CLASS", help="The query, by its name in the catalogue or by its class."
        ),
    ],
    fields: Annotated[
        str, typer.Argument(metavar="JSON", help="Fields of the query, as a JSON object.", show_default=True)
    ] = "{}",
    options: ConnectionOptions,
    at_least: Annotated[
        int | None,
        typer.Option(
            "--at-least", metavar="POSITION", help="Minimum position: the answer includes this frame.", min=0
        ),
    ] = None,
    latest: Annotated[
        bool | None,
        typer.Option(
            "--latest/--any",
            help="Require a state with all messages acknowledged by now, or accept an older one.",
            show_default="--latest, without --at-least",
        ),
    ] = None,
    timeout: Annotated[
        float, typer.Option("--timeout", metavar="SECONDS", help="Longest wait for the answer.", min=0.001)
    ] = 10.0,
    output: OutputOption = Output.TEXT,
) -> None:
    """Query the state of a service and print the answer as JSON. The query leaves no trace in the log.

    Modules are also searched in the current directory, as by `sequencer service`.

    Example: sequencer query ledger GetBalance '{"account": "ann"}'
    """
    request = parse_message(find_message_class(message, options), fields)
    from sequencer.client.messages import encode_message
    from sequencer.state_machine.json_values import json_fields, json_value
    from sequencer.state_machine.versions import LogVersion

    encoded = encode_message(request)
    with options.client() as client:
        answer = client.query_raw(
            int(service) if re.fullmatch("[0-9]{1,20}", service) else service,
            encoded,
            at_least=None if at_least is None else Position(at_least),
            latest=latest,
            timeout_s=timeout,
        )
    content = answer.schema_id, answer.schema_version, answer.payload
    known = import_types([message.partition(":")[0]]).decode(*content) if ":" in message else None
    if known is None and (types := with_catalogue(None, options)) is not None:
        known = types.decode(*content)
    value = json_value(msgspec.Raw(answer.payload)) if known is None else json_fields(known)
    found = {"position": answer.position, "version": answer.version, "replica": answer.replica}
    if output is Output.JSON:
        print_json({"answer": value, **found})
        return
    print_text(*msgspec.json.format(msgspec.json.encode(value), indent=2).decode().split("\n"))
    version = LogVersion.read(answer.version)
    print_note(f"Answer of replica {answer.replica}, {version}, at position {answer.position}.")
