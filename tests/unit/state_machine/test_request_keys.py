"""Unions of messages and `ExpiringMap` as state: snapshots, digests and conversions."""

import dataclasses
from collections import defaultdict, deque
from decimal import Decimal
from uuid import UUID

import msgspec
import pytest
from sequencer.state_machine import (
    Context,
    ExpiringMap,
    HandoverError,
    Kernel,
    MisuseError,
    StateMachine,
    handles,
    message,
    migrates,
    on_timer,
)
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine.exports import compare_way_back, read_export, short_hash
from sequencer.testing import MemoryLog
from support.expected import expect, expect_error
from support.machines.request_keys import MINUTE, SOMEDAY, Done, Priced, Refused, Request


@dataclasses.dataclass
class Order:
    outcome: Done | Refused | None
    tags: set[str]
    earlier: "list[Order]"


def machine(annotation, value, **members):
    """Return a state machine with the single attribute `x`."""

    def init(self):
        self.x = value() if callable(value) else value

    return type("Books", (StateMachine,), {"__annotations__": {"x": annotation}, "__init__": init, **members})


def kernel_with(cls, value):
    kernel = Kernel([cls], service=1, version=1)
    kernel.machines[0].x = value
    return kernel


def digested(kernel):
    return b"".join(StateCodec(type(kernel.machines[0])).encode(kernel.machines[0]))


def convert(annotation, value, new):
    export = kernel_with(machine(annotation, None), value).export(2)
    kernel, _, lost = Kernel.continue_from(export, [new], epoch=2, service=1, version=2)
    return kernel.machines[0].x, lost


BOTH = {"a": Done("a"), "b": Refused("b"), "c": Done("c")}
STATES = [
    (dict[str, Done | Refused], BOTH),
    (dict[str, Done | Refused], {}),
    (dict[str, Done | Refused] | None, None),
    (dict[str, Done | Refused] | None, {}),
    (Done | Refused, Refused("a")),
    (Done | Refused | None, None),
    (list[Done | Priced | int | None], [Priced(Decimal("1.10"), (2**70,)), None, 7, Done("a")]),
    (tuple[Done | Refused, ...], ()),
    (tuple[int, Done | Refused], (1, Refused("a"))),
    (set[Done | Refused], {Done("a"), Refused("a"), Refused("b")}),
    (deque[Done | Refused], deque()),
    (deque[Done | Refused], deque([Refused("a")], maxlen=3)),
    (defaultdict[str, list[Done | Refused]], defaultdict(list, a=[Done("a"), Refused("a")], b=[])),
    (list[Order], [Order(None, {"x", "y"}, [Order(Refused("a"), set(), [])])]),
    (ExpiringMap[str, Done | Refused], ExpiringMap.of(BOTH, until=SOMEDAY)),
    (ExpiringMap[str, Done | Refused], ExpiringMap()),
    (
        ExpiringMap[tuple[bytes, UUID], Priced],
        ExpiringMap.of({(b"a", UUID(int=1)): Priced(Decimal(1))}, until=SOMEDAY),
    ),
    (dict[int, ExpiringMap[str, float]], {1: ExpiringMap.of({"a": 1, "b": 0.5}, until=SOMEDAY)}),
]


@pytest.mark.parametrize(("annotation", "value"), STATES)
def test_a_state_comes_back_from_a_snapshot_and_from_an_export(annotation, value):
    cls = machine(annotation, None)
    kernel = kernel_with(cls, value)
    restored = Kernel.restore(kernel.snapshot(), [cls], service=1, version=1)
    assert digested(restored) == digested(kernel)
    assert b"cannot be kept" not in digested(kernel)
    for found in (restored.machines[0].x, convert(annotation, value, machine(annotation, None))[0]):
        assert (type(found), found) == (type(value), value)
        assert "set" in str(annotation) or "Order" in str(annotation) or repr(found) == repr(value)


@pytest.mark.parametrize("wrap", [dict, lambda entries: ExpiringMap.of(entries, until=SOMEDAY)])
def test_digests_and_canaries_distinguish_members_with_equal_fields(wrap):
    cls = machine(type(wrap({}))[str, Done | Refused], None)
    kernels = [kernel_with(cls, wrap({"a": kind("a")})) for kind in (Done, Refused, Done)]
    for digests in (list(map(digested, kernels)), [read_export(it.export(2)).digest for it in kernels]):
        assert digests[0] == digests[2] != digests[1]


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (dict[str, Done | Refused], BOTH, 7227216164212327620),
        (ExpiringMap[str, Done | Refused], ExpiringMap.of(BOTH, until=SOMEDAY), 6509406421895349924),
        (ExpiringMap[str, Done], ExpiringMap.of({"a": Done("a")}, until=SOMEDAY), 13847259176704056719),
    ],
)
def test_the_bytes_behind_a_digest_never_change(annotation, value, expected):
    assert short_hash(digested(kernel_with(machine(annotation, None), value))) == expected


