"""Fills the templates, which escape every value."""

import re
from collections.abc import Sequence
from typing import Final

from jinja2 import Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from sequencer._problems import Step
from sequencer._text._printable import printable
from sequencer._text._units import duration_text, size_text, span_text
from sequencer.cli.frames import time_text
from sequencer.cli.web.address import Address
from sequencer.cli.web.state_views import value_text


def render(template: str, /, **values: object) -> str:
    """Return a template with these values."""
    return _TEMPLATES.get_template(f"{template}.html").render(values)


def _prose(text: str) -> Markup:
    """Set the words in backquotes as code."""
    parts = enumerate(re.split("`([^`]+)`", printable(text)))
    return Markup().join(
        Markup("<code>{}</code>").format(part) if index % 2 else part for index, part in parts
    )


def _advice(line: str, steps: Sequence[Step]) -> Markup:
    """Set the commands in a line of advice as code. That of a remedy has no backquotes, and ends the line."""
    for step in steps:
        if step.command and "`" not in line and line.startswith(case := f"{step.purpose}: "):
            return _prose(f"{case}`{line.removeprefix(case)}`")
    return _prose(line)


def _finalize(value: object) -> object:
    """Show the characters that could hide or reorder other text."""
    return printable(value) if type(value) is str else value


_TEMPLATES: Final = Environment(
    loader=PackageLoader(__package__ or ""),
    autoescape=True,
    undefined=StrictUndefined,
    finalize=_finalize,
    trim_blocks=True,
    lstrip_blocks=True,
)
_TEMPLATES.globals["link"] = lambda path, /, **query: Address(path, {}).having(**query)
_TEMPLATES.filters.update(
    prose=_prose,
    advice=_advice,
    value=value_text,
    key=lambda text: value_text(text) if text and text == text.strip() else f'"{value_text(text)}"',
    size=size_text,
    span=span_text,
    duration=lambda seconds: duration_text(seconds).replace("us", "µs"),
    count=lambda number: f"{number:,.0f}" if number >= 10 or number == int(number) else f"{number:.1f}",
    time=lambda time_ns, length=23: time_text(time_ns).replace("T", " ")[:length],
)
