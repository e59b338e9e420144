"""`sequencer publish`: publishes messages from the command line or from standard input."""

import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import Annotated

import msgspec
import typer

from sequencer._native import PAYLOAD_BYTES_MAX
from sequencer._problems import Problem, Step
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import ExitCode
from sequencer.cli.frames import decoded
from sequencer.cli.input_lines import join_objects, read_lines
from sequencer.cli.json_messages import parse_message
from sequencer.cli.output import ItemsOption, Output, print_json, print_note
from sequencer.cli.typed_messages import find_message_class
from sequencer.client.blocking import Positions, Session
from sequencer.client.session_names import unique_session_name
from sequencer.errors import FailedError, SequencerError, SessionClosedError


def publish(
    texts: Annotated[
        list[str],
        typer.Argument(
            metavar="TEXT...|-",
            help="Messages to publish; a single `-` reads one message per line from standard input.",
        ),
    ],
    options: ConnectionOptions,
    session: Annotated[
        str | None,
        typer.Option(
            "--session",
            metavar="NAME",
            help="Session name. Any other process with this session is fenced. Default: a unique name.",
        ),
    ] = None,
    schema: Annotated[
        int,
        typer.Option(
            "--schema", metavar="SCHEMA", help="Schema id of the messages; 0 for none.", min=0, max=65535
        ),
    ] = 0,
    schema_version: Annotated[
        int, typer.Option("--schema-version", metavar="VERSION", help="Schema version.", min=0, max=65535)
    ] = 1,
    message_type: Annotated[
        str | None,
        typer.Option(
            "--type",
            metavar="NAME|MODULE:CLASS",
            help="Message, by its name in the catalogue or by its class. Each message is then a JSON "
            "object with its fields, which may span lines.",
        ),
    ] = None,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Publish messages and print the position of each, once it is committed.

    Everything else goes to standard error.

    Example: sequencer publish --type Deposit '{"account": "ann", "cents": 100}'
    """
    if message_type is not None and schema:
        raise typer.BadParameter("--type and --schema cannot be combined: the class declares its schema.")
    struct = None if message_type is None else find_message_class(message_type, options)
    report = PublishReport(output)
    given = None if texts == ["-"] else [text.encode("utf-8", "surrogateescape") for text in texts]
    if given is None and sys.__stdin__ is None:
        text = "Standard input is closed."
        step = Step("Pass the messages as arguments, or a file with `<`.")
        raise Problem("invalid_input", text, steps=(step,)).error(FailedError)
    batches: Iterable[Sequence[bytes | msgspec.Struct]]
    if struct is not None:
        batches = _typed_batches(struct, given)
    elif given is not None:
        batches = [given]
    else:
        lines = read_lines(sys.stdin.fileno(), PAYLOAD_BYTES_MAX)
        batches = lines if schema else report.watch_encoding(lines)
    try:
        with (
            options.client(changes=True) as client,
            client.open_session(
                session or unique_session_name("publish", options.connection().tls)
            ) as opened,
        ):
            for batch in batches:
                _publish(opened, batch, (schema, schema_version if schema else None), report)
    except KeyboardInterrupt:
        report.stopped("Interrupted")
        raise typer.Exit(ExitCode.FAILED) from None
    except SessionClosedError, typer.BadParameter:
        report.stopped("Failed")
        raise
    except SequencerError:
        report.refused()
        raise
    report.finished()


class PublishReport:
    """Prints the positions of messages, and their number at the end."""

    def __init__(self, output: Output) -> None:
        self._output = output
        self._positions = 0
        self._under_way = 0
        self._other_lines: list[int] = []

    def watch_encoding(self, batches: Iterable[list[bytes]]) -> Iterator[list[bytes]]:
        """Return all lines unchanged, and record those that are not UTF-8. `finished` reports them."""
        first = 1
        for batch in batches:
            if decoded(b"\n".join(batch)) is None:
                self._other_lines += [at for at, line in enumerate(batch, first) if decoded(line) is None]
            first += len(batch)
            yield batch

    def begins(self, messages: int) -> None:
        """Record the number of messages in flight."""
        self._under_way = messages

    def published(self, positions: Positions) -> None:
        """Print the positions of committed messages, which may be only the first ones of a batch."""
        # Count before printing: an interrupt after the output must not report these messages as uncertain.
        self._positions += len(positions)
        self._under_way -= len(positions)
        # Position 0 means unknown: the client has resent the message after a failure.
        if self._output is Output.JSON:
            lines = (f'{{"event":"published","position":{at or "null"}}}\n' for at in positions)
        else:
            lines = (f"{at or 'unknown'}\n" for at in positions)
        sys.stdout.write("".join(lines))
        sys.stdout.flush()

    def stopped(self, why: str) -> None:
        """Report that publishing stopped before the end."""
        if self._under_way:
            print_note(
                f"{why}: {_count(self._positions)} published; {self._under_way} more may be in the log."
            )
        else:
            print_note(f"{why}: {_count(self._positions)} published.")

    def refused(self) -> None:
        """Report that the cluster refused further messages, or that the further input is invalid."""
        if self._under_way:
            print_note(
                f"Failed: {_count(self._positions)} published; the next {self._under_way} are not in the log."
            )
        elif self._positions:
            self.stopped("Failed")

    def finished(self) -> None:
        """Report that all messages were published."""
        if self._output is Output.JSON:
            print_json({"event": "finished", "messages": self._positions})
        else:
            print_note(f"{_count(self._positions)} published.")
        if self._other_lines:
            print_note(
                f"Not UTF-8: {_count(len(self._other_lines))}, the first one in line {self._other_lines[0]}. Published "
                "unchanged. For text, save the file as UTF-8."
            )


def _typed_batches(struct: type[msgspec.Struct], texts: list[bytes] | None) -> Iterable[list[msgspec.Struct]]:
    """Parse the texts, or else standard input. Each batch is parsed as a whole before any of it is published."""
    if texts is not None:
        return [_parsed(struct, enumerate(texts, 1), "message")]
    return (
        _parsed(struct, batch, "line") for batch in join_objects(read_lines(sys.stdin.fileno(), is_json=True))
    )


def _parsed(
    struct: type[msgspec.Struct], texts: Iterable[tuple[int, bytes]], unit: str
) -> list[msgspec.Struct]:
    """Parse numbered texts. An error names the number with its unit."""
    messages = []
    for number, text in texts:
        try:
            messages.append(parse_message(struct, text))
        except typer.BadParameter as error:
            raise typer.BadParameter(f"in {unit} {number}, {error.message}") from None
    return messages


def _publish(
    session: Session,
    messages: Sequence[bytes | msgspec.Struct],
    schema: tuple[int, int | None],
    report: PublishReport,
) -> None:
    positions = Positions()
    report.begins(len(messages))
    try:
        session.publish_many(messages, into=positions, schema_id=schema[0], schema_version=schema[1])
    finally:
        report.published(positions)


def _count(messages: int) -> str:
    return "1 message" if messages == 1 else f"{messages} messages"
