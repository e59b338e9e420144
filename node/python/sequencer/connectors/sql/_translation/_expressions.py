"""Reads expressions with the precedence of PostgreSQL, and writes them for SQLite."""

# ruff: noqa: S608  # the SQL is the handler's own

import re
from abc import ABC, abstractmethod
from collections.abc import Mapping
from decimal import Decimal
from types import NoneType
from typing import Final

from sequencer.connectors.sql._translation import _functions
from sequencer.connectors.sql._translation._tokens import (
    Item,
    Items,
    UnreadableError,
    finish,
    is_parameter,
    is_query,
    listed,
    name_of,
    parts,
    pop,
    take,
    written,
)
from sequencer.connectors.sql._translation._typing import Kind, Term, Typing
from sequencer.connectors.sql._values import Int32

type Columns = list[tuple[str, Kind]]
type Scope = dict[str, Columns | None]
"""Columns of each table of a query; None for a table that is not declared. Its own results have an empty name."""

_OR, _AND, _NOT, _IS, _COMPARE, _MATCH, _OTHER, _ADD, _MULTIPLY, _SIGN, _SUFFIX = range(1, 12)
_PRECEDENCE: Final[Mapping[str, int]] = {
    "or": _OR,
    "and": _AND,
    **dict.fromkeys(("is", "is not", "is distinct from", "is not distinct from", "isnull", "notnull"), _IS),
    **dict.fromkeys(("=", "==", "<>", "!=", "<", "<=", ">", ">="), _COMPARE),
    **{f"{no}{word}": _MATCH for no in ("", "not ") for word in ("in", "between", "like", "glob")},
    **dict.fromkeys(("||", "&", "|", "<<", ">>"), _OTHER),
    **dict.fromkeys("+-", _ADD),
    **dict.fromkeys("*/%", _MULTIPLY),
    **dict.fromkeys(("::", "collate", "->", "->>"), _SUFFIX),
}
_NULL_SAFE: Final = {"is distinct from": "is not", "is not distinct from": "is"}
_NUMBER: Final = re.compile(r"(?!0x)\.?\d")


