"""Finds the saved values that a `__post_init__` has changed while another version decoded them.

`msgspec` runs that method for each record that it decodes, so one that is new in a version would rewrite all old
records. A conversion names such values as lost, and so no switch passes without consent. It does not undo the change,
because a switch that is in a log must give the same state again.
"""

from collections import deque
from collections.abc import Collection, Iterator
from typing import Any, Final

import msgspec

from sequencer.state_machine._codec._exact_form import ExactForm, Node
from sequencer.state_machine._codec._plain_form import UNSAVABLE, UNWRITABLE, encode_plain
from sequencer.state_machine._codec._round_trip import Shape, shapes_in
from sequencer.state_machine.instances import field_defaults, field_names

REWRITTEN: Final = " (changed by __post_init__)"
"""End of the name of such a loss."""


def has_post_init(shape: Shape) -> bool:
    """Return whether decoding a type runs such a method."""
    return any(hasattr(cls, "__post_init__") for one in shapes_in(shape) for cls in one.classes)


def rewritten(data: bytes, found: object) -> list[str]:
    """Return the fields in which a value differs from the plain form that it was decoded from, as `.field`."""
    try:
        if encode_plain(found, has_sets=False) == data:
            return []
        paths = set(_differing(msgspec.msgpack.decode(data), found, ""))
    except (msgspec.MsgspecError, *UNSAVABLE, *UNWRITABLE):
        # The values cannot be compared, so nothing shows that they are the same.
        paths = {""}
    return [path + REWRITTEN for path in sorted(paths)]


class WatchingForm(ExactForm):
    """Reads the exact form. That gives each record its saved values, except in the parts that have the plain form.

    Attributes:
        rewritten: Results of `rewritten` for these parts.
    """

    def __init__(self, shape: Shape, replaced: Collection[str]) -> None:
        super().__init__(shape, replaced=replaced)
        self.rewritten: list[str] = []

    def _read(self, node: Node, shape: Shape, like: object = None) -> Any:  # noqa: ANN401  # any value
        return self._watched(node, shape, super()._read(node, shape, like))

    def _read_many(self, node: Node, shape: Shape, like: object = None) -> Any:  # noqa: ANN401  # as above
        return self._watched(node, shape, super()._read_many(node, shape, like))

    def _watched(self, node: Node, shape: Shape, found: object) -> object:
        if self.is_judged and node[0] == "typed" and has_post_init(shape):
            self.rewritten += rewritten(node[1], found)
        return found


def _differing(saved: Any, found: Any, path: str) -> Iterator[str]:  # noqa: ANN401  # any values
    """Compare what both sides have. A field that only one class has is the business of `compare_outlines`."""
    if (names := field_names(type(found))) is not None and isinstance(saved, dict | list | tuple):
        config = getattr(found, "__struct_config__", None)
        if isinstance(saved, dict):
            labels = zip(names, getattr(found, "__struct_encode_fields__", names), strict=True)
            values = {name: saved[label] for name, label in labels if label in saved}
        else:
            values = dict(zip(names, saved[config is not None and config.tag is not None :], strict=False))
        for name, value in values.items():
            yield from _differing(value, getattr(found, name), f"{path}.{name}")
        if config is not None and config.omit_defaults:
            defaults = field_defaults(type(found)).items()
            yield from (
                f"{path}.{key}" for key, it in defaults if key not in values and getattr(found, key) != it
            )
    elif isinstance(found, dict) and isinstance(saved, dict):
        yield from _differing([*saved.items()], [*found.items()], path)
    elif isinstance(found, list | tuple | deque | set | frozenset) and isinstance(saved, list | tuple):
        items = sorted(found, key=msgspec.msgpack.encode) if isinstance(found, set | frozenset) else found
        yield from [path] if len(saved) != len(items) else ()
        for one, other in zip(saved, items, strict=False):
            yield from _differing(one, other, path)
    elif saved != found and repr(saved) != repr(msgspec.msgpack.decode(encode_plain(found, has_sets=False))):
        yield path
