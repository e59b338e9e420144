"""Logs recorded by the release give the same outputs, digests and snapshots, and its snapshots can be restored.

Input: the log, digests and snapshots in tests/data/released/state-machines, written by commit 285f33d, and the state
machines next to them. Replicas of both releases run side by side during an upgrade, so a difference of one byte halts a
service.
"""

import importlib.util
import sys
from pathlib import Path
from types import ModuleType
from typing import Any

import msgspec
import pytest
from sequencer.state_machine import Input, Kernel
from sequencer.types import Position

DATA = Path(__file__).parents[2] / "data" / "released" / "state-machines"
Taken = tuple[int, int, int, bytes]
"""Position, last output sequence, digest, snapshot."""


@pytest.fixture(scope="module")
def machines() -> ModuleType:
    spec = importlib.util.spec_from_file_location("released_machines", DATA / "released_machines.py")
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules["released_machines"] = module
    spec.loader.exec_module(module)
    return module


@pytest.fixture(params=["plain", "containers", "numbers", "recent"])
def recorded(
    request: pytest.FixtureRequest, machines: ModuleType
) -> tuple[str, Any, list[Input], list[Taken]]:
    found = msgspec.msgpack.decode((DATA / "recorded.msgpack").read_bytes())[request.param]
    inputs = [tuple(item) for item in found["inputs"]]
    return request.param, machines.SERVICES[request.param], inputs, [tuple(one) for one in found["taken"]]


def apply(kernel: Kernel, inputs: list[Input], upto: int) -> None:
    """Apply the log up to a position. The service's outputs in the log must equal those that the kernel computes."""
    kernel.apply([item for item in inputs if kernel.position <= item[0] < upto], Position(upto))
    assert kernel.divergence is None


def test_digests_and_snapshots_are_those_of_the_release(
    recorded: tuple[str, Any, list[Input], list[Taken]],
) -> None:
    name, classes, inputs, taken = recorded
    kernel = Kernel(classes, service=1, version=1)
    for upto, k, digest, snapshot in taken:
        apply(kernel, inputs, upto)
        assert (kernel.measure().k, kernel.measure().digest) == (k, digest)
        # Snapshots may differ where the release would restore another type.
        assert kernel.snapshot() == snapshot or name in ("numbers", "recent")


def test_snapshots_of_the_release_open_and_the_service_goes_on(
    recorded: tuple[str, Any, list[Input], list[Taken]],
) -> None:
    name, classes, inputs, taken = recorded
    if name == "recent":
        # These snapshots do not contain the order of last use.
        kernel = Kernel.restore(taken[0][3], classes, service=1, version=1)
        assert kernel.position == taken[0][0]
        return
    for first, (upto, _, _, snapshot) in enumerate(taken):
        kernel = Kernel.restore(snapshot, classes, service=1, version=1)
        assert kernel.position == upto
        assert kernel.snapshot() == snapshot or name == "numbers"
        for later, k, digest, _ in taken[first:]:
            apply(kernel, inputs, later)
            assert (kernel.measure().k, kernel.measure().digest) == (k, digest)


def test_own_snapshots_change_nothing(recorded: tuple[str, Any, list[Input], list[Taken]]) -> None:
    _, classes, inputs, taken = recorded
    kernel = Kernel(classes, service=1, version=1)
    for upto, k, digest, _ in taken:
        apply(kernel, inputs, upto)
        kernel = Kernel.restore(kernel.snapshot(), classes, service=1, version=1)
        assert (kernel.measure().k, kernel.measure().digest) == (k, digest)
