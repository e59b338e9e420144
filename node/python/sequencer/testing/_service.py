"""Handle of a service that follows an in-memory log."""

from typing import TYPE_CHECKING, TypeVar

import msgspec

from sequencer.state_machine import StateMachine
from sequencer.testing._replicas import Replicas
from sequencer.types import FrameKind

if TYPE_CHECKING:
    from sequencer.testing._log import MemoryLog

M = TypeVar("M", bound=StateMachine)


class TestedService:
    """Service that follows an in-memory log. `MemoryLog.start` creates it."""

    __test__ = False  # pytest collects classes whose names begin with `Test`

    def __init__(self, log: "MemoryLog", replicas: Replicas) -> None:
        self._log = log
        self._replicas = replicas
        self._taken = 0

    @property
    def id(self) -> int:
        """Id of the service in the log."""
        return self._replicas.service

    @property
    def name(self) -> str:
        """Name of the first state machine, in lower case."""
        return self._replicas.kernels[0].name

    @property
    def version(self) -> int:
        """Version of the service."""
        return self._replicas.version

    def machine(self, machine: type[M]) -> M:
        """Return a state machine of the first replica, for assertions on its state."""
        return self._replicas.kernels[0].machine(machine)

    @property
    def outputs(self) -> list[msgspec.Struct]:
        """All outputs of the service in order, from all versions."""
        frames = (frame for frame in self._log.frames if frame.kind is FrameKind.OUTPUT)
        return [frame.message for frame in frames if frame.source == self.id and frame.message is not None]

    def take(self) -> list[msgspec.Struct]:
        """Return the outputs since the last call."""
        outputs = self.outputs
        new = outputs[self._taken :]
        self._taken = len(outputs)
        return new

    def snapshot(self) -> bytes:
        """Take a snapshot at the end of the log. Later restarts begin with it."""
        self._replicas.snapshot = self._replicas.kernels[0].snapshot()
        return self._replicas.snapshot

    def restart(self) -> None:
        """Stop all replicas, and restart them from the newest snapshot or from the start of the log."""
        self._log._restart(self._replicas)
