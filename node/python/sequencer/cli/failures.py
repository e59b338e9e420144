"""The problem of each failure of a command, and its place in JSON output.

Invariant: a failure does not change the form of standard output. One object stays one object, and gets the field
`problem`. A list, a stream of lines or empty output stays as it is, and the problem goes to standard error.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from inspect import Parameter
from itertools import pairwise, takewhile
from pathlib import Path
from typing import Any

import msgspec
import typer

from sequencer._problems import Problem, problem_of
from sequencer.cli.exits import ExitCode
from sequencer.cli.output import ItemsOption, Output, RefusableOption, holding_json, print_json, spelling
from sequencer.errors import RefusedError, SequencerError

_CONTEXT = 60
"""Number of characters that an error shows in front of an invalid one."""
_REPORTED = "_is_reported"
"""Attribute of an exception whose problem was printed."""


def usage_error(problem: Problem) -> typer.BadParameter:
    """Return the error for a wrong command line, with its steps spelled for this program."""
    return problem.attach(typer.BadParameter(problem.render(spelling(""))), spelling(""))


def problem_of_failure(error: Exception) -> Problem | None:
    """Return the problem of an exception that ends a command; None for a success, and for a fault in code."""
    match error:
        case SequencerError():
            return problem_of(error)
        case typer.BadParameter():
            return msgspec.structs.replace(problem_of(error), code="usage", facts={})
        case typer.Exit(exit_code=ExitCode.DIFFERENT):
            return Problem("replay_differs", "The replay has found a difference.")
        case typer.Exit(exit_code=ExitCode.FAILED):
            return Problem("negative_result", "The command has not succeeded; its output says why.")
        case OSError() if error.filename is not None:
            text = f"{error.filename} cannot be used: {error.strerror}. Check the path and its permissions."
            return Problem("path_unusable", text, {"path": error.filename})
        case FileNotFoundError() if Path().stat().st_nlink == 0:
            text = "The current directory was deleted. Change to another one."
            return Problem("path_unusable", text, {"path": "."})
        case UnicodeEncodeError() if "\udc80" <= error.object[error.start] <= "\udcff":
            # Python represents the bytes of arguments and file names that are not UTF-8 by these characters.
            before = error.object[max(0, error.start - _CONTEXT) : error.start].rpartition("\n")[2]
            byte = ord(error.object[error.start]) - 0xDC00
            place = f"behind {before!r}" if before else "at the start of a name"
            return Problem("usage", f"Byte {byte:#x} {place} is not UTF-8. Write names and paths in UTF-8.")
        case _:
            return None


@contextmanager
def reporting_failure(parameters: Mapping[str, Parameter], given: Mapping[str, Any]) -> Iterator[None]:
    """Add the problem of an exception to the output of a command, if its `given` values select JSON."""
    if given.get("output") is not Output.JSON:
        yield
        return
    option = parameters["output"].annotation
    with holding_json(is_held=option != ItemsOption) as held:
        try:
            yield
        except Exception as error:
            if (problem := problem_of_failure(error)) is None:
                raise
            field = {"problem": _encode(problem)}
            setattr(error, _REPORTED, True)
            if option == RefusableOption and isinstance(error, RefusedError):
                held.insert(0, bytes(_encode(error.body)))
            if held and held[-1].startswith(b"{"):
                print_json(msgspec.json.decode(held.pop(), type=dict[str, msgspec.Raw]) | field)
            else:
                print_json(field, stderr=True)
            raise


def report_wrong_usage(error: BaseException | None, words: Sequence[str]) -> None:
    """Print the problem of a command line that was refused before its command began, if its words select JSON."""
    if isinstance(error, typer.TyperException) and not hasattr(error, _REPORTED) and _selects_json(words):
        print_json({"problem": _encode(Problem("usage", error.format_message()))}, stderr=True)


def _selects_json(words: Sequence[str]) -> bool:
    chosen = ""
    for word, following in pairwise((*takewhile(lambda one: one != "--", words), "")):
        if word in ("-o", "--output"):
            chosen = following
        elif word.startswith(("-o", "--output=")):
            chosen = word.removeprefix("-o").removeprefix("--output=")
    return chosen == Output.JSON


def _encode(value: object) -> msgspec.Raw:
    """Encode a value that may quote an argument which is not UTF-8; `msgspec` refuses such text."""
    text = json.dumps(msgspec.to_builtins(value, enc_hook=str), ensure_ascii=False, separators=(",", ":"))
    return msgspec.Raw(text.encode(errors="replace"))
