"""Finds what has become of an encoded value that other code has decoded and encoded again.

`msgspec` drops a field that it does not know, and fills in the default of one that is missing. Neither is an error, so
only a comparison of both encodings shows it.
"""

import enum
import reprlib
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import msgspec

from sequencer.state_machine._codec._exact_form import ExactForm, Node
from sequencer.state_machine._codec._round_trip import Shape
from sequencer.state_machine.instances import field_names


class Kind(enum.Enum):
    """What has happened to a part of a value. The values complete a sentence about that part."""

    LOST = "is in the snapshot, but this code lacks it"
    ALTERED = "would get another value than it has in the snapshot"
    ADDED = "is not in the snapshot, so this code has another state"
    MOVED = "has another order or form than in the snapshot, so this code computes another digest"

    @property
    def loses(self) -> bool:
        """Whether something that was saved is gone. Otherwise only the digest differs."""
        return self in (Kind.LOST, Kind.ALTERED)


class Change(NamedTuple):
    """Changed part of a value; `path` continues the name of the value."""

    path: str
    kind: Kind


def find_changes(
    saved: bytes, again: bytes, path: str = "", decode: Callable[[bytes], object] = msgspec.msgpack.decode
) -> Iterator[Change]:
    """Yield the changes between two encodings of a value. If only its type can decode it, it counts as altered."""
    if saved == again:
        return
    try:
        old, new = decode(saved), decode(again)
    except msgspec.MsgspecError, TypeError, ValueError:
        yield Change(path, Kind.ALTERED)
    else:
        yield from _compare(old, new, path)


def _compare(old: object, new: object, path: str) -> Iterator[Change]:
    if isinstance(old, dict) and isinstance(new, dict):
        yield from _compare_maps(old, new, path)
    elif isinstance(old, list) and isinstance(new, list):
        yield from _compare_lists(old, new, path)
    elif type(old) is not type(new) or old != new:
        # Equal text covers NaN, and a number that has become a `Decimal`.
        if old != new and str(old) != str(new):
            yield Change(path, Kind.ALTERED)
        elif type(old) is not type(new):
            yield Change(path, Kind.MOVED)


def _compare_maps(old: dict[Any, Any], new: dict[Any, Any], path: str) -> Iterator[Change]:
    if old.keys() != new.keys():
        # A `frozenset` as a key is encoded in the order of its process.
        old, new = ({_unordered(key): value for key, value in one.items()} for one in (old, new))
    yield from (Change(_below(path, key), Kind.LOST) for key in old if key not in new)
    for key, value in new.items():
        if key not in old:
            yield Change(_below(path, key), Kind.ADDED)
        elif old[key] != value:
            yield from _compare(old[key], value, _below(path, key))


def _compare_lists(old: list[Any], new: list[Any], path: str) -> Iterator[Change]:
    if old != new and len(old) == len(new) and sorted(map(repr, old)) == sorted(map(repr, new)):
        if repr(old) != repr(new):
            yield Change(path, Kind.MOVED)
        return
    if len(old) != len(new):
        yield Change(f"{path}[{min(len(old), len(new))}]", Kind.LOST if len(old) > len(new) else Kind.ADDED)
    for index, (one, other) in enumerate(zip(old, new, strict=False)):
        if one != other:
            yield from _compare(one, other, f"{path}[{index}]")


def _unordered(key: object) -> object:
    return tuple(sorted(map(_unordered, key), key=repr)) if isinstance(key, tuple) else key


def _below(path: str, key: object) -> str:
    return f"{path}.{key}" if isinstance(key, str) and key.isidentifier() else f"{path}[{reprlib.repr(key)}]"


class CheckingForm(ExactForm):
    """Reads the exact form, and notes what that changes. A class that has only moved to another module is no change.

    The form describes itself, so only three of its parts depend on the code: fields, members of enums, and parts in
    the plain form.
    """

    def __init__(self, shape: Shape) -> None:
        super().__init__(shape)
        self.changes: dict[Kind, Change] = {}
        """The first change of each kind. Its path names the class, not the place of the value."""

    def _note(self, changes: Iterator[Change]) -> None:
        for change in changes:
            self.changes.setdefault(change.kind, change)

    def _read(self, node: Node, shape: Shape, like: object = None) -> Any:  # noqa: ANN401  # any value
        found = super()._read(node, shape, like)
        if node[0] == "typed":
            self._note(find_changes(node[1], self._encode(found), "[...]"))
        elif node[0] == "enum" and self._write(found, shape)[-1] != node[2]:
            self._note(iter([Change(f"[...]({type(found).__qualname__})", Kind.ALTERED)]))
        return found

    def _read_many(self, node: Node, shape: Shape, like: object = None) -> list[Any]:
        found = super()._read_many(node, shape, like)
        if node[0] == "typed":
            self._note(find_changes(node[1], self._encode(found), "[...]"))
        return found

    def _read_fields(
        self, cls: type, count: int, saved: tuple[list[str], list[Node]], extra: Node | None
    ) -> list[Any]:
        path, names = f"[...]({cls.__qualname__})", list(field_names(cls) or ())
        self._note(_compare_maps(dict.fromkeys(saved[0]), dict.fromkeys(names), path))
        if saved[0] != names:
            self._note(iter([Change(path, Kind.MOVED)]))
        return super()._read_fields(cls, count, saved, extra)
