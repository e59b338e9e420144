"""What keeps the snapshot and the restore of a large state cheap changes no result.

Checked: pieces equal the bytes of `msgspec`; the native type check finds each shared object, although it skips those
with one reference; a snapshot holds its bytes once; and a restore runs no collection.
"""

import gc
import tracemalloc
from collections import deque
from typing import NamedTuple

import msgspec
import pytest
from sequencer.state_machine import Kernel, MisuseError, StateMachine
from sequencer.state_machine._codec._pieces import Array, Pieces, joined, map_of, pieces_of


@pytest.mark.parametrize("size", [0, 15, 16, 255, 256, 65_535, 65_536])
def test_pieces_are_the_bytes_of_msgspec(size):
    encode, data = msgspec.msgpack.encode, bytes(size)
    value = Array([Pieces([data[:3], memoryview(data)[3:]]), Array(range(size)), {"a": 1}])
    assert b"".join(pieces_of(value)) == encode([data, list(range(size)), {"a": 1}])
    entries = {str(number): number for number in range(size)}
    assert joined(map_of({name: encode(one) for name, one in entries.items()})) == encode(entries)


class Order(msgspec.Struct):
    lots: list[int]


class Sealed(msgspec.Struct, frozen=True):
    order: Order


class Pair(NamedTuple):
    left: list[int]


class Link(msgspec.Struct):
    next: "Link | None"
    lots: list[int]


def kernel_with(annotation, **values):
    holder = type("Holder", (StateMachine,), {"__annotations__": dict.fromkeys(values, annotation)})
    kernel = Kernel([holder], service=1, version=1)
    vars(kernel.machine(holder)).update(values)
    return kernel


@pytest.mark.parametrize(
    ("annotation", "make"),
    [
        (list[int], lambda: [1]),
        (bytearray, lambda: bytearray(1)),
        (Order, lambda: Order([1])),
        (tuple[list[int], ...], lambda: ([1],)),
        (tuple[int, tuple[set[int]]], lambda: (1, ({1},))),
        (Sealed, lambda: Sealed(Order([1]))),
        (Pair, lambda: Pair([1])),
        (Order | None, lambda: Order([1])),
        (Link, lambda: Link(Link(None, [1]), [2])),
    ],
)
@pytest.mark.parametrize("container", [list, deque])
def test_a_mutable_object_is_found_twice_also_below_a_shared_immutable_one(annotation, make, container):
    declared = container[annotation]
    assert kernel_with(declared, one=container([make(), make()]), other=container([make()])).snapshot()
    with pytest.raises(MisuseError, match=r"Holder\.one.*Holder\.one"):
        kernel_with(declared, one=container([make()] * 2)).snapshot()
    one = container([make()])
    with pytest.raises(MisuseError, match=r"Holder\.other.*Holder\.one"):
        kernel_with(declared, one=one, other=container(one)).snapshot()


def test_a_snapshot_needs_the_memory_of_its_bytes_once():
    kernel = kernel_with(dict[int, Order], orders={key: Order([key] * 20) for key in range(50_000)})
    tracemalloc.start()
    try:
        pieces = list(kernel._snapshot_pieces())
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    # The encoder's buffer grows by half.
    assert peak < 1.6 * sum(map(len, pieces))


@pytest.mark.parametrize("way", ["restore", "switch"])
def test_a_restore_runs_no_collection_and_leaves_none_due(way):
    kernel = kernel_with(dict[int, Order], orders={key: Order([key]) for key in range(100_000)})
    snapshot, classes, scanned = kernel.snapshot(), [type(kernel.machines[0])], []
    export = kernel.export(2)

    def note(phase, facts):
        if phase == "start" and facts["generation"] < 2:
            scanned.append(sum(len(gc.get_objects(one)) for one in range(facts["generation"] + 1)))

    gc.collect()
    gc.callbacks.append(note)
    try:
        if way == "restore":
            restored = Kernel.restore(snapshot, classes, service=1, version=1)
        else:
            restored = Kernel.continue_from(export, classes, epoch=2, service=1, version=2).kernel
        gc.collect(1)
    finally:
        gc.callbacks.remove(note)
    assert sum(scanned) < 20_000
    assert gc.isenabled() and restored.machines[0].orders == kernel.machines[0].orders
    assert way == "switch" or restored.snapshot() == snapshot
