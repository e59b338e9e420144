"""PostgreSQL's rules for the types of operands and parameters.

Invariant: in SQLite, a term of a known kind yields NULL or the form in which a column stores that kind. A term of an
unknown kind follows SQLite's own rules, and never stands for a decimal.
"""

import contextlib
import re
from collections.abc import Collection, Sequence
from datetime import date, datetime
from decimal import Decimal
from types import NoneType
from typing import Final, NamedTuple
from uuid import UUID

from sequencer.connectors.sql._statements import TOKEN
from sequencer.connectors.sql._values import INFINITE_DAYS, Int32, convert, stored

type Kind = type | None
INTEGERS: Final = (Int32, int)
NUMBERS: Final = (*INTEGERS, Decimal, float)
"""Two numbers meet in the later one of their kinds."""
_SPELLINGS: Final[dict[type, str]] = {
    datetime: r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d{1,6})?)?(Z|[-+](0\d|1[0-5])(:?[0-5]\d)?)",
    bytes: r"\\x\w*|[^\\]*",
}
"""Literals that Python and PostgreSQL read alike. Those of other kinds must be written as they are stored."""
_PRINTED_ALIKE: Final = (*INTEGERS, Decimal, bool, date, UUID)
"""The text of the other kinds depends on settings of the server."""


class InexactError(Exception):
    """SQLite would compute a wrong value. The argument is the word at fault."""


class Term(NamedTuple):
    """An expression, with its text for SQLite.

    Attributes:
        kind: None if unknown. `NoneType` while it is open: a parameter, a quoted literal or NULL takes its kind from
            its place.
        uses: The uses of parameters that are open with it.
        literal: Its value as text, if it is a literal.
        name: Its name as a column of a query.
        operators: Length of the chain of arithmetic, if its text is one.
        is_bytewise: Whether it has `COLLATE "C"`, so that the locale of the server does not apply.
    """

    text: str
    kind: Kind
    uses: tuple[int, ...] = ()
    literal: str | None = None
    name: str = ""
    operators: int = 0
    is_bytewise: bool = False

    @property
    def compared(self) -> str:
        """Its text as an operand of a comparison. SQLite would pass the collation of an inner one outwards."""
        if self.kind is Decimal:
            return f"({self.text}) COLLATE decimal"
        return f"({self.text}) COLLATE binary" if "COLLATE decimal" in self.text else self.text


