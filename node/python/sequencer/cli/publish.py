"""`sequencer publish`: publishes messages from the command line or from standard input."""

import codecs
import os
import select
import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import Annotated
from uuid import uuid4

import msgspec
import typer

from sequencer._native import certified_name
from sequencer._text_files import marked_encoding
from sequencer._tls import own_directory
from sequencer.cli.connection import ClusterAccess
from sequencer.cli.exits import ExitCode, FailedError
from sequencer.cli.frames import decoded
from sequencer.cli.output import Output, OutputOption, print_json
from sequencer.cli.typed_messages import load_message_class, parse_message
from sequencer.client.blocking import Positions, Session
from sequencer.errors import SequencerError, SessionClosedError

READ_BYTES = 1 << 20
"""Largest amount of input that is published at a time, in bytes."""


def publish(
    texts: Annotated[
        list[str],
        typer.Argument(
            metavar="TEXT...|-",
            help="Messages to publish; a single `-` reads one message per line from standard input.",
        ),
    ],
    access: ClusterAccess,
    session: Annotated[
        str | None,
        typer.Option(
            "--session",
            metavar="NAME",
            help="Session name. Any other process with this session is fenced. Default: a unique name.",
        ),
    ] = None,
    schema: Annotated[
        int, typer.Option("--schema", help="Schema id of the messages; 0 for none.", min=0, max=65535)
    ] = 0,
    schema_version: Annotated[
        int, typer.Option("--schema-version", help="Schema version.", min=0, max=65535)
    ] = 1,
    message_type: Annotated[
        str | None,
        typer.Option(
            "--type",
            metavar="MODULE:CLASS",
            help="Message class. Each text is then a JSON object with its fields.",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Publish messages and print the position of each, once it is committed.

    Everything else goes to standard error.
    """
    if message_type is not None and schema:
        raise typer.BadParameter("--type and --schema cannot be combined: the class declares its schema.")
    struct = None if message_type is None else load_message_class(message_type)
    prefix = f"{certified_name(own_directory())[0]}/" if own_directory() else ""
    name = session or f"{prefix}publish-{uuid4().hex[:12]}"
    teller = Teller(output)
    batches: Iterable[list[bytes]] = [[text.encode("utf-8", "surrogateescape") for text in texts]]
    if texts == ["-"]:
        batches = read_lines(sys.stdin.fileno())
        if not schema:
            batches = teller.watch_encoding(batches)
    try:
        with (
            access.client() as client,
            client.open_session(name) as opened,
        ):
            for batch in batches if struct is None else _parsed(struct, batches):
                _publish(opened, batch, (schema, schema_version if schema else None), teller)
    except KeyboardInterrupt:
        teller.stopped("Interrupted")
        raise typer.Exit(ExitCode.FAILED) from None
    except (SessionClosedError, typer.BadParameter):
        teller.stopped("Failed")
        raise
    except SequencerError:
        teller.refused()
        raise
    teller.finished()


class Teller:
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
            _say(f"{why}: {_count(self._positions)} published; {self._under_way} more may be in the log.")
        else:
            _say(f"{why}: {_count(self._positions)} published.")

    def refused(self) -> None:
        """Report that the cluster refused further messages."""
        if self._under_way:
            _say(
                f"Failed: {_count(self._positions)} published; the next {self._under_way} are not in the log."
            )

    def finished(self) -> None:
        """Report that all messages were published."""
        if self._output is Output.JSON:
            print_json({"event": "finished", "messages": self._positions})
        else:
            _say(f"{_count(self._positions)} published.")
        if self._other_lines:
            _say(
                f"Not UTF-8: {_count(len(self._other_lines))}, the first one in line {self._other_lines[0]}. Published "
                "unchanged. For text, save the file as UTF-8."
            )


def read_lines(descriptor: int) -> Iterator[list[bytes]]:
    """Read lines without their line endings, as soon as they arrive.

    Interactive input is published line by line, and a file in blocks of a megabyte. Both LF and CRLF end a line. A
    byte-order mark of UTF-8 at the start is removed.

    Raises:
        FailedError: The input is UTF-16 or UTF-32, in which line ends cannot be found in this way.
    """
    rest, is_first = b"", True
    while data := _read_available(descriptor):
        rest += data
        if is_first and b"\n" in rest:
            rest, is_first = _without_mark(rest), False
        *lines, rest = rest.replace(b"\r\n", b"\n").split(b"\n")
        if lines:
            yield lines
    if is_first:
        rest = _without_mark(rest)
    if rest:
        yield [rest]


def _parsed(struct: type[msgspec.Struct], batches: Iterable[list[bytes]]) -> Iterator[list[msgspec.Struct]]:
    """Parse each batch as a whole before any of it is published. Empty lines are skipped."""
    number = 0
    for batch in batches:
        messages = []
        for line in batch:
            number += 1
            try:
                messages += [parse_message(struct, line)] if line.strip() else []
            except typer.BadParameter as error:
                raise typer.BadParameter(f"in message {number}, {error.message}") from None
        yield messages


def _publish(
    session: Session,
    messages: Sequence[bytes | msgspec.Struct],
    schema: tuple[int, int | None],
    teller: Teller,
) -> None:
    positions = Positions()
    teller.begins(len(messages))
    try:
        session.publish_many(messages, into=positions, schema_id=schema[0], schema_version=schema[1])
    finally:
        teller.published(positions)


def _read_available(descriptor: int) -> bytes:
    """Wait for input, and return all available bytes; none at its end."""
    data = os.read(descriptor, READ_BYTES)
    pieces = [data]
    total = len(data)
    while data and total < READ_BYTES and select.select([descriptor], [], [], 0.0)[0]:
        data = os.read(descriptor, READ_BYTES - total)
        pieces.append(data)
        total += len(data)
    return b"".join(pieces)


def _without_mark(data: bytes) -> bytes:
    encoding = marked_encoding(data)
    if encoding in (None, "UTF-8"):
        return data.removeprefix(codecs.BOM_UTF8)
    raise FailedError(f"Standard input is {encoding}; save it as UTF-8. Nothing was published.")


def _count(messages: int) -> str:
    return "1 message" if messages == 1 else f"{messages} messages"


def _say(text: str) -> None:
    sys.stderr.write(f"{text}\n")
