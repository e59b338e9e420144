"""What the thread of the samples reads from running state machines, and from the system."""

from collections import Counter

from msgspec import Struct
from sequencer.service._process_figures import memory_limit_bytes
from sequencer.state_machine import Context, Kernel, StateMachine, handles, message, on_timer, validates
from sequencer.state_machine.onlooker import collection_sizes, handler_names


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


def test_the_memory_limit_is_the_lowest_of_the_control_groups_of_either_version(tmp_path):
    limits = {"pod/memory.max": "4096", "pod/app/memory.max": "max", "memory/memory.limit_in_bytes": "8192"}
    for name, text in limits.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert memory_limit_bytes("0::/pod/app\n", tmp_path) == 4096
    assert memory_limit_bytes("3:cpu:/pod\n4:memory:/seen/from/the/host\n", tmp_path) == 8192
    assert memory_limit_bytes("", tmp_path) > 8192
