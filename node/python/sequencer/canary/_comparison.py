"""Counts and names the messages that a version answers differently than the log."""

from collections.abc import Container, Sequence
from typing import Final

import msgspec

from sequencer.canary._expectations import Expectation, first_unexpected
from sequencer.canary._report import CanaryReport, MessageCount, NewerSchema
from sequencer.canary.decoding import Classes, Decoding
from sequencer.canary.differences import Answer, Difference, What
from sequencer.canary.matching import Judged, difference_of, read_input
from sequencer.state_machine import Input, StateMachine
from sequencer.state_machine.inputs import KIND, SCHEMA_ID, SCHEMA_VERSION
from sequencer.types import FrameKind, Position

DIFFERENCES_KEPT: Final = 100
_MESSAGES: Final = (FrameKind.MESSAGE, FrameKind.SEQUENCED_QUERY, FrameKind.OUTPUT)


# fault: each-message-scans-all-classes/1
def decoding_of(machines: Sequence[type[StateMachine]], declared: Classes) -> Decoding:
    """Find the classes of messages; those of the first state machines take precedence.

    This takes time in proportion to the number of versions, so a comparison does it once.
    """
    return Decoding(machines[::-1], {}, declared)


class Comparison:
    """Result of a comparison with the log.

    Args:
        service: Id of the service.
        decoding: Classes of messages, for names in reports.
        expectations: Intended differences.

    Attributes:
        since: Position at which the comparison began; None before that.
        messages: Compared messages by schema id.
        differences: First unexpected differences.
        newer: Outputs in a higher schema version than in the log, by schema id.
    """

    def __init__(self, service: int, decoding: Decoding, expectations: Sequence[Expectation]) -> None:
        self._service = service
        self._expectations = expectations
        self._decoding = decoding
        self._forget()

    def _forget(self) -> None:
        self.since: Position | None = None
        self.messages: dict[int, MessageCount] = {}
        self.differences: list[Difference] = []
        self.newer: dict[int, NewerSchema] = {}

    def resume(self, report: CanaryReport) -> None:
        """Keep what the same code has found before a restart, unless all differences are declared by now."""
        self.newer = {one.schema_id: one for one in report.newer}
        if not all(map(self._is_declared, report.differences)):
            self.messages, self.differences = report.messages, report.differences

    def _is_declared(self, difference: Difference) -> bool:
        return difference.what is What.OUTPUT and self._explains(difference.computed, difference.logged)

    def _explains(self, computed: Answer | None, logged: Answer | None) -> bool:
        """Return whether the expectations cover all that differs between two messages."""
        own, other = ([] if one is None else [one] for one in (computed, logged))
        return first_unexpected(self._expectations, self._decoding, own, other) is None

    # fault: each-message-scans-all-classes/2
    def _unexpected(self, judged: Judged) -> Difference | None:
        """Return the first difference of an input that is not declared, and note outputs in a higher schema version."""
        read = self._decoding.read
        computed = [read(one[0], one[1], one[3]) for one in judged.computed]
        known = {one[SCHEMA_ID]: one[SCHEMA_VERSION] for one in judged.logged}
        for one in computed:
            if known.get(one.schema_id, one.schema_version) < one.schema_version:
                name = one.name or str(one.schema_id)
                self.newer[one.schema_id] = NewerSchema(
                    schema_id=one.schema_id, name=name, version=one.schema_version
                )
        if judged.failure or not self._expectations:
            return difference_of(judged, read)
        logged = [read_input(one, read) for one in judged.logged]
        found = first_unexpected(self._expectations, self._decoding, computed, logged)
        if found is None:
            return None
        own, other = found
        rest = judged._replace(computed=judged.computed[own:], logged=judged.logged[other:])
        return msgspec.structs.replace(difference_of(rest, read), ordinal=own)

    def _note(self, count: MessageCount, difference: Difference) -> None:
        count.differing += 1
        if len(self.differences) < DIFFERENCES_KEPT:
            self.differences.append(difference)

    def _count(self, item: Input | None, handled: Container[int]) -> MessageCount:
        """Return the count for the type of an input. At a frame that the service does not handle, a timer has run."""
        if item is not None and (item[KIND] not in _MESSAGES or item[SCHEMA_ID] not in handled):
            item = None
        schema_id = 0 if item is None else item[SCHEMA_ID]
        found = self.messages.get(schema_id)
        if found is None:
            name = "timer" if item is None else read_input(item, self._decoding.read).name or str(schema_id)
            found = self.messages[schema_id] = MessageCount(name=name)
        return found