def test_a_later_version_may_rename_members_and_add_members_and_fields():
    @message(schema=902)
    class Declined(msgspec.Struct, frozen=True):
        key: str
        reason: str = "unknown"

    new = machine(dict[str, Priced | Declined | Done], dict)
    assert convert(dict[str, Done | Refused], BOTH, new) == (BOTH | {"b": Declined("b")}, [])


def test_a_conversion_names_a_lost_field_of_one_member():
    @message(schema=902)
    class Declined(msgspec.Struct, frozen=True):
        pass

    assert convert(dict[str, Done | Refused], BOTH, machine(dict[str, Done | Declined], dict))[1] == [
        "Books.x.key"
    ]


def test_a_member_can_be_removed_only_while_the_state_has_none():
    new = machine(dict[str, Done | Priced], dict)
    assert convert(dict[str, Done | Refused], {"a": Done("a")}, new) == ({"a": Done("a")}, [])
    with expect_error(HandoverError, numbers=True):
        convert(dict[str, Done | Refused], BOTH, new)
    with expect_error(MisuseError, numbers=True):
        Kernel.restore(
            kernel_with(machine(dict[str, Done | Refused], dict), BOTH).snapshot(),
            [new],
            service=1,
            version=1,
        )


def test_a_dict_of_one_message_needs_a_migration_to_become_a_map_of_a_union():
    class Before:
        x: dict[str, Done]

    @migrates(from_version=1)
    def migrate(self, before: Before):
        self.x = ExpiringMap.of(before.x, until=SOMEDAY)

    old = {"a": Done("a")}
    assert convert(dict[str, Done], {}, machine(dict[str, Done | Refused], dict)) == ({}, [])
    with expect_error(HandoverError):
        convert(dict[str, Done], old, machine(dict[str, Done | Refused], dict))
    with expect_error(HandoverError):
        convert(dict[str, Done], old, machine(ExpiringMap[str, Done], ExpiringMap))
    new = machine(ExpiringMap[str, Done | Refused], ExpiringMap, migrate=migrate)
    assert convert(dict[str, Done], old, new) == (ExpiringMap.of(old, until=SOMEDAY), [])


class Unmarked(msgspec.Struct):
    key: str


def second_version():
    @message(schema=901, version=2)
    class Done2(msgspec.Struct, frozen=True):
        key: str

    return Done2


HOLDERS = pytest.mark.parametrize(
    ("declare", "fill"),
    [
        (lambda cls: cls | None, lambda one: one),
        (lambda cls: dict[str, cls], lambda one: {"a": one}),
        (lambda cls: list[cls | Refused], lambda one: [one]),
        (lambda cls: ExpiringMap[str, cls | Refused], lambda one: ExpiringMap.of({"a": one}, until=SOMEDAY)),
    ],
)


@HOLDERS
def test_changed_code_of_the_same_version_does_not_load_a_message_as_another_version(declare, fill):
    snapshot = kernel_with(machine(declare(Done), None), fill(Done("a"))).snapshot()
    same = Kernel.restore(snapshot, [machine(declare(Done), None)], service=1, version=1)
    assert same.snapshot() == snapshot
    with expect_error(MisuseError, numbers=True):
        Kernel.restore(snapshot, [machine(declare(second_version()), None)], service=1, version=1)


def test_a_snapshot_without_the_message_is_loaded_by_code_with_another_version_of_it():
    snapshot = kernel_with(machine(dict[str, Done], dict), {}).snapshot()
    kernel = Kernel.restore(snapshot, [machine(dict[str, second_version()], dict)], service=1, version=1)
    assert kernel.machines[0].x == {}


@HOLDERS
def test_a_message_in_the_state_is_not_read_as_another_version(declare, fill):
    with expect_error(HandoverError, numbers=True):
        convert(declare(Done), fill(Done("a")), machine(declare(second_version()), None))


def test_a_migration_must_replace_each_message_that_it_has_read_as_another_version():
    done2 = second_version()

    class Before:
        x: dict[str, list[done2]]

    def changes_another_part(self, before):
        self.x["b"] = []

    def copies(self, before: Before):
        self.x = before.x

    def replaces_one(self, before: Before):
        self.x["a"][0] = done2("aa")

    def replaces_all(self, before):
        self.x = {key: [done2(one.key * 2) for one in found] for key, found in self.x.items()}

    def run(method):
        new = machine(dict[str, list[done2]], dict, migrate=migrates(from_version=1)(method))
        return convert(dict[str, list[Done]], {"a": [Done("a"), Done("b")]}, new)

    for method in (changes_another_part, copies, replaces_one):
        with expect_error(HandoverError, numbers=True):
            run(method)
    assert run(replaces_all) == ({"a": [done2("aa"), done2("bb")]}, [])


