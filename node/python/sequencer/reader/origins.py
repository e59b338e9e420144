"""Gives the outputs of a request with a key the keys that they get again if a restore loses that request.

The service emits an `Origin` in front of these outputs. A key consists of the service, the id in the origin, the schema
of the output, and its number among those of that schema. So an output keeps its key also if the request then emits a
further one of another class.

Invariant: a key depends on the log alone: not on batches or restarts, nor on the other classes that a reader handles.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Final

from sequencer._native import decode_inputs
from sequencer._records._bodies import NO_SERVICE
from sequencer.reader._checkpoint import OpenOrigin
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import (
    AT,
    CAUSE,
    END,
    EPOCH,
    KIND,
    PAYLOAD,
    SCHEMA_ID,
    SEQUENCE,
    SOURCE_ID,
)
from sequencer.state_machine.notices import ORIGIN_PREFIX, Origin, read_notice
from sequencer.types import FrameKind

_MESSAGE: Final = FrameKind.MESSAGE.value
_OUTPUT: Final = FrameKind.OUTPUT.value


class Origins:
    """Follows the origins of all services, ahead of the deliveries.

    Args:
        schemas: Those that the reader handles.
        known: The origins that are open where it begins.
        keys_from: Outputs before this position keep their keys from positions.

    Attributes:
        keys: By position, for the selected outputs that have an origin.
        open: By service, behind the newest frame.
    """

    def __init__(self, schemas: Iterable[int], known: Iterable[OpenOrigin] = (), keys_from: int = 0) -> None:
        self.schemas, self._keys_from = frozenset(schemas), keys_from
        self._wanted = self.schemas | {0}
        self.keys: dict[int, str] = {}
        self.open = {one.service: one for one in known}
        self._passed = tuple(self.open.values())
        self._changes: deque[tuple[int, int, tuple[OpenOrigin, ...]]] = deque()
        """Position and end of each frame that has changed `open`, with the result."""

    def decode(self, frames: bytes, at: int, previous_term: int) -> list[Input]:
        """Return what `select` needs of verified frames."""
        return decode_inputs(
            frames,
            at=at,
            previous_term=previous_term,
            kinds=1 << _MESSAGE,
            schemas=self._wanted,
            service=NO_SERVICE,
        )[0]

    def select(self, inputs: Sequence[Input]) -> list[Input]:
        """Take the next frames of the log, and return the messages and outputs that the reader handles."""
        schemas, selected = self.schemas, []
        for item in inputs:
            if item[KIND] == _OUTPUT and (not item[SCHEMA_ID] or item[SOURCE_ID] in self.open):
                self._see(item)
            if item[SCHEMA_ID] in schemas and item[KIND] in (_MESSAGE, _OUTPUT):
                selected.append(item)
        return selected

    def pass_to(self, position: int) -> tuple[OpenOrigin, ...]:
        """Forget the keys before a position, and return the origins that are open there."""
        while self._changes and self._changes[0][1] <= position:
            at, _, self._passed = self._changes.popleft()
            self.keys.pop(at, None)
        return self._passed

    def _see(self, item: Input) -> None:
        service, schema, origin = item[SOURCE_ID], item[SCHEMA_ID], self.open.get(item[SOURCE_ID])
        if not schema and item[PAYLOAD].startswith(ORIGIN_PREFIX):
            if not isinstance(found := read_notice(0, 0, item[PAYLOAD]), Origin):
                return
            last = item[SEQUENCE] + found.outputs
            self.open[service] = OpenOrigin(service, item[EPOCH], item[CAUSE], last, found.id.hex(), ())
        elif origin is None:
            return
        elif (item[EPOCH], item[CAUSE]) != (origin.epoch, origin.cause) or item[SEQUENCE] > origin.last:
            del self.open[service]
        elif schema in self.schemas:
            counts = dict(origin.counts)
            counts[schema] = counts.get(schema, 0) + 1
            if item[AT] >= self._keys_from:
                self.keys[item[AT]] = f"{service}-{origin.id}-{schema}-{counts[schema]}"
            self.open[service] = origin._replace(counts=tuple(counts.items()))
        else:
            return
        self._changes.append((item[AT], item[END], tuple(self.open.values())))
