"""Stops a kernel in front of an input with an output that the leader would refuse.

The refusal itself comes too late: the log may have other outputs of that input by then, so that neither a skip nor
other code can take it back. Only the present owner of a schema counts, and old log may name an earlier one.
"""

from typing import Final

from sequencer import _native
from sequencer._records._bodies import OwnerKind, SchemaOwner, read_schema
from sequencer._records._switch_records import Whereabouts
from sequencer.service._leader._leader import Leader
from sequencer.service._leader._whereabouts import WhereaboutsQuestion
from sequencer.service._native_kernel import NativeKernel
from sequencer.state_machine import Kernel, StoppedError
from sequencer.state_machine._errors import OutputRefused
from sequencer.types import Position

_ASK_AGAIN_S: Final = 1.0


class OutputLimits:
    """Largest payload of the cluster, and the schemas that belong to others than one service."""

    def __init__(self, native: _native.Client, leader: Leader, service: int) -> None:
        self._native = native
        self._service = service
        self._question = WhereaboutsQuestion(leader, service, lambda located: self.learn(located.whereabouts))
        self._foreign: frozenset[int] = frozenset()
        self._known_to = Position(0)
        self._admitted_to = 0
        """End of the inputs whose outputs the log has admitted under other limits."""

    def learn(self, found: Whereabouts | None) -> None:
        """Take the owners of all schemas from an answer of the leader."""
        if found is not None:
            self._known_to, self._foreign = found.end, frozenset()
            for row in found.schemas:
                self._note(row.id, SchemaOwner(row.version, OwnerKind(row.owner_kind), row.owner))

    def read(self, registration: bytes, end: Position) -> None:
        """Process the registration of a schema, from a part of the log that ends at a position."""
        if end >= self._known_to and (found := read_schema(registration)) is not None:
            self._note(*found)

    def _note(self, schema_id: int, owner: SchemaOwner) -> None:
        is_free = owner.is_released or (owner.kind, owner.owner) == (OwnerKind.SERVICE, self._service)
        self._foreign = self._foreign - {schema_id} if is_free else self._foreign | {schema_id}

    def impose(self, kernel: Kernel | NativeKernel) -> None:
        """Pass the limits to a kernel."""
        if not isinstance(kernel, Kernel):
            return
        if kernel.position < self._admitted_to:
            kernel._limit_outputs(_native.PAYLOAD_BYTES_MAX, frozenset())
        else:
            kernel._limit_outputs(self._native.payload_bytes_max, self._foreign)

    def turn(self, halt: StoppedError | None, passed_to: Position | None, now_s: float) -> bool:
        """Return whether a halt at a limit is over: its schema was released, or the log has the output already.

        Args:
            passed_to: Newest input that other replicas have handled, if it lies at or behind the halt.
        """
        cause = None if halt is None else halt.__cause__
        if not isinstance(cause, OutputRefused):
            return False
        if passed_to is not None and passed_to >= self._admitted_to:
            self._admitted_to = passed_to + 1
            return True
        if not cause.foreign:
            return False
        if not self._question.is_open:
            self._question.ask(pause_s=_ASK_AGAIN_S)
        self._question.turn(now_s)
        return cause.foreign not in self._foreign
