"""An atomic service with tables computes what sorted dicts do, through undone messages, restarts and switches."""

from datetime import timedelta

import msgspec
from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer.state_machine import ExpiringTable, Reject, StateMachine, Table, handles, message
from sequencer.testing import MemoryLog
from support.machines.tables import Refused


class Write(msgspec.Struct, frozen=True):
    kind: str
    name: str
    first: int
    count: int
    size: int


@message(schema=931)
class Batch(msgspec.Struct, frozen=True):
    writes: tuple[Write, ...]
    end: str


def keys_of(write):
    return [(write.name, number) for number in range(write.first, write.first + write.count)]


class Store(StateMachine, atomic=True, on_error="refuse"):
    rows: Table[tuple[str, int], str]
    clone: Table[tuple[str, int], str]
    recent: ExpiringTable[tuple[str, int], int]

    @handles(Batch)
    def write(self, batch: Batch, ctx):
        for write in batch.writes:
            keys = keys_of(write)
            match write.kind:
                case "set":
                    self.rows.update(dict.fromkeys(keys, "x" * write.size))
                case "remove":
                    for key, _ in self.rows.range(keys[0], keys[-1], reverse=write.size % 2 == 1):
                        del self.rows[key]
                case "swap":
                    rows = Table(self.rows.range(prefix=(write.name,)))
                    self.rows = self.clone
                    self.clone = rows
                case "put":
                    for key in keys:
                        self.recent.put(key, write.size, ctx, keep=timedelta(seconds=write.size + 0.5))
        if batch.end:
            raise Reject(Refused("")) if batch.end == "reject" else KeyError()


class Wider(Store, name="Store"):
    rows: Table[tuple[str, int], str | None]
    recent: ExpiringTable[tuple[str, int], int | None]


class Model:
    def __init__(self):
        self.rows, self.clone, self.recent, self.now_s = {}, {}, {}, 0

    def write(self, write):
        keys = keys_of(write)
        match write.kind:
            case "set":
                self.rows |= dict.fromkeys(keys, "x" * write.size)
            case "remove":
                self.rows = {key: row for key, row in self.rows.items() if not keys[0] <= key < keys[-1]}
            case "swap":
                self.rows, self.clone = (
                    self.clone,
                    {key: row for key, row in self.rows.items() if key[0] == write.name},
                )
            case "put":
                self.recent |= dict.fromkeys(keys, (write.size, self.now_s + write.size))


WRITES = st.builds(
    Write,
    st.sampled_from(["set", "set", "remove", "swap", "put"]),
    st.sampled_from(["", "a", "a\0"]),
    st.integers(-60, 60),
    st.integers(1, 90),
    st.sampled_from([0, 1, 200, 301]),
)
BATCHES = st.builds(
    Batch, st.lists(WRITES, max_size=4).map(tuple), st.sampled_from(["", "", "reject", "bug"])
)
EVENTS = st.sampled_from(["snapshot", "restart", "switch", "switch", 1, 200])


@settings(max_examples=60, deadline=None)
@given(st.lists(st.one_of(BATCHES, BATCHES, EVENTS), min_size=5, max_size=25))
def test_tables_behave_as_sorted_dicts(steps):
    log = MemoryLog()
    service, model, is_upgraded = log.start(Store), Model(), False
    for step in steps:
        if isinstance(step, Batch):
            log.publish(step)
            for write in () if step.end else step.writes:
                model.write(write)
        elif isinstance(step, int):
            log.advance(step)
            model.now_s += step
        elif step != "switch":
            getattr(service, step)()
        elif is_upgraded := not is_upgraded:
            service = log.upgrade(service, Wider)
        else:
            log.return_from(service)
        kernel = service._replicas.kernels[0]
        found = kernel.machines[0]
        assert list(found.rows.items()) == sorted(model.rows.items())
        assert list(found.clone.items()) == sorted(model.clone.items())
        live = [(key, size) for key, (size, end_s) in sorted(model.recent.items()) if model.now_s <= end_s]
        assert list(found.recent.items(kernel)) == live
        assert not service.lost
    log.check()