def test_a_migration_for_a_lower_version_must_replace_them_too():
    done2 = second_version()

    class Before:
        x: list[Done]

    @migrates(to_version=1)
    def down(self, before: Before):
        before.x.reverse()

    kernel = Kernel([machine(list[done2], list, down=down)], service=1, version=2)
    kernel.machines[0].x = [done2("a")]
    with expect_error(HandoverError, numbers=True):
        kernel.export(1)


def test_a_lower_version_refuses_newer_messages_that_a_method_has_passed_on_without_their_class():
    done2 = second_version()

    class Before:
        x: list[Unmarked]

    def reorders(self, before: Before):
        before.x.reverse()

    def copies(self, before):
        before.x = list(self.x)

    def converts(self, before: Before):
        before.x = [Unmarked(one.key[0]) for one in self.x]

    def run(method):
        kernel = Kernel(
            [machine(list[done2], list, down=migrates(to_version=1)(method))], service=1, version=2
        )
        kernel.machines[0].x = [done2("aa")]
        lower = Kernel.continue_from(
            kernel.export(1), [machine(list[Done], list)], epoch=3, service=1, version=1
        )
        return lower.kernel.machines[0].x

    for method in (reorders, copies):
        with expect_error(HandoverError, numbers=True):
            run(method)
    assert run(converts) == [Done("a")]


def test_a_migration_converts_the_messages_of_a_map_and_a_rehearsal_misses_the_way_back():
    done2 = second_version()

    class Before:
        x: ExpiringMap[str, Done | Refused]

    @migrates(from_version=1)
    def up(self, before: Before):
        self.x = before.x.converted(lambda one: done2(one.key * 2) if isinstance(one, Done) else one)

    @migrates(to_version=1)
    def down(self, before: Before):
        before.x = self.x.converted(lambda one: Done(one.key[0]) if isinstance(one, done2) else one)

    def way_back(**methods):
        new = machine(ExpiringMap[str, done2 | Refused], ExpiringMap, **methods)
        kernel = Kernel.continue_from(export, [new], epoch=2, service=1, version=2).kernel
        doubled = {"a": done2("aa"), "b": Refused("b"), "c": done2("cc")}
        assert kernel.machines[0].x == ExpiringMap.of(doubled, until=SOMEDAY)
        return compare_way_back(read_export(export), read_export(kernel.export(1)))

    old = Before.__annotations__["x"]
    export = kernel_with(machine(old, ExpiringMap), ExpiringMap.of(BOTH, until=SOMEDAY)).export(2)
    assert way_back(up=up, down=down) == ([], [])
    (obstacle,) = way_back(up=up).obstacles
    expect(obstacle, numbers=True)
    assert convert(old, ExpiringMap(), machine(ExpiringMap[str, done2 | Refused], ExpiringMap)) == (
        ExpiringMap(),
        [],
    )


def reminder(payload):
    class Reminder(StateMachine):
        @handles(Request)
        def request(self, request: Request, ctx: Context) -> None:
            ctx.schedule("remind", at=ctx.time + MINUTE, payload=payload(request.key))

        @on_timer("remind")
        def remind(self, done: payload, ctx: Context) -> None:
            ctx.emit(done)

    return Reminder


def test_a_pending_timer_is_not_read_as_another_version_of_its_message():
    log = MemoryLog()
    service = log.start(reminder(Done))
    log.publish(Request("a"))
    with expect_error(HandoverError, numbers=True):
        log.upgrade(service, reminder(second_version()))

    def restart():
        return Kernel.restore(service.snapshot(), [reminder(second_version())], service=service.id, version=1)

    with expect_error(MisuseError, numbers=True):
        restart()
    log.advance(MINUTE)
    assert service.outputs == [Done("a")]
    assert restart().pending_timers() == {}
    assert log.upgrade(service, reminder(second_version())).lost == []


def test_a_union_as_the_payload_of_a_timer_names_the_timer():
    with expect_error(MisuseError):
        MemoryLog().start(reminder(Done | Refused))


@pytest.mark.parametrize(
    "annotation",
    [
        pytest.param(dict[str, Done | Unmarked], id="unmarked member"),
        pytest.param(dict[str, Done | second_version()], id="one schema twice"),
        pytest.param(dict[object, Done | Refused], id="any key"),
        pytest.param(ExpiringMap, id="bare map"),
    ],
)
def test_a_type_that_cannot_be_restored_is_refused_at_the_start(annotation):
    with expect_error(MisuseError, numbers=True):
        Kernel([machine(annotation, None)], service=1, version=1)
