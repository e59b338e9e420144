"""Prepares the runs of a transaction for a database: the text of each statement, and its converted arguments."""

from collections.abc import Iterator, Sequence
from functools import cache
from itertools import groupby
from operator import itemgetter
from typing import Any, NamedTuple

from sequencer._problems import Problem, Step
from sequencer.connectors.sql._statements import Arguments, Run, Statement
from sequencer.connectors.sql._tables import Table
from sequencer.connectors.sql._translation import Plan, Rules, plan, untyped
from sequencer.connectors.sql._values import TO_TEXT, convert, stored
from sequencer.reader import EffectRefused, StopReading


class Binder(NamedTuple):
    """Binds the statements of one projection, with the attributes of its class."""

    tables: tuple[Table, ...]
    portable: bool | None

    def bind(self, run: Run, rules: Rules) -> Iterator[tuple[Plan, Sequence[Arguments]]]:
        """Yield consecutive executions that share a plan. No plan depends on the other executions of the batch.

        Raises:
            EffectRefused: An argument does not fit its place.
            StopReading: The statement is refused.
        """
        statement, rows = run
        columns, types = _columns(rows)
        if all(len(one) == 1 for one in types):
            found = self._plan(statement, tuple(map(type, rows[0])), rules)
            self._check_fractions(statement, found, rows)
            yield found, _converted(statement, found, rules, columns, types) or rows
            return
        plan_for = cache(lambda values: self._plan(statement, values, rules))
        for found, group in groupby(rows, lambda row: plan_for(tuple(map(type, row)))):
            part = list(group)
            self._check_fractions(statement, found, part)
            yield found, _converted(statement, found, rules, *_columns(part)) or part

    def _check_fractions(self, statement: Statement, found: Plan, rows: Sequence[Arguments]) -> None:
        for index in found.squeezed if self.portable is None else ():
            try:
                for row in rows:
                    convert(row[index], int)
            except ValueError:
                raise EffectRefused(
                    f"${index + 1} has a fraction, and the result goes into an integer column. Write round(...) or "
                    f"floor(...) around it, in: {statement.sql}"
                ) from None

    def _plan(self, statement: Statement, values: tuple[type, ...], rules: Rules) -> Plan:
        if rules is Rules.POSTGRES and self.portable is False:
            return untyped(statement.sql, len(values))
        found = plan(statement, values, self.tables, rules)
        if found.text and (rules is Rules.NATIVE or not found.dialect):
            return found
        if rules is Rules.POSTGRES and not self.portable:
            # The rows of PostgreSQL are the reference, whatever the statement.
            return untyped(statement.sql, len(values))
        word = found.dialect[:60]
        if rules is Rules.NATIVE:
            text, other = f"SQLite cannot keep decimals exact at `{word}`", "use PostgreSQL"
        else:
            text, other = f"SQLite and PostgreSQL may differ at `{word}`", "set `portable = False`"
        rebuild = " With SQLite's own rules, the tables then need a rebuild." * (rules is Rules.SQLITE)
        step = Step(f"Correct the statement or {other}, and restart the reader.{rebuild}")
        text = f"{text}, in: {statement.sql[:600]}."
        raise Problem("statement_not_portable", text, {"word": word}, (step,)).error(StopReading)


def _columns(rows: Sequence[Arguments]) -> tuple[list[Sequence[Any]], list[set[type]]]:
    columns: list[Sequence[Any]] = [list(map(itemgetter(n), rows)) for n in range(len(rows[0]))]
    return columns, [set(map(type, one)) for one in columns]


def _converted(
    statement: Statement, found: Plan, rules: Rules, columns: list[Sequence[Any]], types: list[set[type]]
) -> list[Arguments] | None:
    """Return the rows for the parameters of a plan; None if the arguments need no change."""
    results = []
    for index, kind in found.slots:
        values, kinds = columns[index], types[index] - {type(None)}
        try:
            if kind is not None and kinds - {kind}:
                values, kinds = [convert(one, kind) for one in values], {kind}
        except ValueError as error:
            raise EffectRefused(f"${index + 1} does not fit, as {error}, in: {statement.sql}") from None
        # PostgreSQL cannot store U+0000.
        is_text = str in kinds and rules is not Rules.NATIVE
        if is_text and (len(kinds) > 1 or "\0" in "".join(filter(None, values))):
            values = [one.replace("\0", "\ufffd") if type(one) is str else one for one in values]
        if rules is not Rules.POSTGRES and (kinds & TO_TEXT.keys() or kind is float):
            values = list(map(stored, values))
        results.append(values)
    return None if list(map(id, results)) == list(map(id, columns)) else list(zip(*results, strict=True))
