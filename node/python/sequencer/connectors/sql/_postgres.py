"""A projection's connection to PostgreSQL.

Each transaction takes an advisory lock for its reader, and shows its fencing token in `application_name`. An instance
that finds the lock taken ends the holder's session, unless that has a higher token. A timeout of the server would not
be enough: none applies to a client that pauses in the middle of a batch of statements.

Invariant: no statement, lock or setting outlives its transaction. A pooler such as PgBouncer gives each transaction
another session, in which a name that this client has prepared may stand for the statement of another client. Only
this process remembers the description of a statement, and it sends the text with each use.
"""

import contextlib
import hashlib
import re
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from operator import itemgetter
from typing import Any, Final
from urllib.parse import unquote_plus

import asyncpg

from sequencer._problems import Problem, Step
from sequencer.connectors.sql._binding import Binder
from sequencer.connectors.sql._config import without_secrets
from sequencer.connectors.sql._database import BOOKKEEPING, REPLACE_CHECKPOINT, needs_person, swap_checkpoint
from sequencer.connectors.sql._postgres_url import Login, UrlError, read_url
from sequencer.connectors.sql._statements import Run, regroup
from sequencer.connectors.sql._translation import TYPE_NAMES, Plan, Rules
from sequencer.connectors.sql._values import convert
from sequencer.reader import EffectRefused, Retry, StopReading

_BAD_DATA: Final = ("21", "22", "23", "27", "44", "54", "P0")
"""Classes of SQLSTATE: bad values, violated constraints, values that are too large, and errors from triggers."""
_NEEDS_PERSON: Final = ("0A", "2B", "3F", "42", "25001", "55P02")
"""Unsupported or invalid SQL, dependent views, a missing schema or permission, a setting that cannot change."""
_NO_LOGIN: Final = ("28", "3D")
_TOO_MUCH: Final = ("57014", "25P03", "25P04", "53200", "53400")
"""Timeouts of a statement or a transaction, and limits of memory and temporary files."""
_POOLER: Final = "08P01"
"""PgBouncer gives all its errors this code."""
_POOLER_NO_LOGIN: Final = re.compile(
    "authentication failed|no such (user|database)|login rejected|SSL required|unsupported startup parameter"
    "|(database|role) .* does not exist"
)
_POOLER_TOO_MUCH: Final = re.compile("(query|transaction)[ _]timeout")
_DESCRIPTIONS_MAX: Final = 1024
"""Bounds the memory if a handler builds its SQL from data."""
_WOULD_ROUND: Final[Mapping[str, set[type]]] = {
    "int2": {float, Decimal},
    "int4": {float, Decimal},
    "int8": {float, Decimal},
    "numeric": {float},
}
"""Arguments that asyncpg would convert to a parameter's type without an error, but not exactly."""

_PREDECESSOR: Final = """
FROM pg_stat_activity
WHERE datname = current_database() AND substring(application_name FROM '^sequencer ([0-9]+) ')::numeric <= {token:d}
AND pid <> pg_backend_pid()
AND pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND granted AND objsubid = 1
            AND (classid::bigint << 32 | objid::bigint) = {lock:d})
"""
_BOOKKEEPING_TABLES: Final = """
SELECT FROM pg_tables
WHERE schemaname = current_schema() AND tablename IN ('sequencer_tables', 'sequencer_checkpoints')
"""
_ARE_CONNECTED: Final = """
SELECT EXISTS (SELECT FROM pg_class JOIN sequencer_tables ON oid = to_regclass(quote_ident(name))
               WHERE reader = $1 AND (relhastriggers OR relhasrules OR relrowsecurity))
"""
"""Whether a statement on one table may touch another. Foreign keys are triggers too."""


