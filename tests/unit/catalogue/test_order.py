"""The order of a release, against a search that asks the contract about every order of generated programs."""

import enum
from collections import Counter
from itertools import permutations
from random import Random

from msgspec import defstruct
from sequencer.catalogue.contract import activated, conflicts
from sequencer.catalogue.forms import describe
from sequencer.catalogue.order import release_order
from sequencer.catalogue.values import Catalogue, Entry, Part, Use

FORMS = [describe(defstruct("M", [("x", enum.IntEnum("X", list("ABCD"[:size])))])) for size in range(1, 5)]
"""Each form reads those in front of it."""


def programs(forms):
    """Return three services. Each emits the schema of its number, and reads some of the others."""
    return [
        Part(
            "service",
            f"s{own}",
            tuple(
                Entry(schema, 1, Use.EMITS if schema == own else Use.HANDLES, FORMS[form])
                for (user, schema), form in forms.items()
                if user == own
            ),
        )
        for own in range(3)
    ]


def passes(parts, catalogue):
    for part in parts:
        if conflicts(part, catalogue):
            return False
        catalogue = activated(part, catalogue)
    return True


def test_an_order_is_found_if_there_is_one_and_otherwise_the_reason_is_named():
    results = Counter()
    for random in map(Random, range(150)):
        uses = [
            (user, schema)
            for user in range(3)
            for schema in range(3)
            if user == schema or random.random() < 0.6
        ]
        sent = [random.choice([0, 1, 2, 2]) for _ in range(3)]
        forms = {(user, schema): sent[schema] for user, schema in uses}
        forms[random.choice(uses)] += random.choice([0, 1])
        catalogue, new = Catalogue(tuple(programs(dict.fromkeys(uses, 1)))), programs(forms)
        order = release_order(new, catalogue)
        assert any(passes(one, catalogue) for one in permutations(new)) == (not order.stuck)
        assert bool(order.stuck) == bool(order.refused or order.cycle)
        assert bool(order.refused) == any(form < forms[schema, schema] for (_, schema), form in forms.items())
        numbers = {one.program: one.number for one in order.turns}
        for one in permutations(part for part in new if str(part) in numbers):
            assert passes(sorted(one, key=lambda part, at=numbers: at[str(part)]), catalogue)
        assert not release_order(new, catalogue, accepted=range(3)).stuck
        results["refused" if order.refused else "cycle" if order.cycle else max(numbers.values())] += 1
    assert results.keys() == {"refused", "cycle", 1, 2, 3}, results


def test_a_service_removes_a_field_only_after_the_gateway_that_sends_it():
    def both(*fields):
        form = describe(defstruct("Pay", [("cents", int), *fields]))
        uses = {("service", "till"): Use.HANDLES, ("gateway", "api"): Use.EMITS}
        return [Part(*name, (Entry(1, 1, use, form),)) for name, use in uses.items()]

    catalogue, (till, api) = Catalogue(tuple(both(("currency", str, "EUR")))), both()
    turns = release_order([till, api], catalogue).turns
    assert [(one.number, one.program) for one in turns] == [(1, "gateway api"), (2, "service till")]
    order = release_order([till], catalogue)
    assert (order.stuck, [one.field for one in order.refused]) == (("service till",), ["Pay.currency"])
