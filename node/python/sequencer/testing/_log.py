"""In-memory log for tests: what clients and an operator do to it. `_leader` orders and delivers the frames."""

import warnings
from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Literal, Self

import msgspec

from sequencer._native import encode_body
from sequencer._records._bodies import service_body
from sequencer._records._rules import Rules
from sequencer._records._starts import ServiceStart, expectation_body
from sequencer.errors import RejectedError
from sequencer.reader import Reader
from sequencer.state_machine import (
    BadInputPolicy,
    MisuseError,
    StateMachine,
    schema_of,
)
from sequencer.state_machine._keys import check_keepers
from sequencer.state_machine._machine import START
from sequencer.state_machine.inputs import CAUSE, PAYLOAD, SCHEMA_ID, SCHEMA_VERSION, SOURCE_ID
from sequencer.state_machine.log_time import duration_ns
from sequencer.state_machine.message_check import encode_checked
from sequencer.state_machine.notices import read_notice
from sequencer.state_machine.query_failures import read_failure
from sequencer.state_machine.sent_messages import sent_schemas, shared_outputs
from sequencer.state_machine.versions import LogVersion
from sequencer.testing._calls import find_answer
from sequencer.testing._check import check_replay
from sequencer.testing._extremes import extremes_of
from sequencer.testing._leader import MemoryLeader
from sequencer.testing._project_code import ProjectCode, lint_if_listed
from sequencer.testing._reading import TestedReader
from sequencer.testing._replicas import Replicas
from sequencer.testing._service import TestedService, read_answer
from sequencer.testing._service_ids import ServiceIds
from sequencer.types import FrameKind, Position, QueryAnswer, service_id

if TYPE_CHECKING:
    from typing import TypeForm

START_NS = 1_750_000_000_000_000_000
"""Default start time of a log, in ns since the Unix epoch: in June 2025."""

NS_PER_S = 1_000_000_000