class Postgres:
    """The `Database` for a `postgresql://` URL."""

    column_types = TYPE_NAMES

    def __init__(
        self,
        url: str,
        binder: Binder,
        password: Callable[[], Awaitable[str | None]],
        *,
        reader: str,
        timeout_s: float,
    ) -> None:
        self.place = without_secrets(url)
        self._url, self._binder, self._password = url, binder, password
        self._reader, self._timeout_s = reader, timeout_s
        self._connection: Any = None
        self._described: dict[str, Any] = {}
        self._lock = 0
        self._begin = ""

    async def prove_login(self) -> None:
        """See `Database`."""
        await self.close()
        password = await self._password()
        try:
            login = read_url(self._url)
            self._connection = await self._answer(_open(login, password))
        except UrlError as error:
            raise self._invalid(str(error)) from None
        except ValueError as error:
            raise self._invalid(_parameter_in(error)) from None
        self._begin = _beginning(login.settings, self._timeout_s)
        try:
            ((schema,),) = await self.fetch("SELECT current_schema()")
        except (EffectRefused, StopReading) as error:
            if not (name := _parameter_in(error.__cause__)):
                raise
            if name.lower() in unquote_plus(self._url).lower().partition("password=")[2]:
                name = "one behind `password`. In a password, write & as %26"
            raise self._invalid(name) from None
        if schema is None:
            raise self._no_login("the user may use no schema of its search_path")
        self._lock = _lock_key(f"reader {schema}.{self._reader}")

    async def connect(self) -> None:
        """See `Database`."""
        await self.prove_login()
        if len(await self.fetch(_BOOKKEEPING_TABLES)) < 2:
            # The whole transaction is one message, so a paused process cannot keep this lock.
            lock = f"SELECT pg_advisory_xact_lock({_lock_key('bookkeeping')});"
            await self._script(f"{self._begin} {lock} {BOOKKEEPING} COMMIT")

    @contextlib.asynccontextmanager
    async def transaction(self, token: int, old: str | None, new: str) -> AsyncIterator[bool]:
        """See `Database`. Without a rival, one round trip begins, takes the lock and replaces the checkpoint."""
        name = _literal(f"sequencer {token} {self._reader}")
        replace = REPLACE_CHECKPOINT.format(*map(_literal, (new, self._reader, old)))
        status = await self._script(
            f"{self._begin} SET LOCAL application_name = {name};"
            f"{replace} AND (SELECT pg_try_advisory_xact_lock({self._lock}))"
        )
        is_stored = status == "UPDATE 1"
        if not is_stored:
            await self._end_predecessor(token)
            await self._script(f"SELECT pg_advisory_xact_lock({self._lock})")
            is_stored = await swap_checkpoint(self, self._reader, old, new)
        yield is_stored
        await self._script("COMMIT")

    async def fetch(self, sql: str, *arguments: str) -> Sequence[Sequence[Any]]:
        """See `Database`. Outside a transaction it begins one, for the settings."""
        is_alone = self._connection.is_closed() or not self._connection.is_in_transaction()
        if is_alone:
            await self._script(self._begin)
        described = await self._describe(sql, sql, self._described)
        rows: Sequence[Sequence[Any]] = await self._answer(_call(described.fetch, *arguments), sql)
        if is_alone:
            await self._script("COMMIT")
        return rows

    async def has_table(self, name: str) -> bool:
        """See `Database`."""
        sql = "SELECT FROM pg_class WHERE oid = to_regclass(quote_ident(current_schema()) || '.' || quote_ident($1))"
        return bool(await self.fetch(sql, name))

    async def apply(self, runs: Sequence[Run]) -> None:
        """See `Database`. Each run takes one round trip, and a statement that must be described one more."""
        joined = regroup(runs)
        if len(joined) < len(runs) - 1 and not (await self.fetch(_ARE_CONNECTED, self._reader))[0][0]:
            runs = joined
        # Untyped parameters take their types from the columns, which may change between transactions.
        untyped: dict[str, Any] = {}
        for run in runs:
            for plan, rows in self._binder.bind(run, Rules.POSTGRES):
                sql = run[0].sql
                described = await self._describe(
                    plan.text, sql, self._described if plan.is_typed else untyped
                )
                await self._answer(self._execute(described, plan, rows, sql), sql)

    async def close(self) -> None:
        """See `Database`."""
        if self._connection is not None:
            self._connection.terminate()
        self._described.clear()

    async def _end_predecessor(self, token: int) -> None:
        """A user may end its own sessions, but a role that it has taken may not. The rollback restores the role."""
        holder = _PREDECESSOR.format(token=token, lock=self._lock)
        await self._script(
            f"SAVEPOINT own; SELECT set_config('role', 'none', true) {holder} AND usename = session_user;"
            f"SELECT pg_terminate_backend(pid) {holder}; ROLLBACK TO own; RELEASE own"
        )

    async def _execute(self, described: Any, plan: Plan, rows: Sequence[Any], sql: str) -> None:  # noqa: ANN401  # asyncpg has no types
        for index, parameter in enumerate(() if plan.is_typed else described.get_parameters()):
            inexact = _WOULD_ROUND.get(parameter.name)
            if inexact and (found := inexact.intersection(map(type, map(itemgetter(index), rows)))):
                raise EffectRefused(
                    f"${index + 1} is a {found.pop().__name__}, but {self.place} expects {parameter.name}: {sql}"
                )
            if parameter.name == "timestamptz" and date in map(type, map(itemgetter(index), rows)):
                # For a date, asyncpg would take the midnight of this host.
                rows = [(*row[:index], _as_time(row[index]), *row[index + 1 :]) for row in rows]
        await described.executemany(rows)

    async def _describe(self, text: str, sql: str, known: dict[str, Any]) -> Any:  # noqa: ANN401  # asyncpg has no types
        if text not in known:
            if len(known) >= _DESCRIPTIONS_MAX:
                known.clear()
            known[text] = await self._answer(self._connection.prepare(text, name=""), sql)
        return known[text]

    def _invalid(self, detail: str) -> StopReading:
        text = f"The URL of {self.place} has an invalid parameter{f': {detail}' if detail else ''}."
        step = Step("Correct `database`, and restart the reader.")
        return Problem("database_url_invalid", text, {}, (step,)).error(StopReading)

    def _no_login(self, reason: str) -> StopReading:
        purpose = "Correct the server and run {command}, or correct `database` or the password and restart the reader."
        step = Step(purpose, "reader retry", (self._reader,))
        return Problem("database_login_failed", f"{self.place}: {reason}.", {}, (step,)).error(StopReading)

    async def _script(self, sql: str) -> str:
        status: str = await self._answer(self._connection.execute(sql))
        return status

    async def _answer[T](self, request: Awaitable[T], sql: str = "") -> T:
        """Wait for an answer, and classify errors. The host limits the wait, and then closes the connection."""
        try:
            return await request
        except asyncpg.PostgresError as error:
            state = error.sqlstate or ""
            reason = error.args[0]
            if state.startswith(_NO_LOGIN) or (state == _POOLER and _POOLER_NO_LOGIN.search(reason)):
                raise self._no_login(reason) from error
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
            # If the connection ends, asyncpg gives the last error of the server as the cause.
            last: Any = error.__cause__ if isinstance(error.__cause__, asyncpg.PostgresError) else error
            is_too_much = last.sqlstate in _TOO_MUCH or bool(_POOLER_TOO_MUCH.search(last.args[0]))
            raise Retry(text.replace(reason, last.args[0], 1), try_less=is_too_much) from error
        except ssl.SSLCertVerificationError as error:
            reason = f"{error.verify_message.rstrip('.')}. Use the host that the server's certificate names"
            raise self._no_login(f"{reason}, and give the file of its CA as sslrootcert") from error
        except asyncpg.ClientConfigurationError:
            raise
        except (OSError, asyncpg.InterfaceError, asyncpg.InternalClientError) as error:
            if "rejected SSL upgrade" in str(error):
                reason = "the server has no TLS. Turn it on, or on a trusted network add sslmode=disable to the URL"
                raise self._no_login(reason) from error
            raise Retry(f"{self.place}: {str(error) or type(error).__name__}") from error


