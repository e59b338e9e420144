"""The contract refuses only the breaks that a candidate adds, and assumes today's forms of whoever declares nothing."""

from typing import Literal

import pytest
from msgspec import defstruct
from sequencer.catalogue.contract import conflicts, is_unchanged
from sequencer.catalogue.declaring import entries_of
from sequencer.catalogue.values import Catalogue, Owner, Part, Use
from sequencer.state_machine import message


def classes(schema):
    ways = (Literal["cash"], Literal["cash", "card"])
    return [message(schema=schema)(defstruct("Paid", [("way", one)], frozen=True)) for one in ways]


(CASH, BOTH), (PAY_CASH, PAY_BOTH) = classes(2), classes(1)


def service(name, reads=(), emits=()):
    uses = [(one, Use.HANDLES) for one in reads] + [(one, Use.EMITS) for one in emits]
    return Part("service", name, tuple(entry for one, use in uses for entry in entries_of(one, use)))


def catalogue(*parts, unknown=()):
    return Catalogue(parts, {1: Owner(1, None), 2: Owner(1, 7)}, {7: "bank"}, 5, unknown)


def others(candidate, *parts, unknown=()):
    return [
        (one.other, one.is_assumed, one.is_switching)
        for one in conflicts(candidate, catalogue(*parts, unknown=unknown))
    ]


def test_a_break_that_is_deployed_already_refuses_nobody():
    bank, shop = service("bank", emits=[BOTH]), service("shop", reads=[CASH])
    assert others(bank, bank, shop) == others(shop, bank, shop) == []
    assert others(service("audit", reads=[CASH]), bank, shop) == [("service bank", False, False)]


def test_clients_may_send_what_the_active_code_reads():
    narrow, wide = service("bank", reads=[PAY_CASH]), service("bank", reads=[PAY_BOTH])
    assert others(wide, narrow) == []
    assert others(narrow, wide) == [("clients", True, False)]


@pytest.mark.parametrize("is_switching", [False, True])
def test_an_unknown_service_reads_and_sends_only_todays_forms(is_switching):
    narrow, wide = service("bank", emits=[CASH]), service("bank", emits=[BOTH])
    shop, unknown = [service("shop", reads=[BOTH])] * is_switching, ("service shop",)
    assert others(narrow, wide, *shop, unknown=unknown) == []
    assert others(wide, narrow, *shop, unknown=unknown) == [("service shop", True, is_switching)]
    parts = [service("shop", reads=[BOTH]), *[narrow] * is_switching]
    found = others(service("shop", reads=[CASH]), *parts, unknown=("service bank",))
    assert found == [("service bank", True, is_switching)]


def test_code_is_unchanged_only_beside_a_declaration_of_the_active_version():
    bank = service("bank", reads=[PAY_CASH], emits=[CASH])
    assert is_unchanged(bank, catalogue(bank))
    assert not is_unchanged(bank, catalogue(bank, unknown=("service bank",)))
    assert not is_unchanged(service("bank", emits=[CASH]), catalogue(bank))


def test_the_partners_of_a_service_lie_on_a_way_that_leads_back_to_it():
    ask, check, call, result, done = (classes(schema)[0] for schema in range(1, 6))
    cards, door = service("cards", reads=[call], emits=[result]), service("door", reads=[done], emits=[ask])
    parts = (
        service("desk", reads=[ask, result], emits=[check, done]),
        service("risk", reads=[check], emits=[call]),
        service("audit", reads=[check]),
        Part("reader", "cards", cards.entries),
        Part("gateway", "door", door.entries),
    )
    found = Catalogue(parts, services={7: "desk", 8: "risk", 9: "audit", 10: "announced"})
    assert found.partners() == {7: {8: "risk"}, 8: {7: "desk"}, 9: {}, 10: {}}
