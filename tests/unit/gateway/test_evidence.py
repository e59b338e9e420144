"""Evidence of gateways and the versions that the log admits, as plain values."""

import asyncio
import tracemalloc

import msgspec
import pytest
from sequencer.gateway._evidence import (
    Routes,
    route_difference,
    state_difference,
    state_digest,
    state_digests,
)
from sequencer.gateway._versions import CodeFinding, Versions
from support.expected import expect


def digests(value):
    return asyncio.run(state_digests(value if isinstance(value, bytes) else msgspec.msgpack.encode(value)))


@pytest.mark.parametrize("size", [3, 3000])
def test_states_are_equal_in_any_order_and_a_difference_names_its_field(size):
    def state(order, last=0):
        accounts = {(number, "eur"): {"seq": number or last} for number in order}
        return {"view": {"accounts": accounts, "names": [f"n{number}" for number in order]}, "count": size}

    own = digests(state(range(size)))
    assert state_difference(own, digests(state(range(size)[::-1])), 8) == ""
    expect(state_difference(own, digests(state(range(size), last=7)), 8), numbers=True)


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        (
            {
                "a": {(n, "x"): [n, {"k": b"y" * n}] for n in range(150)},
                "b": list(range(70_000)),
                "c": "t" * 5000,
            },
            {
                "state.a": 9192665069234452030,
                "state.b": 15231921536352088769,
                "state.c": 11448344647334380323,
            },
        ),
        ([{"n": n} for n in range(900)], {"state": 12254391145855079419}),
        (b"\x92" + msgspec.msgpack.encode("x" * 5000), {"state": 7945662356298539323}),
        (msgspec.msgpack.encode({"a": 1}) + b"more", {"state": 12656808132415399187}),
        (b"", {"state": 16476032584258269876}),
        (b"\x81\x81\x01\x01" + msgspec.msgpack.encode("x" * 5000), {"state": 14632492057144925868}),
    ],
    ids=range(6),
)
def test_digests_are_those_of_released_gateways(state, expected):
    assert digests(state) == expected


def test_no_step_decodes_a_large_level_at_once():
    state = msgspec.msgpack.encode({"seen": {f"key-{number}": number for number in range(20_000)}})
    tracemalloc.start()
    try:
        state_digest(state)
        assert tracemalloc.get_traced_memory()[1] < len(state) // 2
    finally:
        tracemalloc.stop()


def test_other_encodings_are_compared_as_bytes():
    assert digests(b'{"a": 1}') == digests(b'{"a": 1}') != digests(b'{"a": 2}')


def recorded(routes):
    kept = Routes()
    kept.take(8)
    for route in routes:
        kept.add(*route)
    return kept.take(1 << 20)[1]


@pytest.mark.parametrize(
    ("own", "differs"),
    [
        pytest.param(
            [(16, "bob", 4, "y"), (16, "ann", 1, "x"), (24, "ann", 2, "z")], False, id="other order"
        ),
        pytest.param([(16, "ann", 1, "x"), (16, "bob", 4, "y")], True, id="omitted"),
        pytest.param([(8, "ann", 1, "x")], True, id="added"),
        pytest.param([(16, "ann", 1, "x"), (16, "bob", 4, "y"), (24, "bob", 2, "z")], True, id="recipient"),
        pytest.param([(16, "ann", 1, "x"), (16, "bob", 4, "y"), (24, "ann", 3, "z")], True, id="number"),
        pytest.param(
            [(16, "ann", 1, "x"), (16, "bob", 4, "y"), (24, "ann", 2, object())], True, id="content"
        ),
    ],
)
def test_the_first_difference_of_routes_is_described(own, differs):
    active = recorded([(16, "ann", 1, "x"), (16, "bob", 4, "y"), (24, "ann", 2, "z")])
    found = route_difference(recorded(own), active)
    assert bool(found) == differs
    if differs:
        expect(found, numbers=True)


def test_many_routes_are_cut_between_two_messages():
    def routes(order):
        return recorded(
            (16 + 8 * message, client, message, None) for message in range(50) for client in order
        )

    assert routes(range(100)) == routes(range(100)[::-1])
    assert len(routes(range(100))) == 1000


def test_a_difference_stands_until_another_version_gets_the_role_without_a_comparison():
    versions = Versions()
    versions.on_heartbeat("a")
    for finding in [("b", "a", ""), ("c", "a", "at 8"), ("c", "b", ""), ("d", "unknown", "")]:
        versions.on_finding(CodeFinding(1, *finding))
    versions.on_heartbeat("b")
    assert versions == Versions("b", ["a", "b"], {"c": "at 8"})
    versions.on_heartbeat("c")
    assert versions == Versions("c", ["c"], {})


def test_many_versions_need_bounded_room_and_never_displace_the_holder():
    versions = Versions()
    versions.on_heartbeat("a")
    for number in range(200):
        versions.on_finding(CodeFinding(1, str(number), "a", "at 8" if number % 2 else ""))
    assert "a" in versions.equal and "198" in versions.equal and "199" in versions.differing
    assert len(versions.equal) + len(versions.differing) < 40
