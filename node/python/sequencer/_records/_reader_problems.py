"""A problem in the one text that a cursor record has for it.

    TEXT ADVICE [CODE LENGTH FACTS]

LENGTH is the number of characters of TEXT. FACTS is a JSON object, and is left out if it is empty. Nodes and commands
up to release 0.3.0 show the whole as a sentence, and readers of those releases write no brackets.
"""

import contextlib
import json
import re
from collections.abc import Callable
from typing import Final

from sequencer._problems import Problem, steps_of
from sequencer._wordings import Wording

_BYTES_MAX: Final = 1024
_ADVICE_BYTES_MAX: Final = 600
_FACTS_BYTES_MAX: Final = 200
_RECORDED: Final = re.compile(r"(.*) \[(\w+) (\d{1,4})(?: (\{\S*\}))?\]", re.DOTALL)


def encode_problem(problem: Problem) -> str:
    """Return the text for a record. A problem that is too long loses the end of its text, and keeps its steps."""
    facts = json.dumps(dict(problem.facts), separators=(",", ":"), default=str).replace(" ", r"\u0020")
    facts = f" {facts}" if problem.facts and len(facts) <= _FACTS_BYTES_MAX else ""
    advice = cut(f" {problem.advice()}".rstrip(), _ADVICE_BYTES_MAX)
    text = cut(problem.text, _BYTES_MAX - len(f"{advice} [{problem.code} {_BYTES_MAX}{facts}]".encode()))
    return f"{text}{advice} [{problem.code} {len(text)}{facts}]"


def decode_problem(recorded: str, code: str) -> Problem:
    """Return the problem in a record. Mere sentences get `code`, and their advice begins where they name a command."""
    if (found := _RECORDED.fullmatch(recorded)) is not None:
        with contextlib.suppress(ValueError, RecursionError):
            said, length, facts, code = found[1], int(found[3]), json.loads(found[4] or "{}"), found[2]
            return Problem(code, said[:length], facts, steps_of(said[length + 1 :]))
    text, *advice = Wording.BEFORE_ADVICE.pattern.split(recorded, maxsplit=1)
    return Problem(code, text.rstrip(), {}, steps_of("".join(advice)))


def change_text(recorded: str, change: Callable[[str], str]) -> str:
    """Return the problem of a record with another TEXT, and its LENGTH."""
    if (found := _RECORDED.fullmatch(recorded)) is None:
        return recorded
    text = change(recorded[: (length := min(int(found[3]), found.end(1)))])
    return f"{text}{recorded[length : found.start(3)]}{len(text)}{recorded[found.end(3) :]}"


def cut(text: str, bytes_max: int = _BYTES_MAX) -> str:
    """Return the beginning of a text, as valid UTF-8."""
    return text.encode(errors="replace")[:bytes_max].decode(errors="ignore")
