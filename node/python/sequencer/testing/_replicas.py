"""Replicas of one service on an in-memory log.

The first output enters the log, and all other replicas must compute the same.
"""

from collections.abc import Mapping, Sequence
from typing import TypedDict

from sequencer._records._starts import ServiceStart
from sequencer.errors import SequencerError
from sequencer.state_machine import (
    BadInputPolicy,
    Input,
    Kernel,
    OutputBatch,
    Record,
    StateMachine,
    StoppedError,
)
from sequencer.state_machine.message_types import MessageTypes
from sequencer.testing._zones import running_as
from sequencer.types import Position

_BATCH_BYTES = 1 << 20
CAUSES = (
    "look for state outside of the state machine, iteration over sets, id() or hash(), and the local time zone, as in "
    "datetime.fromtimestamp(seconds) without a time zone"
)
"""Causes of differences between replicas that no guard detects."""


class ReplayMismatchError(SequencerError):
    """The same log gave different results, so a state machine depends on more than its inputs.

    Attributes:
        position: Position at which the difference was detected.
    """

    def __init__(self, message: str, *, position: Position) -> None:
        super().__init__(message)
        self.position = position


class InvariantError(SequencerError):
    """A frame has left the state of a service in violation of a method marked with `@invariant`.

    Attributes:
        position: Position of that frame.
        violations: The violated invariants, each as `Machine.method: reason`.
    """

    def __init__(self, message: str, *, position: Position, violations: list[str]) -> None:
        super().__init__(message)
        self.position = position
        self.violations = violations


class Options(TypedDict):
    """Arguments of a kernel."""

    service: int
    version: int
    replica: int
    bad_input: BadInputPolicy
    skips: frozenset[int]
    previous: Mapping[int, Sequence[type[StateMachine]]]


def _changed_error(what: str, service: str, position: Position) -> ReplayMismatchError:
    return ReplayMismatchError(
        f"{what} has changed the state of service {service}: a method marked with @answers must only read it; "
        "note that a lookup in a defaultdict adds the key, but `.get` does not",
        position=position,
    )


class Replicas:
    """The kernels of one version of a service."""

    def __init__(
        self,
        machines: Sequence[type[StateMachine]],
        *,
        service: int,
        version: int,
        count: int,
        bad_input: BadInputPolicy,
        previous: Mapping[int, Sequence[type[StateMachine]]],
        name: str | None = None,
    ) -> None:
        self.name = name
        """Name of the service; None for that of the first state machine."""
        self.machines = tuple(machines)
        self.previous = dict(previous)
        self.service = service
        self.version = version
        self.bad_input = bad_input
        self.snapshot: bytes | None = None
        """Snapshot from which replicas restart; None for their beginning."""
        self._base: bytes | None = None
        """Snapshot of the state that these replicas have continued; None if they began at the start of the log."""
        self.start: ServiceStart | None = None
        """Start of the service, if it has history."""
        self.kernels = [self.make_kernel(number) for number in range(count)]
        self._first = 0

    def make_kernel(
        self, replica: int, snapshot: bytes | None = None, skips: frozenset[int] = frozenset()
    ) -> Kernel:
        """Create a kernel, either from a snapshot or at the beginning of these replicas."""
        options, snapshot = self.options(replica, skips), snapshot or self._base
        if snapshot is None:
            return self._prepared(Kernel(self.machines, **options))
        return self._prepared(Kernel.restore(snapshot, self.machines, **options))

    def options(self, replica: int, skips: frozenset[int]) -> Options:
        """Return the arguments of a kernel."""
        return Options(
            service=self.service,
            version=self.version,
            replica=replica,
            bad_input=self.bad_input,
            skips=skips,
            previous=self.previous,
        )

    def begin_at(self, start: ServiceStart | None) -> None:
        """Take the start of the service, before the kernels have applied anything."""
        self.start = start
        self.kernels = [self._prepared(kernel) for kernel in self.kernels]

    def begin_with(self, kernels: Sequence[Kernel]) -> None:
        """Run kernels that have just continued the state of another version."""
        self.kernels = [self._prepared(kernel) for kernel in kernels]
        self._base = self.kernels[0].snapshot()

    def violations(self) -> list[str]:
        """Return the invariants that the state violates; none after a stop, since the state may be half changed."""
        kernel = self.kernels[0]
        return kernel.violations() if kernel.has_invariants and kernel.stopped is None else []

    def _prepared(self, kernel: Kernel) -> Kernel:
        kernel.name = self.name or self.machines[0]._spec.name.lower()
        if self.start is not None:
            kernel.begin_at(self.start)
        kernel.look_for_changes()
        kernel.check_state()
        return kernel

    def apply(self, inputs: Sequence[Input], upto: Position) -> None:
        """Apply the next part of the log to every replica that has not stopped.

        Raises:
            StoppedError: A replica has stopped, and so have all others.
            ReplayMismatchError: Replicas computed different outputs.
        """
        error: StoppedError | None = None
        for kernel in self.kernels:
            if kernel.stopped is not None:
                continue
            try:
                with running_as(kernel.replica):
                    kernel.apply(inputs, upto)
            except StoppedError as stopped:
                error = stopped
            self._check_agreement(kernel)
        if error is not None:
            raise error

    def _check_agreement(self, kernel: Kernel) -> None:
        found = kernel.divergence
        if found is not None:
            raise ReplayMismatchError(
                f"replica {kernel.replica} of service {kernel.name} computed an output {found.k} for the input at "
                f"{found.cause} that differs from the one in the log: {kernel.describe_divergence()}; {CAUSES}",
                position=found.cause,
            )
        if kernel.changing_answer:
            raise _changed_error(kernel.changing_answer, kernel.name, kernel.position)

    def answer(self, schema_id: int, version: int, payload: bytes) -> Record:
        """Let every replica answer a query that is not in the log.

        Raises:
            RejectedError: The service has no answer.
            ReplayMismatchError: Replicas gave different answers, or the answering method has changed the state.
            StoppedError: The replicas have stopped.
        """
        answers = []
        for kernel in self.kernels:
            before = kernel.measure().digest
            try:
                with running_as(kernel.replica):
                    answers.append(kernel.answer(schema_id, version, payload))
            finally:
                if kernel.measure().digest != before:
                    raise _changed_error(f"answering schema {schema_id}", kernel.name, kernel.position)
        if any(answer != answers[0] for answer in answers):
            raise ReplayMismatchError(
                f"replicas of service {self.kernels[0].name} gave different answers to a query of schema {schema_id}: "
                f"{' and '.join(MessageTypes().show(one[0], one[1], one[3]) for one in answers)}; {CAUSES}",
                position=self.kernels[0].position,
            )
        return answers[0]

    def take(self) -> OutputBatch | None:
        """Return outputs that are not in the log yet, from each replica in turn."""
        self._first = (self._first + 1) % len(self.kernels)
        kernel = self.kernels[self._first]
        # Continue with the first output that is not in the log, whichever replica sent the earlier ones.
        kernel.rewind()
        return kernel.outputs(_BATCH_BYTES)

    def restart(self, inputs: Sequence[Input], upto: Position, skips: frozenset[int]) -> None:
        """Stop all replicas, and restart them from `snapshot` or from their beginning.

        Raises:
            As `apply`.
        """
        self.kernels = [self.make_kernel(number, self.snapshot, skips) for number in range(len(self.kernels))]
        start = self.kernels[0].position
        self.apply([item for item in inputs if item[0] >= start], upto)