class MemoryLog(MemoryLeader):
    """Totally ordered log, whose clock advances only on request.

    Each call returns only after the services have handled the new frame, its outputs, and all frames that follow from
    them.

    Args:
        start_ns: Time of the first frame, in ns since the Unix epoch.
    """

    def __init__(self, *, start_ns: int = START_NS) -> None:
        super().__init__(start_ns)
        self._ids = ServiceIds()
        self._starts: dict[int, ServiceStart] = {}
        self._sequences: dict[int, int] = {}
        self._named: dict[str, TestedService] = {}
        self._project: ProjectCode | None = None
        self._is_deploying = False
        """While it is set, `start` admits no outputs, so that later services miss none."""

    @classmethod
    def from_project(
        cls,
        directory: str | Path | None = None,
        *,
        services: Collection[str] = (),
        readers: Collection[str] = (),
        start_ns: int = START_NS,
    ) -> Self:
        """Return a log with the services that pyproject.toml lists, deployed together; see `service` and `reader`.

        As on a cluster, a schema belongs to the service that emits it. From any other sender, it raises a
        `RejectedError` of the kind `not_owner`.

        Args:
            directory: Directory of the project, or one below it; by default the current one. The project's directory
                and its `src` are added to `sys.path`.
            services: Names of the services to start; by default all.
            readers: Names of the readers to run, with their configuration from the list; by default none.

        Raises:
            ConfigError: The list is missing or invalid, or lacks a name or a class; or two services emit one message.
            MisuseError: As `start`.
        """
        log = cls(start_ns=start_ns)
        log._project = project = ProjectCode(Path(directory or "."))
        for name in readers:
            log.reader(name)
        log._is_deploying = True
        entries = project.list.chosen_services(services)
        outputs = {entry.name: sent_schemas(project.machines(entry)) for entry in entries}
        for name, text in shared_outputs(outputs).items():
            raise project.list.service(name).error(text)
        log._owners = {schema: service_id(name) for name, sent in outputs.items() for schema in sent}
        for entry in entries:
            log.start(
                *project.machines(entry),
                name=entry.name,
                version=entry.version,
                start="history" if entry.start == "history" else "registration",
            )
        log._is_deploying = False
        log.advance()
        return log

    def service(self, name: str) -> TestedService:
        """Return the service with a name: the version that was started first, or the newest result of `upgrade`.

        Raises:
            MisuseError: No service has this name.
        """
        if name not in self._named:
            known = ", ".join(self._named) or "none"
            raise MisuseError(f"no service is named {name!r}; the services are: {known}", path="service")
        return self._named[name]

    def reader(self, name: str, /, **config: object) -> TestedReader:
        """Return a reader of the project. The first call starts it, as `read` does.

        Args:
            config: Fields that replace those of its configuration in pyproject.toml.

        Raises:
            ConfigError: The project has no such reader, or its configuration is invalid.
            MisuseError: The log does not come from `from_project`, or the reader already runs with its configuration.
        """
        running = next((one for one in self._readers if one.reader.name == name), None)
        if running is not None and not config:
            return running
        if running is not None or self._project is None:
            why = (
                "is running already"
                if running
                else "needs a log from `MemoryLog.from_project`; or use `read`"
            )
            raise MisuseError(f"reader {name} {why}", path="reader")
        return self.read(self._project.reader(name, config))

    # Add frames.

    def start(
        self,
        *machines: type[StateMachine],
        name: str | None = None,
        service: int | None = None,
        version: int = 1,
        replicas: int = 2,
        bad_input: BadInputPolicy = BadInputPolicy.STOP,
        previous: Mapping[int, Sequence[type[StateMachine]]] = MappingProxyType({}),
        start: Literal["registration", "history"] = "registration",
    ) -> TestedService:
        """Run state machines as a service, in the given order. The service handles the log from here on.

        Args:
            name: Name of the service, which also gives its id; by default that of the first class.
            service: Service id. By default it comes from the name of the first class, as on a cluster; a later version
                with another class name belongs to the only service that was started without an id. If the service
                already exists, this call starts another version of it, which follows the log from the service's
                beginning and answers after its promotion. `upgrade` continues the state instead.
            replicas: Number of replicas. Each output comes from one of them, and the others must compute the same.
            bad_input: Policy for messages that cannot be decoded.
            previous: State machines of previous versions, by version, whose state this version continues.
            start: With `history`, a new service builds its state from all earlier frames, without outputs for them.

        Raises:
            MisuseError: The state machines are invalid, or a later version could belong to several services.
        """
        if name is not None and service is None:
            service = service_id(name)
        is_unnumbered = service in (None, 1)
        service = self._ids.choose(machines, service, version)
        added = Replicas(
            machines,
            service=service,
            version=version,
            count=replicas,
            bad_input=bad_input,
            previous=previous,
            name=name,
        )
        others = {one.kernels[0].name: one.machines for one in self._services if one.service != service}
        check_keepers({**others, added.kernels[0].name: machines})
        if start not in ("registration", "history"):
            raise MisuseError(f"start is {start!r}, but must be registration or history", path="start")
        if start == "history" and service not in self._ids:
            self._append(
                FrameKind.CLUSTER_VERSION, expectation_body({added.kernels[0].name: service}, stored_to=0)
            )
            self._starts[service] = ServiceStart(Position(0), self.end, version, Rules.EXACT)
        added.begin_at(self._starts.get(service))
        self._services.append(added)
        if service not in self._ids:
            self._ids.add(service, added.kernels[0].name, is_unnumbered=is_unnumbered)
            body = service_body(name=added.kernels[0].name, version=version, hold_bytes=0, tick_ns=0, agree=1)
            added.apply(self._inputs, self.end)
            self._append(
                FrameKind.SERVICE_REGISTRATION,
                body,
                source=service,
                schema=(0, Rules.EXACT),
                cause=added.start.at if added.start else 0,
            )
            if not self._is_deploying and any(START in machine._spec.timers for machine in machines):
                self.advance()
        else:
            added.apply(self._inputs, self.end)
        if not self._is_deploying:
            self._settle()
        started = TestedService(self, added)
        self._named.setdefault(started.name, started)
        return started

    def read(self, reader: Reader) -> TestedReader:
        """Run a reader: each later call returns only after the reader has had its effects.

        The call raises what a handler raises, without retries. The reader then stays at that message.

        Raises:
            MisuseError: The reader is invalid.
        """
        self._readers.append(
            tested := TestedReader(reader, self._inputs, lambda it, at: self.publish(it, cause=at))
        )
        tested.catch_up()
        return tested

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

    def call[R: msgspec.Struct](
        self,
        service: TestedService,
        message: msgspec.Struct,
        answer: TypeForm[R],
        *,
        through: Sequence[TestedService] = (),
        where: Callable[[R], bool] | None = None,
    ) -> R:
        """Publish a message, and return the answer that it has caused, like `Session.call`.

        Args:
            through: The other services of a chain; the answer may come from any of them. A `Request` needs none.

        Raises:
            NoAnswerError: The service sent no such answer; a `NotHandledError` if it sent a notice.
            As `publish`.
        """
        first = len(self._inputs)
        self.publish(message)
        self._learn_messages()
        frames = [self._to_frame(one) for one in self._inputs[first:]]
        names = {one.service: one.kernels[0].name for one in self._services}
        return find_answer(frames, (service, *through), message, answer, where, names)

    def publish_extremes(self, example: msgspec.Struct) -> int:
        """Publish variants of a message, in which each field in turn has the extreme values that its class admits.

        Start from a message that succeeds, so that the variants get far. As `publish`, this raises if a service halts
        or an invariant breaks. Each variant has a new key.

        Returns:
            The number of variants.
        """
        variants = list(extremes_of(example))
        for one in variants:
            try:
                self.publish(one)
            except Exception as error:
                error.add_note(f"The message was {one!r:.500}.")
                raise
        return len(variants)

    def publish_raw(
        self, payload: bytes, *, schema: tuple[int, int], session: int = 1_000_001, cause: int = 0
    ) -> Position:
        """Append any bytes to the log as a message with a schema id and version. As `publish`."""
        self._check_owner(schema, None)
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

    def ask[R: msgspec.Struct](self, service: TestedService, query: msgspec.Struct, reply: TypeForm[R]) -> R:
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
        if answer is None or read_notice(answer[SCHEMA_ID], answer[SCHEMA_VERSION], answer[PAYLOAD]):
            name = getattr(reply, "__name__", reply)
            raise RejectedError(
                f"service {service.name} did not answer {what} with {name}", kind="unknown_query"
            )
        schema_id, version, _, content = answer[SCHEMA_ID:]
        if (failure := read_failure(schema_id, version, content)) is not None:
            text = f"{failure.method} failed with {failure.error} at {what}; the service continues"
            raise RejectedError(text, kind="query_failed")
        return read_answer(service, what, reply, (schema_id, version, content))

    def query[R: msgspec.Struct](
        self, service: TestedService, query: msgspec.Struct, reply: TypeForm[R]
    ) -> QueryAnswer[R]:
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

    def advance(self, seconds: float | timedelta = 0.0, *, ns: int = 0, jump: bool = False) -> Position:
        """Advance the clock. Each timer of each service fires at its due time, also one that is set on the way.

        The log gets a tick at each due time, and one at the end. A step of 0 appends exactly one tick.

        Args:
            jump: Append only the last tick, as after an outage. All due timers fire there, late.

        Returns:
            Position of the last tick.

        Raises:
            ValueError: The step is negative.
            RejectedError: Timers are due at more than 200,000 times on the way.
            As `publish`.
        """
        step_ns = ns + (duration_ns(seconds) if isinstance(seconds, timedelta) else round(seconds * NS_PER_S))
        if step_ns < 0:
            raise ValueError(f"the clock of a log cannot go back: {step_ns} ns")
        if step_ns and not jump:
            return self._run_timers(self.time_ns + step_ns)
        return self._tick(self.time_ns + step_ns)

    # Operator commands.

    def skip(self, service: TestedService, position: Position) -> None:
        """Make a service skip the message, or the one firing of a timer, that has stopped it at a position.

        Its handler never runs, also in later versions, and the log gets a notice. An input that the service has
        handled stays handled. As `publish`.
        """
        kernel = service._replicas.kernels[0]
        if position < kernel.position:
            return
        timer = kernel.skipping.timer if kernel.position == position else 0
        self._append(FrameKind.SKIP, b"", source=service.id, sequence=timer, cause=position, is_quiet=True)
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
        self._named[service.name] = upgraded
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

    def check(self) -> None:
        """Check that a replay gives the same results, in one piece and with restarts from snapshots.

        It also warns of what `sequencer lint` finds in the services that pyproject.toml lists.

        Raises:
            ReplayMismatchError: A replay gives other results.
            MisuseError: The state cannot be saved in a snapshot.
        """
        for replicas in (*self._replaced, *self._services):
            check_replay(replicas, self._inputs, self._skipped(replicas))
        classes: list[type] = [cls for replicas in self._services for cls in replicas.machines]
        for text in dict.fromkeys(filter(None, map(lint_if_listed, classes))):
            warnings.warn(text, stacklevel=2)
