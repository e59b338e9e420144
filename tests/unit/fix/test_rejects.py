"""An order that its service does not handle gets one reject, and a halted service gets no orders.

Input: orders that a desk cannot read or halts at, beside other services. Gateway, session logic, codec and the engine
that writes the notices are real. `make life-fix` adds takeovers, refusals and resets.
"""

import msgspec
import pytest
from sequencer.fix import CounterpartyConfig, FixConfig
from sequencer.fix._facts import Facts
from sequencer.fix.testing import MemoryFix
from sequencer.state_machine import BadInputPolicy, Context, PoisonError, StateMachine, handles, message
from sequencer.testing import MemoryLog
from support.fix.fussy import DICTIONARY, Desk, Place, Report, SmallPlace, WideGateway, order, place_class

TinyPlace = place_class(10)


@message(schema=3811)
class Checked(msgspec.Struct, frozen=True):
    account: str
    client_id: str


class Watcher(StateMachine):
    @handles(TinyPlace)
    def place(self, order: TinyPlace, ctx: Context) -> None:
        assert order.lots != 7


class Risk(StateMachine):
    @handles(SmallPlace)
    def place(self, order: SmallPlace, ctx: Context) -> None:
        ctx.emit(Checked(order.account, order.client_id))


class Matching(StateMachine):
    @handles(Checked)
    def checked(self, order: Checked, ctx: Context) -> None:
        ctx.emit(Report(order.account, order.client_id))


class TinyDesk(StateMachine):
    @handles(TinyPlace)
    def place(self, order: TinyPlace, ctx: Context) -> None:
        ctx.emit(Report(order.account, order.client_id))


def kit(*machines, version="FIX.4.4"):
    log = MemoryLog()
    for machine in machines:
        log.start(machine, bad_input=BadInputPolicy.SKIP)
    parties = {
        name: CounterpartyConfig(comp_id=name.upper(), dictionary=str(DICTIONARY), version=version)
        for name in ("acme", "other")
    }
    return MemoryFix(log, WideGateway, FixConfig(port=0, comp_id="DESK", counterparties=parties))


def brief(messages):
    return [
        (one.get("ClOrdID") or one["BusinessRejectRefID"], one.get("BusinessRejectReason"))
        for one in messages
    ]


def halt(fix, lots):
    """Halt a service at an order of another client, and return its position."""
    with pytest.raises(PoisonError) as raised:
        fix.log.publish(Place("nobody", "poison", lots))
    fix.advance(1)
    return raised.value.position


@pytest.mark.parametrize("version", ["FIX.4.2", "FIX.4.4", "FIXT.1.1"])
def test_an_order_that_the_service_cannot_read_gets_a_reject_that_names_it(version):
    with kit(Desk, version=version) as fix:
        acme, other = fix.log_on("acme"), fix.log_on("other")
        assert brief(acme.send(order("a"))) == [("a", None)]
        (reject,) = acme.send(f"35=D|50=ann|{order('b', 101).removeprefix('35=D|')}")
        assert reject.type == "BusinessMessageReject"
        assert [
            reject[name] for name in ("RefSeqNum", "RefMsgType", "BusinessRejectRefID", "TargetSubID")
        ] == [3, "D", "b", "ann"]
        assert brief(acme.send(order("c"))) == [("c", None)]
        fix.advance(5)
        assert acme.take() == other.take() == []


@pytest.mark.parametrize("machines", [(Desk, Watcher), (Watcher, Risk, Matching), (Desk, TinyDesk)])
def test_only_the_services_that_answer_an_order_can_have_it_rejected(machines):
    with kit(*machines) as fix:
        acme = fix.log_on("acme")
        assert brief(acme.send(order("runs", 11))) == [("runs", None)]
        assert brief(acme.send(order("fails", 101))) == [("fails", 0)]


def test_the_notice_for_another_client_leaves_no_reject_and_no_trace_in_the_state():
    with kit(Desk) as fix:
        acme = fix.log_on("acme")
        acme.send(order("a"))
        fix.log.publish(Place("acme", "foreign", 101))
        assert acme.take() == []
        state = fix._gateway.snapshot()
        assert msgspec.msgpack.decode(state).keys() == set(Facts.__struct_fields__) - {
            "notices",
            "earlier_skip",
            "graces",
        }


def test_a_halted_service_gets_no_orders_until_it_continues():
    with kit(Desk) as fix:
        acme = fix.log_on("acme")
        position = halt(fix, 0)
        assert (brief(acme.send(order("during"))), fix.commands) == ([("during", 4)], [])
        fix.log.skip(fix.log.service("desk"), position)
        assert brief(acme.send(order("after"))) == [("after", None)]


def test_the_halt_of_a_service_that_has_just_started_is_known_as_soon_as_any_other():
    with kit() as fix:
        acme = fix.log_on("acme")
        fix.advance(0.25)
        fix.log.start(Desk, bad_input=BadInputPolicy.SKIP)
        assert brief(acme.send(order("first"))) == [("first", None)]
        with pytest.raises(PoisonError):
            fix.log.publish(Place("nobody", "poison", 0))
        fix.advance(0.25)
        assert brief(acme.send(order("during"))) == [("during", 4)]


def test_a_halted_service_that_only_watches_keeps_no_order_out():
    with kit(Desk, Watcher) as fix:
        acme = fix.log_on("acme")
        halt(fix, 7)
        assert brief(acme.send(order("during"))) == [("during", None)]