class Typing:
    """The types within one statement.

    Args:
        arguments: Index of the argument for each use of a parameter.
        values: Type of each argument.
        is_native: Whether everything but decimals follows SQLite's own rules.

    Attributes:
        kinds: Kind of each use.
        inferred: Uses that have the kind of their place.
        widened: Uses that have a wider kind than the integer beside them.
        rounded: Those of them whose fraction a function such as `round` removes.
        squeezed: The others whose result goes into an integer column.
        dialect: The first word outside the SQL that both databases share.
    """

    def __init__(self, arguments: Sequence[int], values: Sequence[type], *, is_native: bool) -> None:
        self._arguments = arguments
        self.values = [values[index] for index in arguments]
        self.is_native = is_native
        self.kinds: list[Kind] = [None] * len(arguments)
        self.inferred: set[int] = set()
        self.widened: set[int] = set()
        self.rounded: set[int] = set()
        self.squeezed: set[int] = set()
        self.dialect = ""
        self._first: dict[int, int] = {}
        """For each argument, the use from which PostgreSQL takes its type."""

    def note_dialect(self, word: str) -> None:
        """Note a word that the databases may treat differently."""
        self.dialect = self.dialect or word

    def note_locale(self, word: str, *terms: Term) -> None:
        """Note a word that orders closed terms, or changes their case. For texts, the locale of a server decides."""
        if terms[0].kind is str and not any(one.is_bytewise for one in terms):
            self.note_dialect(f'{word}, on a text without COLLATE "C"')

    def known(self, kind: Kind) -> Kind:
        """Return a kind, or None if SQLite's own rules apply to it."""
        return None if self.is_native and kind not in (Decimal, NoneType) else kind

    def label(self, kind: Kind) -> str:
        """Return a kind as an argument of the functions in SQLite."""
        return repr((int if kind is Int32 and self.is_native else kind or object).__name__)

    def own(self, term: Term) -> Kind:
        """Return the kind that a term has without a place."""
        if term.kind is not NoneType:
            return term.kind
        if term.uses:
            return self.earlier(term) or self.values[term.uses[0]]
        return NoneType if term.literal is None else str

    def closed(self, term: Term) -> Term:
        """Give an open term its own kind."""
        kind = self.own(term)
        return self._fixed(term, str if kind is NoneType else kind)

    def placed(self, term: Term, kind: Kind) -> Term:
        """Give an open term the kind of its place."""
        if self.known(kind) is None:
            return self.closed(term)
        self.inferred.update(term.uses)
        for use in term.uses:
            if kind not in (str, bytes, bool):
                self._first.setdefault(self._arguments[use], use)
        return self._fixed(term, kind)

    def unify(self, terms: Sequence[Term], word: str, default: type = str) -> list[Term]:
        """Bring the operands of a word to one kind."""
        kinds = (
            {one.kind for one in terms} - {NoneType}
            or {self.earlier(one) for one in terms} - {None}
            or {self.own(one) for one in terms if one.uses} - {NoneType}
            or {default}
        )
        given, terms = terms, [self._beside(one, _common(kinds)) for one in terms]
        if all(one.kind is NoneType for one in given):
            self.inferred -= {use for one in given for use in one.uses}
        kind = _common({one.kind for one in terms})
        if kind is None:
            self.note_dialect(word)
            if not any(one.kind is Decimal and one.literal is None for one in terms):
                return [Term(one.literal or "" if one.kind is Decimal else one.text, None) for one in terms]
        return [self.cast(one, kind or Decimal, word) for one in terms]

    def expect(self, term: Term, kind: type, word: str) -> Term:
        """Return an argument of a word that takes one kind, or a narrower number."""
        term = self.placed(term, kind)
        if _common({term.kind, kind}) is kind:
            return self.cast(term, kind, word)
        self.note_dialect(word)
        if term.kind is Decimal and kind is not str:
            return Term(f"({term.text} + 0)", None)
        return self.cast(term, kind, word) if kind is Decimal else Term(term.text, None)

    def assign(self, term: Term, kind: Kind, column: str) -> str:
        """Return the text of a value for a column."""
        term = self.placed(term, kind)
        if kind is not str and _common({term.kind, kind}) is None:
            self.note_dialect(column)
        if kind in INTEGERS and term.kind in (Decimal, float):
            self.squeezed |= self.widened_in(term) - self.rounded
        return self.cast(term, kind, column).text

    def cast(self, term: Term, kind: Kind, word: str) -> Term:
        """Convert a term that is not open. If only SQLite's own rules can, the result has no kind."""
        source = term.kind
        if source is kind or (source, kind) in ((Int32, int), (bool, Int32)):
            return term._replace(kind=kind)
        if kind is Decimal and term.literal is not None:
            with contextlib.suppress(ValueError):
                return Term(repr(stored(convert(term.literal, Decimal))), Decimal)
        is_shared = source in NUMBERS if kind in NUMBERS else kind is str and source in _PRINTED_ALIKE
        # Only PostgreSQL has decimals for NaN and infinity.
        if not is_shared or (source, kind) == (float, Decimal):
            self.note_dialect(word)
            if kind is not Decimal and not (source and kind in (str, bytes, date, datetime, UUID)):
                return Term(term.text, None)
        return Term(f"sequencer_cast({self.label(source)}, {self.label(kind)}, {term.text})", kind)

    def widened_in(self, term: Term) -> set[int]:
        """Return the widened uses within a term."""
        return {use for use in self.widened if f"${use}" in TOKEN.findall(term.text)}

    def earlier(self, term: Term) -> Kind:
        """Return the kind that an open parameter has at an earlier place, unless that would truncate a quotient."""
        first = self._first.get(self._arguments[term.uses[0]]) if term.uses else None
        if first is None or (self.kinds[first] in INTEGERS and self.values[first] in (Decimal, float)):
            return None
        return self.kinds[first]

    def _beside(self, term: Term, kind: Kind) -> Term:
        """Give an open term the kind of the other operands, unless it needs a wider number."""
        if term.uses and kind in NUMBERS:
            use, earlier = term.uses[0], self.earlier(term)
            if earlier in NUMBERS:
                self.widened.update(term.uses if self._first[self._arguments[use]] in self.widened else ())
                return self._fixed(term, earlier)
            wider = self.values[use] if self.values[use] in NUMBERS else int
            if kind in INTEGERS and wider is not kind:
                self.widened.update(term.uses)
                kind = wider
        return self.placed(term, kind)

    def _fixed(self, term: Term, kind: Kind) -> Term:
        if term.kind is not NoneType:
            return term
        kind = self.known(kind)
        for use in term.uses:
            self.kinds[use] = kind
        if term.literal is None or kind is None or kind is str:
            return Term(term.text, kind)
        try:
            is_hex = kind is bytes and term.literal.startswith("\\x")
            value = bytes.fromhex(term.literal[2:]) if is_hex else stored(convert(term.literal, kind))
        except ValueError:
            value = None
        # PostgreSQL reads the literal itself, and knows other spellings than Python.
        is_plain = re.fullmatch(_SPELLINGS.get(kind) or re.escape(str(value)), term.literal)
        if value is None or not is_plain or kind is float or str(value)[:10] in INFINITE_DAYS:
            self.note_dialect(term.text)
        if value is None:
            return Term(term.text, None)
        return Term(f"x'{value.hex()}'" if kind is bytes else f"({value!r})", kind)


def _common(kinds: Collection[Kind]) -> Kind:
    if all(one in NUMBERS for one in kinds):
        return max(kinds, key=NUMBERS.index)
    return next(iter(kinds)) if len(kinds) == 1 else None
