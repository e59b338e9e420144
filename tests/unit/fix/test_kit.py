"""The test kit for mappings: what it returns, and each fault of a mapping that it must report.

Input: a small service, and variants of its mapping. Gateway, session logic and codec are real.
"""

import asyncio
import itertools
import logging
import os
import random
import re
import socket
import time
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path

import msgspec
import pytest
from sequencer.errors import ConfigError
from sequencer.fix import (
    CounterpartyConfig,
    FixConfig,
    FixGateway,
    FixMessage,
    Mapping,
    Refuse,
    Schedule,
    receives,
    sends,
)
from sequencer.fix.testing import MappingError, MemoryFix
from sequencer.gateway.testing import MemoryGateways
from sequencer.state_machine import Context, MisuseError, PoisonError, StateMachine, handles, message
from sequencer.testing import START_NS, MemoryLog
from support.expected import expect, expect_error
from support.fix.wire import Peer

DICTIONARY = Path(__file__).parents[2] / "data/fix/orders.xml"
ORDER = "35=D|11=a|54=1|44=1.50"
SEEN = []


@message(schema=3801)
class Place(msgspec.Struct, frozen=True):
    account: str
    client_id: str
    cents: int


@message(schema=3802)
class CancelAll(msgspec.Struct, frozen=True):
    account: str


@message(schema=3803)
class Report(msgspec.Struct, frozen=True):
    account: str
    client_id: str
    status: str


class Book(StateMachine):
    open: list[Place]

    def __init__(self) -> None:
        self.open = []

    @handles(Place)
    def place(self, order: Place, ctx: Context) -> None:
        assert order.client_id != "poison"
        self.open.append(order)
        ctx.emit(Report(order.account, order.client_id, "0"))

    @handles(CancelAll)
    def cancel_all(self, cancel: CancelAll, ctx: Context) -> None:
        for order in self.open:
            ctx.emit(Report(cancel.account, order.client_id, "4"))
        self.open = []


class Orders(Mapping):
    commands = (Place, CancelAll)

    @receives("NewOrderSingle")
    def order(self, message, counterparty):
        if message["Side"] != "1":
            raise Refuse("Only buy.", field="Side")
        return Place(counterparty.account, message["ClOrdID"], int(message["Price"] * 100))

    @sends(Report, to="account")
    def report(self, report, counterparty):
        return reported(report.client_id, report.status)

    def on_disconnect(self, counterparty):
        return CancelAll(counterparty.account)


def reported(client_id="a", status="0", **more):
    return FixMessage("ExecutionReport", ClOrdID=client_id, OrdStatus=status, **more)


def gateway(**methods):
    return type(
        "Gateway",
        (FixGateway,),
        {"mappings": (type("Changed", (Orders,), {"__module__": __name__, **methods}),)},
    )


def config(**terms):
    parties = {
        name: CounterpartyConfig(comp_id=name.upper(), dictionary=str(DICTIONARY), account="7", **terms)
        for name in ("acme", "copy")
    }
    return FixConfig(port=0, comp_id="DESK", counterparties=parties)


def book():
    log = MemoryLog()
    log.start(Book)
    return log


def kit(terms=None, **methods):
    return MemoryFix(book(), gateway(**methods), config(**terms or {}))


@pytest.mark.parametrize("version", ["FIX.4.2", "FIX.4.4", "FIXT.1.1"])
@pytest.mark.parametrize(
    "order",
    [
        ORDER,
        "MsgType=NewOrderSingle| ClOrdID=a|Side=1|\n  Price=1.50|",
        "8=FIX.4.4\x019=1\x0135=D\x0134=77\x0149=X\x0156=Y\x0152=20200101-00:00:00\x0111=a\x0154=1\x0144=1.5\x0110=000\x01",
        FixMessage("D", ClOrdID="a", Side="1", Price=Decimal("1.5")),
    ],
)
def test_an_order_becomes_a_command_and_a_report_without_any_socket(version, order, monkeypatch):
    monkeypatch.delattr(socket, "socket")
    with kit({"version": version}) as fix:
        acme, copy = fix.log_on("acme"), fix.log_on("copy")
        assert acme.send(order) == copy.take() == [reported()]
        assert (fix.commands, acme.take()) == ([Place("7", "a", 150)], [])


def test_each_counterparty_has_its_version_of_the_mapping_and_may_be_found_by_name():
    class Second(Orders):
        version = 2

        @sends(Report, to="client_id", by="name")
        def report(self, report, counterparty):
            logging.getLogger(__name__).warning("Logging is no fault.")
            return [reported(report.client_id, Text=text) for text in "xy"]

    both, terms = type("Both", (FixGateway,), {"mappings": (Orders, Second)}), config()
    terms.counterparties["acme"] = msgspec.structs.replace(terms.counterparties["acme"], mapping=1)
    with MemoryFix(book(), both, terms) as fix:
        acme, copy = fix.log_on("acme"), fix.log_on("copy")
        assert (acme.send(ORDER), copy.take()) == ([reported()], [])
        assert copy.send("35=D|11=copy|54=1|44=1") == [reported("copy", Text=text) for text in "xy"]


