"""Ends a starting replica whose code has lost a handler of its version, by the declarations in the log.

A snapshot names its handlers. A replica without one reads its epoch from the beginning, and so meets the declarations.
It needs each handler of the epoch's first one. A later one may come from code that was withdrawn again, so its other
handlers count only if a message for them follows it.

Invariant: in a strict epoch, a starting replica passes no message that the declaration at its position handles.
"""

from collections.abc import Mapping

from sequencer import _native
from sequencer._bodies import NO_SERVICE
from sequencer._problems import Problem, ProblemError, Step
from sequencer._switch_records import Whereabouts
from sequencer.catalogue.values import Entry, Part, Use, read_declaration
from sequencer.service._settings import ServiceSettings
from sequencer.state_machine.inputs import SCHEMA_ID
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind, Position


class HandlerCheck:
    """The check of one replica. `parts` are its own declarations, by the version of the code."""

    def __init__(self, settings: ServiceSettings, parts: Mapping[int, Part]) -> None:
        self._settings, self._parts = settings, parts
        self._began_at: Position | None = None
        self._declared: set[int] = set()
        """Epochs of which a declaration was read."""
        self._lacking: dict[int, Entry] = {}
        """Handlers of the newest declaration that this code lacks, by schema id."""
        self._read_to = 0

    def read(self, frames: bytes, at: Position, found: Whereabouts) -> None:
        """Look at a part of the log before the kernel does.

        Raises:
            ProblemError: The code lacks a handler.
        """
        if self._began_at is None or at != self._read_to:
            self._began_at, self._declared, self._lacking = at, set(), {}
        self._read_to, begin = at + len(frames), at
        for start, _, name, fields in _native.find_records(frames, at=at, service=self._settings.service):
            if name != "declared" or fields["part"] != "service":
                continue
            self._check_messages(frames[begin - at : start - at], begin)
            begin, self._lacking = start, {}
            epoch = next((one for one in found.epochs if one.number == fields["epoch"]), None)
            if epoch is None or epoch.number not in found.strict:
                continue
            active = LogVersion.read(epoch.version)
            if active.runner == self._settings.version and (own := self._parts.get(active.version)):
                handled = {one.schema for one in own.current(Use.HANDLES)}
                declared = read_declaration(fields).current(Use.HANDLES)
                self._lacking = {one.schema: one for one in declared if one.schema not in handled}
            is_first = epoch.number not in self._declared and self._began_at <= max(
                epoch.start, found.registered_at
            )
            self._declared.add(epoch.number)
            if is_first and self._lacking:
                raise self._error(min(self._lacking))
        self._check_messages(frames[begin - at :], begin)

    def _check_messages(self, frames: bytes, at: int) -> None:
        if self._lacking:
            kinds, schemas = 1 << FrameKind.MESSAGE, frozenset(self._lacking)
            inputs, _ = _native.decode_inputs(
                frames, at=at, previous_term=0, kinds=kinds, schemas=schemas, service=NO_SERVICE
            )
            if passed := [one[SCHEMA_ID] for one in inputs if one[SCHEMA_ID] in schemas]:
                raise self._error(passed[0])

    def _error(self, schema_id: int) -> ProblemError:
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
        return ProblemError(
            Problem("handler_lost", text, {"service": service, "schema_id": schema_id}, steps)
        )
