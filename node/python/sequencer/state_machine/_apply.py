"""Applies the log to state machines written in Python.

The engine is native; `engine/apply.rs` of `sequencer-service` describes how it applies the log. This module passes it
the log, enables the determinism guard while handlers run, and turns a stop into an error that explains the reason.

Invariant: the state depends only on the log and on the classes. Neither the division of the log into batches nor the
position of a restore changes it.
"""

import sys
import traceback
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import msgspec

from sequencer import _native
from sequencer._decimals import limited_decimals
from sequencer._records._rules import Rules
from sequencer._system._interruptions import is_interruption
from sequencer._text._quotes import describe_exception
from sequencer.state_machine import _guard
from sequencer.state_machine._collector import collector_paused
from sequencer.state_machine._context import Reject
from sequencer.state_machine._errors import (
    DeterminismError,
    HandlerTimeout,
    HandoverError,
    MisuseError,
    PoisonError,
    StoppedError,
    missing_code_error,
)
from sequencer.state_machine._handover import hand_over
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._queries import answer_query
from sequencer.state_machine._runner import Runner
from sequencer.state_machine._running_machines import RunningMachines
from sequencer.state_machine.engine_view import EngineView
from sequencer.state_machine.inputs import AT, TIME_BYTES, BadInputPolicy, Input, Record
from sequencer.state_machine.nondeterminism import instead_of
from sequencer.state_machine.skips import skipped_timer
from sequencer.state_machine.versions import LogVersion, Versions
from sequencer.types import Position

_OUR_MODULES = __name__.rpartition(".")[0]


class BadInputStop(Exception):  # the cause of a `PoisonError`
    """An input could not be decoded, and the service is configured to stop at such inputs."""


