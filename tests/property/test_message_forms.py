"""Forms of messages against `msgspec` itself.

In: random message classes, random changes of them, and random values. Checked: a class that the rules call compatible
decodes every value, and loses or changes none; a class that is built from a form accepts the same payloads as
the original; a client finds each value that a reader would drop. Each field has an identity, which
follows it through renamings and moves, and which no form contains.
Real: classes, encoder and decoders. The generator here shares no code with the catalogue.
"""

import datetime
import decimal
import enum
import uuid
from collections import Counter
from random import Random
from typing import Annotated, Any, Literal, NamedTuple

import msgspec
import pytest
from sequencer.catalogue.classes import build_class
from sequencer.catalogue.compatibility import differences
from sequencer.catalogue.dropped_values import DroppedValues
from sequencer.catalogue.forms import describe, read_form

Side = enum.Enum("Side", {"BUY": "buy", "SELL": "sell"})
Sides = enum.Enum("Sides", {"BUY": "buy", "SELL": "sell", "SHORT": "short"})
Level = enum.IntEnum("Level", {"LOW": 0, "HIGH": 7})
UTC = datetime.UTC
NAIVE = datetime.datetime.fromisoformat("2030-01-02")


def limited(kind, **limits):
    return Annotated[kind, msgspec.Meta(**limits)]


# Each family lists types that are easily changed into each other, with their values at the edges.
FAMILIES = [
    [
        (int, [-1, 0, 1, 2**63 + 1]),
        (limited(int, ge=0), [0, 2**53 + 1]),
        (limited(int, gt=0, lt=8), [1, 7]),
        (limited(int, ge=1, le=7), [1, 7]),
        (limited(int, multiple_of=7), [0, -7]),
        (float, [-0.5, 0.0, 1e300]),
        (limited(float, gt=0), [0.5]),
        (bool, [True, False]),
        (Level, list(Level)),
        (Literal[0, 1], [0, 1]),
        (decimal.Decimal, [decimal.Decimal("1.50")]),
    ],
    [
        (str, ["", "buy", "x" * 9]),
        (limited(str, max_length=4), ["", "sell"]),
        (limited(str, min_length=4), ["sell", "x" * 9]),
        (limited(str, pattern="^s"), ["s"]),
        (Side, list(Side)),
        (Sides, list(Sides)),
        (Literal["buy"], ["buy"]),
        (bytes, [b"", b"\xff"]),
        (uuid.UUID, [uuid.UUID(int=5)]),
        (Any, [None, 1, "x", [1]]),
    ],
    [
        (datetime.datetime, [NAIVE, datetime.datetime(2030, 1, 2, tzinfo=UTC)]),
        (limited(datetime.datetime, tz=True), [datetime.datetime(2030, 1, 2, tzinfo=UTC)]),
        (limited(datetime.datetime, tz=False), [NAIVE]),
        (datetime.date, [datetime.date(2030, 1, 2)]),
        (datetime.time, [datetime.time(3)]),
        (datetime.timedelta, [datetime.timedelta(seconds=90)]),
    ],
]
FLAGS = ("array_like", "omit_defaults", "forbid_unknown_fields")


class Slot(NamedTuple):
    """A field. `default` is an index into the values of its type."""

    identity: int
    name: str
    shape: tuple
    default: int | None


def slot(random, shape, name=None):
    identity = random.getrandbits(48)
    return Slot(identity, name or f"v{identity}", shape, random.choice([None, 0]))


def scalar(random):
    family = random.randrange(len(FAMILIES))
    return "scalar", family, random.randrange(len(FAMILIES[family]))


def record(random, depth, tags=(None, None, "a", 1)):
    names = random.sample("wxyz", random.randint(0, 3))
    fields = tuple(slot(random, any_shape(random, depth - 1), name) for name in names)
    return "record", fields, frozenset(one for one in FLAGS if random.random() < 0.3), random.choice(tags)


def any_shape(random, depth):
    kind = random.choice(["scalar"] * 4 + ["list", "dict", "optional", "pair", "union", "record", "tagged"])
    if kind == "scalar" or depth <= 0:
        return scalar(random)
    if kind == "tagged":
        return "union", record(random, depth, "a"), record(random, depth, "b")
    if kind == "record":
        return record(random, depth)
    return kind, *(any_shape(random, depth - 1) for _ in range(2 if kind in ("pair", "union") else 1))


