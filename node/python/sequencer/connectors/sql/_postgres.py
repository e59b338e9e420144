"""A projection's connection to PostgreSQL.

Each transaction takes an advisory lock for its reader, and shows its fencing token in `application_name`. An instance
that finds the lock taken ends the holder's session, unless that has a higher token. A timeout of the server would not
be enough: none applies to a client that pauses in the middle of a batch of statements.

Invariant: no statement, lock or setting outlives its transaction. A pooler such as PgBouncer gives each transaction
another session, in which a name that this client has prepared may stand for the statement of another client.
"""

import contextlib
import hashlib
import re
from collections.abc import AsyncIterator, Awaitable, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from operator import itemgetter
from typing import Any, Final, TypeVar
from uuid import UUID

import asyncpg

from sequencer.connectors.sql._config import without_secrets
from sequencer.connectors.sql._database import BOOKKEEPING, needs_person
from sequencer.connectors.sql._statements import Run, regroup
from sequencer.reader import EffectRefused, Retry, StopReading

T = TypeVar("T")

_BAD_DATA: Final = ("21", "22", "23", "27", "44", "54", "P0")
"""Classes of SQLSTATE: bad values, violated constraints, values that are too large, and errors from triggers."""
_NEEDS_PERSON: Final = ("0A", "28", "2B", "3D", "3F", "42")
"""Unsupported or invalid SQL, a refused login, dependent views, a missing database, schema or permission."""
_WOULD_ROUND: Final[Mapping[str, set[type]]] = {
    "int2": {float, Decimal},
    "int4": {float, Decimal},
    "int8": {float, Decimal},
    "numeric": {float},
}
"""Arguments that asyncpg would convert to a parameter's type without an error, but not exactly."""

_END_PREDECESSOR: Final = r"""
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE datname = current_database() AND substring(application_name FROM '^sequencer (\d+) ')::numeric <= $2::bigint
AND pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND granted AND objsubid = 1
            AND (classid::bigint << 32 | objid::bigint) = $1)
"""
_ARE_CONNECTED: Final = """
SELECT EXISTS (SELECT FROM pg_class JOIN sequencer_tables ON oid = to_regclass(quote_ident(name))
               WHERE reader = $1 AND (relhastriggers OR relhasrules OR relrowsecurity))
"""
"""Whether a statement on one table may touch another. Foreign keys are triggers too."""