def test_it_works_inside_a_running_event_loop():
    async def test():
        with kit() as fix:
            assert fix.log_on("acme").send(ORDER) == [reported()]
        await asyncio.sleep(0)

    asyncio.run(test())


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        pytest.param("35=D|11=a|54=2", "BusinessMessageReject", id="by the mapping"),
        pytest.param("35=D|11=a|54=1", "BusinessMessageReject", id="missing field"),
        pytest.param("35=F|41=a", "BusinessMessageReject", id="unknown message"),
        pytest.param("35=D|11=a|54=9", "Reject", id="wrong value"),
        pytest.param("35=D|11=a|54=1|9999=x", "Reject", id="unknown tag"),
    ],
)
def test_refusals_are_returned(text, kind):
    with kit() as fix:
        (reject,) = fix.log_on("acme").send(text)
        assert (reject.type, fix.commands) == (kind, [])
        expect(reject["Text"], numbers=True)


@pytest.mark.parametrize("leave", ["disconnect", "log_out"])
def test_the_grace_period_passes_in_log_time_and_missed_reports_are_resent(leave):
    with kit({"cancel_on_disconnect_s": 5}) as fix:
        acme = fix.log_on("acme")
        for number in range(40):
            acme.send(f"35=D|11={number}|54=1|44=1")
        getattr(acme, leave)()
        fix.advance(4.99)
        acme.log_on().disconnect()
        fix.advance(4.99)
        assert len(fix.commands) == 40
        fix.advance(3600)
        assert fix.commands[40:] == [CancelAll("7")]
        (cancel,) = (one for one in fix.log.frames if one.message == CancelAll("7"))
        assert cancel.time_ns == START_NS + 9_990_000_000
        assert acme.log_on().take() == [reported(str(number), "4", PossDupFlag=True) for number in range(40)]
        assert acme.send(ORDER) == [reported()]


def test_two_grace_periods_that_end_close_together():
    with kit({"cancel_on_disconnect_s": 5}) as fix:
        for name in ("acme", "copy"):
            fix.log_on(name).disconnect()
            fix.advance(0.01)
        fix.advance(4.99)
        assert len(fix.commands) == 2


def test_a_schedule_follows_the_time_of_the_log():
    with kit({"schedule": Schedule("16:00", "17:00")}) as fix:
        assert fix.now == datetime(2025, 6, 15, 15, 6, 40, tzinfo=UTC)
        with expect_error(ConfigError, numbers=True):
            fix.log_on("acme")
        fix.advance(3600)
        acme = fix.log_on("acme")
        acme.send(ORDER)
        fix.advance(24 * 3600)
        assert [one.type for one in acme.take()] == ["Logout"]
        with expect_error(MisuseError):
            acme.send(ORDER)
        assert acme.log_on().send(ORDER) == [reported()]


def test_a_file_needs_none_of_its_secrets(tmp_path):
    (tmp_path / "own.xml").write_bytes(DICTIONARY.read_bytes())
    (tmp_path / "fix.toml").write_text(
        'port = 1\ncomp_id = "D"\ntls = { certificate = "none", key = "none", client_ca = "none" }\n'
        '[counterparties.acme]\ncomp_id = "A"\ndictionary = "own.xml"\npassword_file = "none"\nusername = "u"\n'
        'allow = ["10.0.0.0/8"]\ncertificate_name = "a"\n'
    )
    with MemoryFix(book(), gateway(), tmp_path / "fix.toml") as fix:
        assert fix.log_on("acme").send(ORDER) == [reported()]


def stores(self, report, counterparty):
    self.last = report


def stores_in_global(self, report, counterparty):
    SEEN.append(report)


def stores_in_options(self, report, counterparty):
    counterparty.options["last"] = report.client_id


def counts(self, report, counterparty, numbers=itertools.count()):  # noqa: B008  # the fault
    return reported(Priority=next(numbers))


def hides_the_clock(self, report, counterparty):
    try:
        time.time()
    except Exception:  # noqa: BLE001
        return


def refuses(reason):
    def order(*_):
        raise Refuse("No.", reason=reason)

    return order


