"""Appends frames like a leader, takes each one to the replicas of all services, and admits their outputs."""

from collections.abc import Callable, Sequence

import msgspec

from sequencer._native import encode_body, encode_record
from sequencer._records._bodies import promote_body
from sequencer._records._rules import Rules
from sequencer.errors import RejectedError
from sequencer.state_machine import (
    Input,
    OutputBatch,
    StateMachine,
    StoppedError,
)
from sequencer.state_machine.inputs import KIND, SOURCE_ID
from sequencer.state_machine.skips import find_skip_keys
from sequencer.state_machine.versions import LogVersion
from sequencer.testing._frames import LoggedFrame, make_input
from sequencer.testing._reading import TestedReader
from sequencer.testing._replicas import InvariantError, Replicas
from sequencer.testing._transfer import transfer
from sequencer.types import FrameKind, Position

_OUTPUTS_MAX = 100_000
"""Largest number of outputs that may follow from one frame.

A larger number means that a state machine answers itself in an endless loop.
"""
_TICKS_MAX = 200_000
"""Largest number of ticks in one step of the clock. A timer for every second needs 86,400 in a day."""
_OVERDUE_TICKS_MAX = 100
"""Largest number of further ticks at one time. It lets time pass although a timer sets itself for the present."""


class MemoryLeader:
    """The frames of a `MemoryLog`, and the replicas that follow them."""

    def __init__(self, start_ns: int) -> None:
        self.time_ns = start_ns
        """Current time; it never goes back. `advance` moves it."""
        self._inputs: list[Input] = []
        self._services: list[Replicas] = []
        self._replaced: list[Replicas] = []
        """Replicas whose state another version has continued."""
        self._readers: list[TestedReader] = []
        self._known: dict[tuple[int, int], type[msgspec.Struct]] = {}
        self._owners: dict[int, int] | None = None
        """The service that emits each schema; None if everybody may send everything."""
        self.readers: list[Callable[[Input], None]] = []
        """Functions that receive each new frame."""
        self._append(
            FrameKind.NEW_TERM, encode_body(FrameKind.NEW_TERM, term=1, previous=0, leader=1), source=1
        )

    @property
    def end(self) -> Position:
        """Position of the next frame."""
        return Position(self._inputs[-1][1] if self._inputs else 0)

    @property
    def frames(self) -> list[LoggedFrame]:
        """All frames in order."""
        self._learn_messages()
        return [self._to_frame(item) for item in self._inputs]

    @property
    def inputs(self) -> Sequence[Input]:
        """All frames in order, in the form that `readers` receive."""
        return self._inputs

    def _transfer(
        self, old: Replicas, machines: Sequence[type[StateMachine]], to: LogVersion
    ) -> tuple[Replicas, list[str], Position]:
        """Replace replicas by others that continue their state. Return these, the losses, and the switch's position."""
        self._settle()
        self._learn_messages()
        epoch, kernel = self._next_epoch(old.service), old.kernels[0]
        new, lost = transfer(old, machines, self._inputs, self._skipped(old), version=to.version, epoch=epoch)
        start = new.kernels[0].position
        new.apply([item for item in self._inputs if item[0] >= start], self.end)
        self._services[self._services.index(old)] = new
        self._replaced.append(old)
        # Other versions on this log learn of the switch from these two frames. The new replicas ignore them.
        at = self._append_promotion(old.service, to, continues=True)
        if kernel.is_in_charge:
            k = kernel.admitted[1] if kernel.admitted[0] == kernel.epoch else 0
            self._append(
                FrameKind.OUTPUT_END, b"", source=old.service, epoch=kernel.epoch, sequence=k + 1, cause=at
            )
        return new, lost, at

    def _append_promotion(self, service: int, to: LogVersion, *, continues: bool) -> Position:
        return self._append(
            FrameKind.PROMOTE,
            promote_body(version=to.number, at=0),
            source=service,
            epoch=self._next_epoch(service),
            schema=(0, Rules.EXACT),
            sequence=encode_record("continuation", version=1, at=0)[1] if continues else 0,
        )

    def _next_epoch(self, service: int) -> int:
        switches = (FrameKind.SERVICE_REGISTRATION, FrameKind.PROMOTE)
        return 1 + sum(item[KIND] in switches and item[SOURCE_ID] == service for item in self._inputs)

    def _append(
        self,
        kind: FrameKind,
        payload: bytes,
        *,
        source: int = 0,
        epoch: int = 0,
        sequence: int = 0,
        schema: tuple[int, int] = (0, 0),
        cause: int = 0,
        is_quiet: bool = False,
    ) -> Position:
        item = make_input(
            self.end,
            self.time_ns,
            kind,
            payload,
            source=source,
            epoch=epoch,
            sequence=sequence,
            schema=schema,
            cause=cause,
        )
        self._inputs.append(item)
        for reader in self.readers:
            reader(item)
        if not is_quiet:
            self._apply([item])
            # A state machine may set up its state in `@on_start`, which runs at the frame after the registration.
            if kind is not FrameKind.SERVICE_REGISTRATION:
                self._check_invariants(item)
        return Position(item[0])

    def _apply(self, inputs: Sequence[Input]) -> None:
        """Apply frames to every service, even if one of them stops."""
        error: StoppedError | None = None
        for replicas in self._services:
            try:
                replicas.apply(inputs, self.end)
            except StoppedError as stopped:
                error = error or stopped
        if error is not None:
            raise error

    def _check_invariants(self, item: Input) -> None:
        for replicas in self._services:
            if violations := replicas.violations():
                self._learn_messages()
                frame = self._to_frame(item)
                what = (
                    f"the {frame.kind.name.lower()} frame" if frame.message is None else repr(frame.message)
                )
                raise InvariantError(
                    f"after {what} at position {frame.position}, version {replicas.version} of service "
                    f"{replicas.kernels[0].name} violates {'; and '.join(violations)}",
                    position=frame.position,
                    violations=violations,
                )

    def _settle(self) -> None:
        """Admit outputs until no service emits another one."""
        admitted = 0
        is_moving = True
        while is_moving:
            is_moving = False
            for replicas in self._services:
                batch = replicas.take()
                if batch is None:
                    continue
                is_moving = True
                admitted += len(batch.records)
                if admitted > _OUTPUTS_MAX:
                    raise RejectedError(
                        f"more than {_OUTPUTS_MAX} outputs follow from one frame: check whether a state machine "
                        "handles its own outputs"
                    )
                self._admit(replicas.service, batch)
        for reader in self._readers:
            reader.catch_up()

    def _tick(self, time_ns: int) -> Position:
        self.time_ns = time_ns
        at = self._append(FrameKind.TICK, b"")
        self._settle()
        return at

    def _run_timers(self, end_ns: int) -> Position:
        """Append a tick at each time at which a timer is due, and at `end_ns`. Return the position of the last one."""
        at, overdue_ticks = self.end, 0
        for _ in range(_TICKS_MAX):
            if overdue_ticks < _OVERDUE_TICKS_MAX and self._first_due_ns(0, end_ns + 1) <= self.time_ns:
                at, overdue_ticks = self._tick(self.time_ns), overdue_ticks + 1
            elif self.time_ns < end_ns:
                at, overdue_ticks = self._tick(self._first_due_ns(self.time_ns + 1, end_ns)), 0
            else:
                return at
        raise RejectedError(
            f"timers are due at more than {_TICKS_MAX} times in this step: advance by less, or pass `jump=True`"
        )

    def _first_due_ns(self, at_least_ns: int, at_most_ns: int) -> int:
        """Return the first due time of a running service in a range, or the end of the range."""
        kernels = (replicas.kernels[0] for replicas in self._services)
        times = (kernel.first_due_ns(at_least_ns) for kernel in kernels if kernel.stopped is None)
        return min([at_most_ns, *(due_ns for due_ns in times if due_ns is not None)])

    def _check_owner(self, schema: tuple[int, int], service: int | None) -> None:
        """Refuse a message of a service, or with None of a client, if another service emits its schema."""
        if self._owners is None or not schema[0]:
            return
        owner = (
            self._owners.get(schema[0]) if service is None else self._owners.setdefault(schema[0], service)
        )
        if owner not in (None, service):
            self._learn_messages()
            names: dict[int | None, str] = {one.service: one.kernels[0].name for one in self._services}
            message = getattr(self._known.get(schema), "__name__", "the message")
            sender, step = (
                "a client",
                f"to send it in a test, leave out {names[owner]} with `from_project(services=...)`",
            )
            if service is not None:
                sender, step = (
                    f"service {names[service]}",
                    "give each service its own output classes and schema ids",
                )
            raise RejectedError(
                f"{sender} cannot send {message} (schema {schema[0]}), which belongs to service {names[owner]}; {step}",
                kind="not_owner",
            )

    def _admit(self, service: int, batch: OutputBatch) -> None:
        for number, (schema_id, version, cause, payload) in enumerate(batch.records):
            self._check_owner((schema_id, version), service)
            self._append(
                FrameKind.OUTPUT,
                payload,
                source=service,
                epoch=batch.epoch,
                sequence=batch.first_k + number,
                schema=(schema_id, version),
                cause=cause,
            )
        if batch.end_at is not None:
            self._append(
                FrameKind.OUTPUT_END,
                b"",
                source=service,
                epoch=batch.epoch,
                sequence=batch.first_k + len(batch.records),
                cause=batch.end_at,
            )

    def _restart(self, replicas: Replicas) -> None:
        # A new kernel knows its output classes only after it has emitted them, so save the known ones.
        self._learn_messages()
        replicas.restart(self._inputs, self.end, self._skipped(replicas))
        self._settle()

    def _skipped(self, replicas: Replicas) -> frozenset[int]:
        return frozenset(find_skip_keys(self._inputs, replicas.service))

    def _learn_messages(self) -> None:
        for replicas in self._services:
            for kernel in replicas.kernels:
                self._known.update(kernel.emitted_schemas)

    def _to_frame(self, item: Input) -> LoggedFrame:
        at, _, time_ns, kind, source, epoch, sequence, schema_id, version, cause, payload = item
        message = None
        known = self._known.get((schema_id, version))
        if known is not None and kind in (FrameKind.MESSAGE, FrameKind.OUTPUT):
            try:
                message = msgspec.msgpack.decode(payload, type=known)
            except msgspec.MsgspecError:
                message = None
        return LoggedFrame(
            Position(at),
            time_ns,
            FrameKind(kind),
            source,
            sequence,
            epoch,
            Position(cause),
            schema_id,
            version,
            payload,
            message,
        )
