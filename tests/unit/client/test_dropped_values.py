"""No value of a command is dropped: clients and gateways refuse one that no handling service would get.

Real: the node, replicas, client and gateway, on a stepped cluster. Checked: the refusals, and the deposits in the log.
"""

import asyncio
import enum
from decimal import Decimal

import msgspec
import pytest
from msgspec import Struct, defstruct
from sequencer import Request
from sequencer._problems import problem_of
from sequencer.catalogue.contract import lost_fields
from sequencer.catalogue.dropped_values import DroppedValues
from sequencer.catalogue.forms import describe
from sequencer.catalogue.values import Catalogue, Entry, Part, Use
from sequencer.client import Client
from sequencer.errors import FailedError, RejectedError
from sequencer.gateway import Gateway, GatewayHost, GatewaySettings, GatewayState, _host
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.http_gateway.cluster import Cluster
from sequencer.service._declaration import Declaration
from sequencer.state_machine import StateMachine, handles, message, upcast
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, Balance, Till
from support.machines.strict_till import admin_of, wait_for_answers
from support.machines.switching_bank import SwitchingBank
from support.promotions import brief
from support.stepped.loop import SteppedLoop

CLIENTS = {"client_schemas": (401,)}


@message(schema=401)
class Deposit(Struct, frozen=True):
    """Has a field that `Till` lacks."""

    cents: int
    currency: str = "EUR"


class CurrencyTill(StateMachine, name="Till"):
    def __init__(self):
        self.cents = 0

    @handles(Deposit)
    def deposit(self, deposit, ctx):
        self.cents += deposit.cents * (deposit.currency == "EUR")
        ctx.emit(Balance(self.cents))


def later(name, field, version=1):
    """Return `Deposit` as other code has it."""
    struct = defstruct(name, [("cents", int), field], frozen=True, module=__name__)
    struct.__qualname__ = f"later.<locals>.{name}"
    return message(schema=401, version=version)(struct)


Currency = enum.StrEnum("Currency", {"EUR": "EUR", "JPY": "JPY"})
Renamed, Versioned = later("Renamed", ("ccy", str, "EUR")), later("Versioned", ("ccy", str, "EUR"), 2)
InDollars = later("InDollars", ("currency", str, "USD"))


class DepositV1(Struct, frozen=True):
    cents: int
    currency: str = "EUR"


@upcast(Versioned, from_version=1)
def from_v1(old: DepositV1) -> Versioned:
    return Versioned(old.cents, old.currency)


def till_of(kind):
    class Other(StateMachine, name="Till"):
        def __init__(self):
            self.cents = 0

        @handles(kind)
        def deposit(self, deposit, ctx):
            self.cents += deposit.cents * (msgspec.structs.astuple(deposit)[1] == "EUR")
            ctx.emit(Balance(self.cents))

    return Other


def thing(*fields, **options):
    return defstruct("Thing", fields, **options)


CENTS, EUR, CCY = ("cents", int), ("currency", str, "EUR"), ("ccy", str, "EUR")
LINE = thing(CENTS, EUR)


@pytest.mark.parametrize(
    ("sent", "readers", "field"),
    [
        (thing(CENTS, CCY)(1, "JPY"), [LINE], "ccy"),
        (thing(CENTS, CCY)(1), [LINE], None),
        (thing(CENTS, ("ccy", str, "JPY"))(1), [LINE], "ccy"),
        (thing(CENTS, ("ccy", Currency, Currency.JPY))(1), [LINE], "ccy"),
        (thing(CENTS, ("ccy", Currency, Currency.EUR))(1), [LINE], None),
        (thing(CENTS, ("charge", int, 0))(1), [thing(CENTS, ("fee", float, 2.5))], "charge"),
        (thing(CENTS, ("charge", int, 0))(1), [LINE], None),
        (thing(CENTS, ("note", str, ""))(1), [LINE], None),
        (thing(CENTS, ("ccy", str))(1, "EUR"), [LINE], "ccy"),
        (thing(CENTS, CCY, array_like=True)(1, "JPY"), [thing(CENTS, EUR, array_like=True)], "ccy"),
        (thing(CENTS, EUR, array_like=True)(1, "JPY"), [thing(CENTS, array_like=True)], "currency"),
        (thing(CENTS, EUR, omit_defaults=True)(1), [thing(CENTS, ("currency", str, "USD"))], "currency"),
        (thing(CENTS, EUR)(1), [thing(CENTS, ("currency", str, "USD"))], None),
        (thing(CENTS)(2**53 + 1), [thing(("cents", float))], "cents"),
        (thing(CENTS)(2**53), [thing(("cents", float))], None),
        (thing(CENTS, ("fee", Decimal, Decimal(0)))(1, Decimal("0.00")), [thing(CENTS)], None),
        (
            thing(("of", list[LINE]))([LINE(1), LINE(1, "JPY")]),
            [thing(("of", list[thing(CENTS)]))],
            "of[].currency",
        ),
        (thing(("of", LINE), CCY)(LINE(1, "JPY")), [thing(("of", dict))], None),
        (thing(CENTS, EUR, CCY)(1, "JPY", "JPY"), [LINE, thing(CCY)], None),
        (thing(CENTS, EUR, CCY)(1, "JPY", "JPY"), [LINE, thing(CENTS)], "ccy"),
    ],
)
def test_each_value_must_reach_one_of_the_readers(sent, readers, field):
    search = DroppedValues.between(describe(type(sent)), [describe(one) for one in readers])
    assert (search and search.find(msgspec.msgpack.encode(sent))) == field


