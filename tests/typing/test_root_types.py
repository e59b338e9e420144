"""Type checkers see the names that `sequencer` loads on use. An unused `type: ignore` is an error."""

from typing import assert_type

import msgspec
import pytest
import sequencer
from sequencer import Client, Context, MemoryLog, StateMachine, client, handles, message, testing


@message(schema=1)
class Add(msgspec.Struct, frozen=True):
    amount: int


class Counter(StateMachine):
    total: int = 0

    @handles(Add)
    def add(self, add: Add, ctx: Context) -> None:
        assert_type(ctx.time_ns, int)
        self.total += add.amount


def test_the_names_have_the_types_of_their_subpackages() -> None:
    assert_type(MemoryLog(), testing.MemoryLog)
    same: type[client.Client] = Client
    assert same is client.Client


def test_an_unknown_name_is_an_error() -> None:
    with pytest.raises(AttributeError):
        _ = sequencer.StateMachines  # type: ignore[attr-defined]
