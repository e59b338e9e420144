"""Ends a starting replica whose code has lost a handler of its version, by the declarations in the log.

A snapshot names its handlers. A replica without one reads its epoch from the beginning, and so meets the declarations.
It needs each handler of the epoch's first one. A later one may come from code that was withdrawn again, so its other
handlers count only if a message for them follows it.

Invariant: in a strict epoch, a starting replica passes no message that the declaration at its position handles.
"""

from collections.abc import Mapping
from typing import Any

from sequencer import _native
from sequencer._problems import Problem, Step
from sequencer._records._bodies import NO_SERVICE
from sequencer._records._switch_records import Whereabouts
from sequencer.catalogue.values import Entry, Part, Use, read_declaration
from sequencer.errors import FailedError
from sequencer.service._settings import ServiceSettings
from sequencer.state_machine.inputs import SCHEMA_ID
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind


class HandlerCheck:
    """The check of one replica. `parts` are its own declarations, by the version of the code."""

    def __init__(self, settings: ServiceSettings, parts: Mapping[int, Part]) -> None:
        self._settings, self._parts = settings, parts
        self._began_at = 0
        self._declared: set[int] = set()
        """Epochs of which a declaration was read."""
        self._lacking: dict[int, Entry] = {}
        """Handlers of the newest declaration that this code lacks, by schema id."""
        self._read_to = 0

    def note(self, fields: Mapping[str, Any], found: Whereabouts | None) -> None:
        """Compare the code with the declaration behind the frames that `read` has got.

        Raises:
            FailedError: The code lacks a handler of the epoch's first declaration.
        """
        self._lacking, is_first = {}, fields["epoch"] not in self._declared
        self._declared.add(fields["epoch"])
        if found is None or fields["epoch"] not in found.rules_by_epoch:
            return
        if (epoch := next((one for one in found.epochs if one.number == fields["epoch"]), None)) is None:
            return
        active = LogVersion.read(epoch.version)
        if active.runner == self._settings.version and (own := self._parts.get(active.version)):
            handled = {one.schema for one in own.current(Use.HANDLES)}
            declared = read_declaration(fields).current(Use.HANDLES)
            self._lacking = {one.schema: one for one in declared if one.schema not in handled}
        if is_first and self._lacking and self._began_at <= max(epoch.start, found.registered_at):
            raise self._error(min(self._lacking))

    def read(self, frames: bytes, at: int) -> None:
        """Look at the log between two declarations, before the kernel does.

        Raises:
            FailedError: It has a message for a handler that the code lacks.
        """
        if at != self._read_to:
            self._began_at, self._declared, self._lacking = at, set(), {}
        self._read_to = at + len(frames)
        if self._lacking:
            kinds, schemas = 1 << FrameKind.MESSAGE, frozenset(self._lacking)
            inputs, _ = _native.decode_inputs(
                frames, at=at, previous_term=0, kinds=kinds, schemas=schemas, service=NO_SERVICE
            )
            if passed := [one[SCHEMA_ID] for one in inputs if one[SCHEMA_ID] in schemas]:
                raise self._error(passed[0])

    def _error(self, schema_id: int) -> FailedError:
        service, version = self._settings.name, self._settings.version
        name = self._lacking[schema_id].form.name
        text = (
            f"Version {version} of service {service} handles {name} (schema {schema_id}), "
            "but this code has lost that handler, so these messages would get neither an answer nor a notice."
        )
        steps = (
            Step("Start code with that handler."),
            Step(f"To remove the handler, then promote this code as a version above {version}."),
        )
        return Problem("handler_lost", text, {"service": service, "schema_id": schema_id}, steps).error(
            FailedError
        )
