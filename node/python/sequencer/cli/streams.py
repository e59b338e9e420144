r"""Protects a command from failures of its standard streams.

- **Closed by its reader**, as in `sequencer status | head -1`: the rest of the output is dropped. The command still
  completes its work, and its exit code shows whether that succeeded. `end_with_reader` is for commands that only print,
  and may print forever.
- **Characters that the encoding lacks** are written as escapes, such as `\u20ac` for the euro sign.
- **Not writable**, as on a full disk: a command whose output is lost fails; lost diagnostics do not matter.
- **Closed from the start**, as with `<&-` or `>&-`: the null device takes its place.
- **Tracebacks and log records that nobody handles** may contain text of clients; their control characters are escaped.
"""

import io
import logging
import os
import select
import stat
import sys
import threading
import traceback
from pathlib import Path
from typing import TYPE_CHECKING, TextIO

from sequencer._text._printable import printable_lines
from sequencer.cli.exits import ExitCode
from sequencer.errors import FailedError

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer


def protect_streams() -> None:
    """Replace the streams of this process by streams that behave as described above."""
    if sys.stdin is None:
        sys.stdin = Path(os.devnull).open(encoding="utf-8")  # noqa: SIM115  # open until the process ends
    sys.stdout = _protect(sys.stdout, may_be_lost=False)
    sys.stderr = _protect(sys.stderr, may_be_lost=True)
    sys.excepthook = lambda *raised: sys.stderr.write(
        printable_lines("".join(traceback.format_exception(*raised)))
    )
    if logging.lastResort is not None:
        logging.lastResort.setFormatter(_PrintableFormatter())


def end_with_reader() -> None:
    """End this process successfully as soon as the reader of its standard output is gone.

    For commands that only print. `sequencer subscribe | head -1` then ends at once, even if no further message arrives
    whose output would fail. The process needs no cleanup, because such a command has no other effects.
    """
    try:
        # The stream's own descriptor is replaced when a write fails.
        descriptor = os.dup(sys.stdout.fileno())
    except OSError, io.UnsupportedOperation:
        return
    mode = os.fstat(descriptor).st_mode
    if stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode):
        threading.Thread(target=_await_reader, args=(descriptor,), name="reader", daemon=True).start()
    else:
        os.close(descriptor)


class _PrintableFormatter(logging.Formatter):
    """Formats the warnings of commands that have no log."""

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802  # an override
        facts = ", ".join(f"{name}: {value}" for name, value in getattr(record, "facts", {}).items())
        return f"{record.message} ({facts})" if facts else record.message

    def format(self, record: logging.LogRecord) -> str:
        return printable_lines(super().format(record))


class _Descriptor(io.FileIO):
    """Writes to an open descriptor, and drops the output once that is impossible.

    Args:
        may_be_lost: Whether a command succeeds although this output is lost.
    """

    def __init__(self, descriptor: int, *, may_be_lost: bool) -> None:
        super().__init__(descriptor, "wb", closefd=False)
        self._may_be_lost = may_be_lost

    def write(self, data: ReadableBuffer, /) -> int:
        """Write some of the data, as raw files do.

        Raises:
            FailedError: Required output is lost, and not because its reader has closed the pipe.
        """
        try:
            return super().write(data)
        except OSError as error:
            # Redirect the descriptor to the null device, so that buffered data does not fail again when the process
            # ends.
            nowhere = os.open(os.devnull, os.O_WRONLY)
            os.dup2(nowhere, self.fileno())
            os.close(nowhere)
            if not (self._may_be_lost or isinstance(error, BrokenPipeError)):
                raise FailedError(f"Standard output cannot be written: {error.strerror}.") from error
            return memoryview(data).nbytes


def _protect(stream: TextIO | None, *, may_be_lost: bool) -> TextIO:
    if stream is None:
        # The process was started without this stream.
        return Path(os.devnull).open("w", encoding="utf-8")
    if not isinstance(stream, io.TextIOWrapper):
        return stream
    stream.flush()
    raw = _Descriptor(stream.fileno(), may_be_lost=may_be_lost)
    return io.TextIOWrapper(
        # As Python does with PYTHONUNBUFFERED.
        raw if stream.write_through else io.BufferedWriter(raw),
        encoding=stream.encoding,
        errors="backslashreplace",
        line_buffering=stream.line_buffering,
        write_through=stream.write_through,
    )


def _await_reader(descriptor: int) -> None:
    closed = select.poll()
    # Errors and a closed reader are always reported, without an event mask.
    closed.register(descriptor, 0)
    closed.poll()
    os._exit(ExitCode.OK)