async def _open(login: Login, password: str | None) -> Any:  # noqa: ANN401  # asyncpg has no types
    # Without its cache, asyncpg sends the text of a statement with each use.
    options = {"password": password, "timeout": login.timeout_s, "statement_cache_size": 0}
    for url in login.urls[:-1]:
        with contextlib.suppress(
            OSError, asyncpg.CannotConnectNowError, asyncpg.TargetServerAttributeNotMatched
        ):
            return await asyncpg.connect(url, **options)
    return await asyncpg.connect(login.urls[-1], **options)


def _beginning(wanted: dict[str, str], timeout_s: float) -> str:
    """Return the SQL that begins a transaction with the settings of the URL."""
    timeout_ms = min(round(timeout_s * 1000), 2**31 - 1)
    settings = wanted | {
        "lock_timeout": str(timeout_ms // 2),
        "idle_in_transaction_session_timeout": str(timeout_ms),
    }
    calls = (f"set_config({_literal(name)}, {_literal(one)}, true)" for name, one in settings.items())
    # The log is trimmed up to the checkpoint, so a crash of the server must not take a commit back.
    return (
        f"BEGIN ISOLATION LEVEL READ COMMITTED; SELECT {', '.join(calls)};"
        "SELECT set_config('synchronous_commit', 'on', true) "
        "WHERE current_setting('synchronous_commit') = 'off';"
    )


def _parameter_in(error: BaseException | None) -> str:
    """Return the parameter that an error of the server or of asyncpg names. The rest may quote a part of the URL."""
    named = re.search(r'parameter (?:name )?"(.+?)"|^`?(ssl\w+|gsslib|target_\w+|role)', str(error))
    return named[1] or named[2] if named else ""


async def _call[T](method: Callable[..., Awaitable[T]], *arguments: object) -> T:
    """Call a method only when it is awaited. Those of a statement raise at once if the connection has ended."""
    return await method(*arguments)


def _as_time(value: object) -> object:
    return convert(value, datetime) if type(value) is date else value


def _literal(text: str | None) -> str:
    """Quote a text, whatever the value of `standard_conforming_strings`."""
    return "NULL" if text is None else "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'"


def _lock_key(name: str) -> int:
    """Return the positive 64-bit key of an advisory lock."""
    return int.from_bytes(hashlib.sha256(f"sequencer {name}".encode()).digest()[:8]) >> 1