@pytest.mark.parametrize(
    "methods",
    [
        pytest.param({"report": lambda *_: FixMessage("8", ClOrdID="a")}, id="missing field"),
        pytest.param({"report": lambda *_: reported("")}, id="empty field"),
        pytest.param({"report": lambda *_: reported(status="Z")}, id="wrong value"),
        pytest.param({"report": lambda *_: [reported(), reported(Side="1")]}, id="foreign field"),
        pytest.param({"report": lambda *_: reported(Price=1.5)}, id="float"),
        pytest.param({"report": lambda *_: reported(Prize=1)}, id="unknown field"),
        pytest.param({"report": lambda *_: FixMessage("Logout")}, id="session message"),
        pytest.param({"report": lambda *_: {"ClOrdID": "a"}}, id="dict"),
        pytest.param({"order": lambda *_: reported(status="Z")}, id="wrong answer"),
        pytest.param({"order": lambda *_: Report("7", "a", "0")}, id="no command"),
        pytest.param({"order": lambda *_: Place("7", "a", Decimal("1.5"))}, id="wrong type in a command"),
        pytest.param({"order": lambda *_: Place("7", "a", 1 << 70)}, id="huge number in a command"),
        pytest.param({"order": lambda _, message, __: message["Prize"]}, id="reads an unknown field"),
        pytest.param({"report": stores}, id="attribute"),
        pytest.param({"report": stores_in_global}, id="global"),
        pytest.param({"report": stores_in_options}, id="options"),
        pytest.param(
            {"ids": itertools.count(), "report": lambda self, *_: next(self.ids) and None}, id="iterator"
        ),
        pytest.param({"report": counts}, id="counter"),
        pytest.param({"report": hides_the_clock}, id="time"),
        pytest.param({"report": lambda *_: reported(TransactTime=datetime.now(UTC))}, id="datetime"),
        pytest.param({"report": lambda *_: reported(TradeDate=date.today())}, id="date"),  # noqa: DTZ011
        pytest.param({"order": lambda *_: random.random() and None}, id="random"),  # noqa: S311
        pytest.param({"order": lambda *_: os.environ.get("DESK")}, id="environment"),
        pytest.param({"order": lambda *_: DICTIONARY.read_bytes() and None}, id="file"),
    ],
)
def test_a_fault_of_the_mapping_is_reported_with_its_place(methods):
    with kit(**methods) as fix, pytest.raises(MappingError) as found:
        fix.log_on("acme").send(ORDER)
    said = str(found.value)
    assert __file__ in said
    # The numbers of FIX tags count, but not those of the lines in this file.
    expect(re.sub(rf"({re.escape(__file__)}\D+)\d+", r"\1#", said), numbers=True)


def test_a_reason_that_the_dictionary_lacks():
    with kit(order=refuses(99)) as fix, expect_error(MappingError) as raised:
        fix.log_on("acme").send(ORDER)
    assert "380=99" in str(raised.value)


@pytest.mark.parametrize("method", ["order", "report", "on_disconnect"])
def test_an_exception_is_raised_with_its_traceback(method):
    def divides(*_):
        return 1 // 0

    def trade(fix):
        acme = fix.log_on("acme")
        acme.send(ORDER)
        acme.disconnect()

    with (
        kit({"cancel_on_disconnect_s": 0}, **{method: divides}) as fix,
        pytest.raises(ZeroDivisionError) as found,
    ):
        trade(fix)
    assert found.traceback[-1].name == "divides"


def test_a_failure_of_the_service_is_raised():
    with pytest.raises(PoisonError), kit() as fix:
        fix.log_on("acme").send("35=D|11=poison|54=1|44=1")


def test_a_grace_period_needs_a_command():
    with kit({"cancel_on_disconnect_s": 1}, on_disconnect=lambda *_: None) as fix:
        fix.log_on("acme").disconnect()
        with expect_error(MappingError):
            fix.advance(1)


def test_a_report_for_an_absent_counterparty_is_checked_at_the_end():
    with expect_error(MappingError), kit() as fix:
        fix.log.publish(Report("7", "a", "Z"))


def test_a_misspelt_message_is_reported_at_the_start():
    with (
        expect_error(MappingError),
        kit(other=receives("NewOrder")(lambda *_: None)),
    ):
        pass


def test_wrong_use_is_explained():
    with expect_error(MisuseError):
        MemoryFix(book(), Orders, config())
    with expect_error(MisuseError):
        kit().log_on("acme")
    with kit() as fix:
        with expect_error(ConfigError):
            fix.log_on("ACME")
        for wrong in ("11=a", "35=D|Id=a", FixMessage("X")):
            with expect_error(MisuseError):
                fix.log_on("acme").send(wrong)


def test_a_session_continues_through_the_events_of_memory_gateways():
    async def test():
        made, number = gateway(), 1
        async with MemoryGateways(book(), lambda: made(config())) as gateways:

            def trade(client_id):
                with Peer(gateways.port(), "ACME", next_out=number) as peer:
                    logon = peer.log_on()
                    peer.send(f"35=D|11={client_id}|54=1|44=1")
                    report = peer.receive()
                    return logon.number, report.number, report[11]

            assert await asyncio.to_thread(trade, "a") == (1, 2, "a")
            gateways.hand_over()
            number = 3
            # The report has no proof, so the next gateway leaves a gap.
            assert await asyncio.to_thread(trade, "b") == (4, 5, "b")
            await gateways.crash()
            number = 5
            assert await asyncio.to_thread(trade, "c") == (7, 8, "c")

    asyncio.run(test())


def test_a_mapping_adds_decimals_exactly():
    @receives("NewOrderSingle")
    def order(_self, message, counterparty):
        return Place(counterparty.account, str(message["Price"] + 10**30), 1)

    with kit(order=order) as fix:
        fix.log_on("acme").send(ORDER)
        assert fix.commands[0].client_id == f"{10**30 + 1}.50"
