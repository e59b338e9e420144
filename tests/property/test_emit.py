"""In a strict epoch, `ctx.emit` takes exactly the messages that their own class decodes, also if that class is flat.

Input: generated classes, with values that fit their fields and values that do not. The oracle is msgspec's decoder.
"""

from enum import Enum, Flag, IntEnum
from typing import Annotated, Literal

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from sequencer.state_machine import PoisonError, StateMachine, handles, message
from sequencer.state_machine._flat import flat_fields
from sequencer.testing import MemoryLog

Side, Word, Bits = IntEnum("Side", {"BUY": 1, "SELL": 300}), Enum("Word", {"A": "a"}), Flag("Bits", "X Y")
NUMBERS, TEXTS = st.integers(-(2**63), 2**64 - 1), st.text(max_size=40) | st.just("é" * 200)
FLAT = {
    int: NUMBERS,
    float: st.floats(),
    str: TEXTS,
    bytes: st.binary(max_size=4) | st.just(bytes(300)),
    bool: st.booleans(),
    Side: st.sampled_from(Side),
    Word: st.just(Word.A),
    Bits: st.sampled_from([Bits.X, Bits.X | Bits.Y]),
    Literal["a", 1]: st.sampled_from(["a", 1]),
    int | str | None: NUMBERS | TEXTS | st.none(),
    Annotated[int, msgspec.Meta(description="no constraint")]: NUMBERS,
}
TYPES = FLAT | {
    Annotated[int, msgspec.Meta(ge=0)]: NUMBERS,
    Annotated[str, msgspec.Meta(max_length=3)] | None: TEXTS,
    list[int]: st.lists(NUMBERS | TEXTS, max_size=2),
}
RAW = st.sampled_from([b"\xa1\xff", b"\x01\x01", b"\xc1", b"\xa5a", b"\xcd\x00\x01", b"\xd4\x01\x01"])
ANY = st.one_of(*TYPES.values(), st.integers(-2, 3), RAW.map(msgspec.Raw))


def refuse(_):
    raise ValueError("never valid")


@st.composite
def messages(draw):
    kinds = draw(st.lists(st.sampled_from(list(draw(st.sampled_from([FLAT, FLAT, TYPES])))), max_size=4))
    kinds += [int] * draw(st.sampled_from([0, 0, 0, 14]))
    options = {
        "array_like": draw(st.booleans()),
        "tag": draw(st.sampled_from([None, "tag", 7])),
        "rename": draw(st.sampled_from([None, "upper"])),
        "omit_defaults": draw(st.booleans()),
    }
    struct = msgspec.defstruct(
        "Out", [(f"f{at}", one, 0) for at, one in enumerate(kinds)], frozen=True, **options
    )
    values = [draw(TYPES[one]) for one in kinds]
    if values and draw(st.booleans()):
        values[draw(st.integers(0, min(3, len(values) - 1)))] = draw(ANY)
    return message(schema=2)(struct)(*values)


@message(schema=1)
class Go(msgspec.Struct, frozen=True):
    pass


def is_emitted(output):
    class Sender(StateMachine):
        @handles(Go)
        def go(self, _, ctx):
            ctx.emit(output)

    log = MemoryLog()
    log.start(Sender)
    try:
        log.publish(Go())
    except PoisonError:
        return False
    return True


@given(messages())
def test_emit_agrees_with_the_decoder(output):
    try:
        msgspec.msgpack.decode(msgspec.msgpack.encode(output), type=type(output))
    except (msgspec.MsgspecError, UnicodeDecodeError):
        assert not is_emitted(output)
    else:
        assert is_emitted(output)


@pytest.mark.parametrize("kind", FLAT, ids=str)
def test_a_class_is_flat_unless_it_checks_its_values_itself(kind):
    assert flat_fields(msgspec.defstruct("Out", [("value", kind)]))
    assert not flat_fields(msgspec.defstruct("Out", [("value", kind)], namespace={"__post_init__": refuse}))
