"""Settings of a projection. The URL of a database may contain a password, so no text here repeats it."""

import os
import re
from importlib.util import find_spec
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl, unquote, urlsplit

import msgspec

from sequencer._problems import Problem, Step
from sequencer._system import _paths

SQLITE: Final = "sqlite:///"
POSTGRES: Final = ("postgresql://", "postgres://")
_HOST: Final = re.compile(r"(\[.*\]|[^:]*)(:[0-9]{1,5})?")
_PASSWORD: Final = re.compile(r"(pass(word|wd)?|pwd)\s*=", re.IGNORECASE)
_SHOWN: Final = ("host", "port", "user", "dbname", "database")
"""Parameters whose values an error may quote."""


class ProjectionConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Configuration of a `Projection`. Derive from it to add settings of your own.

    Attributes:
        database: `postgresql://USER:PASSWORD@HOST/NAME`, `sqlite:///RELATIVE/PATH` or `sqlite:////ABSOLUTE/PATH`. If
            empty, the rows go to `projection.db` in the reader's directory.
    """

    database: str = ""

    def __post_init__(self) -> None:
        if self.database.startswith(POSTGRES):
            _check_postgres(self.database)
        elif self.database and (
            not self.database.startswith(SQLITE) or self.database.removeprefix(SQLITE) in ("", ":memory:")
        ):
            raise ValueError(
                "database must be postgresql://USER:PASSWORD@HOST/NAME, sqlite:///PATH, or empty"
            )
        elif "?" in self.database and not _paths.exists(sqlite_path(self.database)):
            raise ValueError(
                "database must be sqlite:///PATH without parameters. Remove the `?` and the rest; the reader's "
                "timeout_s limits the wait for a lock"
            )

    def __repr__(self) -> str:
        return f"{type(self).__name__}(database={without_secrets(self.database)!r}, ...)"


def sqlite_path(url: str) -> Path:
    """Return the file of a URL. `~` is the home directory, unless a file has that very path."""
    path = Path(url.removeprefix(SQLITE))
    return path if _paths.exists(path) else Path(os.path.expanduser(path))  # noqa: PTH111  # there may be no home


def without_secrets(url: str) -> str:
    """Return a valid URL of a database without user, password and parameters."""
    if not url.startswith(POSTGRES):
        return url
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path}"


def _check_postgres(url: str) -> None:
    # A password with an unescaped delimiter would be read as a host or a path, and appear in error messages.
    try:
        netloc = urlsplit(url).netloc
    except ValueError:
        is_clear = False
    else:
        hosts = netloc.rpartition("@")[2].split(",")
        is_clear = url.count("@") == netloc.count("@") <= 1 and all(map(_HOST.fullmatch, hosts))
    if not is_clear:
        raise ValueError(
            "database is not a valid URL of the form postgresql://USER:PASSWORD@HOST:PORT/NAME. In the user and the "
            "password, percent-encode the characters @ / ? # [ ], or set PGPASSWORD instead"
        )
    parts = urlsplit(url)
    shown = [value for name, value in parse_qsl(parts.query) if name in _SHOWN]
    if _PASSWORD.search(
        unquote(" ".join([parts.username or "", parts.netloc.rpartition("@")[2], parts.path, *shown]))
    ):
        raise ValueError(
            "database is not a valid URL, because its password is part of another value. Write `?` in front of the "
            "first parameter, and `&` in front of each other"
        )
    if find_spec("asyncpg") is None:
        text, step = (
            "PostgreSQL needs asyncpg, the extra `postgres`.",
            Step("Install it: `pip install asyncpg`"),
        )
        raise Problem("package_missing", text, {}, (step,)).error(ValueError)