class Postgres:
    """The `Database` for a `postgresql://` URL."""

    column_types: Mapping[type, str] = {
        str: "text",
        int: "bigint",
        bool: "boolean",
        float: "double precision",
        bytes: "bytea",
        Decimal: "numeric",
        datetime: "timestamptz",
        date: "date",
        UUID: "uuid",
    }

    def __init__(self, url: str, *, reader: str, timeout_s: float) -> None:
        self.place = without_secrets(url)
        self._url, self._reader, self._timeout_s = url, reader, timeout_s
        self._connection: Any = None
        self._lock = 0
        self._settings = ""

    async def connect(self) -> None:
        """See `Database`."""
        try:
            # Without its cache, asyncpg sends the text of a statement with each use.
            connecting = asyncpg.connect(self._url, timeout=None, statement_cache_size=0)
            self._connection = await self._answer(connecting)
        except ValueError:
            # Its text may quote a part of the URL.
            raise StopReading(
                f"The URL of {self.place} has an invalid parameter. Correct `database`, and restart the reader."
            ) from None
        ((schema,),) = await self.fetch("SELECT current_schema()")
        self._lock = _lock_key(f"reader {schema}.{self._reader}")
        timeout_ms = min(round(self._timeout_s * 1000), 2**31 - 1)
        # The log is trimmed up to the checkpoint, so a crash of the server must not take a commit back.
        self._settings = (
            "SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off';"
            f"SET LOCAL lock_timeout = {timeout_ms // 2};"
            f"SET LOCAL idle_in_transaction_session_timeout = {timeout_ms};"
        )
        if not await self.has_table("sequencer_tables") or not await self.has_table("sequencer_checkpoints"):
            # One message is one transaction, so a paused process cannot keep this lock.
            await self._script(f"SELECT pg_advisory_xact_lock({_lock_key('bookkeeping')}); {BOOKKEEPING}")

    @contextlib.asynccontextmanager
    async def transaction(self, token: int) -> AsyncIterator[None]:
        """See `Database`."""
        name = f"sequencer {token} {self._reader}".replace("'", "").replace("\\", "")
        # The status of the last statement is `SELECT` and the number of its rows.
        status = await self._script(
            f"BEGIN ISOLATION LEVEL READ COMMITTED; {self._settings} SET LOCAL application_name = '{name}';"
            f"SELECT WHERE pg_try_advisory_xact_lock({self._lock})"
        )
        if status != "SELECT 1":
            await self._answer(self._connection.fetch(_END_PREDECESSOR, self._lock, token))
            await self._script(f"SELECT pg_advisory_xact_lock({self._lock})")
        yield
        await self._script("COMMIT")

    async def fetch(self, sql: str, *arguments: str) -> Sequence[Sequence[Any]]:
        """See `Database`."""
        rows: Sequence[Sequence[Any]] = await self._answer(self._connection.fetch(sql, *arguments), sql)
        return rows

    async def has_table(self, name: str) -> bool:
        """See `Database`."""
        sql = "SELECT FROM pg_class WHERE oid = to_regclass(quote_ident(current_schema()) || '.' || quote_ident($1))"
        return bool(await self.fetch(sql, name))

    async def apply(self, runs: Sequence[Run]) -> None:
        """See `Database`. Each run takes one round trip, and each distinct statement one more."""
        joined = regroup(runs)
        if len(joined) < len(runs) - 1 and not (await self.fetch(_ARE_CONNECTED, self._reader))[0][0]:
            runs = joined
        described: dict[str, Any] = {}
        for statement, rows in runs:
            sql = statement.sql
            if (prepared := described.get(sql)) is None:
                prepared = described[sql] = await self._answer(self._connection.prepare(sql, name=""), sql)
            for index, parameter in enumerate(prepared.get_parameters()):
                inexact = _WOULD_ROUND.get(parameter.name)
                if inexact and (found := inexact.intersection(map(type, map(itemgetter(index), rows)))):
                    raise EffectRefused(
                        f"${index + 1} is a {found.pop().__name__}, but {self.place} expects {parameter.name}: {sql}"
                    )
            await self._answer(prepared.executemany(rows), sql)

    async def close(self) -> None:
        """See `Database`."""
        if self._connection is not None:
            self._connection.terminate()

    async def _script(self, sql: str) -> str:
        status: str = await self._answer(self._connection.execute(sql))
        return status

    async def _answer(self, request: Awaitable[T], sql: str = "") -> T:
        """Wait for an answer, and classify errors. The host limits the wait, and then closes the connection."""
        try:
            return await request
        except asyncpg.PostgresError as error:
            state = error.sqlstate or ""
            reason = error.args[0]
            if state.startswith(_BAD_DATA) and not state.startswith("23"):
                # The text enters the log, and these messages quote values. Those of constraints have only names.
                named = re.match(r"invalid input for query argument (\$\d+)", reason)
                reason = f"{named[1]} does not fit its column" if named else type(error).__name__
            text = f"{self.place}: {reason}" + (f", in: {sql}" if sql else "")
            if state.startswith(_BAD_DATA):
                raise EffectRefused(text) from error
            if state.startswith(_NEEDS_PERSON):
                detail = f" ({error.detail})" if error.detail else ""
                raise needs_person(f"{text}{detail}.", self._reader) from error
            raise Retry(text) from error
        except asyncpg.ClientConfigurationError:
            raise
        except (OSError, asyncpg.InterfaceError, asyncpg.InternalClientError) as error:
            raise Retry(f"{self.place}: {error}") from error


def _lock_key(name: str) -> int:
    """Return the positive 64-bit key of an advisory lock."""
    return int.from_bytes(hashlib.sha256(f"sequencer {name}".encode()).digest()[:8]) >> 1
