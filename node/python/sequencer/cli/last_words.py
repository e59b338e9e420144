"""Tells Kubernetes why a process has ended. The operator reads the code, and shows the last line in a condition.

Invariant: the status of a pod has no value of a message. The kubelet fills it with the end of the log unless the
process has written a termination message, so one is there from the start.
"""

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from sequencer._problems import class_code
from sequencer._text._printable import printable_lines
from sequencer._text._quotes import is_our_error, locate_exception, without_values
from sequencer.cli.failures import problem_of_failure
from sequencer.cli.output import adapt_advice
from sequencer.errors import SequencerError
from sequencer.node.logs import format_error

_TERMINATION_MESSAGE: Final = Path("/dev/termination-log")


@contextlib.contextmanager
def logging_failure() -> Iterator[None]:
    """In a pod, leave the code and the sentence of the error that ends the process. A crash gets class and line."""
    if "KUBERNETES_SERVICE_HOST" not in os.environ:
        yield
        return
    _leave("The process has ended abruptly; see its log.")
    try:
        yield
    except SystemExit as end:
        _leave(note := _crash_note(end) if end.code else "")
        sys.stderr.write(note and f"{note}\n")
        raise
    except Exception as error:
        problem, has_code = problem_of_failure(error), isinstance(error, SequencerError)
        code = problem.code if problem and has_code else class_code(type(error))
        record = format_error("the process fails", {"ends_with": code})
        sys.stderr.write(f"{record}\n")
        if problem is None or not is_our_error(error):
            error.add_note(text := _crash_note(error))
        else:
            text = without_values(str(error) if has_code else problem.text)
        _leave(f"{record}\n{printable_lines(adapt_advice(text))}")
        raise
    _leave("")


def _crash_note(error: BaseException) -> str:
    return f"The process has failed with {locate_exception(error)}; its log has the text."


def _leave(text: str) -> None:
    # Only the kubelet creates this file.
    with contextlib.suppress(OSError), _TERMINATION_MESSAGE.open("r+", encoding="utf-8") as file:
        file.truncate()
        file.write(text)
