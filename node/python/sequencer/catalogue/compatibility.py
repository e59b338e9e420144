"""Decides whether a class of one form reads everything that a class of another form writes.

Invariant: if `differences` finds none, `msgspec` decodes every valid message of the writer as a message of the reader,
each field of both classes keeps its value, and the reader either ignores fields or fills in defaults, but never both.
The converse does not hold: a change of type counts even where the bytes happen to fit, such as a date read as text.

Some differences are silent: the payload is decoded, but a value may get lost, land in another field, or change its
meaning. Forms cannot tell a renamed or moved field from one that was removed while another was added, so both count.
A changed default counts even if the writer writes the field, because the log may hold frames from before the field.
"""

import operator
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import UNSET

from sequencer.catalogue.classes import build_class
from sequencer.catalogue.forms import Field, Form, Record, Shape, shape_text

_EXACT_IN_FLOAT: Final = Shape("int", limits={"ge": -(2**53), "le": 2**53})
_KINDS: Final = {bool: "bool", int: "int", str: "str", type(None): "none"}


class Difference(NamedTuple):
    """Reason why a reader may fail on a payload, or misread it.

    Attributes:
        field: Path of the field, such as `Order.lines[].price`.
        text: The rest of a sentence that begins with the field.
        is_default: Whether only the defaults differ, so that each written value arrives.
    """

    field: str
    text: str
    is_silent: bool = False
    is_default: bool = False


def differences(written: Form, read: Form) -> list[Difference]:
    """Return the reasons why a class of the form `read` does not read all messages of the form `written`."""
    if written == read:
        return []
    comparison = _Comparison(written, read)
    found = list(comparison.records(written.name, read.name, read.name))
    return list(dict.fromkeys((*found, *comparison.renamed())))


def may_drop_values(written: Form, read: Form) -> bool:
    """Return whether a class of the form `read` may fail to get some value of a message of the form `written`."""
    if written == read:
        return False
    comparison = _Comparison(written, read)
    return any(comparison.records(written.name, read.name, read.name)) or bool(comparison.ignored)


def unmatched_fields(written: Form, read: Form) -> tuple[set[str], set[str]]:
    """Return the fields that a reader ignores, and those for which it takes a default, as paths such as `.fee`."""
    comparison = _Comparison(written, read)
    list(comparison.records(written.name, read.name, ""))
    return set(comparison.ignored), set(comparison.defaulted)