def changed(random, shape):
    """Change one place of a shape."""
    kind = shape[0]
    if kind == "record":
        _, fields, flags, tag = shape
        how = random.choice(["fields"] * 14 + ["flag", "tag"])
        if how == "fields":
            fields = changed_fields(random, list(fields))
        elif how == "flag":
            flags ^= {random.choice(FLAGS)}
        else:
            tag = random.choice([None, "a", "c", 1])
        return kind, fields, flags, tag
    if random.random() < 0.25:
        inner = [] if kind == "scalar" else [shape[1]]
        return random.choice([("optional", shape), ("union", shape, scalar(random)), scalar(random), *inner])
    if kind == "scalar":
        return kind, shape[1], random.randrange(len(FAMILIES[shape[1]]))
    return (*shape[:-1], changed(random, shape[-1]))


def changed_fields(random, fields):
    how = random.choice(["inner"] * 6 + ["add", "add", "remove", "default", "order", "rename", "move"])
    if how == "add" or not fields:
        fields.insert(random.choice([0, len(fields)]), slot(random, scalar(random)))
        return tuple(fields)
    one = fields[at := random.randrange(len(fields))]
    nested = [index for index, it in enumerate(fields) if it.shape[0] == "record" and index != at]
    renamed = one._replace(name=f"r{random.getrandbits(48)}", default=random.choice([one.default, 0]))
    if how == "inner":
        fields[at] = one._replace(shape=changed(random, one.shape))
    elif how == "default":
        fields[at] = one._replace(default=random.choice([it for it in (None, 0, -1) if it != one.default]))
    elif how == "order":
        fields.reverse()
    elif how == "remove":
        del fields[at]
    elif how == "move" and nested:
        kind, inner, *rest = fields[nested[0]].shape
        fields[nested[0]] = fields[nested[0]]._replace(shape=(kind, (*inner, renamed), *rest))
        del fields[at]
    else:
        fields[at] = renamed
    return tuple(fields)


def realize(shape):
    """Return the type of a shape, and values that reach each of its alternatives."""
    kind, *parts = shape
    if kind == "scalar":
        return FAMILIES[parts[0]][parts[1]]
    if kind == "record":
        return realize_record(*parts)
    kinds, values = zip(*map(realize, parts), strict=True)
    if kind == "union":
        if "Meta(" in repr(kinds) and any(one[0] != "scalar" for one in parts):
            raise TypeError("`msgspec` 0.22 corrupts its memory with some unions of containers and limits")
        # `msgspec` merges the constraints of two members of one type, instead of accepting the values of both.
        members = [type(one) for one in getattr(msgspec.inspect.type_info(kinds[0] | kinds[1]), "types", ())]
        if any(members.count(one) > 1 and one is not msgspec.inspect.StructType for one in members):
            raise TypeError("two members of one type")
    return {
        "list": lambda: (list[kinds[0]], [[], values[0]]),
        "dict": lambda: (dict[str, kinds[0]], [{"k": one} for one in values[0]]),
        "optional": lambda: (kinds[0] | None, [*values[0], None]),
        "union": lambda: (kinds[0] | kinds[1], [*values[0], *values[1]]),
        "pair": lambda: (tuple[kinds], rows(values)),
    }[kind]()


def realize_record(fields, flags, tag):
    realized = [realize(one.shape) for one in fields]
    specs, defaults = [], {}
    for one, (kind, values) in zip(fields, realized, strict=True):
        if one.default is None:
            specs.append((one.name, kind))
            continue
        default = defaults[one.identity] = values[one.default]
        if isinstance(default, list | dict | msgspec.Struct):
            default = msgspec.field(default_factory=lambda it=default: it)
        specs.append((one.name, kind, default))
    facts = {"names": {one.identity: one.name for one in fields}, "defaults": defaults}
    struct = msgspec.defstruct(
        "Thing", specs, kw_only=True, frozen=True, tag=tag, namespace=facts, **dict.fromkeys(flags, True)
    )
    names = [one.name for one in fields]
    return struct, [
        struct(**dict(zip(names, row, strict=True))) for row in rows([one for _, one in realized])
    ]


def rows(columns):
    return [
        tuple(one[index % len(one)] for one in columns) for index in range(max(map(len, columns), default=1))
    ]


def decodes(struct, payload):
    try:
        msgspec.msgpack.decode(payload, type=struct)
    except msgspec.ValidationError:
        return False
    return True