class Expressions(ABC):
    """The expressions of one statement. The methods consume the tokens that they get.

    Attributes:
        scopes: The queries around the current expression, the innermost one last.
        reads: Depth of the scope, table and name of each column that was read outside an aggregate.
        aggregated: Depths of the queries that have an aggregate.
    """

    def __init__(self, types: Typing) -> None:
        self.types = types
        self.scopes: list[Scope] = []
        self.reads: list[tuple[int, str, str]] = []
        self.aggregated: set[int] = set()
        self._decimals = 0
        """Counts the decimal columns and arguments so far."""

    @abstractmethod
    def query(self, items: Items) -> tuple[str, Columns]:
        """Translate a subquery."""

    def whole(self, items: Items) -> Term:
        """Translate tokens that are one expression."""
        term = self.expression(items)
        finish(items)
        return term

    def condition(self, found: Mapping[str, Items], keyword: str) -> str:
        """Translate a clause such as WHERE; empty if the statement has none."""
        if keyword not in found:
            return ""
        return f" {keyword} {self.types.expect(self.whole(found[keyword]), bool, keyword).text}"

    def key(self, items: Items) -> Term:
        """Translate a key of ORDER BY or GROUP BY, where SQLite cannot see the outer queries."""
        start = len(self.reads)
        term = self.types.closed(self.whole(items))
        if any(depth < len(self.scopes) for depth, _, _ in self.reads[start:]):
            self.types.note_dialect("by")
        return term

    def ordering(self, items: Items, results: Columns) -> str:
        """Translate the list behind ORDER BY. In PostgreSQL, NULL is greater than all values."""
        keys = []
        for key in listed(items):
            nulls = key.pop() if key[-1:] in (["nulls first"], ["nulls last"]) else ""
            direction = key.pop() if key[-1:] in (["asc"], ["desc"]) else ""
            if not nulls and not self.types.is_native:
                nulls = "nulls first" if direction == "desc" else "nulls last"
            number = result_number(key, results)
            term = Term(str(number), results[number - 1][1]) if number else self.key(key)
            self.types.note_locale("order by", term)
            keys.append(f"{number or term.compared} {direction} {nulls}")
        return f" ORDER BY {', '.join(keys)}" if keys else ""

    def expression(self, items: Items, above: int = 0) -> Term:
        """Translate the leading tokens, as far as their operators bind more tightly than `above`."""
        before, last = self._decimals, 0
        left = self._operand(items)
        while True:
            left = left._replace(kind=self.types.known(left.kind))
            level = _PRECEDENCE.get(items[0], 0) if items and isinstance(items[0], str) else 0
            if level <= above:
                return left
            word = str(items.pop(0))
            if word == "==" or _IS <= level == last <= _MATCH:
                self.types.note_dialect(word)
            left, last = self._operation(left, word, items, before), level
            if _IS <= level <= _OTHER and not self.types.is_native and word != "||":
                left = left._replace(text=f"({left.text})")

    def _operation(self, left: Term, word: str, items: Items, before: int) -> Term:
        types, level = self.types, _PRECEDENCE[word]
        if word == "::":
            return _functions.cast(types, left, [pop(items)])
        if word in ("isnull", "notnull") or (word in ("is", "is not") and items[:1] == ["null"]):
            return Term(f"{types.closed(left).text} {word} {take(items, 'null')}", bool)
        if word in ("is", "is not") and (truth := take(items, "true", "false")):
            return Term(f"{types.expect(left, bool, word).text} {word} {truth}", bool)
        if word.endswith("in"):
            return self._membership(left, word, pop(items))
        if word == "collate":
            left, name = types.closed(left), written([pop(items)])
            if name == '"C"' and left.kind in (str, None):
                return Term(f"({left.text} collate binary)", left.kind, is_bytewise=True)
            types.note_dialect(word)
            return Term(f"({left.text} collate {name})", left.kind)
        right = self.expression(items, level)
        if level in (_OR, _AND):
            return Term(f" {word} ".join(types.expect(one, bool, word).text for one in (left, right)), bool)
        if level in (_IS, _COMPARE):
            return Term(self._comparison(left, word, right), bool)
        if level in (_ADD, _MULTIPLY):
            return _functions.arithmetic(types, left, word, right)
        if word.endswith("between"):
            pop(items, "and")
            terms = types.unify((left, right, self.expression(items, level)), word)
            types.note_locale(word, terms[0])
            return Term(f"{terms[0].compared} {word} {terms[1].compared} and {terms[2].compared}", bool)
        if word.endswith("like"):
            terms = [left, right, *([self.expression(items, level)] if take(items, "escape") else [])]
            text, *pattern = (types.expect(one, str, word).text for one in terms)
            if types.is_native:
                return Term(f"{text} {word} {' escape '.join(pattern)}", bool)
            texts = ", ".join(f"CAST({one} AS text)" for one in pattern)
            return Term(f"{text} {word[:-4]}glob sequencer_glob({texts})", bool)
        if word == "||":
            return _functions.concatenation(types, left, right)
        operands = _functions.unknown(types, word, (left, right), reads_decimals=self._decimals > before)
        return Term(f" {word} ".join(operands), None)

    def _comparison(self, left: Term, word: str, right: Term) -> str:
        if word in ("is", "is not"):
            self.types.note_dialect(word)
        left, right = self.types.unify((left, right), word)
        if word in ("<", "<=", ">", ">="):
            self.types.note_locale(word, left, right)
        return f"{left.compared} {_NULL_SAFE.get(word, word)} {right.compared}"

    def _membership(self, left: Term, word: str, members: Item) -> Term:
        if isinstance(members, list) and is_query(members):
            text, columns = self.query(members)
            if len(columns) > 1:
                self._row([Term("", kind) for _, kind in columns], self._decimals - 1)
                return Term(f"{left.text} {word} ({text})", bool)
            left, member = self.types.unify((left, Term("c0", columns[0][1])), word)
            return Term(f"{left.compared} {word} ({select_from(text, 1, member.compared)})", bool)
        left, *terms = self.types.unify([left, *map(self.whole, listed(members))], word)
        if not terms:
            self.types.note_dialect(word)
        return Term(f"{left.compared} {word} ({', '.join(one.compared for one in terms)})", bool)

    def _operand(self, items: Items) -> Term:
        types, item = self.types, pop(items)
        if isinstance(item, list):
            return self._parentheses(item)
        if item == "-" and items and _NUMBER.match(written(items[:1])) and items[1:2] != ["::"]:
            return self._number(f"-{items.pop(0)}")
        if item in ("-", "+"):
            term = self.expression(items, _SIGN)
            if term.kind is NoneType and not term.uses:
                types.note_dialect(item)
            if types.known(types.own(term)) is None:
                return Term(f"{item} {types.closed(term).text}", None)
            return _functions.arithmetic(types, term, "*", self._number(f"{item}1"))
        if item == "not":
            return Term(f"not {types.expect(self.expression(items, _NOT), bool, item).text}", bool)
        if item == "case":
            return self._case(items)
        if is_parameter(item):
            self._decimals += types.values[int(item[1:])] is Decimal
            return Term(item, NoneType, (int(item[1:]),))
        if _NUMBER.match(item):
            return self._number(item)
        if item[0] == "'":
            return Term(item, NoneType, literal=item[1:-1].replace("''", "'"))
        if item in ("null", "true", "false"):
            return Term(item, NoneType if item == "null" else bool)
        if item.startswith(("x'", "0x")):
            types.note_dialect(item)
            return Term(item, None)
        if items and isinstance(inner := items[0], list):
            del items[0]
            term = self._call(name_of(item), inner, items)
            return term if item == "cast" else term._replace(name=name_of(item))
        return self._column(item, str(pop(items))) if take(items, ".") else self._column("", item)

    def _number(self, text: str) -> Term:
        for kind, limit in ((Int32, 2**31), (int, 2**63)):
            if text.lstrip("+-").isdecimal() and -limit <= Decimal(text) < limit:
                return Term(text, kind, literal=text)
        term = Term(text, None, literal=text)
        return term if self.types.is_native else self.types.cast(term, Decimal, text)._replace(literal=text)

    def _column(self, table: str, word: str) -> Term:
        name, text, is_sure = name_of(word), f"{table}.{word}" if table else word, True
        for depth, scope in reversed(list(enumerate(self.scopes, 1))):
            tables = {alias: one for alias, one in scope.items() if not table or alias == name_of(table)}
            found = [
                (alias, kind) for alias, one in tables.items() for column, kind in one or () if column == name
            ]
            if found:
                alias, kind = found[0]
                if sum(bool(alias) for alias, _ in found) != 1 or text != text.lower() or {*text} & {*"`["}:
                    self.types.note_dialect(text)
                self.reads.append((depth, alias, name))
                self._decimals += kind is Decimal
                return Term(text, kind if is_sure or kind is Decimal else None, name=name)
            is_sure &= None not in tables.values()
        self.types.note_dialect(text)
        return Term(text, None, name=name)

    def _parentheses(self, items: Items) -> Term:
        before = self._decimals
        if is_query(items):
            text, columns = self.query(items)
            if len(columns) > 1:
                self._row([Term("", kind) for _, kind in columns], before)
                return Term(f"({text})", None)
            if not self.types.is_native and not text.endswith("LIMIT 1"):
                text = select_from(text, 1, "sequencer_single(count(*), c0)")
            return Term(f"({text})", columns[0][1], name=columns[0][0])
        terms = list(map(self.whole, listed(items)))
        if len(terms) != 1:
            return Term(f"({', '.join(self._row(terms, before))})", None)
        return terms[0]._replace(text=f"({terms[0].text})")

    def _row(self, terms: list[Term], before: int) -> list[str]:
        return _functions.unknown(self.types, "(a, b)", terms, reads_decimals=self._decimals > before)

    def _case(self, items: Items) -> Term:
        subject = None if items[:1] == ["when"] else self.expression(items)
        if subject is not None and self.types.own(subject) is not NoneType:
            subject = self.types.closed(subject)
        tests, results = [], []
        while take(items, "when"):
            test = self.expression(items)
            tests.append(test if subject else self.types.expect(test, bool, "when"))
            pop(items, "then")
            results.append(self.expression(items))
        results.append(self.expression(items) if take(items, "else") else Term("null", NoneType))
        pop(items, "end")
        if subject is not None:
            if subject.kind is NoneType and not subject.uses:
                self.types.note_dialect("case")
            subject, *tests = self.types.unify((subject, *tests), "case")
        texts, result = _functions.choice(self.types, results, "case")
        branches = "".join(
            f" when {one.compared} then {text}" for one, text in zip(tests, texts, strict=False)
        )
        return result._replace(
            text=f"case {subject.compared if subject else ''}{branches} else {texts[-1]} end"
        )

    def _call(self, name: str, inner: Items, items: Items) -> Term:
        types, before, reads = self.types, self._decimals, len(self.reads)
        if name == "exists":
            return Term(f"exists ({self.query(inner)[0]})", bool)
        if name == "cast":
            term = self.expression(inner)
            pop(inner, "as")
            return _functions.cast(types, term, inner)
        distinct = take(inner, "distinct")
        terms = [Term("*", None)] if inner == ["*"] else list(map(self.whole, listed(inner)))
        suffix = ""
        if items[1:] and isinstance(clause := items[1], list) and items[0] == "filter":
            del items[:2]
            suffix = f" filter ({self.condition(parts(clause, 'where'), 'where')})"
        if take(items, "over"):
            window = pop(items)
            # Python's sqlite3 can crash if a frame is empty before its first row.
            has_own_row = not suffix and (
                "rows" not in window or ("current" in window and "exclude" not in window)
            )
            suffix += self._window(window)
            if has_own_row and name in _functions.AGGREGATES and len(terms) == 1:
                types.note_dialect("over")
                return _functions.aggregate(types, name, terms[0], distinct, suffix)
        elif name in _functions.AGGREGATES and len(terms) == 1:
            depth = len(self.scopes)
            self.reads[reads:] = [one for one in self.reads[reads:] if one[0] != depth]
            self.aggregated.add(depth)
            return _functions.aggregate(types, name, terms[0], distinct, suffix)
        elif not distinct + suffix and (found := _functions.shared(types, name, terms)):
            return found
        texts = _functions.unknown(types, name, terms, reads_decimals=self._decimals > before)
        return Term(f"{name}({distinct} {', '.join(texts)}){suffix}", None)

    def _window(self, item: Item) -> str:
        if isinstance(item, str) or "range" in item:
            raise UnreadableError("over")
        found = parts(item, "partition by", "order by", "rows")
        finish(found[""])
        keys = [self.types.closed(self.whole(one)).compared for one in listed(found.get("partition by", []))]
        text = f"PARTITION BY {', '.join(keys)}" if keys else ""
        frame = f" ROWS {written(found['rows'])}" if "rows" in found else ""
        return f" OVER ({text}{self.ordering(found.get('order by', []), [])}{frame})"


def result_number(key: Items, results: Columns) -> int:
    """Return the number of the result that a key of ORDER BY or GROUP BY names; 0 if it names none."""
    word = written(key).strip('"').lower()
    return next((n for n, (name, _) in enumerate(results, 1) if word and word in (name, str(n))), 0)


def select_from(query: str, width: int, results: str) -> str:
    """Return a query on the rows of another, whose columns it calls `c0`, `c1` and so on."""
    names = ", ".join(f"c{number}" for number in range(width))
    return f"WITH sequencer_rows({names}) AS ({query}) SELECT {results} FROM sequencer_rows"
