"""Compares the JSON on the routes of an HTTP gateway with that of its deployed code.

Invariant: if nothing is found, each deployed route remains with its statuses and events. It takes each request that it
takes today, as the same message with the same fields. Callers find in each answer or event all that they find today.

No check can see that a value has got another meaning. So no request of an old version may fit a new one: it would
skip its upcaster.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from sequencer.catalogue.compatibility import differences
from sequencer.catalogue.forms import Form, Served
from sequencer.catalogue.values import READS, WRITES, Part


class Break(NamedTuple):
    """A change that callers would notice. `schema` is that of the deployed message."""

    schema: int
    field: str
    text: str
    advice: str


def broken_json(part: Part, before: Part) -> list[Break]:
    """Return the changes of a gateway that break its callers; that of a field only for one of its routes."""
    return list({(one.schema, one.field or one.text): one for one in _breaks(part, before)}.values())


def _breaks(part: Part, before: Part) -> Iterator[Break]:
    deployed, routes = _by_route(before), _by_route(part)
    added = sorted({*map(_without_answer, routes)} - deployed.keys())
    for route, olds in deployed.items():
        (schema, first), news = olds[0], routes.get(route)
        if news is None:
            # The loss of a whole route is reported once.
            if (whole := route.rpartition(" ")[0]) not in deployed or whole in routes:
                yield Break(
                    schema, "", f"{part} would no longer serve `{route}`", "Keep it beside the new one."
                )
        elif first.version:
            for other in added:
                if _hides(other, route):
                    text = f"`{other}` would take some of the requests to `{route}`"
                    yield Break(schema, "", text, "Give it a path that no value of a parameter can spell.")
            for schema, old in olds:
                yield from _requests(route, schema, old, news, [one for _, one in olds])
        else:
            for its, new in news:
                yield from _answers(route, its, new, olds)


def _without_answer(route: str) -> str:
    return " ".join(route.split()[:2])


def _hides(new: str, old: str) -> bool:
    """Return whether some path fits both routes, and the gateway would choose the new one."""
    ours, theirs = new.split("/"), old.split("/")
    return (
        len(ours) == len(theirs)
        and all(one == other or "{}" in (one, other) for one, other in zip(ours, theirs, strict=True))
        and precedence(ours) < precedence(theirs)
    )


def precedence(segments: Sequence[str]) -> list[bool]:
    """Return the key by which a gateway sorts its paths. One with a parameter must not hide a fixed one."""
    return [one.startswith("{") for one in segments]


def is_unknown_json(part: Part, before: Part) -> bool:
    """Return whether the messages of an HTTP gateway change, and its deployed code has not declared its routes."""
    old, new = ([(one.schema, one.form.bare) for one in it.current(READS | WRITES)] for it in (before, part))
    return bool(_by_route(part)) and not _by_route(before) and any(one not in new for one in old)


def _by_route(part: Part) -> dict[str, list[tuple[int, Served]]]:
    found: dict[str, list[tuple[int, Served]]] = {}
    for entry in part.current(READS | WRITES):
        for served in entry.form.served:
            for route in served.routes:
                found.setdefault(route, []).append((entry.schema, served))
    return found


def _requests(
    route: str, schema: int, old: Served, news: list[tuple[int, Served]], known: list[Served]
) -> Iterator[Break]:
    news = sorted(news, key=lambda one: (one[1].version != old.version, -one[1].version))
    its, nearest = news[0]
    if its != schema:
        text = f"`{route}` would send `{nearest.form.name}` instead of `{old.form.name}`"
        yield Break(schema, "", text, "Give the other message a path of its own.")
        return
    if nearest.version == old.version and (now := _in_path(nearest)) != (before := _in_path(old)):
        text = f"`{route}` would fill {now} from its path, instead of {before}"
        yield Break(schema, "", text, "Keep the parameters in their places, or choose another path.")
        return
    if all(differences(old.form, new.form) for _, new in news):
        for one in differences(old.form, nearest.form):
            yield Break(
                schema,
                one.field,
                f"`{route}` would not take the requests of today's callers: `{one.field}` {one.text}",
                f"Keep version {old.version} unchanged, with an upcaster. If the route cannot match its owner or "
                "parameters, name its class in the route, and give the new version another path.",
            )
        return
    for _, new in news:
        if (
            new.version > old.version
            and all((one.version, one.form) != (new.version, new.form) for one in known)
            and _is_alike(old.form, new.form, (old.form.name, new.form.name))
        ):
            yield Break(
                schema,
                "",
                f"`{route}` would not upcast a request of version {old.version} whose names also fit version "
                f"{new.version}",
                "If a value gets another meaning or default, rename a required field outside of the path, lists and "
                "dicts, or give the new version another path.",
            )


def _in_path(served: Served) -> str:
    """Name the fields that get the parameters of the path, in their order."""
    places = {one.name: one.attribute for one in served.form.root.fields if one.attribute}
    return " and ".join(f"`{places[one]}`" for one in sorted(places))


def _is_alike(old: Form, new: Form, *records: tuple[str, str]) -> bool:
    """Return whether a request can fit both forms. Only a required name that the other form lacks rules that out.

    Args:
        records: The pairs of records on the way to the one that is compared, which is the last.
    """
    before, now = old.records[records[-1][0]], new.records[records[-1][1]]
    if before.is_array or now.is_array or records[-1] in records[:-1]:
        return True
    olds, news = ({one.name: one for one in it.fields} for it in (before, now))
    for name in {one.name for one in (*before.fields, *now.fields) if not one.is_optional}:
        if name not in olds or name not in news:
            return False
        one, other = olds[name].shape, news[name].shape
        if one.kind == other.kind == "record" and not _is_alike(old, new, *records, (one.name, other.name)):
            return False
    return True


def _answers(route: str, schema: int, new: Served, olds: list[tuple[int, Served]]) -> Iterator[Break]:
    if all(differences(new.form, old.form) for _, old in olds):
        its, old = min(olds, key=lambda one: one[0] != schema)
        for one in differences(new.form, old.form):
            yield Break(
                its,
                one.field,
                f"today's callers would not read `{route}`: `{one.field}` {one.text}",
                "Keep each field with its name and type, and add new ones beside them.",
            )
