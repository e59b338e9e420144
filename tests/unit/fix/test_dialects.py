"""Settings of a counterparty that need the time of the log, or a mapping of their own."""

from datetime import UTC, datetime

import pytest
from sequencer.errors import ConfigError
from sequencer.fix import (
    CounterpartyConfig,
    FixConfig,
    FixGateway,
    FixMessage,
    Mapping,
    Schedule,
    receives,
    sends,
)
from sequencer.fix.testing import MemoryFix
from sequencer.testing import MemoryLog
from support.expected import expect_error
from support.fix.desk import Desk, Place, Report

MONDAY = datetime(2027, 1, 4, 9, 0, 0, 123456, UTC)
HOUR_S = 3600


class Orders(Mapping):
    commands = (Place,)

    @receives("D")
    def order(self, message, counterparty):
        return Place(counterparty.name, message["ClOrdID"], "A", "1", message["Price"], message["Price"])

    @sends(Report, to="account", by="name")
    def report(self, report, counterparty):
        fields = {"Text": counterparty.account, "TransactTime": MONDAY}
        return FixMessage("8", ClOrdID=report.order.client_id, OrdStatus="0", **fields)


class Gateway(FixGateway):
    mappings = (Orders,)


@pytest.fixture
def venue(pytestconfig):
    def venue(**parties):
        log = MemoryLog(start_ns=int(MONDAY.timestamp()) * 10**9)
        log.start(Desk)
        path = str(pytestconfig.rootpath / "tests/data/fix/orders.xml")
        parties = {
            name: CounterpartyConfig(comp_id=name, dictionary=path, **it) for name, it in parties.items()
        }
        return MemoryFix(log, Gateway, FixConfig(port=0, comp_id="DESK", counterparties=parties))

    return venue


def test_the_kit_speaks_each_dialect_and_a_copy_names_the_account_that_has_traded(venue):
    acme = {
        "account": 7,
        "encoding": "utf-8",
        "timestamps": "microseconds",
        "sub_id": "A",
        "heartbeat_s_min": 5,
    }
    with venue(acme=acme, bolt={}, other={}, copy={"drop_copy_of": ("acme", "bolt")}) as fix:
        copy = fix.log_on("copy")
        assert fix.log_on("acme").send("35=D|11=€|54=1|44=1") == [
            FixMessage("ExecutionReport", ClOrdID="€", OrdStatus="0", Text="7", TransactTime=MONDAY)
        ]
        for name in ("bolt", "other"):
            fix.log_on(name).send("35=D|11=b|54=1|44=1")
        assert [(it["Text"], it["TransactTime"].microsecond) for it in copy.take()] == [
            ("7", 123000),
            ("bolt", 123000),
        ]
        copy.send("35=D|11=c|54=1|44=1")
        assert [one.client_id for one in fix.commands] == ["€", "b", "b"]


@pytest.mark.parametrize(
    ("reset_at", "fresh_days"), [("", [0, 1, 2, 3]), ("never", [0]), ("tue 20:00", [0, 2])]
)
def test_hours_and_resets_are_separate(venue, reset_at, fresh_days):
    with venue(acme={"schedule": Schedule("08:00", "17:00"), "reset_at": reset_at}) as fix:
        numbers = []
        for _ in range(4):
            client = fix.log_on("acme")
            numbers.append(client.send("35=D")[-1]["RefSeqNum"])
            fix.advance(9 * HOUR_S)
            assert not client.is_connected
            with expect_error(ConfigError):
                fix.log_on("acme")
            fix.advance(15 * HOUR_S)
        assert [day for day, number in enumerate(numbers) if number == 2] == fresh_days
