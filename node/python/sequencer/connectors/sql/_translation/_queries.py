"""Reads statements and their queries, and writes them for SQLite.

The clauses are read in the order of PostgreSQL, because the first place of a parameter decides its type.
"""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from itertools import permutations
from typing import Final

from sequencer.connectors.sql._statements import TOKEN
from sequencer.connectors.sql._tables import Table, quoted
from sequencer.connectors.sql._translation._expressions import (
    Columns,
    Expressions,
    result_number,
    select_from,
)
from sequencer.connectors.sql._translation._tokens import (
    Item,
    Items,
    UnreadableError,
    clauses,
    finish,
    is_query,
    listed,
    name_of,
    parts,
    pop,
    take,
    written,
)
from sequencer.connectors.sql._translation._typing import Term, Typing

_SHARED_JOINS: Final = (",", "join", "inner join", "cross join", "left join", "left outer join")
_JOINS: Final = (
    *_SHARED_JOINS,
    "natural join",
    "right join",
    "right outer join",
    "full join",
    "full outer join",
)
_RESERVED: Final = frozenset(
    "add analyze any array authorization binary both check column commit constraint current_role current_user "  # noqa: SIM905
    "default drop fetch for foreign grant index leading only primary references session_user some table to "
    "trailing transaction unique user window".split()
)
"""Names that need quotes in at least one of the databases. Without them, `user` is the login in PostgreSQL."""


