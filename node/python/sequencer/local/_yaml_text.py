"""Writes YAML for people who review it in Git: block style, one value for each line, keys in the given order."""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

_PLAIN: Final = re.compile(r"[A-Za-z][\w./@-]*(:[\w./@-]+)*", re.ASCII)
_NO_TEXT: Final = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})
"""Words that YAML 1.1, which Kubernetes reads, does not take for text."""


class Commented(NamedTuple):
    """A number with a comment behind it."""

    value: int
    comment: str


def yaml_text(document: dict[str, object]) -> str:
    """Encode a mapping.

    Raises:
        TypeError: A value is not a mapping, a list, a text, an integer or a boolean.
    """
    return "".join(f"{line}\n" for line in _lines(document))


def _lines(value: object) -> Iterator[str]:
    if isinstance(value, dict) and value:
        for key, inner in value.items():
            if isinstance(inner, dict | list) and inner:
                yield f"{_quoted(key)}:"
                indent = "  " * isinstance(inner, dict)
                yield from (line and indent + line for line in _lines(inner))
            else:
                yield from _behind(f"{_quoted(key)}: ", inner, indent="")
    elif isinstance(value, list) and value:
        for inner in value:
            yield from _behind("- ", inner, indent="  " * isinstance(inner, dict | list))
    elif isinstance(value, str) and _is_block(value):
        yield "|"
        yield from (line and f"  {line}" for line in value.splitlines())
    else:
        yield _scalar(value)


def _behind(start: str, value: object, indent: str) -> Iterator[str]:
    first, *rest = _lines(value)
    yield start + first
    yield from (line and indent + line for line in rest)


def _is_block(text: str) -> bool:
    """Return whether a text has several lines, and a literal block keeps it exactly."""
    is_framed = text.endswith("\n") and not text[0].isspace() and not text[-2].isspace()
    return is_framed and text.replace("\n", "").isprintable()


def _scalar(value: object) -> str:
    match value:
        case Commented(number, comment):
            return f"{number}  # {comment}" if comment else str(number)
        case bool():
            return str(value).lower()
        case str():
            return _quoted(value)
        case int() | dict() | list():
            return str(value)
        case _:
            raise TypeError(f"{value} is neither a text, an integer nor a boolean")


def _quoted(text: str) -> str:
    if _PLAIN.fullmatch(text) and text.lower() not in _NO_TEXT:
        return text
    escaped = (
        one if one.isprintable() else f"\\U{ord(one):08x}" for one in re.sub(r'["\\]', r"\\\g<0>", text)
    )
    return f'"{"".join(escaped)}"'
