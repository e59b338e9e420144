"""A gateway that declares its state needs no `snapshot` and `restore`. Files are real; the log is in memory."""

import asyncio
import sys
import types
from collections import defaultdict
from datetime import timedelta
from typing import TYPE_CHECKING

import msgspec
import pytest
from ledger import Booked, Ledger, Refused, Transfer
from sequencer import Request
from sequencer.gateway import Gateway, GatewaySettings, State
from sequencer.gateway._evidence import state_digest
from sequencer.gateway._role import RoleView
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.gateway._typed_state import state_types
from sequencer.gateway.testing import MemoryGateways
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.state_machine import ExpiringMap, MisuseError, message
from sequencer.testing import MemoryLog, ReplayMismatchError
from support.expected import expect_error
from support.machines.chain import Accepted, TooLow

if TYPE_CHECKING:
    from decimal import Decimal


class Desk(Gateway):
    messages = (Booked, Refused)
    count: State[int] = 0
    keys: "State[defaultdict[str, set[str]]]"
    answers: State[ExpiringMap[str, Booked | Refused]]
    fee: "Decimal | None" = None

    def __init__(self, config=None):
        super().__init__(config)
        self.keys = defaultdict(lambda: {"first"})
        self.answers = ExpiringMap()
        self.clients = {object()}

    def on_log_message(self, message):
        self.count += 1
        self.keys[type(message.value).__name__].add(message.value.key)
        self.answers.put(message.value.key, message.value, message, keep=timedelta(days=1))


class OnlyActive(Desk):
    def on_promote(self, role_epoch):
        self.count += 1


def play(kind):
    async def scene():
        log = MemoryLog()
        log.start(Ledger)
        async with MemoryGateways(log, kind) as gateways:
            for number in range(8):
                await gateways.active.link.publish(Transfer(Request(str(number)), "ann", "bob", number % 2))
        return gateways.active

    return asyncio.run(scene())


def test_declared_state_goes_through_a_snapshot_file(tmp_path):
    first, second = play(Desk), Desk()
    settings = GatewaySettings(cluster="c", addresses=("127.0.0.1:1",), group="desks", name="east")

    async def yes(_):
        return True

    async def story(directory):
        await GatewaySnapshots(settings, first, directory).save(4096, RoleView(1))
        snapshots = GatewaySnapshots(settings, second, directory)
        assert snapshots.begin((await snapshots.find(yes, yes))[0], RoleView(1)) == 4096

    with SnapshotDirectory(tmp_path) as directory:
        asyncio.run(story(directory))
    assert (second.count, second.keys, second.answers) == (8, first.keys, first.answers)
    assert second.keys["new"] == {"first"}
    assert second.clients != first.clients


def test_the_test_kit_names_declared_state_that_does_not_follow_the_log():
    with expect_error(ReplayMismatchError, numbers=True):
        play(OnlyActive)


def gateway(annotation, value):
    def init(self):
        self.x = value

    return type("Door", (Gateway,), {"__annotations__": {"x": annotation}, "__init__": init})()


def test_a_canary_sees_which_key_has_which_member_of_a_union():
    kind = State[dict[str, Accepted | TooLow]]
    one, other = (
        {"a": Accepted(1), "b": first(1), "c": second(1)}
        for first, second in [(Accepted, TooLow), (TooLow, Accepted)]
    )
    assert state_digest(gateway(kind, one).snapshot()) != state_digest(gateway(kind, other).snapshot())


def test_annotations_without_the_mark_are_no_state():
    assert gateway(dict[str, int], {"a": 1}).snapshot() is None


@pytest.mark.parametrize("state", [b"own format", b"\x80", gateway(State[str], "text").snapshot()])
def test_a_snapshot_of_other_declarations_is_refused(state):
    with pytest.raises(MisuseError, match=r"Door\.x.*`state_version`"):
        gateway(State[int], 0).restore(state)


def test_a_snapshot_with_another_version_of_a_message_is_refused():
    def paid(version):
        @message(schema=77, version=version)
        class Paid(msgspec.Struct, frozen=True):
            amount: int

        return Paid

    euros, cents = paid(1), paid(2)
    state = gateway(State[list[euros]], [euros(5)]).snapshot()
    same = gateway(State[list[euros]], [])
    same.restore(state)
    assert same.x == [euros(5)]
    with expect_error(MisuseError, numbers=True):
        gateway(State[list[cents]], []).restore(state)


