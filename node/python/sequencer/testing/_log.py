"""In-memory log that admits frames like a leader, and the services that follow it."""

from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType
from typing import TYPE_CHECKING, TypeVar

import msgspec

from sequencer._bodies import promote_body, service_body
from sequencer._native import encode_body, encode_record
from sequencer.errors import NoAnswerError, RejectedError
from sequencer.state_machine import (
    BadInputPolicy,
    Input,
    MisuseError,
    OutputBatch,
    StateMachine,
    StoppedError,
    schema_of,
)
from sequencer.state_machine._machine import START
from sequencer.state_machine.inputs import CAUSE, KIND, SCHEMA_ID, SOURCE_ID
from sequencer.state_machine.message_check import encode_checked
from sequencer.state_machine.messages import message_classes
from sequencer.state_machine.query_failures import read_failure, skipped_positions
from sequencer.state_machine.versions import LogVersion
from sequencer.testing._check import check_replay
from sequencer.testing._frames import LoggedFrame, make_input
from sequencer.testing._replicas import InvariantError, Replicas
from sequencer.testing._service import TestedService, read_answer
from sequencer.testing._transfer import transfer
from sequencer.types import FrameKind, Position, QueryAnswer, service_id

if TYPE_CHECKING:
    from typing_extensions import TypeForm

START_NS = 1_750_000_000_000_000_000
"""Default start time of a log, in ns since the Unix epoch: in June 2025."""

NS_PER_S = 1_000_000_000
_OUTPUTS_MAX = 100_000
"""Largest number of outputs that may follow from one frame.

A larger number means that a state machine answers itself in an endless loop.
"""

R = TypeVar("R", bound=msgspec.Struct)


