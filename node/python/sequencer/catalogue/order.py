"""Finds the order in which the programs of a release can take over, by asking the contract as the cluster does.

1. A program without a conflict becomes active. That may end the conflicts of others, so all are asked again.
2. Each conflict is between two programs, so an early choice never rules out an order that a later one would allow.
3. A program that remains is refused, or waits for one that remains. Programs that wait for each other are a cycle.

The cluster has no such planner: there, the order follows from the refusals. This module only predicts it.
"""

from collections.abc import Collection, Iterable, Sequence
from functools import reduce

from msgspec import Struct
from msgspec.structs import replace

from sequencer.catalogue.contract import Conflict, activated, conflicts, lost_fields
from sequencer.catalogue.values import Catalogue, Part

CYCLE_ADVICE = "Change one direction per release: keep one of these messages as it is until the next one."


class Turn(Struct, frozen=True):
    """A program that can take over.

    Attributes:
        number: 1 if it waits for nobody. Programs with the same number may go in any order.
        waits: Conflicts that end when their `other` program has taken over.
        accepted: Conflicts that remain, and need a person's consent.
    """

    number: int
    program: str
    waits: tuple[Conflict, ...] = ()
    accepted: tuple[Conflict, ...] = ()


class Order(Struct, frozen=True):
    """The course of a release.

    Attributes:
        stuck: Programs that cannot take over.
        refused: Their conflicts that no order ends.
        cycle: Their conflicts with programs that wait for them in turn.
    """

    turns: tuple[Turn, ...] = ()
    stuck: tuple[str, ...] = ()
    refused: tuple[Conflict, ...] = ()
    cycle: tuple[Conflict, ...] = ()


def release_order(new: Sequence[Part], catalogue: Catalogue, accepted: Collection[int] = ()) -> Order:
    """Return the order of a release. A conflict about a schema in `accepted` counts only if waiting ends it."""
    waiting, now = {str(one): one for one in new}, catalogue
    turns: dict[str, Turn] = {}
    while True:
        present = {name: _obstacles(part, now) for name, part in waiting.items()}
        found = {name: [one for one in its if one.schema not in accepted] for name, its in present.items()}
        if not (free := [name for name in waiting if not found[name]]):
            break
        name = min(free, key=lambda it: sum(one.other in waiting for one in present[it]))
        first = _obstacles(waiting[name], catalogue)
        waits = tuple(one for one in first if one.other in turns and one not in present[name])
        number = 1 + max((turns[one.other].number for one in waits), default=0)
        turns[name], now = Turn(number, name, waits, tuple(present[name])), activated(waiting.pop(name), now)
    refused = [one for name in waiting for one in found[name] if one.other not in waiting]
    before = standing_conflicts(catalogue, catalogue.parts)
    refused += [
        one
        for one in standing_conflicts(after_release(new, catalogue), waiting.values())
        if one.other == one.reader in waiting and one not in before and one.schema not in accepted
    ]
    ordered = tuple(sorted(turns.values(), key=lambda one: one.number))
    pairs = [{one.sender, one.reader} for one in refused]
    edges = {name: [one for one in found[name] if {name, one.other} not in pairs] for name in waiting}
    cycle = tuple(one for name in waiting for one in edges[name] if name in _awaited(one.other, edges))
    return Order(ordered, tuple(waiting), tuple(refused), cycle)


def after_release(new: Iterable[Part], catalogue: Catalogue) -> Catalogue:
    """Return the catalogue in which all these programs are active."""
    return reduce(lambda found, part: activated(part, found), new, catalogue)


def standing_conflicts(catalogue: Catalogue, parts: Iterable[Part]) -> list[Conflict]:
    """Return all conflicts of some active programs with the other declared ones, whoever has added them."""
    return [
        one
        for part in parts
        for one in conflicts(
            part, replace(catalogue, parts=tuple(it for it in catalogue.parts if it is not part))
        )
    ]


def _obstacles(part: Part, catalogue: Catalogue) -> list[Conflict]:
    return conflicts(part, catalogue) + (lost_fields(part, catalogue) if part.kind == "service" else [])


def _awaited(name: str, edges: dict[str, list[Conflict]]) -> list[str]:
    """Return a program, and all for which it waits directly or through others."""
    found = [name]
    for one in found:
        found += sorted({it.other for it in edges.get(one, ())} - {*found})
    return found
