"""Tests on a log in memory. The fixture runs all services, checks the invariants, and replays the log at the end."""

from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
from accounts import FEES, Accounts
from feed import Feed
from hooks import Hooks
from messages import KEEP_KEYS, Assessed, Authorized, Balance, Declined, GetBalance, Pay, Reserved
from report import Report
from risk import DAILY_LIMIT_CENTS, Risk
from sequencer import MemoryLog, Request
from sequencer.connectors.webhook import WebhookConfig
from sequencer.errors import NoAnswerError, RejectedError
from settlement import DELAY, Settlement


def pay(log: MemoryLog, key: str, cents: int, payee: str = "acct-2") -> Authorized | Declined:
    return log.call(log.service("accounts"), Pay(Request(key), "acct-1", payee, cents), Authorized | Declined)


def balances(log: MemoryLog) -> list[int | None]:
    accounts = log.service("accounts")
    return [log.query(accounts, GetBalance(one), Balance).value.cents for one in ("acct-1", "acct-2", FEES)]


def test_a_payment_is_settled_after_the_delay(project_log: MemoryLog) -> None:
    assert isinstance(pay(project_log, "a", 2599), Authorized)
    assert balances(project_log) == [97_401, 0, 0]
    project_log.advance(DELAY.total_seconds())
    assert balances(project_log) == [97_401, 2574, 25]


def test_a_key_makes_one_payment_also_after_it_has_expired(project_log: MemoryLog) -> None:
    first = pay(project_log, "a", 100)
    project_log.advance(KEEP_KEYS.total_seconds() - 1)
    assert pay(project_log, "a", 100) == first
    with pytest.raises(RejectedError, match="another request"):
        pay(project_log, "a", 101)
    assert balances(project_log) == [99_900, 99, 1]
    project_log.advance(2)
    assert isinstance(pay(project_log, "a", 100), Declined)
    assert balances(project_log) == [99_900, 99, 1]


def test_a_repeat_during_the_risk_check_reserves_nothing(memory_log: MemoryLog) -> None:
    accounts = memory_log.start(Accounts)
    for _ in range(2):
        with pytest.raises(NoAnswerError, match="has not answered it yet"):
            pay(memory_log, "a", 100)
    (reserved,) = accounts.take()
    assert isinstance(reserved, Reserved)
    memory_log.publish(Assessed(reserved.payment.id))
    assert pay(memory_log, "a", 100) == Authorized(reserved.payment)
    assert balances(memory_log) == [99_900, 0, 0]


@pytest.mark.parametrize(
    ("cents", "payee", "reason"),
    [
        (100_001, "acct-2", "insufficient funds"),
        (DAILY_LIMIT_CENTS + 1, "acct-2", "daily limit"),
        (1, "acct-9", "invalid account"),
        (1, "acct-1", "invalid account"),
    ],
)
def test_a_declined_payment_moves_no_money(
    project_log: MemoryLog, cents: int, payee: str, reason: str
) -> None:
    outcome = pay(project_log, "a", cents, payee)
    assert outcome == Declined(outcome.payment, reason)
    assert pay(project_log, "a", cents, payee) == outcome
    project_log.advance(DELAY.total_seconds())
    assert balances(project_log) == [100_000, 0, 0]


def test_the_limit_is_for_one_day(project_log: MemoryLog) -> None:
    pay(project_log, "a", DAILY_LIMIT_CENTS)
    assert isinstance(pay(project_log, "b", 1), Declined)
    project_log.advance(24 * 3600)
    assert isinstance(pay(project_log, "c", 1), Authorized)


def test_a_payment_keeps_its_time_if_the_risk_check_comes_on_the_next_day(memory_log: MemoryLog) -> None:
    accounts, report = memory_log.start(Accounts), Report()
    memory_log.read(report)
    with pytest.raises(NoAnswerError):
        pay(memory_log, "a", 100)
    (reserved,) = accounts.take()
    assert isinstance(reserved, Reserved)
    memory_log.advance(24 * 3600)
    memory_log.publish(Assessed(reserved.payment.id))
    assert [row["time"] for row in report.rows("payments")] == [reserved.payment.time]


def test_extreme_payments_halt_no_service(project_log: MemoryLog) -> None:
    assert project_log.publish_extremes(Pay(Request("a", "acct-1"), "acct-1", "acct-2", 100))
    project_log.advance(DELAY.total_seconds())


@pytest.mark.parametrize(("cents", "payee"), [(-1, "acct-2"), (1, "somebody@example.com")])
def test_neither_a_negative_amount_nor_a_name_enters_the_log(
    project_log: MemoryLog, cents: int, payee: str
) -> None:
    with pytest.raises(RejectedError):
        pay(project_log, "a", cents, payee)


def test_report_and_feed_have_each_payment_once(project_log: MemoryLog) -> None:
    report, feed = Report(), Feed.in_memory()
    project_log.read(report)
    project_log.read(feed)
    for key, cents in ("a", 2500), ("a", 2500), ("b", 200_000):
        pay(project_log, key, cents)
    project_log.advance(DELAY.total_seconds())
    rows = sorted((row["cents"], row["status"], row["fee_cents"]) for row in report.rows("payments"))
    assert rows == [(2500, "settled", 25), (200_000, "declined", None)]
    assert [(record.topic, record.key) for record in feed.records] == [("payments", b"acct-1")]


@pytest.fixture
def endpoint() -> Iterator[tuple[WebhookConfig, list[str]]]:
    """A receiver on this host, and the `webhook-id` of each request."""
    ids: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["content-length"]))
            ids.append(self.headers["webhook-id"])
            self.send_response(204)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=(0.01,)).start()
        yield WebhookConfig(url=f"http://127.0.0.1:{server.server_port}", secret="whsec_" + "A" * 32), ids
        server.shutdown()


@pytest.mark.parametrize("lost", ["timer", "request"])
def test_receivers_recognize_a_payment_that_a_restore_repeats(
    endpoint: tuple[WebhookConfig, list[str]], lost: str
) -> None:
    config, webhook_ids = endpoint
    headers = []
    for is_restored in (False, True):
        log, feed = MemoryLog(), Feed.in_memory()
        for service in (Accounts, Risk, Settlement):
            log.start(service)
        log.read(feed)
        log.read(Hooks(config))
        # In a restored log, all that was lost comes again at a later position.
        if is_restored and lost == "request":
            log.advance(1)
        pay(log, "a", 100)
        if is_restored:
            log.advance(1)
        log.advance(DELAY.total_seconds())
        pay(log, "b", 100)
        log.advance(DELAY.total_seconds())
        headers += [dict(record.headers) for record in feed.records]
    assert len({one["sequencer-key"] for one in headers}) == 4
    for keys in (webhook_ids, [one.get("payment-key") for one in headers]):
        assert keys[:2] == keys[2:]
        assert keys[0] != keys[1]
