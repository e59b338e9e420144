"""Chooses the schemas that clients may send: those that a service handles, and no service of the project emits.

`sequencer dev` and `sequencer manifests` share this rule.
Invariant: clients get no schema that a service visibly emits, even if a table names it.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple


class SchemaUse(NamedTuple):
    """The messages of one service, as class names by schema id.

    Attributes:
        named: The client schemas that the user has chosen; None to derive them.
    """

    inputs: Mapping[int, str]
    outputs: Mapping[int, str]
    named: Sequence[int] | None


class SchemaChoice(NamedTuple):
    """The client schemas of one service.

    Attributes:
        doubtful: Inputs that are left out, each with the code that seems to emit it.
        refused: Named schemas that are left out, each with the reason as a clause.
    """

    chosen: list[int]
    doubtful: dict[int, str]
    refused: dict[int, str]


def choose_client_schemas(
    services: Mapping[str, SchemaUse], guessed: Mapping[str, str]
) -> dict[str, SchemaChoice]:
    """Return the choice for each service.

    Args:
        guessed: Result of `emitters` for the files of the project.
    """
    emitted = {schema: name for name, use in services.items() for schema in use.outputs}
    choices = {}
    for name, use in services.items():
        free = use.inputs.keys() - emitted.keys()
        if use.named is None:
            doubtful = {one: guessed[use.inputs[one]] for one in sorted(free) if use.inputs[one] in guessed}
            choices[name] = SchemaChoice(sorted(free - doubtful.keys()), doubtful, {})
            continue
        refused = {
            one: f"{emitted[one]} emits schema {one}"
            if one in emitted
            else f"no entrypoint handles schema {one}"
            for one in use.named
            if one not in free
        }
        choices[name] = SchemaChoice(sorted(free & {*use.named}), {}, refused)
    return choices
