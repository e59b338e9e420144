"""Reads text files in UTF-8, with or without a byte-order mark, and with any line endings; and parses TOML.

Files in other encodings are rejected; the message names the encoding, or the first invalid byte. Guessing the encoding
could change names and secrets unnoticed.
"""

import codecs
import errno
import re
import tomllib
import unicodedata
from pathlib import Path
from typing import Any, Final

FILE_BYTES_MAX: Final = 16 << 20
"""Largest file with settings. A path such as /dev/zero would take all memory."""
TOML_LEVELS_MAX: Final = 100
"""Deepest nesting. Parsers and checks are recursive."""
_SAVE: Final = "save it as UTF-8"
_MARKS: Final = (
    (codecs.BOM_UTF8, "UTF-8"),
    # Before UTF-16, because this mark begins with the one of UTF-16.
    (codecs.BOM_UTF32_LE, "UTF-32"),
    (codecs.BOM_UTF32_BE, "UTF-32"),
    (codecs.BOM_UTF16_LE, "UTF-16"),
    (codecs.BOM_UTF16_BE, "UTF-16"),
)


class EncodingError(ValueError):
    """The text is not UTF-8. The message says where, and how to fix the file."""


def read_text_file(path: Path) -> str:
    """Read a file as text; each line ends with a line feed.

    Raises:
        EncodingError: The file is not UTF-8.
        OSError: The file cannot be read, or is too large.
    """
    text = decode_text(read_small_file(path))
    return text.replace("\r\n", "\n").replace("\r", "\n")


def read_small_file(path: Path) -> bytes:
    """Read a file with settings or a secret.

    Raises:
        OSError: The file cannot be read, or is too large.
    """
    with path.open("rb") as file:
        data = file.read(FILE_BYTES_MAX + 1)
    if len(data) > FILE_BYTES_MAX:
        raise OSError(errno.EFBIG, f"it has more than {FILE_BYTES_MAX >> 20} MiB")
    return data


def parse_toml(text: str) -> dict[str, Any]:
    """Parse TOML.

    Raises:
        ValueError: The text is not TOML, or is nested too deeply. The message is a clause that says where.
    """
    too_deep = ValueError(f"it is nested more than {TOML_LEVELS_MAX} levels deep")
    try:
        tree = tomllib.loads(text)
    except RecursionError:
        raise too_deep from None
    except tomllib.TOMLDecodeError as error:
        raise ValueError(f"{error}{_odd_character(text, str(error))}") from None
    level: list[Any] = [tree]
    for _ in range(TOML_LEVELS_MAX):
        values = (value for one in level for value in (one.values() if isinstance(one, dict) else one))
        level = [value for value in values if isinstance(value, dict | list)]
    if level:
        raise too_deep
    return tree


def _odd_character(text: str, error: str) -> str:
    """Name the character at an error if it is not ASCII. Text from web pages has spaces and quotes that look right."""
    place = re.search(r"line (\d+), column (\d+)\)$", error)
    found = text.split("\n")[int(place[1]) - 1][int(place[2]) - 1 :][:1] if place else ""
    if found.isascii():
        return ""
    return f"; replace the character U+{ord(found):04X} ({unicodedata.name(found, 'unnamed').lower()}) there"


def decode_text(data: bytes) -> str:
    """Decode UTF-8 without its byte-order mark.

    Raises:
        EncodingError: The data has another encoding.
    """
    encoding = marked_encoding(data)
    # In UTF-16 without a mark, each ASCII letter has a zero byte beside it.
    if encoding is None and len(data) >= 2 and (data[0] == 0) != (data[1] == 0):
        encoding = "UTF-16"
    if encoding not in (None, "UTF-8"):
        raise EncodingError(f"it is {encoding}; {_SAVE}")
    data = data.removeprefix(codecs.BOM_UTF8)
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        before = data[: error.start].decode()
        line, column = before.count("\n") + 1, len(before) - (before.rfind("\n") + 1) + 1
        text = f"line {line}, column {column} contains byte 0x{data[error.start]:02x}, which is not UTF-8; {_SAVE}"
        raise EncodingError(text) from error


def marked_encoding(data: bytes) -> str | None:
    """Return the encoding that the byte-order mark of the data names; None without a mark."""
    return next((name for mark, name in _MARKS if data.startswith(mark)), None)
