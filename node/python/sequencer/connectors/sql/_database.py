"""What a projection needs of a database."""

from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, Final, Protocol

from sequencer._problems import Problem, Step
from sequencer.connectors.sql._statements import Run
from sequencer.reader import StopReading

BOOKKEEPING: Final = """
CREATE TABLE IF NOT EXISTS sequencer_checkpoints (reader TEXT PRIMARY KEY, checkpoint TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS sequencer_tables (name TEXT PRIMARY KEY, reader TEXT NOT NULL, declaration TEXT NOT NULL);
"""
"""The tables that all projections in a database share."""


class Database(Protocol):
    """One connection.

    Its methods raise `EffectRefused` for bad data, `StopReading` for what needs a person, and `Retry` for an outage.
    After an error, the caller closes the connection, which rolls back.

    Attributes:
        place: Name of the database in messages, without secrets.
        column_types: SQL for each kind of column.
    """

    place: str
    column_types: Mapping[type, str]

    async def connect(self) -> None:
        """Connect, and create the tables of `BOOKKEEPING` if they are missing."""

    def transaction(self, token: int) -> AbstractAsyncContextManager[None]:
        """Begin a transaction that excludes the other instances of this reader, and commit it durably."""

    async def fetch(self, sql: str, *arguments: str) -> Sequence[Sequence[Any]]:
        """Run one statement, and return its rows."""

    async def has_table(self, name: str) -> bool:
        """Return whether a table or view has this name."""

    async def apply(self, runs: Sequence[Run]) -> None:
        """Run the statements of handlers."""

    async def close(self) -> None:
        """Disconnect without waiting for a server."""


def needs_person(text: str, reader: str) -> StopReading:
    """Return the error for a statement that fails until somebody changes the database or the reader."""
    purpose = "Correct the database and run {command}, or correct the code or the configuration and restart the reader."
    return Problem("statement_refused", text, {}, (Step(purpose, "reader retry", (reader,)),)).error(
        StopReading
    )