class Scene:
    def __init__(self, directory):
        self.bank = SwitchingBank(directory)
        self.cluster = self.bank.cluster
        self.loop = SteppedLoop(self.cluster.program())
        self.place = {
            "cluster": self.cluster.connection.cluster,
            "addresses": self.cluster.connection.addresses,
        }
        self.client = Client(**self.place, environment=self.loop.program.environment)

    def run(self, work):
        async def call():
            return await work()

        task = self.loop.create_task(call())
        self.cluster.run_until(task.done)
        return task.result()

    def check_refusal(self, work):
        with pytest.raises(RejectedError) as raised:
            self.run(work)
        problem = problem_of(raised.value)
        assert (raised.value.kind, problem.code) == ("invalid_message", "value_dropped")
        assert problem.facts["field"] == "currency"

    def start(self, machine=Till, version=1):
        self.bank.start_version(machine, version, standby=version > 1, **CLIENTS)
        if version > 1:
            self.bank.switch(version)
        self.cluster.run(3)

    @property
    def currencies(self):
        frames = [one for one in self.bank.log.frames(kind=FrameKind.MESSAGE) if one.schema_id == 401]
        return [msgspec.msgpack.decode(one.payload, type=Deposit).currency for one in frames]


@pytest.fixture
def scene(tmp_path):
    scene = Scene(tmp_path)
    yield scene
    scene.loop.kill()
    scene.bank.kill()


@pytest.mark.parametrize("group", [0, 7])
def test_a_session_refuses_the_value_until_a_service_reads_it(scene, group):
    scene.start()
    session = scene.run(lambda: scene.client.open_session("desk", group=group))
    yen = Deposit(9, "JPY")
    for send in (
        session.publish,
        session.publish_nowait,
        lambda one: session.publish_many([one]),
        lambda one: session.call(SERVICE, one, Balance),
    ):
        scene.check_refusal(lambda send=send: send(yen))
    if not group:
        scene.run(lambda: session.publish(Deposit(1)))
        scene.start(CurrencyTill, 2)
        assert scene.run(lambda: session.call(SERVICE, yen, Balance)) == Balance(1)
    assert scene.currencies == ([] if group else ["EUR", "JPY"])


@pytest.mark.parametrize("tries_early", [False, True])
def test_a_session_that_is_older_than_the_service_checks_its_first_message(scene, tries_early):
    session = scene.run(lambda: scene.client.open_session("desk"))
    for _ in range(2 * tries_early):
        with pytest.raises(RejectedError) as raised:
            scene.run(lambda: session.publish(Deposit(9, "JPY")))
        assert raised.value.kind == "unknown_schema"
    scene.start()
    scene.check_refusal(lambda: session.publish(Deposit(9, "JPY")))


def test_an_idle_session_learns_of_a_removed_field_before_it_sends_even_through_an_outage(scene):
    scene.start(CurrencyTill)
    session = scene.run(lambda: scene.client.open_session("desk", idle_timeout_s=60))
    scene.run(lambda: session.publish(Deposit(9, "JPY")))
    scene.start(Till, 2)
    scene.cluster.run(31)
    scene.cluster.pause_node()
    sending = scene.loop.create_task(session.publish(Deposit(9, "JPY")))
    scene.cluster.run(5)
    scene.cluster.pause_node(is_paused=False)
    scene.check_refusal(lambda: sending)
    assert scene.currencies == ["JPY"]


def test_a_value_stays_refused_until_a_new_epoch_has_declared_its_messages(scene, monkeypatch):
    scene.start()
    session = scene.run(lambda: scene.client.open_session("desk"))
    scene.bank.start_version(Till, 2, standby=True, **CLIENTS)
    with monkeypatch.context() as patch:
        patch.setattr(Declaration, "turn", lambda *_: None)
        scene.bank.switch(2)
        sending = scene.loop.create_task(session.publish(Deposit(9, "JPY")))
        scene.cluster.run(0.3)
    scene.check_refusal(lambda: sending)
    assert scene.currencies == []


LOST = ("future values of Deposit.currency",)


def promote(scene, kind, version, **options):
    scene.bank.start_version(till_of(kind), version, standby=True, **CLIENTS)
    canary = admin_of(scene.bank)[1].canary(version)
    return canary.promote(brief(min_messages=0, readers_know=True), timeout_s=30, **options)


