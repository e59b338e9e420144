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
_CREATE_CHECKPOINT: Final = (
    "INSERT INTO sequencer_checkpoints VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING 1"
)
REPLACE_CHECKPOINT: Final = (
    "UPDATE sequencer_checkpoints SET checkpoint = {} WHERE reader = {} AND checkpoint = {}"
)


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

    async def prove_login(self) -> None:
        """Log in, without a change or a lock."""

    def transaction(self, token: int, old: str | None, new: str) -> AbstractAsyncContextManager[bool]:
        """Begin a transaction that excludes the other instances of this reader, and commit it durably.

        It first replaces the checkpoint `old` by `new`. The block gets whether the checkpoint had that value.
        """

    async def fetch(self, sql: str, *arguments: str) -> Sequence[Sequence[Any]]:
        """Run one statement, and return its rows."""

    async def has_table(self, name: str) -> bool:
        """Return whether a table or view has this name."""

    async def apply(self, runs: Sequence[Run]) -> None:
        """Run the statements of handlers."""

    async def close(self) -> None:
        """Disconnect without waiting for a server."""


async def swap_checkpoint(database: Database, reader: str, old: str | None, new: str) -> bool:
    """Store a checkpoint if the stored one is `old`, and return whether it was."""
    if old is None:
        return bool(await database.fetch(_CREATE_CHECKPOINT, reader, new))
    return bool(
        await database.fetch(f"{REPLACE_CHECKPOINT.format('$1', '$2', '$3')} RETURNING 1", new, reader, old)
    )


def needs_person(text: str, reader: str) -> StopReading:
    """Return the error for a statement that fails until somebody changes the database or the reader."""
    purpose = "Correct the database and run {command}, or correct the code or the configuration and restart the reader."
    return Problem("statement_refused", text, {}, (Step(purpose, "reader retry", (reader,)),)).error(
        StopReading
    )
