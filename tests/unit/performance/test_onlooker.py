"""What the thread of the samples reads from running state machines, and from the system."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

from msgspec import Struct
from sequencer._system._memory_limit import lowest_limit
from sequencer.performance._stalls import explain_stall
from sequencer.performance._window import Window
from sequencer.performance.samples import Arrival, Look, ReplicaSample, ServiceLook
from sequencer.service._sampler import Sampler
from sequencer.state_machine import (
    Context,
    Kernel,
    StateMachine,
    Table,
    handles,
    message,
    on_timer,
    validates,
)
from sequencer.state_machine.onlooker import collection_sizes, handler_names
from support.machines.tables import books, kernel_with


@message(schema=1)
class Bid(Struct, frozen=True):
    pass


@message(schema=2)
class Cancel(Struct, frozen=True):
    pass


class Book(StateMachine):
    bids: Counter[str]

    def __init__(self) -> None:
        self.bids = Counter("abb")
        self.name = "a text is no collection"

    @validates(Bid)
    def check(self, bid: Bid, ctx: Context) -> None:
        pass

    @handles(Bid)
    def bid(self, bid: Bid, ctx: Context) -> None:
        pass

    @validates(Cancel)
    def may_cancel(self, cancel: Cancel, ctx: Context) -> None:
        pass


class Fees(StateMachine):
    @handles(Bid)
    def charge(self, bid: Bid, ctx: Context) -> None:
        pass

    @on_timer("midnight")
    def bill(self, ctx: Context) -> None:
        pass


def test_a_name_has_each_state_machine_that_gets_the_input():
    names = handler_names(Kernel([Book, Fees], service=1, version=1))
    assert sorted(names.values()) == ["Book.bid + Fees.charge", "Book.may_cancel", "Fees.bill"]


def test_sizes_are_read_without_running_code_of_the_application():
    class Loud(list):
        def __len__(self):
            raise AssertionError

    kernel = Kernel([Book, Fees], service=1, version=1)
    kernel.machine(Fees).due = Loud([1, 2, 3])
    assert collection_sizes(kernel) == {"Book.bids": 2, "Fees.due": 3}


def test_a_slow_query_is_named_by_its_outermost_function_and_its_innermost_line():
    kernel = Kernel([Book], service=1, version=1)
    replica = SimpleNamespace(
        gauged=(kernel, kernel.gauge()),
        is_standby=False,
        history_end=0,
        answering_machines=[Book],
        lag_bytes=0,
        snapshots=SimpleNamespace(copy_share=0.0),
    )
    sampler = Sampler(replica, SimpleNamespace(version=1, replica=1))

    def search():
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(lambda: [sampler.take(), sampler.take()]).result()

    def peek():
        return search()

    def turn():
        return peek()

    turn.__code__ = turn.__code__.replace(co_qualname="Host.turn")
    first, second = turn()
    assert (first.inside, second.inside) == ("", peek.__qualname__)
    assert second.where == f"test_onlooker.py:{search.__code__.co_firstlineno + 2}"
    stall = explain_stall(window_of(second), 1)
    assert (stall.handler, [step.command for step in stall.steps]) == (peek.__qualname__, [""])
    assert "peek`" in stall.why


def test_the_sample_of_a_replica_with_tables_counts_the_rows_of_a_switch():
    kernel = kernel_with(cls := books(Table[int, bytes]), Table((key, bytes(1 << 20)) for key in range(40)))
    replica = SimpleNamespace(
        gauged=(kernel, kernel.gauge()),
        is_standby=False,
        history_end=0,
        answering_machines=[cls],
        snapshots=SimpleNamespace(copy_share=0.0),
    )
    sample = Sampler(replica, SimpleNamespace(version=1, replica=1)).take()
    assert abs(sample.copy_share - (80 << 20) / sample.memory_bytes) < 0.01 < sample.copy_share


def test_a_stall_names_the_one_state_machine_that_runs():
    sample = ReplicaSample(
        version=1, replica=1, run=1, position=0, running="Book.bid + Fees.charge", inside="Fees.charge"
    )
    stall = explain_stall(window_of(sample), 1)
    assert ("`Fees.charge`" in stall.why, "Book.bid" in stall.why) == (True, False)
    assert stall.steps[0].command == "trace"


def window_of(sample):
    arrival = Arrival(at_s=0, time_ns=0, commit=0, sample=sample)
    return Window(
        [Look(at_s=0, node=1, services={1: ServiceLook(name="", epoch=1, arrivals={1: arrival})})], 1
    )


def test_the_memory_limit_is_the_lowest_of_the_control_groups_of_either_version(tmp_path):
    limits = {"pod/memory.max": "4096", "pod/app/memory.max": "max", "memory/memory.limit_in_bytes": "8192"}
    for name, text in limits.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert lowest_limit("0::/pod/app\n", tmp_path) == 4096
    assert lowest_limit("3:cpu:/pod\n4:memory:/seen/from/the/host\n", tmp_path) == 8192
    assert lowest_limit("", tmp_path) > 8192
