"""Finds the messages that code sends, as far as its source shows them: `emit(Class(...))`, `publish` and `Reject`.

A FIX gateway declares them instead, as the `commands` of its `mappings`.
"""

import contextlib
import inspect
import os
import re
import sys
from collections.abc import Iterable

from sequencer.errors import ConfigError
from sequencer.state_machine.messages import is_message, schema_of

_SENDING = re.compile(r"\b(?:emit|publish|Reject)\(\s*([\w.]+)\(")


def sent_schemas(classes: Iterable[type]) -> dict[int, str]:
    """Return the names of the messages that these classes and their bases send, by schema id."""
    found = {}
    classes = tuple(classes)
    for mappings in (getattr(one, "mappings", ()) for one in classes):
        for mapping in mappings if isinstance(mappings, list | tuple) else ():
            for command in getattr(mapping, "commands", ()):
                if isinstance(command, type) and is_message(command):
                    found[schema_of(command, command.__name__).schema_id] = command.__name__
    for owner in (base for one in classes for base in one.__mro__):
        # Built-in classes have no source.
        with contextlib.suppress(OSError, TypeError):
            for name in _SENDING.findall(inspect.getsource(owner)):
                value: object = sys.modules.get(owner.__module__)
                for part in name.split("."):
                    value = getattr(value, part, None)
                if isinstance(value, type) and is_message(value):
                    found[schema_of(value, name).schema_id] = name
    return found


def check_declared(classes: Iterable[type]) -> None:
    """Compare the code with SEQUENCER_PUBLISH, so that a missing permission shows at the start.

    The leader enforces the permission, whatever the code does.

    Raises:
        ConfigError: The code sends a message whose schema id is not in this list.
    """
    if (declared := os.environ.get("SEQUENCER_PUBLISH")) is None:
        return
    sent = sent_schemas(classes).items()
    if missing := [
        f"{name} (schema {schema})" for schema, name in sent if str(schema) not in declared.split(",")
    ]:
        raise ConfigError(
            f"The code sends {', '.join(missing)} without the permission. Add the schema to spec.publish.",
            path="publish",
        )