class Seat(msgspec.Struct):
    cents: int = 0


class Chair(msgspec.Struct):
    balance: int = 0


class WiderSeat(Seat):
    fees: int = 0


class Pair(Gateway):
    x: State[int] = 1
    y: State[int] = 2


def by_hand(kind, value):
    class Door(Gateway):
        x = value

        def snapshot(self):
            return msgspec.msgpack.encode(self.x)

        def restore(self, state):
            self.x = msgspec.msgpack.decode(state, type=kind)

    return Door()


def restart(tmp_path, old, new, **settings):
    """Start a gateway from the snapshot of another version."""
    settings = GatewaySettings(
        cluster="c", addresses=("127.0.0.1:1",), group="desks", name="east", **settings
    )

    async def story(directory):
        before = GatewaySnapshots(settings, old, directory)
        before._code = "old"
        await before.save(4096, RoleView(1))
        snapshots = GatewaySnapshots(settings, new, directory)
        start, _ = await snapshots.find(None, None)
        snapshots.begin(start, RoleView(1))
        snapshots.confirm(start)

    with SnapshotDirectory(tmp_path) as directory:
        asyncio.run(story(directory))


@pytest.mark.parametrize(
    ("old", "new", "path"),
    [
        (Pair(), gateway(State[int], 0), "Door.y"),
        (gateway(State[Seat], Seat(5)), gateway(State[Chair], Chair()), "Door.x.cents"),
        (gateway(State[Seat], Seat(2**70)), gateway(State[Seat], Seat()), ""),
        (gateway(State[int], 5), gateway(int, 0), "Door (its whole state)"),
        (by_hand(Seat, Seat(5)), by_hand(Chair, Chair()), "Door.snapshot().cents"),
        (by_hand(Seat, Seat(5)), by_hand(WiderSeat, WiderSeat()), ""),
    ],
)
def test_a_gateway_takes_a_part_of_a_snapshot_only_if_its_version_is_accepted(tmp_path, old, new, path):
    if not path:
        restart(tmp_path, old, new)
        assert new.x.cents == old.x.cents
        return
    with pytest.raises(MisuseError) as raised:
        restart(tmp_path, old, new)
    assert raised.value.problem.facts["path"].endswith(path)
    restart(tmp_path, old, new, accept_code=raised.value.problem.facts["code"])


@pytest.mark.parametrize("unknown", ["Missing", "'Missing'"])
@pytest.mark.parametrize("prefix", ["", "from __future__ import annotations\n"])
def test_annotations_are_found_however_python_keeps_them(monkeypatch, prefix, unknown):
    monkeypatch.setitem(sys.modules, "doors", module := types.ModuleType("doors"))
    source = f"class Door(Gateway):\n    other: {unknown}\n    x: State[list[int]]\n"
    source += f"class Wrong(Gateway):\n    x: State[{unknown}]\n"
    exec(f"{prefix}from sequencer.gateway import Gateway, State\n{source}", vars(module))  # noqa: S102  # as above
    assert state_types(module.Door) == {"x": list[int]}
    with pytest.raises(MisuseError, match=r"Wrong\.x"):
        state_types(module.Wrong)


class Unset(Gateway):
    x: State[int]


class Shared(Gateway):
    x: State[list[int]] = []  # noqa: RUF012  # the mistake


@pytest.mark.parametrize(
    "wrong",
    [
        pytest.param(Unset(), id="unset"),
        pytest.param(Shared(), id="class attribute"),
        pytest.param(gateway(State[object], 1), id="object"),
        pytest.param(gateway("State[Decimal]", 1), id="unknown name"),
    ],
)
def test_state_that_cannot_be_saved_is_refused_before_the_log_is_read(wrong):
    settings = GatewaySettings(cluster="c", addresses=("127.0.0.1:1",), group="desks", name="east")
    with expect_error(MisuseError):
        GatewaySnapshots(settings, wrong, None)
