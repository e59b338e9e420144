"""The base class of projections, and the transaction that commits their rows with the checkpoint.

1. Begin a transaction, and lock out the other instances of this reader.
2. Replace the checkpoint if it has the expected value; otherwise give up.
3. For the first checkpoint or a rebuild, create the tables. Otherwise check once per connection that they are as
   declared.
4. Run the statements of the handlers, and commit.

Invariant: all rows of a table in SQLite were computed by one set of rules, which its declaration names.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from decimal import Decimal
from functools import cached_property
from importlib import import_module
from typing import Any, ClassVar, Final

from sequencer._decimals import describe_long_decimal
from sequencer._problems import Problem, Step
from sequencer.connectors.sql._binding import Binder
from sequencer.connectors.sql._config import POSTGRES, ProjectionConfig, sqlite_path
from sequencer.connectors.sql._database import Database
from sequencer.connectors.sql._sqlite import Sqlite
from sequencer.connectors.sql._statements import (
    PLAIN,
    Effect,
    Statement,
    argument,
    normal_effects,
    parse,
    to_runs,
)
from sequencer.connectors.sql._tables import Table, create_statements, declaration, quoted
from sequencer.errors import ConfigError
from sequencer.reader import Checkpoint, CheckpointMoved, EffectRefused, Retry, Sink, StopReading
from sequencer.reader.calling import current_caller

FILE: Final = "projection.db"
STATEMENTS_MAX: Final = 1024
"""Bounds the cache of checked statements if a handler builds its SQL from data."""

_PORTABLE: Final = ", portable"
"""Ends the declaration of a table in SQLite that has the rows of PostgreSQL."""
_READ: Final = "SELECT checkpoint FROM sequencer_checkpoints WHERE reader = $1"


class Projection(Sink[Effect]):
    """A reader that keeps SQL tables up to date. Its handlers are plain functions that call `execute`.

    Attributes:
        tables: The tables that it creates and owns. After a change, it stops until `sequencer reader rebuild`. It
            also stops if it gains or loses a handler, or if a handler writes other rows for recent messages.
        portable: By default, SQLite gives the rows of PostgreSQL, and refuses a statement outside the SQL that they
            share. With True, PostgreSQL refuses it too. With False, each database follows its own rules. Tables in
            SQLite keep their rules until a rebuild.
    """

    tables: ClassVar[Sequence[Table]] = ()
    portable: ClassVar[bool | None] = None
    config_type = ProjectionConfig
    config: ProjectionConfig
    start = "beginning"
    can_clear = True
    _normal_effects = normal_effects

    _database: Database | None = None
    _read: tuple[Checkpoint, str] | None = None
    """The newest checkpoint that was read, with its text, which another release may have encoded differently."""
    _is_connected = False
    _are_tables_checked = False

    def __init_subclass__(cls, **options: Any) -> None:  # noqa: ANN401  # passed on
        super().__init_subclass__(**options)
        tables: object = cls.tables
        if not isinstance(tables, list | tuple) or not all(isinstance(one, Table) for one in tables):
            raise ConfigError(f"{cls.__name__}.tables must be a tuple or a list of `Table`.", path="tables")
        if len({one.name for one in tables}) < len(tables):
            raise ConfigError(f"{cls.__name__}.tables has two tables of one name.", path="tables")
        if not issubclass(cls.config_type, ProjectionConfig):
            raise ConfigError(
                f"{cls.__name__}.config_type must derive from ProjectionConfig.", path="config_type"
            )

    def __init__(self, config: ProjectionConfig | None = None) -> None:
        super().__init__(self.config_type() if config is None else config)
        self._is_configured = bool(self.config.database)
        if self.config.database.startswith(POSTGRES):
            # Later, the slow import would delay the signs of life of the active instance.
            import_module("asyncpg")

    def execute(self, sql: str, *arguments: object) -> None:
        """Queue an INSERT, UPDATE or DELETE for the transaction of the current message.

        Args:
            sql: One statement on the declared tables, with `$1`, `$2` and so on for the arguments.
            arguments: Values of the types that a `Table` accepts, or None. A datetime needs a time zone. In a text,
                U+0000 becomes U+FFFD, except with SQLite's own rules.

        Raises:
            TypeError, ValueError: The statement or an argument is invalid.
            EffectRefused: A decimal has more than 38 digits, such as a quotient without `quantize`.
        """
        statement = self._statements.get(sql)
        if statement is None:
            if len(self._statements) >= STATEMENTS_MAX:
                self._statements.clear()
            statement = self._statements[sql] = parse(sql, [table.name for table in self.tables])
        if len(arguments) != statement.arity:
            raise TypeError(
                f"got {len(arguments)} arguments for {statement.arity} parameters ($1, $2, ...): {sql}"
            )
        if not PLAIN.issuperset(map(type, arguments)):
            arguments = tuple(map(argument, arguments))
            for number, one in enumerate(arguments, 1):
                if type(one) is Decimal and (why := describe_long_decimal(one, f"${number}")):
                    raise EffectRefused(f"{why}, in: {sql}")
        self.effects.append((statement, arguments))

    def rows(self, table: str) -> list[dict[str, Any]]:
        """Return the rows of a table in their declared types, ordered by key. For tests, which run on SQLite.

        Raises:
            ValueError: The table is not declared, or the projection has not started on SQLite.
        """
        declared = {one.name: one for one in self.tables}
        if table not in declared:
            raise ValueError(f"{type(self).__name__} has the tables {', '.join(declared)}, but not {table}")
        if not isinstance(self._database, Sqlite):
            raise ValueError("rows() needs a projection that runs on SQLite: pass it to MemoryLog.read first")
        return self._database.rows(declared[table])

    def database_password(self) -> str | Awaitable[str | None] | None:
        """Return the password for a new connection to PostgreSQL; None for that of the URL or the environment.

        Override it for passwords that expire. A plain method runs in a thread; it may also be `async`.
        """
        return None

    async def prove_login(self) -> None:
        """Log in without disturbing the active instance. The host of the reader calls this."""
        await self._chosen().prove_login()

    async def read_checkpoint(self) -> Checkpoint | None:
        """Connect if necessary, and return the stored checkpoint. The host of the reader calls this."""
        try:
            database = await self._connect()
            rows = await database.fetch(_READ, self.name)
        except BaseException:
            await self.close()
            raise
        self._read = (Checkpoint.from_text(rows[0][0]), rows[0][0]) if rows else None
        return None if self._read is None else self._read[0]

    async def commit(
        self, effects: Sequence[Effect], expected: Checkpoint | None, new: Checkpoint, *, clear: bool = False
    ) -> None:
        """Commit statements together with a checkpoint. The host of the reader calls this."""
        try:
            database = await self._connect()
            old = None
            if expected is not None:
                old = self._read[1] if self._read and self._read[0] == expected else expected.to_text()
            async with database.transaction(new.token, old, new.to_text()) as is_stored:
                if not is_stored:
                    raise CheckpointMoved(f"another instance has changed the checkpoint in {database.place}")
                if clear or expected is None:
                    await self._create_tables(database, may_drop=clear)
                elif not self._are_tables_checked:
                    await self._check_tables(database)
                self._are_tables_checked = True
                await database.apply(to_runs(effects))
        except BaseException:
            await self.close()
            raise

    async def close(self) -> None:
        """Disconnect, which rolls an open transaction back. The host of the reader calls this."""
        self._is_connected = self._are_tables_checked = False
        if self._database is not None:
            await self._database.close()

    @cached_property
    def _statements(self) -> dict[str, Statement]:
        return {}

    async def _check_of_new_rules(self) -> Callable[[Sequence[Effect]], None] | None:
        database = await self._connect()
        if not isinstance(database, Sqlite) or self.portable is False:
            return None
        forms = await database.fetch("SELECT declaration FROM sequencer_tables WHERE reader = $1", self.name)
        return None if all(form.endswith(_PORTABLE) for (form,) in forms) else database.check_portable

    async def _fetch_password(self) -> str | None:
        try:
            # In front of the host's timeout, which would blame the database.
            async with asyncio.timeout(self.timeout_s and self.timeout_s * 0.9):
                found: str | None = await current_caller()(self.database_password)
        except TimeoutError as error:
            raise Retry(f"{type(self).__qualname__}.database_password has not answered in time") from error
        return found

    def _chosen(self) -> Database:
        url, binder = self.config.database, Binder(tuple(self.tables), self.portable)
        if self._database is None and url.startswith(POSTGRES):
            from sequencer.connectors.sql._postgres import Postgres  # asyncpg is optional

            self._database = Postgres(
                url, binder, self._fetch_password, reader=self.name, timeout_s=self.timeout_s
            )
        elif self._database is None:
            default = None if self.directory is None else self.directory / FILE
            path = sqlite_path(url) if url else default
            self._database = Sqlite(path, binder, reader=self.name, timeout_s=self.timeout_s)
        return self._database

    async def _connect(self) -> Database:
        database = self._chosen()
        if not self._is_connected:
            await database.connect()
            self._is_connected = True
        return database

    async def _create_tables(self, database: Database, *, may_drop: bool) -> None:
        """Create the declared tables. With `may_drop`, first drop those of the same names, and this reader's others."""
        owners = {row[0]: row[1] for row in await database.fetch("SELECT name, reader FROM sequencer_tables")}
        names = {table.name for table in self.tables} | {name for name in owners if owners[name] == self.name}
        for name in sorted(names):
            if await database.has_table(name):
                if owners.get(name, self.name) != self.name:
                    raise self._foreign(database, name, owners[name], is_new=True)
                if not may_drop:
                    text = (
                        f"Table {name} exists in {database.place}, but no checkpoint says which messages it "
                        "contains."
                    )
                    steps = (
                        Step("To delete its rows and fill it from the log", "reader rebuild", (self.name,)),
                        Step(f"To keep it, rename the table in {type(self).__name__}.tables."),
                    )
                    raise Problem("table_exists", text, {"table": name}, steps).error(StopReading)
                await database.fetch(f"DROP TABLE {quoted(name)}")
            await database.fetch("DELETE FROM sequencer_tables WHERE name = $1", name)
        self._choose_rules(by_default=True)
        for table in self.tables:
            for sql in create_statements(table, database.column_types):
                await database.fetch(sql)
            await database.fetch(
                "INSERT INTO sequencer_tables VALUES ($1, $2, $3)",
                table.name,
                self.name,
                self._declaration(table),
            )

    async def _check_tables(self, database: Database) -> None:
        stored, names = {}, {table.name for table in self.tables}
        for name, owner, form in await database.fetch(
            "SELECT name, reader, declaration FROM sequencer_tables"
        ):
            if (owner == self.name or name in names) and await database.has_table(name):
                if owner != self.name:
                    raise self._foreign(database, name, owner, is_new=False)
                stored[name] = f"({form})"
        self._choose_rules(by_default=all(one.endswith(f"{_PORTABLE})") for one in stored.values()))
        declared = {table.name: f"({self._declaration(table)})" for table in self.tables}
        for name in sorted(stored.keys() | declared.keys()):
            if stored.get(name) != declared.get(name):
                text = (
                    f"Table {name} is {stored.get(name, 'missing')} in {database.place}, but "
                    f"{declared.get(name, 'missing')} in {type(self).__name__}.tables."
                )
                step = Step(
                    "To create the tables again and fill them from the log", "reader rebuild", (self.name,)
                )
                raise Problem("table_differs", text, {"table": name}, (step,)).error(StopReading)

    def _choose_rules(self, *, by_default: bool) -> None:
        if isinstance(self._database, Sqlite):
            self._database.is_portable = by_default if self.portable is None else self.portable
            self._target_note = self._own_rules() if self.portable is None and not by_default else None

    def _own_rules(self) -> Problem:
        text = (
            "Its tables keep SQLite's own rules, so rows may differ from those in PostgreSQL: for example, a division "
            "by zero stores NULL."
        )
        steps = (
            Step("To fill them again by the shared rules", "reader rebuild", (self.name,)),
            Step("To keep these rules, set `portable = False`."),
        )
        return Problem("tables_not_portable", text, {}, steps)

    def _declaration(self, table: Table) -> str:
        """In SQLite, the rules belong to the form of a table, because they change the rows."""
        is_marked = isinstance(self._database, Sqlite) and self._database.is_portable
        return declaration(table) + _PORTABLE * is_marked

    def _foreign(self, database: Database, table: str, owner: str, *, is_new: bool) -> StopReading:
        text = f"Table {table} in {database.place} belongs to the reader {owner}."
        drop = f"If {owner} is no longer in use, drop the table, and run {{command}}."
        steps = (
            Step(f"Rename the table in {type(self).__name__}.tables, and restart the reader."),
            Step(drop, "reader retry" if is_new else "reader rebuild", (self.name,)),
        )
        return Problem("table_foreign", text, {"table": table, "owner": owner}, steps).error(StopReading)
