"""The public surface of each release still exists and accepts the same input: additions pass, removals fail.

Input: the list that `scripts/released_surface.py` wrote at each release, and its list for the current repository and
installed packages. `docs/internals/compatibility.md` describes what to do after an intended change.
"""

import json
from collections.abc import Iterator

import pytest
from released.build import RELEASES
from released_surface import REQUIRED, surface, surface_path

CURRENT = surface()


def breaks(section: str, released: dict[str, str], current: dict[str, str]) -> Iterator[str]:
    """Yield one line for each removed entry, each incompatible change, and each new required one."""
    for path, fact in released.items():
        if path not in current:
            yield f"{path} is gone"
        elif not allows(section, fact, current[path]):
            yield f"{path} was `{fact}` and is `{current[path]}`"
    for path in current.keys() - released.keys():
        owner = path.rpartition("." if section == "settings" else " ")[0]
        if current[path].endswith(REQUIRED) and owner in released:
            yield f"{path} is new and must be given"


def allows(section: str, released: str, current: str) -> bool:
    """Return whether every use that fits the released entry also fits the current one."""
    if released == current:
        return True
    if section == "python":
        kind, _, parameters = released.rpartition("(")
        current_kind, _, current_parameters = current.rpartition("(")
        return kind == current_kind and accepts(parameters[:-1], current_parameters[:-1])
    if section in {"commands", "settings"}:
        types = set(released.removesuffix(REQUIRED).split("|"))
        current_types = set(current.removesuffix(REQUIRED).split("|"))
        if section == "commands" and "str" in current_types:
            # On a command line, a number is text too.
            current_types.add("int")
        is_stricter = current.endswith(REQUIRED) and not released.endswith(REQUIRED)
        return types <= current_types and not is_stricter
    return False


def accepts(released: str, current: str) -> bool:
    """Return whether every call that fits the released parameters also fits the current ones."""
    if "..." in (released, current):
        return True
    old, new = (text.split(", ") if text else [] for text in (released, current))
    names = [word.rstrip("=") for word in new]
    keyword_only = False
    for index, word in enumerate(old):
        keyword_only = keyword_only or word.startswith("*")
        name = word.rstrip("=")
        if name == "*":
            continue
        if name not in names or (not keyword_only and names.index(name) != index):
            return False
        if word.endswith("=") and f"{name}=" not in new:
            return False
    known = {word.rstrip("=") for word in old}
    return all(word.endswith("=") or word.startswith("*") or word in known for word in new)


@pytest.mark.parametrize("section", sorted(CURRENT))
@pytest.mark.parametrize("release", RELEASES)
def test_nothing_of_a_release_has_disappeared(release: str, section: str) -> None:
    released = json.loads(surface_path(release).read_text(encoding="utf-8"))[section]
    found = sorted(breaks(section, released, CURRENT[section]))
    assert released and not found, "\n".join([f"users of {release} rely on this:", *found])


def test_flags_are_listed_as_users_type_them() -> None:
    flags = {"sequencer node --config", "sequencer node -c", "sequencer node --store"}
    assert flags <= CURRENT["commands"].keys()


@pytest.mark.parametrize(
    ("section", "released", "current", "said"),
    [
        ("python", {"f": "(a, b=)"}, {"f": "(a, b=, c=, *, d=)"}, []),
        ("python", {"f": "(a, *, b=)"}, {"f": "(a, b=)"}, []),
        ("python", {"f": "(a, b=)"}, {"f": "(b=, a)"}, ["f was `(a, b=)` and is `(b=, a)`"]),
        ("python", {"f": "(a)"}, {"f": "(a, b)"}, ["f was `(a)` and is `(a, b)`"]),
        ("python", {"f": "(a, b=)"}, {"f": "(a, *, b=)"}, ["f was `(a, b=)` and is `(a, *, b=)`"]),
        ("python", {"f": "(a=)"}, {"f": "(a)"}, ["f was `(a=)` and is `(a)`"]),
        ("python", {"c": "class (a)", "c.x": "value"}, {"c": "class (a, b=)"}, ["c.x is gone"]),
        ("commands", {"x --y": "int"}, {"x --y": "int|str", "x --z": "str"}, []),
        (
            "commands",
            {"x": "command"},
            {"x": "command", "x <1>": "str required"},
            ["x <1> is new and must be given"],
        ),
        ("settings", {"a.b": "string"}, {"a.b": "integer|string"}, []),
        (
            "settings",
            {"a.b": "string"},
            {"a.b": "string required"},
            ["a.b was `string` and is `string required`"],
        ),
        (
            "settings",
            {"a": "object"},
            {"a": "object", "a.b": "string required"},
            ["a.b is new and must be given"],
        ),
        ("settings", {"a": "object"}, {"a": "object", "c": "object", "c.b": "string required"}, []),
        ("numbers", {"Kind.Open": "18"}, {"Kind.Open": "19"}, ["Kind.Open was `18` and is `19`"]),
        ("names", {"refusal x": ""}, {}, ["refusal x is gone"]),
    ],
)
def test_what_counts_as_a_break(
    section: str, released: dict[str, str], current: dict[str, str], said: list[str]
) -> None:
    assert list(breaks(section, released, current)) == said
