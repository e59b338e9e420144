"""Personal data of the account holders. It stays outside the log, which cannot forget, so that it can be erased.

The log knows only account numbers. With web servers on several hosts, keep this table in a database server.
"""

import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path


def save(account: str, name: str, email: str) -> None:
    """Store or replace the holder of an account."""
    with _transaction() as database:
        database.execute("INSERT OR REPLACE INTO holders VALUES (?, ?, ?)", (account, name, email))


def read(account: str) -> dict[str, str] | None:
    """Return the holder of an account; None if none is stored."""
    with _transaction() as database:
        row = database.execute("SELECT name, email FROM holders WHERE account = ?", (account,)).fetchone()
    return None if row is None else {"name": row[0], "email": row[1]}


def erase(account: str) -> None:
    """Remove the holder of an account. Its payments remain."""
    with _transaction() as database:
        database.execute("DELETE FROM holders WHERE account = ?", (account,))


@contextmanager
def _transaction() -> Iterator[sqlite3.Connection]:
    path = Path(os.environ.get("HOLDERS_FILE", ".sequencer/holders.db"))
    path.parent.mkdir(parents=True, exist_ok=True)
    with closing(sqlite3.connect(path, timeout=30)) as database, database:
        # Otherwise deleted rows would stay in the free space of the file.
        database.execute("PRAGMA secure_delete = ON")
        database.execute(
            "CREATE TABLE IF NOT EXISTS holders (account TEXT PRIMARY KEY, name TEXT, email TEXT)"
        )
        yield database