class MemoryLog:
    """Totally ordered log, whose clock advances only on request.

    Each call returns only after the services have handled the new frame, its outputs, and all frames that follow from
    them.

    Args:
        start_ns: Time of the first frame, in ns since the Unix epoch.
    """

    def __init__(self, *, start_ns: int = START_NS) -> None:
        self.time_ns = start_ns
        """Current time; it never goes back. `advance` moves it."""
        self._inputs: list[Input] = []
        self._services: list[Replicas] = []
        self._replaced: list[Replicas] = []
        """Replicas whose state another version has continued."""
        self._registered: set[int] = set()
        self._unnumbered: dict[int, str] = {}
        """Names by id of the services that were started without an id, or with 1."""
        self._sequences: dict[int, int] = {}
        self._known: dict[tuple[int, int], type[msgspec.Struct]] = {}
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

    # Add frames.

    def start(
        self,
        *machines: type[StateMachine],
        service: int | None = None,
        version: int = 1,
        replicas: int = 2,
        bad_input: BadInputPolicy = BadInputPolicy.STOP,
        previous: Mapping[int, Sequence[type[StateMachine]]] = MappingProxyType({}),
    ) -> TestedService:
        """Run state machines as a service, in the given order. The service handles the log from here on.

        Args:
            service: Service id. By default it comes from the name of the first class, as on a cluster; a later version
                with another class name belongs to the only service that was started without an id. If the service
                already exists, this call starts another version of it, which follows the log from the service's
                beginning and answers after its promotion. `upgrade` continues the state instead.
            replicas: Number of replicas. Each output comes from one of them, and the others must compute the same.
            bad_input: Policy for messages that cannot be decoded.
            previous: State machines of previous versions, by version, whose state this version continues.

        Raises:
            MisuseError: The state machines are invalid, or a later version could belong to several services.
        """
        is_unnumbered = service in (None, 1)
        service = self._service_of(machines, service, version)
        added = Replicas(
            machines,
            service=service,
            version=version,
            count=replicas,
            bad_input=bad_input,
            previous=previous,
        )
        self._services.append(added)
        if service not in self._registered:
            self._registered.add(service)
            if is_unnumbered:
                self._unnumbered[service] = added.kernels[0].name
            body = service_body(name=added.kernels[0].name, version=version, hold_bytes=0, tick_ns=0, agree=1)
            added.apply(self._inputs, self.end)
            self._append(FrameKind.SERVICE_REGISTRATION, body, source=service)
            if any(START in machine._spec.timers for machine in machines):
                self.advance()
        else:
            added.apply(self._inputs, self.end)
        self._settle()
        return TestedService(self, added)

    def publish(self, message: msgspec.Struct, *, session: int = 1_000_001, cause: int = 0) -> Position:
        """Append a message to the log, like a client session.

        Returns:
            Position of the message.

        Raises:
            MisuseError: The class is not a message.
            RejectedError: A field has a value of another type; nothing is appended.
            StoppedError: The message has stopped a service: a `PoisonError`, or a `DeterminismError`.
            ReplayMismatchError: Replicas computed different outputs.
            InvariantError: The message has left a state that violates a method marked with `@invariant`.
        """
        schema = schema_of(type(message), "publish")
        self._known.setdefault((schema.schema_id, schema.version), type(message))
        return self.publish_raw(
            encode_checked(message), schema=(schema.schema_id, schema.version), session=session, cause=cause
        )

    def call(
        self,
        service: TestedService,
        message: msgspec.Struct,
        answer: "TypeForm[R]",
        *,
        where: Callable[[R], bool] | None = None,
    ) -> R:
        """Publish a message, and return the answer that it has caused, like `Session.call`.

        Raises:
            NoAnswerError: The service sent no such answer.
            As `publish`.
        """
        first, at = len(self._inputs), self.publish(message)
        self._learn_messages()
        frames = map(self._to_frame, self._inputs[first:])
        outputs = [frame for frame in frames if (frame.cause, frame.source) == (at, service.id)]
        for one in outputs:
            if one.schema_id in message_classes(answer):
                found = read_answer(
                    service, repr(message), answer, (one.schema_id, one.schema_version, one.payload)
                )
                if where is None or where(found):
                    return found
        sent = ", ".join(repr(one.message) for one in outputs) or "nothing"
        raise NoAnswerError(f"service {service.name} answered {message!r} with {sent}", position=at)

    def publish_raw(
        self, payload: bytes, *, schema: tuple[int, int], session: int = 1_000_001, cause: int = 0
    ) -> Position:
        """Append any bytes to the log as a message with a schema id and version. As `publish`."""
        sequence = self._sequences[session] = self._sequences.get(session, 0) + 1
        at = self._append(
            FrameKind.MESSAGE,
            payload,
            source=session,
            epoch=1,
            sequence=sequence,
            schema=schema,
            cause=cause,
        )
        self._settle()
        return at

    def ask(self, service: TestedService, query: msgspec.Struct, reply: "TypeForm[R]") -> R:
        """Append a sequenced query to the log, and return its answer.

        Args:
            reply: Class of the answer, or a union of classes: `Has | NotFound`.

        Raises:
            RejectedError: The service sent no answer of this class. `kind` is `query_failed` if the answering method
                raised an exception.
            ReplayMismatchError: The answering method has changed the state, or as `publish`.
            StoppedError: As `publish`.
        """
        schema = schema_of(type(query), "ask")
        payload = encode_body(FrameKind.SEQUENCED_QUERY, service=service.id, request=encode_checked(query))
        at = self._append(
            FrameKind.SEQUENCED_QUERY,
            payload,
            source=1_000_002,
            epoch=1,
            schema=(schema.schema_id, schema.version),
        )
        self._settle()
        what = f"the {type(query).__name__} at {at}"
        # Timers may have caused an earlier output at the same frame.
        answers = (it for it in reversed(self._inputs) if (it[CAUSE], it[SOURCE_ID]) == (at, service.id))
        answer = next(answers, None)
        if answer is None:
            name = getattr(reply, "__name__", reply)
            raise RejectedError(
                f"service {service.name} did not answer {what} with {name}", kind="unknown_query"
            )
        schema_id, version, _, content = answer[SCHEMA_ID:]
        if (failure := read_failure(schema_id, version, content)) is not None:
            text = f"{failure.method} failed with {failure.error} at {what}; the service continues"
            raise RejectedError(text, kind="query_failed")
        return read_answer(service, what, reply, (schema_id, version, content))

    def query(self, service: TestedService, query: msgspec.Struct, reply: "TypeForm[R]") -> QueryAnswer[R]:
        """Query a service without a trace in the log, like `Client.query`. All replicas must give the same answer.

        Args:
            reply: Class of the answer, or a union of classes: `Has | NotFound`.

        Raises:
            RejectedError: The service sent no answer, or one of another class.
            ReplayMismatchError: Replicas gave different answers, or the answering method has changed the state.
            StoppedError: The service has stopped.
        """
        schema = schema_of(type(query), "query")
        schema_id, version, _, payload = service._replicas.answer(
            schema.schema_id, schema.version, encode_checked(query)
        )
        value = read_answer(service, f"the {type(query).__name__}", reply, (schema_id, version, payload))
        return QueryAnswer(value, Position(self._inputs[-1][0]), service.version, 0)

    def advance(self, seconds: float = 0.0, *, ns: int = 0) -> Position:
        """Advance the clock, and append a tick to the log, at which all due timers fire.

        Raises:
            ValueError: The step is negative.
        """
        step_ns = ns + round(seconds * NS_PER_S)
        if step_ns < 0:
            raise ValueError(f"the clock of a log cannot go back: {step_ns} ns")
        self.time_ns += step_ns
        at = self._append(FrameKind.TICK, b"")
        self._settle()
        return at

    # Operator commands.

    def skip(self, service: TestedService, position: Position) -> None:
        """Make a service skip an input that has stopped it, and restart the service. As `publish`."""
        self._append(FrameKind.SKIP, b"", source=service.id, cause=position, is_quiet=True)
        for replicas in self._services:
            if replicas.service == service.id:
                self._restart(replicas)
        self._settle()

    def upgrade(self, service: TestedService, *machines: type[StateMachine]) -> TestedService:
        """Promote the next version of a service, which continues its state.

        As on a cluster, the old version exports its state, and each new replica converts it without the old code. If
        the service has stopped at an input, the new version continues in front of that input. If the conversion fails,
        the old version goes on.

        Returns:
            The new version. Its `lost` names what the conversion has dropped.

        Raises:
            MisuseError: The state machines are invalid, or `service` has been upgraded already.
            HandoverError: The new version cannot continue the state.
            ReplayMismatchError: The replicas converted the state differently, or as `publish`.
            StoppedError, InvariantError: As `publish`.
        """
        old, version = self._running(service), service.version + 1
        new, lost, _ = self._transfer(old, machines, LogVersion.of(version))
        upgraded = TestedService(self, new, continues=old)
        upgraded.lost = lost
        self._settle()
        return upgraded

    def promote(self, to: TestedService) -> Position:
        """Promote a version: it answers every input from here on. As `publish`."""
        return self._switch(to, to.version, to._own)

    def return_from(self, service: TestedService) -> Position:
        """Roll an upgraded version back to the one whose state it continued. As `upgrade`.

        The state continues. From then on, `service` stands for the replicas of the older code.
        """
        older = service._continues
        version = (
            max(service._replicas.previous, default=0) if older is None else older.kernels[0].acting.version
        )
        if not version:
            raise MisuseError(f"version {service.version} continues no other version", path="return_from")
        return self._switch(service, version, older or service._own)

    def _switch(self, service: TestedService, version: int, code: Replicas) -> Position:
        """Let the code of a version answer for a service."""
        number, old = LogVersion(version, service.version), self._running(service)
        if service._continues is None:
            # Replicas from `start` have a state of their own, or the code of the previous versions.
            at = self._append_promotion(service.id, number, continues=bool(old.previous))
        else:
            machines = code.previous.get(version, code.machines)
            service._replicas, service.lost, at = self._transfer(old, machines, number)
        self._settle()
        return at

    def _running(self, service: TestedService) -> Replicas:
        if service._replicas in self._replaced:
            raise MisuseError(
                f"version {service.version} has been replaced; use the version that `upgrade` returned, and "
                "`return_from` for a rollback",
                path="service",
            )
        return service._replicas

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
            sequence=encode_record("continuation", version=1, at=0)[1] if continues else 0,
        )

    def _next_epoch(self, service: int) -> int:
        switches = (FrameKind.SERVICE_REGISTRATION, FrameKind.PROMOTE)
        return 1 + sum(item[KIND] in switches and item[SOURCE_ID] == service for item in self._inputs)

    def check(self) -> None:
        """Check that a replay gives the same results, in one piece and with restarts from snapshots.

        Raises:
            ReplayMismatchError: A replay gives other results.
            MisuseError: The state cannot be saved in a snapshot.
        """
        for replicas in (*self._replaced, *self._services):
            check_replay(replicas, self._inputs, self._skipped(replicas))

    # Internal methods.

    def _service_of(self, machines: Sequence[type[StateMachine]], given: int | None, version: int) -> int:
        """Return the id for `start`. Tests for earlier releases, where the default was 1, may mix 1 and the default."""
        if given is not None and (given != 1 or given in self._registered):
            return given
        # The kernel refuses invalid state machines.
        spec = getattr(next(iter(machines), None), "_spec", None)
        name = "" if spec is None else spec.name.lower()
        same = [number for number, known in self._unnumbered.items() if known == name]
        if given is None and service_id(name) in self._registered:
            return service_id(name)
        candidates = same or (list(self._unnumbered) if version > 1 else [])
        if len(candidates) > 1:
            raise MisuseError(
                f"version {version} of {name} could belong to {' or '.join(self._unnumbered.values())}; pass the `id` "
                "of its service as `service`",
                path="start",
            )
        return candidates[0] if candidates else given or service_id(name)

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
        """Admit outputs, and the outputs that follow from them, until there are no more."""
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

    def _admit(self, service: int, batch: OutputBatch) -> None:
        for number, (schema_id, version, cause, payload) in enumerate(batch.records):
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
        return frozenset(skipped_positions(self._inputs, replicas.service))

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