class Translator(Expressions):
    """Translates one statement. Its methods raise `UnreadableError` and `InexactError`."""

    def __init__(self, types: Typing, tables: Sequence[Table]) -> None:
        super().__init__(types)
        self._tables: dict[str, Columns | None] = {
            table.name: [(one.name, types.known(one.kind)) for one in table.columns] for table in tables
        }
        self._keys = {table.name: table.key for table in tables}
        self._undeclared: set[str] = set()
        self._queries = 0

    def statement(self, items: Items) -> str:
        """Translate an INSERT, UPDATE, DELETE or SELECT."""
        for word in filter(_RESERVED.__contains__, TOKEN.findall(written(items))):
            self.types.note_dialect(word)
        declared = dict(self._tables)
        text = self._with(items)
        if is_query(items):
            return text + self.query(items)[0]
        found = parts(items, "returning")
        items = found[""]
        verb = str(pop(items, "insert", "update", "delete"))
        text += verb
        if take(items, "or"):
            self.types.note_dialect("or")
            text += f" or {pop(items)}"
        if verb != "update":
            text += f" {pop(items, 'into', 'from')}"
        table = alias = name_of(pop(items))
        if take(items, "as") or (verb != "insert" and items and items[0] not in ("set", "where")):
            alias = name_of(pop(items))
        text += f" {quoted(table)}" + (f" AS {quoted(alias)}" if alias != table else "")
        columns = declared.get(table) or []
        if verb == "insert":
            text += self._insert(items, alias, columns)
        else:
            self.scopes.append({alias: columns})
            text += self._change(items, columns, table, alias)
        if "returning" in found:
            self.types.note_dialect("returning")
            text += f" RETURNING {written(found['returning'])}"
        return text

    def query(self, items: Items, targets: Columns | None = None) -> tuple[str, Columns]:
        """Translate a query. Its open results take the kinds of `targets`."""
        self._queries += 1
        outer = dict(self._tables)
        text = self._with(items)
        found = parts(items, "order by", "limit", "offset")
        branches = clauses(found[""], "union", "union all", "intersect", "except")
        order = found.get("order by", [])
        if any(word == "intersect" for word, _ in branches[2:]):
            self.types.note_dialect("intersect")
        # Each row has a text in front of its results, and one behind them.
        rows: list[tuple[str, list[Term], str]] = []
        for word, branch in branches:
            if take(branch, "values"):
                rows += [
                    ("," if n else f"{word} VALUES", one, ")") for n, one in enumerate(self._values(branch))
                ]
            else:
                head, terms, tail = self._select(branch, order if len(branches) == 1 else [])
                rows.append((f"{word} {head}", terms, tail))
        if len({len(terms) for _, terms, _ in rows}) != 1 or not rows[0][1]:
            raise UnreadableError("select")
        first = rows[0][1]
        if len(rows) > 1:
            unified = [self.types.unify(one, "union") for one in zip(*(row[1] for row in rows), strict=True)]
        else:
            kinds = dict(enumerate(kind for _, kind in targets or ()))
            unified = [[self.types.placed(one, kinds.get(n))] for n, one in enumerate(first)]
        columns = [(one.name, terms[0].kind) for one, terms in zip(first, unified, strict=True)]
        for (head, terms, tail), results in zip(rows, zip(*unified, strict=True), strict=True):
            is_select = head.endswith(" ")
            names = (f" AS {quoted(one.name)}" if one.name and is_select else "" for one in terms)
            listing = ", ".join(one.compared + name for one, name in zip(results, names, strict=True))
            text += f" {head}{'' if is_select else '('}{listing}{tail}"
        text += self.ordering(order, columns) + self._limits(found)
        self._tables = outer
        return text, columns

    def _limits(self, found: Mapping[str, Items]) -> str:
        text = " LIMIT -1" if "offset" in found and "limit" not in found else ""
        for word in filter(found.__contains__, ("limit", "offset")):
            if not written(found[word]).isdecimal():
                # The databases disagree on NULL and on negative numbers.
                self.types.note_dialect(word)
            text += f" {word.upper()} {self.types.expect(self.whole(found[word]), int, word).text}"
        return text

    def _with(self, items: Items) -> str:
        texts: list[str] = []
        while take(items, "," if texts else "with"):
            take(items, "recursive")
            name = name_of(pop(items))
            names = [] if items[:1] == ["as"] else _names(pop(items))
            pop(items, "as")
            hint, body = take(items, "materialized", "not materialized"), pop(items)
            if isinstance(body, str):
                raise UnreadableError(body)
            if name in self._tables:
                # In SQLite it also hides the other table from the queries in front of it.
                self.types.note_dialect(name)
            self._tables[name] = None
            text, columns = self.query(body)
            if name in self._undeclared and any(kind is Decimal for _, kind in columns):
                raise UnreadableError("recursive")
            self._tables[name] = _renamed(columns, names)
            texts.append(f"{quoted(name)}{f'({quoted(*names)})' if names else ''} AS {hint} ({text})")
        return f"WITH {', '.join(texts)} " if texts else ""

    def _values(self, items: Items) -> Iterator[list[Term]]:
        for row in listed(items):
            values = listed(pop(row))
            finish(row)
            yield [self.whole(one)._replace(name=f"column{n}") for n, one in enumerate(values, 1)]

    def _select(self, items: Items, order: Items) -> tuple[str, list[Term], str]:
        pop(items, "select")
        distinct = take(items, "distinct", "all")
        found = parts(items, "from", "where", "group by", "having")
        self.scopes.append({})
        depth, tail = len(self.scopes), self._sources(found)
        self.aggregated.discard(depth)
        terms: list[Term] = []
        reads: list[set[tuple[int, str, str]]] = []
        for result in self._without_stars(found):
            with self._reading() as read:
                term = self.expression(result)
            if take(result, "as") or result:
                term = term._replace(name=name_of(pop(result)))
            finish(result)
            terms.append(term)
            reads.append(read)
        inputs = {name for one in self.scopes[-1].values() for name, _ in one or ()}
        results = self.scopes[-1][""] = [(one.name, self.types.own(one)) for one in terms]
        tail += self.condition(found, "where")
        if distinct and not all(result_number(key[:1], results) for key in listed(order)):
            self.types.note_dialect(distinct)
        with self._reading() as loose:
            end = self.condition(found, "having") + self.ordering(order, results)
        order.clear()
        keys, grouped = [], set()
        for key in listed(found.get("group by", [])):
            number = 0 if written(key).strip('"') in inputs else result_number(key, results)
            with self._reading() as read:
                term = terms[number - 1] if number else self.key(key)
            keys.append(str(number or term.compared))
            grouped |= read if "(" not in term.text and " " not in term.text else set()
            reads = [set() if one.text == term.text else own for one, own in zip(terms, reads, strict=True)]
        if (keys or depth in self.aggregated) and loose.union(*reads) - grouped:
            # SQLite takes such a column from any row of the group.
            self.types.note_dialect("group by")
        self.scopes.pop()
        return f"SELECT {distinct} ", terms, tail + (f" GROUP BY {', '.join(keys)}" if keys else "") + end

    @contextlib.contextmanager
    def _reading(self) -> Iterator[set[tuple[int, str, str]]]:
        """Collect the columns of the current query that a block reads outside aggregates."""
        start = len(self.reads)
        found: set[tuple[int, str, str]] = set()
        yield found
        found.update(one for one in self.reads[start:] if one[0] == len(self.scopes))

    def _without_stars(self, found: Mapping[str, Items]) -> Iterator[Items]:
        merges = any(word in found.get("from", []) for word in ("using", "natural join"))
        for result in listed(found[""]):
            if result != ["*"] and result[1:] != [".", "*"]:
                yield result
                continue
            for alias in [name_of(result[0])] if result[1:] else self.scopes[-1]:
                columns = self.scopes[-1].get(alias)
                if columns is None or (merges and not result[1:]):
                    raise UnreadableError("*")
                for name, _ in columns:
                    yield [quoted(alias), ".", quoted(name)]

    def _sources(self, found: Mapping[str, Items]) -> str:
        """Translate FROM if it is there, and add its tables to the innermost scope."""
        text = ""
        for join, items in clauses(found["from"], *_JOINS) if "from" in found else ():
            pieces = parts(items, "on", "using")
            text += f" {join or 'FROM'} {self._source(pieces[''])}{self.condition(pieces, 'on')}"
            if join and (join not in _SHARED_JOINS or ("on" in pieces) == (join in (",", "cross join"))):
                self.types.note_dialect(join)
            if "using" in pieces:
                text += f" USING {written(pieces['using'])}"
        return text

    def _source(self, items: Items) -> str:
        item, alias = pop(items), f"sequencer_{len(self.scopes[-1])}"
        columns: Columns | None
        if isinstance(item, list):
            # The subquery cannot see the tables beside it.
            scope, self.scopes[-1] = self.scopes[-1], {}
            text, columns = self.query(item)
            self.scopes[-1] = scope
            if not items:
                self.types.note_dialect("from")
        elif items and isinstance(items[0], list):
            text, alias, columns = self.whole([item, items.pop(0)]).text, name_of(item), None
        else:
            text, alias, columns = item, name_of(item), self._tables.get(name_of(item))
        if columns is None:
            self.types.note_dialect(alias)
            self._undeclared.add(alias)
        if take(items, "as") or items:
            alias = name_of(pop(items))
        if isinstance(item, list) and columns:
            # Each column gets a name of its own, by which `*` can list it.
            names = _names(pop(items)) if items else [name for name, _ in columns]
            names = [one if one and one not in names[:n] else f"sequencer_{n}" for n, one in enumerate(names)]
            if columns != (columns := _renamed(columns, names)):
                text = select_from(
                    text, len(names), ", ".join(f"c{n} AS {quoted(one)}" for n, one in enumerate(names))
                )
            text = f"({text})"
        finish(items)
        self.scopes[-1][alias] = columns
        return f"{text} AS {quoted(alias)}"

    def _insert(self, items: Items, alias: str, columns: Columns) -> str:
        (_, items), *conflicts = clauses(items, "on conflict")
        targets = columns
        if items and isinstance(items[0], list) and not is_query(items[0]):
            targets = [(name, dict(columns).get(name)) for name in _names(items.pop(0))]
        if len(dict(targets)) < len(targets):
            self.types.note_dialect("insert")
        if items[:1] == ["values"] and all(one == "," or isinstance(one, list) for one in items[1:]):
            rows = [
                self._assigned(row, targets, may_omit=targets is columns) for row in self._values(items[1:])
            ]
            source, is_one = "VALUES " + ", ".join(f"({', '.join(row)})" for row in rows), len(rows) == 1
        else:
            source, results = self.query(items, targets)
            terms = [Term(f"c{n}", kind, name=name) for n, (name, kind) in enumerate(results)]
            rows, is_one = [self._assigned(terms, targets, may_omit=targets is columns)], False
            for term, (name, kind) in zip(terms, targets, strict=False):
                # The parameters that an integer column would round are within the query.
                self.types.assign(term._replace(text=source), kind, name)
            # Without WHERE, SQLite takes ON CONFLICT for the condition of a join.
            source = f"{select_from(source, len(results), ', '.join(rows[0]))} WHERE true"
        text = f" ({quoted(*(name for name, _ in targets[: max(map(len, rows), default=0)]))}) {source}"
        self.scopes.append({alias: columns, "excluded": columns})
        for _, conflict in conflicts:
            found = parts(conflict, "do nothing", "do update")
            # Only PostgreSQL refuses to change a row twice.
            if conflicts[1:] or found[""][1:] or ("do update" in found and not (found[""] and is_one)):
                self.types.note_dialect("on conflict")
            if "do update" in found:
                change = self._change(found["do update"], columns)
                text += f" ON CONFLICT {written(found[''])} DO UPDATE{change}"
            else:
                text += f" ON CONFLICT {written(conflict)}"
        return text

    def _assigned(self, terms: Sequence[Term], targets: Columns, *, may_omit: bool = False) -> list[str]:
        if len(terms) > len(targets) or (len(terms) < len(targets) and not may_omit):
            raise UnreadableError("values")
        return [
            self.types.assign(term, kind, name) for term, (name, kind) in zip(terms, targets, strict=False)
        ]

    def _change(self, items: Items, columns: Columns, table: str = "", alias: str = "") -> str:
        """Translate the clauses of UPDATE or DELETE; without a table, those of DO UPDATE."""
        found = parts(items, "set", "from", "where", "order by", "limit", "offset")
        finish(found[""])
        if "from" in found and not self._matches_once(found["from"], found.get("where", []), alias):
            self.types.note_dialect("from")
        queries = self._queries
        sources, where = self._sources(found), self.condition(found, "where") if table else ""
        terms: list[Term] = []
        names: list[str] = []
        for assignment in listed(found.get("set", [])):
            target = pop(assignment)
            pop(assignment, "=")
            with self._reading() as read:
                row = (
                    [self.whole(assignment)] if isinstance(target, str) else self._row_values(pop(assignment))
                )
            finish(assignment)
            targets = [name_of(target)] if isinstance(target, str) else _names(target)
            for name, term in zip(targets, row, strict=False):
                if read and name in self._keys.get(table, ()) and term.text not in (name, f"{alias}.{name}"):
                    # Whether a new key meets an old one depends on the order in which the rows change.
                    self.types.note_dialect(name)
            names += targets
            terms += row
        values = self._assigned(terms, [(name, dict(columns).get(name)) for name in names])
        if not table:
            where = self.condition(found, "where")
        elif self._queries > queries and not sources and not self.types.is_native:
            # Unless SQLite finds all rows first, a subquery sees those that the statement has already changed.
            if names:
                sources = " FROM (SELECT 1)"
            else:
                where = f" WHERE _rowid_ IN (SELECT _rowid_ FROM {quoted(table)} AS {quoted(alias)}{where})"  # noqa: S608
        end = self.ordering(found.get("order by", []), []) + self._limits(found)
        if end or len({*names}) < len(names):
            self.types.note_dialect("limit" if end else "set")
        pairs = ", ".join(f"{quoted(name)} = {value}" for name, value in zip(names, values, strict=True))
        return f"{' SET ' if 'set' in found else ''}{pairs}{sources}{where}{end}"

    def _matches_once(self, source: Items, where: Items, target: str) -> bool:
        """Return whether WHERE fixes the key of the one table in FROM. Of several matches, a database takes any."""
        if any(word in source + where for word in (*_JOINS, "or", "case", "between")):
            return False
        fixed = []
        for _, test in clauses(where, "and"):
            for (_, column), (_, value) in permutations(clauses(test, "="), 2):
                is_constant = len(value) == 1 and written(value)[0] in "$'0123456789"
                if column[:-1] == [*source[-1:], "."] and (is_constant or value[:-1] == [target, "."]):
                    fixed.append(name_of(column[-1]))
        key = self._keys.get(written(source[:1]).strip('"'), ())
        return bool(key) and all(one in fixed for one in key)

    def _row_values(self, item: Item) -> list[Term]:
        if isinstance(item, str) or not is_query(item):
            return list(map(self.whole, listed(item)))
        self.types.note_dialect("set")
        text, columns = self.query(item)
        return [
            Term(f"({select_from(text, len(columns), f'c{n}')})", one[1]) for n, one in enumerate(columns)
        ]


def _names(item: Item) -> list[str]:
    return [name_of(written(one)) for one in listed(item)]


def _renamed(columns: Columns, names: Sequence[str]) -> Columns:
    if names and len(names) != len(columns):
        raise UnreadableError(names[0])
    return [(name, kind) for name, (_, kind) in zip(names, columns, strict=False)] or columns