def by_identity(struct):
    """Return the values of a struct's fields, and of those of the structs that are its fields."""
    found = {identity: getattr(struct, name) for identity, name in struct.names.items()}
    for value in [*found.values()]:
        found |= by_identity(value) if isinstance(value, msgspec.Struct) else {}
    return found


def is_intact(sent, got):
    """Return whether each field of both sides has kept its value and its default, and no other field has got one."""
    if isinstance(sent, msgspec.Struct) and isinstance(got, msgspec.Struct):
        old, new = by_identity(sent), by_identity(got)
        # Forms cannot tell what a function returns.
        plain = {
            key: it for key, it in got.defaults.items() if not isinstance(it, list | dict | msgspec.Struct)
        }
        return (
            all(is_intact(old[key], new[key]) for key in old.keys() & new.keys())
            and all(is_intact(sent.defaults[key], plain[key]) for key in sent.defaults.keys() & plain.keys())
            and all(
                key in got.defaults and new[key] == got.defaults[key] for key in got.names.keys() - old.keys()
            )
        )
    if isinstance(sent, dict) and isinstance(got, dict):
        return sent.keys() == got.keys() and all(is_intact(sent[key], got[key]) for key in sent)
    if isinstance(sent, list | tuple) and isinstance(got, list | tuple):
        return len(sent) == len(got) and all(map(is_intact, sent, got))
    return sent == got or msgspec.msgpack.encode(sent) == msgspec.msgpack.encode(got)


def lacks_value(sent, got):
    """Return whether a field has a value besides its default, and the reader has no field of its identity or name."""
    if isinstance(sent, msgspec.Struct) and isinstance(got, msgspec.Struct):
        return any(
            lacks_value(getattr(sent, name), getattr(got, name))
            if got.names.get(key) == name
            else name not in got.names.values() and getattr(sent, name) != sent.defaults.get(key, ...)
            for key, name in sent.names.items()
        )
    if isinstance(sent, dict) and isinstance(got, dict):
        return any(map(lacks_value, sent.values(), got.values()))
    return (
        isinstance(sent, list | tuple) and isinstance(got, list | tuple) and any(map(lacks_value, sent, got))
    )


def check_dropped_values(writer, reader, payloads):
    """Check that a client refuses each message that lacks a value, and none that arrives as it was sent."""
    search = DroppedValues.between(describe(writer), [describe(reader)])
    for payload in (one for one in payloads if decodes(reader, one)):
        sent, got = (msgspec.msgpack.decode(payload, type=one) for one in (writer, reader))
        found = search and search.find(payload)
        assert found or not lacks_value(sent, got), (sent, got)
        assert not found or repr(sent) != repr(got), (found, sent)


def compare(shape, other):
    """Check one pair of shapes, and return what the rules and `msgspec` have said."""
    try:
        (writer, values), (reader, _) = realize(shape), realize(other)
        msgspec.msgpack.Decoder(writer), msgspec.msgpack.Decoder(reader)
    except TypeError:
        return "unsupported"
    payloads = [one for one in map(msgspec.msgpack.encode, values) if decodes(writer, one)]
    form = read_form(describe(reader).to_text())
    assert form == describe(reader)
    assert differences(form, msgspec.structs.replace(form, records=form.records | {"": form.root})) == []
    built, accepted = build_class(form), [decodes(reader, one) for one in payloads]
    assert [decodes(built, one) for one in payloads] == accepted, other
    check_dropped_values(writer, reader, payloads)
    found = differences(describe(writer), form)
    if not all(accepted):
        assert not all(one.is_silent for one in found), (shape, other)
        return "broken"
    decoded = [[msgspec.msgpack.decode(one, type=it) for it in (writer, reader)] for one in payloads]
    if not all(is_intact(*one) for one in decoded):
        assert found, (shape, other)
        return "lossy"
    return "cautious" if found else "compatible"


@pytest.mark.parametrize("pairs", [300, pytest.param(20_000, marks=pytest.mark.soak)])
def test_a_compatible_class_keeps_every_value_and_a_built_one_decodes_the_same(pairs):
    results = Counter()
    for random in map(Random, range(pairs)):
        shape = record(random, 3)
        other = changed(random, shape)
        other = changed(random, other) if random.random() < 0.4 else other
        results.update([compare(shape, other), compare(other, shape)])
    # Rules that refused every change would pass the checks above.
    assert min(results["compatible"], results["broken"]) > 3 * results["cautious"], results
    assert results["lossy"] > pairs / 20, results
