"""A gateway that declares its state needs no `snapshot` and `restore`. Files are real; the log is in memory."""

import asyncio
from collections import defaultdict
from datetime import timedelta
from typing import TYPE_CHECKING

import msgspec
import pytest
from ledger import Booked, Ledger, Refused, Transfer
from sequencer.gateway import Gateway, GatewaySettings, State
from sequencer.gateway._evidence import state_digest
from sequencer.gateway._role import RoleView
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.gateway.testing import MemoryGateways
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.state_machine import ExpiringMap, MisuseError, message
from sequencer.testing import MemoryLog, ReplayMismatchError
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
                await gateways.active.link.publish(Transfer(str(number), "ann", "bob", number % 2))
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
    with pytest.raises(ReplayMismatchError, match=r"state\.count is 9 instead of 8"):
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
    with pytest.raises(MisuseError, match=r"Door\.x.*raise `state_version`"):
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
    with pytest.raises(MisuseError, match=r"Door\.x.*version 1 of schema 77.*raise `state_version`"):
        gateway(State[list[cents]], []).restore(state)


class Unset(Gateway):
    x: State[int]


class Shared(Gateway):
    x: State[list[int]] = []  # noqa: RUF012  # the mistake


@pytest.mark.parametrize(
    ("wrong", "text"),
    [
        (Unset(), "assign its first value"),
        (Shared(), "assign its first value"),
        (gateway(State[object], 1), "contains object"),
        (gateway("State[Decimal]", 1), "define or import the name at run time"),
    ],
)
def test_state_that_cannot_be_saved_is_refused_before_the_log_is_read(wrong, text):
    settings = GatewaySettings(cluster="c", addresses=("127.0.0.1:1",), group="desks", name="east")
    with pytest.raises(MisuseError, match=text):
        GatewaySnapshots(settings, wrong, None)
