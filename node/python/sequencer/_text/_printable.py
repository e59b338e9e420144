"""Escapes the characters with which text could control a terminal, or pass as another line of output.

Messages, names and exceptions contain text that any client may have chosen. The escapes are those of JSON, so escaped
JSON has the same value. They are for reading only: a backslash stays as it is.
"""

import json
import re
from typing import Final

_UNSAFE: Final = re.compile(
    r"[\x00-\x1f\x7f-\x9f"  # control characters
    r"\u2028\u2029"  # separators of lines and paragraphs
    r"\u202a-\u202e\u2066-\u2069"  # controls that reorder the text behind them
    r"\ud800-\udfff]"  # bytes of a file name or an argument that are not UTF-8
)


def printable(text: str) -> str:
    """Return a text as one line that a terminal only displays."""
    return text if text.isprintable() else _UNSAFE.sub(lambda found: json.dumps(found[0])[1:-1], text)


def printable_lines(text: str) -> str:
    """Escape a text whose line ends must stay, such as a traceback. Only its first line begins at the margin."""
    first, *others = map(printable, text.split("\n"))
    return "\n".join([first, *(line if line[:1] in ("", " ") else f"  {line}" for line in others)])
