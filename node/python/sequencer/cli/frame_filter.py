"""Selects the frames that `sequencer subscribe` prints."""

from collections.abc import Sequence
from enum import StrEnum
from typing import TYPE_CHECKING

import typer

from sequencer._native import Frame
from sequencer.cli.frames import KINDS, WITH_MESSAGES, heartbeat_text, is_from_service, kind_name
from sequencer.types import service_id

if TYPE_CHECKING:
    from sequencer.state_machine.message_types import MessageTypes

HEARTBEAT = "heartbeat"
"""In the log, a heartbeat is a message. A filter treats it as a kind of its own."""
Kind = StrEnum("Kind", [*KINDS, HEARTBEAT])  # type: ignore[misc]  # the members come from FrameKind


class FrameFilter:
    """A frame matches if it has one of the kinds, one of the classes and one of the services. An empty list allows all.

    Args:
        classes: Names of classes in `types`, or schema ids.
        services: Names of services.

    Raises:
        typer.BadParameter: A class is unknown.
    """

    def __init__(
        self,
        kinds: Sequence[Kind],
        classes: Sequence[str],
        services: Sequence[str],
        types: "MessageTypes | None",
    ) -> None:
        self._kinds = frozenset(kinds)
        self._schemas = {schema for name in classes for schema in _schemas_of(name, types)}
        self._services = frozenset(map(service_id, services))

    def matches(self, frame: Frame) -> bool:
        """Return whether to print a frame."""
        if self._schemas and not (frame.kind in WITH_MESSAGES and frame.schema_id in self._schemas):
            return False
        if self._services and not (is_from_service(frame) and frame.source_id in self._services):
            return False
        return (
            not self._kinds or (HEARTBEAT if heartbeat_text(frame) else kind_name(frame.kind)) in self._kinds
        )


def _schemas_of(name: str, types: "MessageTypes | None") -> list[int]:
    if name.isascii() and name.isdigit() and len(name) <= 5:
        return [int(name)]
    known = {} if types is None else {schema: one.__name__ for schema, one in types.classes.items()}
    if name not in known.values():
        raise typer.BadParameter(
            f"{name!r} is neither a schema id nor a known class. Name its module with --types. Known classes: "
            f"{', '.join(sorted(known.values())) or 'none'}."
        )
    return [schema for schema, one in known.items() if one == name]
