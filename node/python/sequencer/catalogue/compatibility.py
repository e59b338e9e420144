"""Decides whether a class of one form reads everything that a class of another form writes.

Invariant: if `differences` finds none, `msgspec` decodes every valid message of the writer as a message of the reader.
The converse does not hold: a change of type counts even where the bytes happen to fit, such as a date read as text.

Some differences are silent: the payload is decoded, but a value gets lost, lands in another field, or
changes its meaning.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from msgspec import UNSET

from sequencer.catalogue.forms import Field, Form, Record, Shape, shape_text

_WIDER: Final = frozenset({("int", "float"), ("int", "decimal")})
_KINDS: Final = {bool: "bool", int: "int", str: "str", type(None): "none"}


class Difference(NamedTuple):
    """Reason why a reader may fail on a payload, or misread it.

    Attributes:
        field: Path of the field, such as `Order.lines[].price`.
        text: The rest of a sentence that begins with the field.
    """

    field: str
    text: str
    is_silent: bool = False


def differences(written: Form, read: Form) -> list[Difference]:
    """Return the reasons why a class of the form `read` does not read all messages of the form `written`."""
    if written == read:
        return []
    return list(dict.fromkeys(_Comparison(written, read).records(written.name, read.name, read.name)))


class _Comparison:
    def __init__(self, written: Form, read: Form) -> None:
        self._written, self._read = written, read
        self._seen: set[tuple[str, str]] = set()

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
        names = {one.name for one in written.fields} & {one.name for one in read.fields}
        for place, field in wanted.items():
            here, source = f"{path}.{field.name}", sent.get(place)
            if source is None:
                yield from _missing(field, written, read, here)
                continue
            if source.name != field.name and names & {source.name, field.name}:
                yield Difference(here, f"has the place in the array where `{source.name}` is written", True)
            if source.may_be_absent and not field.is_optional:
                yield Difference(here, "is required, but not always written")
            elif source.may_be_absent and source.default is not UNSET and source.default != field.default:
                yield Difference(
                    here, f"has another default than {source.default!r}, which is not written", True
                )
            yield from self.shapes(source.shape, field.shape, here)
        for place, field in sent.items():
            if place not in wanted and (read.is_closed or place == read.tag_field):
                yield Difference(f"{path}.{field.name}", "is written, but the class forbids such a field")

    def shapes(self, written: Shape, read: Shape, path: str) -> Iterator[Difference]:
        if read.kind in ("any", "raw"):
            return
        yield from _swapped(_classes_by_tag(written, self._written), _classes_by_tag(read, self._read), path)
        if written.kind == "union":
            for one in written.of:
                yield from self.shapes(one, read, path)
            yield from self._merged(written, read, path)
        elif written.kind in ("enum", "literal"):
            if refused := [repr(one) for one in written.values if not _has_value(read, one)]:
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
            if not _is_within(written, member):
                yield Difference(
                    path, f"is written as {shape_text(written)}, but read as {shape_text(member)}"
                )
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
        return next((one for one in members if (written.kind, one.kind) in _WIDER and not has_ints), None)


def _classes_by_tag(shape: Shape, form: Form) -> dict[object, str]:
    names = [one.name for one in (shape.of if shape.kind == "union" else (shape,)) if one.kind == "record"]
    return {tag: name for name in names if (tag := form.records[name].tag) is not None}


def _swapped(written: Mapping[object, str], read: Mapping[object, str], path: str) -> Iterator[Difference]:
    """Find values of an enum, or tags, that stand for another member. A name that is only replaced is harmless."""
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


def _missing(field: Field, written: Record, read: Record, path: str) -> Iterator[Difference]:
    if not field.is_optional:
        yield Difference(path, "is required, but not written")
        return
    # A new name for a field with a default: each reader would get the default.
    former = written.fields[read.fields.index(field) :][:1]
    if former and former[0].shape == field.shape and all(one.name != former[0].name for one in read.fields):
        yield Difference(path, f"is written as `{former[0].name}`, so it would always have its default", True)


def _has_value(read: Shape, value: bool | int | str | None) -> bool:
    members = read.of if read.kind == "union" else (read,)
    if any(type(known) is type(value) and known == value for one in members for known in one.values):
        return True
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