class _Comparison:
    def __init__(self, written: Form, read: Form) -> None:
        self._written, self._read = written, read
        self._seen: set[tuple[str, str]] = set()
        self.ignored: dict[str, Shape] = {}
        self.defaulted: dict[str, Shape] = {}

    def renamed(self) -> Iterator[Difference]:
        """Find the fields that may have got another name or place. `records` must have run."""
        for path, shape in self.defaulted.items() if self.ignored else ():
            former = min(self.ignored, key=lambda one: self.ignored[one] != shape)
            text = f"is not written, and `{former}` is not read: a renamed field would lose its value"
            yield Difference(path, text, True)

    def records(self, written_name: str, read_name: str, path: str) -> Iterator[Difference]:
        if (written_name, read_name) in self._seen:
            return
        self._seen.add((written_name, read_name))
        written, read = self._written.records[written_name], self._read.records[read_name]
        if written.is_array != read.is_array:
            words = {True: "an array", False: "a map"}
            yield Difference(
                path, f"is written as {words[written.is_array]}, but read as {words[read.is_array]}"
            )
        elif _tag(written) != _tag(read) and (
            read.is_array or (written.tag is not None and _sees_tag(written, read))
        ):
            yield Difference(path, f"is written with {_tag_text(written)}, but read with {_tag_text(read)}")
        else:
            yield from self._fields(written, read, path)

    def _fields(self, written: Record, read: Record, path: str) -> Iterator[Difference]:
        sent, wanted = _by_place(written), _by_place(read)
        for place, field in wanted.items():
            here, source = f"{path}.{field.name}", sent.get(place)
            if source is None and field.is_optional:
                self.defaulted[here] = field.shape
            elif source is None:
                yield Difference(here, "is required, but not written")
            else:
                yield from self._field(source, field, here)
        yield from _swapped(_attributes(written), _attributes(read), path)
        for place, field in sent.items():
            if place not in wanted and (read.is_closed or place == read.tag_field):
                yield Difference(f"{path}.{field.name}", "is written, but the class forbids such a field")
            elif place not in wanted:
                self.ignored[f"{path}.{field.name}"] = field.shape

    def _field(self, written: Field, read: Field, path: str) -> Iterator[Difference]:
        if written.name != read.name and _attribute(written) != _attribute(read):
            yield Difference(path, f"has the place in the array where `{written.name}` is written", True)
        if written.may_be_absent and not read.is_optional:
            yield Difference(path, "is required, but not always written")
        yield from self.shapes(written.shape, read.shape, path)
        if written.is_optional and read.is_optional and not self._has_default(read, written.default):
            former = "the writer" if written.default is UNSET else repr(written.default)
            yield Difference(path, f"has another default than {former}", True, is_default=True)

    def _has_default(self, field: Field, default: object) -> bool:
        """Return whether the reader takes a default for its own, as `Decimal(0)` for 0."""
        if default == field.default or UNSET in (default, field.default):
            return bool(default == field.default)
        name = f"{self._read.name}_default"
        holder = build_class(Form(name, self._read.records | {name: Record((Field("it", field.shape),))}))
        texts = (msgspec.json.encode({"it": one}) for one in (default, field.default))
        try:
            return holder is not None and operator.eq(
                *(msgspec.json.decode(one, type=holder) for one in texts)
            )
        except msgspec.MsgspecError, TypeError:
            return False

    def shapes(
        self, written: Shape, read: Shape, path: str, union: Shape | None = None
    ) -> Iterator[Difference]:
        if read.kind in ("any", "raw"):
            return
        yield from _swapped(_classes_by_tag(written, self._written), _classes_by_tag(read, self._read), path)
        if written.kind == "union":
            for one in written.of:
                yield from self.shapes(one, read, path, written)
            yield from self._merged(written, read, path)
        elif written.kind in ("enum", "literal"):
            valid = [one for one in written.values if union is None or _has_value(union, one)]
            if refused := [repr(one) for one in valid if not _has_value(read, one)]:
                yield Difference(
                    path, f"may be {', '.join(refused)}, which {shape_text(read)} does not allow"
                )
            for other in read.of if read.kind == "union" else (read,):
                yield from _swapped(
                    dict(zip(written.values, written.members, strict=False)),
                    dict(zip(other.values, other.members, strict=False)),
                    path,
                )
        elif (member := self._member_for(written, read)) is None:
            yield Difference(path, f"is written as {shape_text(written)}, but read as {shape_text(read)}")
        elif written.kind == "record":
            yield from self.records(written.name, member.name, path)
        else:
            text = f"is written as {shape_text(written)}, but read as {shape_text(member)}"
            if not _is_within(written, member) or written.name != member.name:
                yield Difference(path, text)
            elif (written.kind, member.kind) == ("int", "float") and not _is_within(written, _EXACT_IN_FLOAT):
                yield Difference(path, f"{text}, which rounds numbers beyond 2**53", True)
            for index, (one, other) in enumerate(zip(written.of, member.of, strict=True)):
                step = {"tuple": f"[{index}]", "dict": ("[key]", "[]")[index % 2]}.get(written.kind, "[]")
                yield from self.shapes(one, other, path + step)

    def _merged(self, union: Shape, read: Shape, path: str) -> Iterator[Difference]:
        """Find the classes of a union that a reader cannot tell apart, because it ignores their tag."""
        tagged = _classes_by_tag(union, self._written).values()
        members = {self._member_for(Shape("record", name=name), read) is not None for name in tagged}
        known = _classes_by_tag(read, self._read).values()
        seen = {self._read.records[name].tag_field for name in known}
        is_ignored = all(self._written.records[name].tag_field not in seen for name in tagged)
        if len(tagged) > 1 and members == {True} and is_ignored and len(known) < 2:
            yield Difference(path, f"is written as {' or '.join(tagged)}, but read without their tag", True)

    def _member_for(self, written: Shape, read: Shape) -> Shape | None:
        """Return the member of a union, or the single type, that `msgspec` would decode the value with."""
        members = read.of if read.kind == "union" else (read,)
        same = [one for one in members if (one.kind, len(one.of)) == (written.kind, len(written.of))]
        if written.kind == "record" and len(same) > 1:
            source = self._written.records[written.name]
            same = [one for one in same if _is_chosen(source, self._read.records[one.name])]
        if same:
            return same[0]
        # An enum of ints takes all ints of its union.
        has_ints = any(type(value) is int for one in members for value in one.values)
        wider = ("float", "decimal") if written.kind == "int" and not has_ints else ()
        return next((one for kind in wider for one in members if one.kind == kind), None)