class Applying(EngineView):
    """Engine with its state machines and the determinism guard; `Kernel` adds versions, digests and snapshots."""

    def __init__(
        self,
        machines: Sequence[type[StateMachine]],
        *,
        service: int,
        version: int,
        replica: int,
        bad_input: BadInputPolicy,
        progress_bytes: int,
        guard: bool,
        skips: Collection[int],
        previous: Mapping[int, Sequence[type[StateMachine]]],
    ) -> None:
        self._classes = machines
        self._options: dict[str, Any] = {
            "service": service,
            "version": version,
            "replica": replica,
            "bad_input": bad_input,
            "progress_bytes": progress_bytes,
            "guard": guard,
            "previous": previous,
        }
        self.service = service
        self.name = str(service)
        """Name of the service in messages. An owner that knows the name sets it."""
        self.version = version
        self.replica = replica
        self.stopped: StoppedError | None = None
        """Error with which the kernel stopped; None while it runs."""
        self._versions = (
            Versions(machines, service=service, version=version, previous=previous) if previous else None
        )
        if self._versions is None:
            self._acting, self._machines = version, RunningMachines(machines, service)
        else:
            self._acting = self._versions.first
            self._machines = self._versions.machines(self._acting)
        self._skipped_timers = frozenset(map(skipped_timer, skips))
        self._machines.timers.avoid(self._skipped_timers)
        self._runner = Runner(self._machines, has_guard=guard)
        self._has_guard = guard
        self._output_limits: tuple[int, frozenset[int]] = _native.PAYLOAD_BYTES_MAX, frozenset()
        if guard:
            _guard.install(self._machines.modules())
        native = _native.Engine(
            self._runner,
            self._machines.clock,
            (msgspec.MsgspecError, Reject, _guard.LeakError),
            service=service,
            version=self._acting,
            replica=replica,
            bad_input=BadInputPolicy(bad_input).value,
            progress_bytes=progress_bytes,
            skips=set(skips),
        )
        if self._versions is not None:
            native.follow_versions(self._versions.numbers, not self._versions.is_own(self._acting))
        super().__init__(native)

    def apply(self, inputs: Sequence[Input], upto: Position, times: bytes = b"") -> None:
        """Apply the next part of the log.

        Args:
            inputs: Frames of this part that concern the service, in order; see `kinds` and `schemas`. Other frames are
                harmless.
            upto: End of this part; it begins at `position`.
            times: Position and timestamp of every frame in this part, also of frames that are not among the inputs. 16
                bytes each: two `u64`, little endian. Without it, only the inputs advance the time.

        Raises:
            PoisonError: An input could not be handled. The kernel has stopped at it.
            DeterminismError: A handler used something that differs between replicas. The kernel has stopped as well.
            ValueError: A part of it has been applied before; nothing has changed.
        """
        if self.stopped is not None:
            raise self.stopped
        if upto < self.position:
            raise ValueError(f"the log has been applied up to {self.position}, beyond {upto}")
        if len(times) % TIME_BYTES:
            raise ValueError(f"times must have {TIME_BYTES} bytes for each frame, not {len(times)} in total")
        if times and (begin := int.from_bytes(times[:8], "little")) < self.position:
            raise ValueError(
                f"the log has been applied up to {self.position}, but this part begins at {begin}"
            )
        self._run(lambda: self._native.apply_inputs(inputs, upto, times))
        while self._change_version():
            position = self.position
            left = [item for item in inputs if item[AT] >= position]
            # Each entry begins with the position of its frame.
            entries = (times[at : at + TIME_BYTES] for at in range(0, len(times), TIME_BYTES))
            left_times = b"".join(one for one in entries if int.from_bytes(one[:8], "little") >= position)
            self._run(partial(self._native.apply_inputs, left, upto, left_times))

    def apply_frames(self, frames: bytes, at: int) -> list[bytes]:
        """Apply the next part of the log: whole, verified frames that begin at `position`.

        Returns:
            Bodies of the schema registrations in this part.

        Raises:
            StoppedError: As for `apply`.
        """
        if self.stopped is not None:
            raise self.stopped
        if at != self.position and self.position > 0:
            raise ValueError(f"the log has been applied up to {self.position}, but this part begins at {at}")
        return self.finish_frames(frames, at, self.with_engine(lambda engine: engine.apply(frames, at)))

    def with_engine[T](self, work: Callable[[Any], T]) -> T:
        """Call a function with the native engine, under the guard. `finish_frames` must follow any frames."""
        self._runner.watch()
        try:
            return work(self._native)
        finally:
            _guard.unwatch()
            _native.set_exact(False)

    def finish_frames(self, frames: bytes, at: int, stop: Any) -> list[bytes]:  # noqa: ANN401  # of the engine
        """Complete `apply_frames` for the last part that the engine has got, given the result of its `apply`."""
        self._finish(stop)
        while self._change_version():
            position = self.position
            self._run(partial(self._native.apply, frames[position - at :], position))
        registrations: list[bytes] = self._native.take_registrations()
        return registrations

    def answer(self, schema_id: int, version: int, payload: bytes) -> Record:
        """Answer an unsequenced query from the state at `position`, without changing the state.

        Returns:
            Schema id, schema version, `position` and payload of the answer.

        Raises:
            RejectedError: There is no answer; `kind` is `unknown_query`, `undecodable` or `query_failed`.
            PoisonError: The kernel has stopped; as for `apply`.
        """
        if self.stopped is not None:
            raise self.stopped
        query = (schema_id, version, payload)
        was_exact = _native.set_exact(self._is_exact)
        try:
            return answer_query(
                self._machines,
                query,
                position=self.position,
                time_ns=self.time_ns,
                has_guard=self._has_guard,
                is_undone=not self._runner.looks_for_changes,
            )
        finally:
            _native.set_exact(was_exact)

    @property
    def _is_exact(self) -> bool:
        """Whether the current epoch has exact decimals."""
        return bool(self._native.skipping()[0] >= Rules.EXACT)

    @property
    def planned(self) -> dict[int, int]:
        """Versions of the epochs that the log has announced and that have not begun, by epoch."""
        *_, index, epochs, _ = self._native.place()
        return {number: version for number, version, *_ in epochs[index + 1 :]}

    def _run(self, apply: Callable[[], Any]) -> None:
        """Apply a part of the log under the guard."""
        self._finish(self.with_engine(lambda _: apply()))

    def _finish(self, stop: Any) -> None:  # noqa: ANN401  # of the engine
        self._look()
        if stop is not None:
            self._stop(*stop)
        timers = self._machines.timers
        if len(timers.positions) >= timers.settles_at and self._is_exact:
            timers.settle()

    def _change_version(self) -> bool:
        """Continue with the code of another version, if the next frame belongs to an epoch of it.

        Returns:
            Whether the code has changed; then the frames from `position` on have not been applied.

        Raises:
            HandoverError: The other version's code is missing, or cannot continue the state. The kernel has stopped.
        """
        if (wanted := self._native.wanted_version()) is None:
            return False
        versions, (number, before) = self._versions, wanted
        if versions is None or not versions.is_known(number):
            # fault: replica-without-the-old-code-answers-for-it/3
            older = LogVersion.read(number).version
            self.stopped = missing_code_error(
                f"service {self.name} returns to version {older} at position {self.position}, but this replica lacks "
                f"the code of version {older}: restart it with `--previous {older}=DIRECTORY`",
                position=self.position,
            )
            raise self.stopped
        try:
            if before is not None:
                self._hand_over(versions.machines(number), LogVersion.read(before), LogVersion.read(number))
        except StoppedError as error:
            self.stopped = error
            raise
        self._act_as(number, versions)
        self._look()
        return True

    def _limit_outputs(self, bytes_max: int, foreign: frozenset[int]) -> None:
        """In a strict epoch, stop in front of an input with an output that is larger, or has one of these schemas."""
        if (bytes_max, foreign) != self._output_limits:
            self._output_limits = bytes_max, foreign
            self._pass_limits()

    def _pass_limits(self) -> None:
        # The service may have owned other schemas when an earlier version was active.
        bytes_max, foreign = self._output_limits
        is_earlier = self._versions is not None and not self._versions.is_own(self._acting)
        self._machines.clock.limit_outputs(bytes_max, frozenset() if is_earlier else foreign)
        self._machines.shared.bytes_max = bytes_max

    def _act_as(self, number: int, versions: Versions) -> None:
        """Run the code of a version from now on."""
        machines = versions.machines(number)
        # fault: replica-without-the-old-code-answers-for-it/1
        self._acting, self._machines = number, machines
        self._pass_limits()
        machines.timers.avoid(self._skipped_timers)
        self._runner = Runner(machines, has_guard=self._has_guard)
        if self._has_guard:
            _guard.install(machines.modules())
        # fault: replica-without-the-old-code-answers-for-it/2
        self._native.change_program(self._runner, machines.clock, number, not versions.is_own(number))

    def _hand_over(self, machines: RunningMachines, before: LogVersion, after: LogVersion) -> None:
        acting, at = LogVersion.read(self._acting), self.position
        what = f"service {self.name}: {after} cannot continue the state of {before} at position {at}"
        if before != acting:
            raise missing_code_error(f"{what}, because this replica lacks the code of {before}", position=at)
        if after.runner < acting.runner:
            raise HandoverError(
                f"service {self.name}: {after} answers again from position {at} on, with a state that only its own "
                "replicas have; start this replica from one of their snapshots",
                position=at,
            )
        if (found := self.observed_difference) is not None and not self.reported:
            raise HandoverError(
                f"{what}: the code of {acting} that this replica runs differs from the log in output {found.k} of "
                f"epoch {found.epoch}, caused at {found.cause}",
                position=at,
            )
        self._runner.watch()
        try:
            with collector_paused(), limited_decimals(self._is_exact):
                hand_over(
                    self._machines, machines, old=acting.version, new=after.version, is_exact=self._is_exact
                )
        except MisuseError as error:
            which = (
                f"from_version={acting.version}"
                if after.version > acting.version
                else f"to_version={after.version}"
            )
            raise HandoverError(
                f"{what}: {error}; or convert the state in a method marked with `@migrates({which})`",
                position=at,
            ) from error
        except (Exception, _guard.LeakError) as error:
            raise HandoverError(f"{what}: {describe_exception(error)}", position=at) from error
        finally:
            _guard.unwatch()

    def _stop(
        self, at: int, schema_id: int, schema_version: int, is_timer: bool, reason: str, detail: object
    ) -> NoReturn:
        """Raise the error that explains why the engine has stopped at an input."""
        position = Position(at)
        if reason == "skipped":
            self.stopped = PoisonError(
                f"service {self.name} must restart before position {at}, because the log skips the input there",
                position=position,
                service=self.service,
                schema_id=0,
                schema_version=0,
                handler="",
            )
            raise self.stopped
        if reason == "continues":
            self.stopped = missing_code_error(
                f"service {self.name}: version {self.version} was promoted at position {at} with the state of the "
                "version before, but this replica computed its own state from the start of the log: start it with the "
                "code of that version (`previous`), or from a snapshot of another replica",
                position=position,
            )
            raise self.stopped
        if reason == "starts_earlier":
            self.stopped = HandoverError(
                f"service {self.name} starts before its registration at position {at}, but this state does not include "
                "the log from its start on: begin with empty state, or with a later snapshot",
                position=position,
            )
            raise self.stopped
        if reason == "recomputes":
            self.stopped = HandoverError(
                f"service {self.name}: version {self.version} was promoted at position {at} with a state of its own, "
                "but this replica continues the state of the version before: start it without `--previous`",
                position=position,
            )
            raise self.stopped
        error = detail if isinstance(detail, BaseException) else BadInputStop(f"{reason}: {detail}")
        handler = _handler_of(error)
        if isinstance(error, _guard.LeakError):
            instead = instead_of(error.name) or (
                "take time, random numbers and ids from ctx, read files when the module is imported, and pass other "
                "data in messages"
            )
            self.stopped = DeterminismError(
                f"{handler or 'a handler'} used {error.name} at position {at} of the log, which differs between "
                f"replicas: {instead}",
                position=position,
                name=error.name,
            )
            raise self.stopped from None
        failure = f"{handler} failed with " if handler else ""
        line = f" ({line})" if (line := _line_of(error)) else ""
        what = "a timer" if is_timer else f"schema {schema_id} version {schema_version}"
        hint = ""
        if isinstance(error, Reject):
            hint = (
                "; raise Reject only in a method marked with @validates, or in a handler with `atomic=True`"
            )
        elif isinstance(error, OverflowError) and _is_encoder_overflow(error):
            hint = "; an int in a message is limited to 64 bits, so declare a larger number as Decimal or str"
        self.stopped = PoisonError(
            f"service {self.name} has stopped at position {at} ({what}): "
            f"{failure}{describe_exception(error)}{line}{hint}",
            position=position,
            service=self.service,
            schema_id=schema_id,
            schema_version=schema_version,
            handler=handler,
        )._advising_skip()
        if is_interruption(error) and not isinstance(error, HandlerTimeout):
            # Ctrl-C, for instance: not caused by the input, but the state is equally uncertain.
            raise error
        raise self.stopped from error


