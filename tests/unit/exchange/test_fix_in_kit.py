"""The exchange's FIX mapping passes the checks of the test kit, from an order to its cancel on disconnect."""

from decimal import Decimal
from pathlib import Path

import exchange.fix
import pytest
from exchange.fix.gateway import ExchangeGateway
from exchange.fix.messages import ListSymbol
from exchange.market_data import MarketData
from exchange.matching import Matching
from exchange.messages import CASH, Deposit, OpenInstrument
from exchange.risk import Risk
from sequencer.fix import CounterpartyConfig, FixConfig
from sequencer.fix.testing import MemoryFix
from sequencer.testing import MemoryLog

DICTIONARY = str(Path(exchange.fix.__file__).with_name("orders.xml"))
LIMIT = "Symbol=ABC|OrdType=2|Price=1.25|TransactTime=20250615-15:00:00"


def summary(messages):
    return [(one.type, one.get("ClOrdID"), one.get("OrdStatus")) for one in messages]


@pytest.mark.parametrize("version", ["FIX.4.2", "FIX.4.4", "FIXT.1.1"])
def test_a_trade_a_replace_a_refused_cancel_and_a_lost_connection(version):
    log = MemoryLog()
    log.start(Risk, service=5)
    log.start(Matching, MarketData, service=6)
    for command in (
        OpenInstrument(1, "ABC", 100),
        ListSymbol(1, "ABC"),
        Deposit(1, CASH, 9000),
        Deposit(2, 1, 9),
    ):
        log.publish(command)
    parties = {
        name: CounterpartyConfig(
            comp_id=name, dictionary=DICTIONARY, version=version, account=account, cancel_on_disconnect_s=5
        )
        for account, name in enumerate(("buyer", "seller"), 1)
    }
    with MemoryFix(log, ExchangeGateway, FixConfig(port=0, comp_id="X", counterparties=parties)) as fix:
        buyer, seller = fix.log_on("buyer"), fix.log_on("seller")
        assert summary(buyer.send(f"35=D|11=a|54=1|38=10|{LIMIT}")) == [("ExecutionReport", "a", "0")]
        assert seller.send(f"35=D|11=s|54=2|38=4|{LIMIT}")[-1]["OrdStatus"] == "2"
        (fill,) = buyer.take()
        assert (fill["CumQty"], fill["AvgPx"]) == (4, Decimal("1.25"))
        assert buyer.send(f"35=G|11=b|41=a|54=1|38=8|{LIMIT}")[-1]["LeavesQty"] == 4
        refused = seller.send("35=F|11=t|41=s|54=2|55=ABC|60=20250615-15:00:00")
        assert summary(refused) == [("OrderCancelReject", "t", "2")]
        buyer.disconnect()
        fix.advance(5)
        assert summary(buyer.log_on().take())[-1] == ("ExecutionReport", "b", "4")