def _classes_by_tag(shape: Shape, form: Form) -> dict[object, str]:
    names = [one.name for one in (shape.of if shape.kind == "union" else (shape,)) if one.kind == "record"]
    return {tag: name for name in names if (tag := form.records[name].tag) is not None}


def _swapped(written: Mapping[object, str], read: Mapping[object, str], path: str) -> Iterator[Difference]:
    """Find values of an enum, tags or keys that stand for another member. A name that is only replaced is harmless."""
    kept = set(written.values()) & set(read.values())
    for value, name in written.items():
        if read.get(value, name) != name and kept & {name, read[value]}:
            yield Difference(path, f"is written as {value!r} for {name}, but read as {read[value]}", True)


def _is_chosen(written: Record, read: Record) -> bool:
    return written.is_array == read.is_array and _tag(written) == _tag(read)


def _tag(record: Record) -> tuple[object, object]:
    return None if record.is_array else record.tag_field, record.tag


def _sees_tag(written: Record, read: Record) -> bool:
    """Return whether a tag in a map matters to a reader that expects another one, or none."""
    return read.is_closed or written.tag_field in (read.tag_field, *(one.name for one in read.fields))


def _tag_text(record: Record) -> str:
    return "no tag" if record.tag is None else f"the tag {record.tag_field}={record.tag!r}"


def _by_place(record: Record) -> dict[int | str, Field]:
    return {index if record.is_array else one.name: one for index, one in enumerate(record.fields)}


def _attribute(field: Field) -> str:
    return field.attribute or field.name


def _attributes(record: Record) -> dict[object, str]:
    return {one.name: _attribute(one) for one in record.fields}


def _has_value(read: Shape, value: bool | int | str | None) -> bool:
    members = read.of if read.kind == "union" else (read,)
    # In a union, the plain type takes all values of its kind, and its limits also hold for those of a literal.
    if all(one.kind != _KINDS[type(value)] for one in members):
        return any(type(known) is type(value) and known == value for one in members for known in one.values)
    size = len(value) if isinstance(value, str) else value
    bounds: dict[str, Any] = dict.fromkeys(
        ("min_length", "max_length") if isinstance(value, str) else ("ge", "le"), size
    )
    exact = Shape(_KINDS[type(value)], limits=bounds)
    return any(one.kind == exact.kind and _is_within(exact, one) for one in members)


def _is_within(written: Shape, read: Shape) -> bool:
    """Return whether the writer's constraints imply those of the reader."""
    own: dict[str, Any] = written.limits
    if written.kind == "int":
        own = own | {
            closed: own[limit] + step
            for limit, closed, step in (("gt", "ge", 1), ("lt", "le", -1))
            if limit in own
        }
    return all(_implies(own, limit, value) for limit, value in read.limits.items())


def _implies(own: dict[str, Any], limit: str, value: Any) -> bool:  # noqa: ANN401  # it depends on the limit
    low, high = float("-inf"), float("inf")
    implied: bool = {
        "ge": lambda: max(own.get("ge", low), own.get("gt", low)) >= value,
        "gt": lambda: own.get("gt", low) >= value or own.get("ge", low) > value,
        "le": lambda: min(own.get("le", high), own.get("lt", high)) <= value,
        "lt": lambda: own.get("lt", high) <= value or own.get("le", high) < value,
        "min_length": lambda: own.get(limit, 0) >= value,
        "max_length": lambda: own.get(limit, high) <= value,
    }.get(limit, lambda: own.get(limit) == value)()
    return implied
