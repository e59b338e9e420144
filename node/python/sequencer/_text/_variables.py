"""Replaces `${NAME}` in a text by a variable, with the operators `-`, `+` and `?` of a POSIX shell.

Operators nest, and with a colon in front they treat an empty variable as not set. Values are never expanded again.
`$NAME`, quotes and backslashes mean nothing, because passwords contain them. `${$}` is a dollar sign.
"""

import os
import re
from collections.abc import Mapping
from typing import Final, Literal, NamedTuple

from sequencer._problems import Problem, Step
from sequencer.errors import ConfigError

_BRACE: Final = re.compile(r"\$\{|\}")
_FORM: Final = re.compile(r"(\w+)(?:(:?)([-+?])(.*))?", re.ASCII | re.DOTALL)
_OF_SHELLS: Final = re.compile(r"[#!]\w|\w+[:=#%/^,@\[]", re.ASCII)
"""Start of the other forms that shells have."""
_LEVELS_MAX: Final = 20
_AS_TEXT: Final = Step("For the text ${, write ${$}{.")


class Gap(NamedTuple):
    """A `${` that was not replaced.

    Attributes:
        kind: `unset` for `${NAME}`, `required` for `${NAME?hint}`, `unsupported` for another form of shells, and
            `text` for what no shell expands.
    """

    kind: Literal["unset", "required", "unsupported", "text"]
    name: str = ""
    hint: str = ""

    def problem(self) -> Problem:
        """Return the problem. It does not quote the text, which may be a password."""
        if not self.name:
            step = Step("Write ${NAME}, ${NAME:-default}, ${NAME:+text} or ${NAME:?hint}.")
            return Problem("invalid_variable", "This form of ${...} is not supported.", {}, (step, _AS_TEXT))
        text = f"The variable {self.name} is not set."
        steps = [Step(f"Set it, or write ${{{self.name}:-default}}."), _AS_TEXT]
        if self.kind == "required":
            text = f"The variable {self.name} has no value{self.hint and ': '}{self.hint.rstrip('.')}."
            steps = [Step("Set it.")]
        return Problem("variable_not_set", text, {"variable": self.name}, tuple(steps))


class Expansion:
    """One text with its variables replaced.

    Attributes:
        text: The result, in which the gaps stay as they are written.
        values: The variables in it, by name.
    """

    def __init__(self, text: str, variables: Mapping[str, str]) -> None:
        self._variables = variables
        self.gaps: list[Gap] = []
        self.values: dict[str, str] = {}
        self.text = self._expand(text, 0)

    def _expand(self, text: str, level: int) -> str:
        parts, done = [], 0
        for start, end in _pairs(text).items():
            if start < done:
                continue
            found = Gap("text") if end is None else self._value(text[start + 2 : end - 1], level)
            if isinstance(found, Gap):
                self.gaps.append(found)
                if found.kind == "text":
                    continue
                found = text[start:end]
            parts += [text[done:start], found]
            done = end or done
        return "".join(parts) + text[done:]

    def _value(self, inner: str, level: int) -> str | Gap:
        if inner == "$":
            return inner
        if (form := _FORM.fullmatch(inner)) is None or level > _LEVELS_MAX:
            return Gap("unsupported" if form or _OF_SHELLS.match(inner) else "text")
        name, colon, operator, word = form.groups()
        is_set = bool(self._variables.get(name)) if colon else name in self._variables
        if operator == "+":
            return self._expand(word, level + 1) if is_set else ""
        if is_set:
            return self.values.setdefault(name, self._variables[name])
        if operator == "-":
            return self._expand(word, level + 1)
        return Gap("required", name, word) if operator else Gap("unset", name)


def _pairs(text: str) -> dict[int, int | None]:
    """Return the start of each `${`, in order, with the end of its `}` if it has one."""
    pairs: dict[int, int | None] = {}
    unclosed = []
    for brace in _BRACE.finditer(text):
        if brace[0] != "}":
            unclosed.append(brace.start())
            pairs[brace.start()] = None
        elif unclosed:
            pairs[unclosed.pop()] = brace.end()
    return pairs


def is_one_variable(text: str) -> bool:
    """Return whether a text is a single `${...}`."""
    return _pairs(text).get(0) == len(text)


def expand_variables(text: str, variables: Mapping[str, str] = os.environ) -> str:
    """Expand a word of a command. Unsupported forms stay, because the command may be a shell.

    Raises:
        ConfigError: A variable without a default is not set.
    """
    found = Expansion(text, variables)
    for gap in found.gaps:
        if gap.name:
            raise gap.problem().error(ConfigError, path=gap.name)
    return found.text


def hide_values(text: str, values: Mapping[str, str]) -> str:
    """Put `${NAME}` where a text quotes the value of a variable. A short value counts only as a whole word."""
    names = {
        form: name
        for name, value in values.items()
        for form in (value.strip(), repr(value)[1:-1])
        if value.strip()
    }
    forms = sorted(names, key=len, reverse=True)
    pattern = "|".join(
        re.escape(one) if len(one) >= 8 else rf"(?<!\w){re.escape(one)}(?!\w)" for one in forms
    )
    return re.sub(pattern, lambda found: f"${{{names[found[0]]}}}", text) if names else text
