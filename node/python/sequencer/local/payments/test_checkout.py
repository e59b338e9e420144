"""Tests of card payments. The log gets each result of the provider twice, and `late` delays one beyond its deadline."""

import pytest
from card_messages import Charged, Checkout, GetOpenCalls, NotDone, OpenCalls, Refund, Refunded, Result
from cards import Cards, Settings
from checkout import LOOK_UP_AFTER
from messages import KEEP_KEYS, Balance, GetBalance, Pay
from sequencer import MemoryLog, Request
from sequencer.errors import NoAnswerError
from sequencer.reader import Retry

CHECKOUT = Checkout(Request("a", "acct-2"), "acct-2", "tok_visa", 500)


class Provider(Cards):
    """The reader, with the provider's answers in place of its requests."""

    def __init__(self) -> None:
        super().__init__(Settings("http://127.0.0.1"))
        self.objection, self.is_down = "", False

    async def _call(self, path: str, key: str, **fields: object) -> Result:
        if self.is_down:
            raise Retry
        return Result(key, self.objection)


def checkout(log: MemoryLog) -> Charged | NotDone:
    return log.call(log.service("checkout"), CHECKOUT, Charged | NotDone)


def refund(
    log: MemoryLog, key: str, charge: Charged | NotDone, account: str = "acct-2"
) -> Refunded | NotDone:
    assert isinstance(charge, Charged)
    return log.call(
        log.service("checkout"), Refund(Request(key, account), account, charge.id), Refunded | NotDone
    )


def books(log: MemoryLog) -> tuple[int | None, int]:
    """Return the balance, and the number of open calls."""
    cents = log.query(log.service("accounts"), GetBalance("acct-2"), Balance).value.cents
    return cents, len(log.query(log.service("checkout"), GetOpenCalls(), OpenCalls).value.since)


def test_a_card_is_charged_once_and_refunded_once(project_log: MemoryLog) -> None:
    project_log.read(Provider())
    charge = checkout(project_log)
    assert checkout(project_log) == charge
    assert isinstance(refund(project_log, "b", charge, "acct-1"), NotDone)
    assert books(project_log) == (500, 0)
    assert isinstance(refund(project_log, "b", charge), Refunded)
    assert isinstance(refund(project_log, "c", charge), NotDone)
    project_log.advance(KEEP_KEYS)
    assert checkout(project_log) == NotDone("this key was used before")
    assert books(project_log) == (0, 0)


def test_a_refund_needs_the_provider_and_the_money(project_log: MemoryLog) -> None:
    project_log.read(provider := Provider())
    charge = checkout(project_log)
    provider.objection = "card closed"
    assert refund(project_log, "b", charge) == NotDone("card closed")
    assert books(project_log) == (500, 0)
    project_log.publish(Pay(Request("c"), "acct-2", "acct-1", 1))
    assert refund(project_log, "d", charge) == NotDone("insufficient funds")
    assert books(project_log) == (499, 0)


def test_a_late_result_closes_the_call(project_log: MemoryLog) -> None:
    with project_log.read(Provider()).late():
        with pytest.raises(NoAnswerError):
            checkout(project_log)
        assert books(project_log) == (0, 1)
    assert isinstance(checkout(project_log), Charged)
    assert books(project_log) == (500, 0)


def test_lookups_go_on_until_the_provider_is_back(project_log: MemoryLog) -> None:
    project_log.read(provider := Provider())
    provider.is_down = True
    project_log.publish(CHECKOUT)
    project_log.advance(3 * LOOK_UP_AFTER)
    assert books(project_log) == (0, 1)
    provider.is_down, provider.objection = False, "cancelled"
    project_log.advance(LOOK_UP_AFTER)
    assert checkout(project_log) == NotDone("cancelled")
    assert books(project_log) == (0, 0)


def test_extreme_charges_and_refunds_halt_no_service(project_log: MemoryLog) -> None:
    project_log.read(Provider())
    charge = checkout(project_log)
    assert isinstance(charge, Charged)
    assert project_log.publish_extremes(CHECKOUT)
    assert project_log.publish_extremes(Refund(Request("b", "acct-2"), "acct-2", charge.id))
