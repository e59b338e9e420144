"""Splits standard input into messages, as soon as they arrive: lines, or JSON objects that may span lines."""

import codecs
import os
import select
from collections.abc import Iterable, Iterator

from sequencer._problems import Problem, Step
from sequencer._text._json_texts import depths
from sequencer._text._text_files import marked_encoding
from sequencer.errors import FailedError

READ_BYTES = 1 << 20
"""Largest amount of input that is published at a time, in bytes."""
JSON_BYTES_MAX = 8 << 20
"""Longest JSON text of one message. It is longer than the encoded message, for which a frame has 1 MiB."""
_STDIN = "standard input"


def read_lines(
    descriptor: int, line_bytes_max: int = JSON_BYTES_MAX, *, name: str = _STDIN, is_json: bool = False
) -> Iterator[list[bytes]]:
    """Read lines without their line endings, as soon as they arrive.

    Interactive input is published line by line, and a file in blocks of a megabyte. Both LF and CRLF end a line. A
    byte-order mark of UTF-8 at the start is removed.

    Args:
        line_bytes_max: Length from which the end of a line is no longer awaited.
        name: What errors call the input.
        is_json: Whether CR alone ends a line too. Other input may contain it as data.

    Raises:
        FailedError: The input cannot be read, has a longer line, or is UTF-16 or UTF-32, in which line ends cannot be
            found in this way.
    """
    rest, count, follows_cr = b"", 0, False
    while data := _read_available(descriptor, name):
        if is_json:
            data, follows_cr = data.removeprefix(b"\n" * follows_cr), data.endswith(b"\r")
            data = data.replace(b"\r\n", b"\n").replace(b"\r", b"\n")
        rest += data
        if not count and b"\n" in rest:
            rest = _without_mark(rest, name)
        *lines, rest = rest.replace(b"\r\n", b"\n").split(b"\n")
        if lines:
            count += len(lines)
            yield lines
        if len(rest) > line_bytes_max + len(codecs.BOM_UTF8 + b"\r"):
            raise _too_long(count + 1, name, line_bytes_max)
    if not count:
        rest = _without_mark(rest, name)
    if rest:
        yield [rest]


def join_objects(batches: Iterable[list[bytes]], *, name: str = _STDIN) -> Iterator[list[tuple[int, bytes]]]:
    """Join the lines of each indented JSON object, and return it with the number of its first line.

    Empty lines between objects are skipped. The caller's parser refuses an object that is never closed.

    Raises:
        FailedError: An object is too long.
    """
    number, first, depth, text, before = 0, 0, 0, bytearray(), b""
    for batch in batches:
        objects = []
        for line in batch:
            number += 1
            if text and line.startswith(b"{") and not before.endswith((b"[", b",", b":")):
                # The object before lacks its end. On a pipe that stays open, waiting for it would hide the mistake.
                objects.append((first, bytes(text)))
                text.clear()
            if not text:
                if not line.strip():
                    continue
                first, depth = number, 0
            text += b"\n" + line if text else line
            before = line.rstrip() or before
            depth += depths(line)[-1]
            if depth <= 0:
                objects.append((first, bytes(text)))
                text.clear()
        yield objects
        if len(text) > JSON_BYTES_MAX:
            raise _too_long(first, name, JSON_BYTES_MAX)
    if text:
        yield [(first, bytes(text))]


def _too_long(line: int, name: str, bytes_max: int) -> FailedError:
    text = f"The message in line {line} of {name} is longer than {bytes_max:,} bytes."
    step = Step("Split it, or store it elsewhere and publish a reference.")
    return Problem("invalid_input", text, {"line": line}, (step,)).error(FailedError)


def _read_available(descriptor: int, name: str) -> bytes:
    """Wait for input, and return all available bytes; none at its end."""
    pieces: list[bytes] = []
    total = 0
    try:
        while total < READ_BYTES and select.select([descriptor], [], [], 0.0 if pieces else None)[0]:
            if not (data := os.read(descriptor, READ_BYTES - total)):
                break
            pieces.append(data)
            total += len(data)
    except OSError as error:
        text = f"{_capital(name)} cannot be read: {error.strerror}."
        raise Problem("invalid_input", text).error(FailedError) from error
    return b"".join(pieces)


def _without_mark(data: bytes, name: str) -> bytes:
    encoding = marked_encoding(data)
    if encoding in (None, "UTF-8"):
        return data.removeprefix(codecs.BOM_UTF8)
    text = f"{_capital(name)} is {encoding}; save it as UTF-8. Nothing was published."
    raise Problem("invalid_input", text, {"encoding": encoding}).error(FailedError)


def _capital(name: str) -> str:
    return name[0].upper() + name[1:]
