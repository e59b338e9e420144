"""Lists what new code changes in the messages of a program, for people. `contract` decides whether that is safe."""

from collections.abc import Iterator, Mapping
from typing import Literal

from msgspec import UNSET, Struct

from sequencer._text._units import span_text
from sequencer.catalogue.forms import Field, Form, shape_text
from sequencer.catalogue.values import READS, WRITES, Catalogue, Entry, Part


class Change(Struct, frozen=True):
    """Something that is added, removed or changed.

    Attributes:
        before, after: Its type, value or version as text; None if it does not exist then.
        details: The changes of its parts.
    """

    name: str
    before: str | None
    after: str | None
    details: tuple[Change, ...] = ()

    @property
    def sign(self) -> Literal["+", "-", "~"]:
        """Whether it is added, removed or changed."""
        return "+" if self.before is None else "-" if self.after is None else "~"


def changes(before: Mapping[str, str], after: Mapping[str, str]) -> tuple[Change, ...]:
    """Compare two descriptions, which have a text for each name."""
    found = (Change(name, before.get(name), after.get(name)) for name in {**before, **after})
    return tuple(one for one in found if one.before != one.after)


def message_changes(deployed: Part, new: Part, catalogue: Catalogue) -> Iterator[Change]:
    """Yield the messages that a program reads or sends differently, as `reads NAME` and `sends NAME`."""
    old, now = _versions(deployed, catalogue), _versions(new, catalogue)
    for key in sorted({*old, *now}):
        was, will = old.get(key, {}), now.get(key, {})
        if was == will:
            continue
        pairs = [(was[one], will[one]) for one in was.keys() & will.keys()]
        pairs += [(was[max(was)], will[max(will)])] if was and will else []
        details = dict.fromkeys(one for pair in pairs for one in changes(*map(_description, pair)))
        before, after = (
            f"version {', '.join(map(str, sorted(one)))}" if one else None for one in (was, will)
        )
        yield Change(f"{key[0]} {(will or was)[max(will or was)].name}", before, after, tuple(details))


def field_text(field: Field) -> str:
    """Write the type and the default of a field as in Python."""
    default = "..." if field.default is UNSET else repr(field.default)
    return shape_text(field.shape) + f" = {default}" * field.is_optional


def _versions(part: Part, catalogue: Catalogue) -> dict[tuple[str, int], dict[int, Form]]:
    sent: list[Entry] = [one for one in part.current(WRITES) if catalogue.is_writer(part, one)]
    found: dict[tuple[str, int], dict[int, Form]] = {}
    for verb, entries in (("reads", part.current(READS)), ("sends", sent)):
        for one in entries:
            found.setdefault((verb, one.schema), {})[one.version] = one.form
    return found


def _description(form: Form) -> dict[str, str]:
    found = {"(once)": span_text(form.once_ns / 1e9)} if form.once_ns else {}
    if form.served:
        found["(routes)"] = ", ".join(sorted({route for one in form.served for route in one.routes}))
    for name, record in form.records.items():
        # The class of an earlier version has another name.
        label = "" if name == form.name else f"{name}."
        if record.is_array:
            found[f"{label}(array)"] = ", ".join(one.name for one in record.fields)
        if record.tag is not None:
            found[f"{label}(tag)"] = f"{record.tag_field}={record.tag!r}"
        found |= {label + one.name: field_text(one) for one in record.fields}
        shapes = [one.shape for one in record.fields]
        for shape in shapes:
            shapes += shape.of
            members = zip(shape.members, shape.values, strict=False)
            found |= {f"{shape.name}.{member}": repr(value) for member, value in members}
    return found
