"""Splits a statement into tokens, nested by parentheses, and those into clauses."""

import itertools
import re
from collections.abc import Callable
from typing import Final

from sequencer.connectors.sql._statements import TOKEN

type Item = str | list[Item]
type Items = list[Item]

_TOKEN: Final = re.compile(
    rf"x'\w*'|0x\w+|`\w+`|\[\w+\]|(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?|[<>=!]=|<>|<<|>>|\|\||::|->>?|{TOKEN.pattern}",
    re.DOTALL | re.IGNORECASE,
)
_PHRASES: Final = {
    "is": ("not", "distinct"),
    "is not": ("distinct",),
    "not": ("in", "between", "like", "glob", "materialized"),
    "on": ("conflict",),
    "do": ("update", "nothing"),
    "union": ("all",),
    "nulls": ("first", "last"),
    "double": ("precision",),
    **dict.fromkeys(("is distinct", "is not distinct"), ("from",)),
    **dict.fromkeys(("order", "group", "partition"), ("by",)),
    **dict.fromkeys(("left", "right", "full"), ("outer", "join")),
    **dict.fromkeys(("inner", "cross", "natural", "left outer", "right outer", "full outer"), ("join",)),
}
"""Words that form one token with the token in front of them."""
_NAME: Final = re.compile(r'[^\W\d]\w*|["`\[].+')


class UnreadableError(Exception):
    """The grammar does not cover the statement. The argument is the word at fault."""


def nest(sql: str) -> tuple[Items, list[int]]:
    """Return the tokens, with `$0`, `$1` and so on for the uses of parameters, and the argument of each use."""
    levels: list[Items] = [[]]
    uses: list[int] = []
    for token in _TOKEN.findall(sql):
        word, items = token if token[0] in "'\"" or not token.isascii() else token.lower(), levels[-1]
        if word == "(":
            levels.append([])
            items.append(levels[-1])
        elif word == ")" and len(levels) > 1:
            levels.pop()
        elif is_parameter(word):
            items.append(f"${len(uses)}")
            uses.append(int(word[1:]) - 1)
        elif items and isinstance(items[-1], str) and word in _PHRASES.get(items[-1], ()):
            items[-1] = f"{items[-1]} {word}"
        elif not word.startswith(("--", "/*", ";")):
            items.append(word)
    if len(levels) > 1:
        raise UnreadableError("(")
    return levels[0], uses


def fused_operator(sql: str) -> str:
    """Return an operator and a sign that PostgreSQL reads as one unknown operator, or else an empty text."""
    signs = TOKEN.sub(lambda one: " " if one[0][1:] else one[0], sql)
    return next(iter(re.findall(r"(?:%|!=|\|\|)[-+]", signs)), "")


def is_parameter(word: str) -> bool:
    """Return whether a token is `$` with a number."""
    return word[:1] == "$" and word[1:].isdecimal()


def replace_parameters(sql: str, spell: Callable[[int, int], str]) -> str:
    """Replace each use of a parameter. `spell` gets the count of the earlier uses, and the number behind `$`."""
    count = itertools.count()
    return TOKEN.sub(lambda one: spell(next(count), int(one[0][1:])) if is_parameter(one[0]) else one[0], sql)


def clauses(items: Items, *keywords: str) -> list[tuple[str, Items]]:
    """Return each keyword with the tokens behind it. The tokens in front of the first one have an empty keyword."""
    found: list[tuple[str, Items]] = [("", [])]
    for item in items:
        if isinstance(item, str) and item in keywords:
            found.append((item, []))
        else:
            found[-1][1].append(item)
    return found


def parts(items: Items, *keywords: str) -> dict[str, Items]:
    """As `clauses`, for keywords that may appear once, and in this order."""
    found = clauses(items, *keywords)
    for (first, _), (second, _) in itertools.pairwise(found[1:]):
        if keywords.index(first) >= keywords.index(second):
            raise UnreadableError(second)
    return dict(found)


def listed(items: Item) -> list[Items]:
    """Split the tokens of a list at its commas."""
    if isinstance(items, str):
        raise UnreadableError(items)
    return [one for _, one in clauses(items, ",")] if items else []


def take(items: Items, *words: str) -> str:
    """Remove and return the first token if it is one of the words; otherwise return an empty text."""
    return str(items.pop(0)) if items and items[0] in words else ""


def pop(items: Items, *words: str) -> Item:
    """Remove and return the first token, which must be one of the words if any are given."""
    if not items or (words and items[0] not in words):
        raise UnreadableError(written(items[:1]) or ";")
    return items.pop(0)


def finish(items: Items) -> None:
    """Require that no token is left."""
    if items:
        raise UnreadableError(written(items[:1]))


def name_of(item: Item) -> str:
    """Return an identifier without its quotes."""
    if not isinstance(item, str) or not _NAME.fullmatch(item):
        raise UnreadableError(written([item]))
    return item.strip('"`[]').lower()


def is_query(item: Item) -> bool:
    """Return whether parentheses contain a query."""
    return isinstance(item, list) and item[:1] in (["select"], ["with"], ["values"])


def written(items: Items) -> str:
    """Return tokens as SQL."""
    return " ".join(one if isinstance(one, str) else f"({written(one)})" for one in items)