def test_no_consent_renames_a_field_under_a_running_client_but_an_upcaster_does(scene):
    scene.start(CurrencyTill)
    session = scene.run(lambda: scene.client.open_session("desk"))
    scene.run(lambda: session.publish(Deposit(1)))
    with pytest.raises(FailedError) as raised:
        promote(scene, Renamed, 2, accept=LOST)
    assert [one for one in raised.value.unmet if "`Renamed.ccy`" in one]
    scene.run(lambda: session.publish(Deposit(90, "JPY")))
    assert promote(scene, Versioned, 3).lost == ()
    scene.run(lambda: session.publish(Deposit(90, "JPY")))
    assert wait_for_answers(scene.bank, 3) == [1, 1, 1]


def test_no_switch_drops_a_field_under_a_running_client_unless_a_person_accepts_that(scene):
    scene.start()
    promote(scene, Deposit, 2)
    session = scene.run(lambda: scene.client.open_session("desk"))
    scene.run(lambda: session.publish(Deposit(90, "JPY")))
    till = admin_of(scene.bank)[1]
    with pytest.raises(FailedError) as raised:
        till.canary(2).rollback(timeout_s=30)
    assert [one for one in raised.value.unmet if "`Deposit.currency`" in one]
    assert till.status().version == 2
    assert till.canary(2).rollback(accept=LOST, timeout_s=30).lost == LOST


@pytest.mark.parametrize("is_read_by_another", [False, True])
def test_a_field_is_lost_if_a_gateway_sends_it_and_no_service_would_read_it(is_read_by_another):
    def part(kind, name, uses, struct):
        return Part(kind, name, (Entry(401, 1, uses, describe(struct)),))

    def lost(sent, active):
        parts = [part("gateway", "api", Use.EMITS, sent), part("service", "till", Use.HANDLES, active)]
        parts += [part("service", "audit", Use.HANDLES, LINE)] * is_read_by_another
        candidate = part("service", "till", Use.HANDLES, thing(CENTS))
        return [one.field for one in lost_fields(candidate, Catalogue(tuple(parts)))]

    assert lost(LINE, LINE) == ([] if is_read_by_another else ["Thing.currency"])
    assert lost(thing(CENTS), LINE) == lost(LINE, thing(CENTS)) == []
    assert lost(LINE, thing(CENTS, ("currency", str))) == []


def test_a_rollback_waits_for_the_gateway_that_sends_a_newer_field(scene):
    def declare(*fields):
        part = Part("gateway", "api", (Entry(401, 1, Use.EMITS, describe(thing(*fields))),))
        gateway = Cluster(scene.client, part, 5.0)
        scene.run(lambda: gateway.begin({}))
        scene.cluster.run(2)

    scene.start()
    promote(scene, Deposit, 2)
    declare(CENTS, EUR)
    till = admin_of(scene.bank)[1]
    with pytest.raises(FailedError) as raised:
        till.canary(2).rollback(accept=LOST, timeout_s=30)
    assert [one for one in raised.value.unmet if "`Thing.currency`" in one]
    declare(CENTS)
    assert till.canary(2).rollback(accept=LOST, timeout_s=30).version == 1


def test_a_changed_default_is_a_loss_that_names_its_field(scene):
    scene.start(CurrencyTill)
    (lost,) = promote(scene, InDollars, 2, accept=["the former default of InDollars.currency"]).lost
    assert "InDollars.currency" in lost


def test_a_gateway_refuses_the_value_until_a_service_reads_it(scene, monkeypatch):
    monkeypatch.setattr(_host, "now_s", scene.loop.time)

    class Door(Gateway):
        messages = (Balance,)

    async def open_door():
        settings = GatewaySettings(**scene.place, group="doors", name="a")
        snapshots = GatewaySnapshots(settings, door, None, environment=scene.loop.program.environment)
        host = GatewayHost(settings, door, snapshots, scene.client)
        return host, asyncio.create_task(host.run(asyncio.Event()))

    door = Door()
    host, _running = scene.run(open_door)
    scene.cluster.run_until(lambda: host.state is GatewayState.ACTIVE)
    scene.start()
    scene.check_refusal(lambda: host.publish(Deposit(9, "JPY")))
    scene.run(lambda: host.publish(Deposit(1)))
    scene.start(CurrencyTill, 2)
    scene.run(lambda: host.publish(Deposit(9, "JPY")))
    assert scene.currencies == ["EUR", "JPY"]


@message(schema=409)
class Fee(Struct, frozen=True):
    request: Request
    amount: Decimal


@pytest.mark.parametrize("amount", [Decimal(1) / 3, Decimal("NaN")])
def test_a_keyed_call_with_a_decimal_that_no_service_takes_is_not_sent(scene, amount):
    scene.start()
    session = scene.run(lambda: scene.client.open_session("desk"))
    with pytest.raises(RejectedError, match=r"Fee\.amount"):
        scene.run(lambda: session.call("till", Fee(Request("key"), amount), answer=Fee))
