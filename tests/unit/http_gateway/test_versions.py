"""Routes that take several versions of a command, and callers with several accounts."""

import random
from typing import Annotated

import pytest
from msgspec import Meta, Struct
from sequencer import Request, message
from sequencer.http_gateway.refusals import Refusal
from sequencer.http_gateway.values import Inputs
from sequencer.state_machine import upcast
from support.expected import expect_error


@message(schema=1, version=4)
class Pay(Struct, frozen=True):
    request: Request
    payer: str
    payee: str
    cents: Annotated[int, Meta(gt=0)]


class Renamed(Struct, frozen=True):
    request: Request
    source: str
    target: str
    amount: int


class Reordered(Struct, frozen=True):
    """A guess by the order takes `to` for the payer."""

    request: Request
    to: str
    of: str
    cents: int


@message(schema=1, version=1)
class InEuros(Struct, frozen=True):
    request: Request
    payer: str
    payee: str
    euros: float


@upcast(Pay, from_version=3)
def renamed(old: Renamed) -> Pay:
    return Pay(Request(), old.source, old.target, old.amount)


@upcast(Pay, from_version=2)
def reordered(old: Reordered) -> Pay:
    return Pay(old.request, old.of, old.to, old.cents)


@upcast(Pay, from_version=1)
def in_euros(old: InEuros) -> Pay:
    return Pay(old.request, old.payer, old.payee, round(100 / (1 / old.euros)))


REQUEST = Request("key", "ann", digest="d")


def pay(body, in_url=None, accounts=("ann",), **options):
    inputs = Inputs(Pay, list(in_url or ()), "payer", has_body=True, **options)
    return inputs.make(body, in_url or {}, REQUEST, accounts)


def test_each_version_becomes_the_newest_with_the_owner_and_the_request_of_the_gateway():
    paid = Pay(REQUEST, "ann", "bob", 700)
    for body in (
        {"payee": "bob", "cents": 700},
        {"target": "bob", "amount": 700},
        {"payee": "bob", "euros": 7},
    ):
        assert pay(body) == paid
    assert pay({"amount": 700}, {"payee": "bob"}) == paid
    pinned = Inputs(InEuros, [], "payer", has_body=True, newest=Pay)
    assert pinned.make({"payee": "bob", "euros": 7}, {}, REQUEST, ["ann"]) == paid


@pytest.mark.parametrize(
    "body",
    [
        pytest.param({"payee": "bob", "cent": 1}, id="misspelt"),
        pytest.param({"target": "bob", "amount": "much"}, id="wrong value in an older version"),
        pytest.param({"target": "bob", "amount": -700}, id="beyond the limit of the newest version"),
        pytest.param({"payee": "bob", "euros": 0}, id="upcaster fails"),
        pytest.param({"of": "bob", "cents": 700}, id="another's account in a reordered field"),
    ],
)
def test_a_request_that_no_version_takes_is_told_what_is_wrong(body):
    with expect_error(Refusal) as caught:
        pay(body)
    assert caught.value.status == 400


def test_a_caller_with_several_accounts_names_one():
    body, joint = {"payee": "bob", "cents": 1}, {"accounts": ("a", "b"), "chooses_owner": True}
    assert pay(body | {"payer": "b"}, **joint).payer == pay(body, {"payer": "b"}, **joint).payer == "b"
    assert pay(body, accounts=("a",), chooses_owner=True).payer == "a"
    # The caller's name is no account.
    for more, accounts, status in (({}, ("a", "b"), 400), ({"payer": "ann"}, ("a",), 403), ({}, (), 403)):
        with expect_error(Refusal) as caught:
            pay(body | more, accounts=accounts, chooses_owner=True)
        assert caught.value.status == status


@pytest.mark.parametrize("seed", range(4))
def test_no_request_in_any_version_acts_on_the_account_of_another(seed):
    dice = random.Random(seed)  # noqa: S311  # repeatable
    names = ["ann", "Ann", "ann ", "a", "b", "a b", "7", ""]
    shapes = [
        ("payer", "payee", "cents"),
        ("source", "target", "amount"),
        ("of", "to", "cents"),
        ("payer", "payee", "euros"),
    ]
    routes = [
        (Inputs(Pay, path, "payer", has_body=True, chooses_owner=chooses), path, chooses)
        for path, chooses in (
            ([], False),
            (["payee"], False),
            ([], True),
            (["payer"], True),
            (["payee"], True),
        )
    ]
    served = set()
    for _ in range(3000):
        (inputs, path, chooses), (owner, other, amount) = dice.choice(routes), dice.choice(shapes)
        accounts = tuple(dice.sample(names, dice.randrange(4) if chooses else 1))
        fields = [one for one in (owner, other) if dice.random() < 0.6] + [dice.choice(shapes)[0]] * (
            dice.random() < 0.1
        )
        body = {one: dice.choice([*names, 7, None, list(accounts)]) for one in fields} | {amount: 1}
        in_url = {one: dice.choice(names) for one in path}
        try:
            found = inputs.make(body, in_url, REQUEST, accounts)
        except Refusal:
            continue
        assert found.payer in accounts and found.request == REQUEST, (body, in_url, accounts)
        assert found.payer == in_url.get("payer", body.get(owner, found.payer)), (body, in_url, accounts)
        served.add((amount, len(accounts) > 1))
    assert len(served) == 6