def _is_encoder_overflow(error: OverflowError) -> bool:
    """Return whether this is the error of the encoder at an int beyond 64 bits."""
    try:
        msgspec.msgpack.encode(2**64)
    except OverflowError as expected:
        return error.args == expected.args
    return False


def _line_of(error: BaseException) -> str:
    """Return the last line of the application that an error has passed, as `ledger.py, line 7`; empty for none.

    Lines of this package and of the standard library do not count. A line of another package than that of the handler
    follows the handler's own.
    """
    lines: list[tuple[str, str]] = []
    for frame, number in traceback.walk_tb(error.__traceback__):
        package = str(frame.f_globals.get("__name__", "")).partition(".")[0]
        if package != "sequencer" and package not in sys.stdlib_module_names:
            lines.append((package, f"{Path(frame.f_code.co_filename).name}, line {number}"))
    own = [line for package, line in lines if package == lines[0][0]]
    return ", and then ".join(dict.fromkeys([*own[-1:], *(line for _, line in lines[-1:])]))


def _handler_of(error: BaseException) -> str:
    """Return the name of the state machine's method that raised an error; empty if there is none."""
    trace: Any = error.__traceback__
    while trace is not None:
        module = str(trace.tb_frame.f_globals.get("__name__", ""))
        if not module.startswith(_OUR_MODULES):
            return str(trace.tb_frame.f_code.co_qualname)
        trace = trace.tb_next
    return ""
