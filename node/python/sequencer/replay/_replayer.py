"""Replays recorded logs through the state machines of a service. `_run` contains the steps of one replay."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from types import MappingProxyType

from sequencer._native import Frame
from sequencer._records._starts import ServiceStart
from sequencer.errors import ConfigError
from sequencer.replay._audit import Audit
from sequencer.replay._chains import Chain
from sequencer.replay._code import Code
from sequencer.replay._log_history import LogHistory
from sequencer.replay._native_replay import AnyKernel
from sequencer.replay._report import ReplayReport
from sequencer.replay._scope import Watcher
from sequencer.replay._start_point import SNAPSHOT_ADVICE
from sequencer.service.machine_loader import Machines, native_of
from sequencer.state_machine import BadInputPolicy, MisuseError, StateMachine
from sequencer.types import FrameKind, Position


class Replayer:
    """Runs state machines on recorded logs, and compares their outputs with those in the log.

    Args:
        machines: Classes of the state machines, in the order in which they handle each input; or one in Rust.
        service: Id of the service.
        version: Version of this code. Its epochs are compared, and those of the versions in `previous`.
        bad_input: Policy for undecodable messages, as the replicas were started with.
        digests: Also compare the digests of progress frames. Each comparison encodes the whole state.
        shadow: Also compare the outputs that this code computes in the epochs of other versions.
        guard: Block access to clocks, randomness and the outside world while handlers run, as replicas do.
        previous: State machines of other versions, by version. After a rollback, these may be higher.
        name: Name of the service in messages.

    Raises:
        MisuseError: The state machines are invalid.
        ConfigError: A state machine in Rust has `previous`.
    """

    def __init__(
        self,
        machines: Machines,
        *,
        service: int,
        version: int = 1,
        bad_input: BadInputPolicy = BadInputPolicy.SKIP,
        digests: bool = True,
        shadow: bool = False,
        guard: bool = True,
        previous: Mapping[int, Sequence[type[StateMachine]]] = MappingProxyType({}),
        name: str = "",
    ) -> None:
        if version in previous:
            raise MisuseError(
                f"version {version} is the replayed one, and cannot be a previous one", path="previous"
            )
        if previous and native_of(machines) is not None:
            raise ConfigError(
                "A state machine in Rust is replayed alone. Replay each version with its own code and --version.",
                path="previous",
            )
        known: dict[int, Machines] = {**previous, version: list(machines)}
        self._code = Code(service, name or str(service), version, known, bad_input, guard)
        self._digests = digests
        self._shadow = shadow
        for number in known:
            self._code.kernel(Chain(number), None)

    def blank_kernel(self) -> AnyKernel:
        """Return a kernel of the replayed version that has applied nothing."""
        return self._code.kernel(Chain(self._code.version), None)

    def run(
        self,
        log: LogHistory,
        *,
        snapshot: bytes | memoryview | None = None,
        since: Position | None = None,
        until: Position | None = None,
        compare_from: Position | None = None,
        on_progress: Watcher = lambda _what, _position: None,
        on_end: Callable[[AnyKernel], None] = lambda _kernel: None,
    ) -> ReplayReport:
        """Replay a log.

        Args:
            snapshot: Kernel snapshot (`Snapshot.kernel`) to start from; None for empty state at the start of the log.
            since: Without a snapshot, position of a frame from which the log is read. The replay then starts from the
                exports behind it. None is the start of the log, or else the first position that can be read.
            until: Position at which a frame ends; None for the end of the log. The outputs for the inputs before it are
                compared wherever they lie.
            compare_from: Position at which the comparison begins. The log before it is only applied. None compares the
                whole log.
            on_progress: Called with `survey` or `replay`, and the position reached.
            on_end: Called with the kernel, whose state machines have the state at the end of the replay.

        Returns:
            Result of the replay. A difference is not an error.

        Raises:
            ConfigError: The log does not contain the service, begins after the start of the replay in spite of its
                stores, ends before `compare_from`, or has no frame that ends at `until`.
            CorruptionError: The log or the snapshot is damaged.
            StorageError: The log cannot be read, or its node has changed it meanwhile, or an export is missing.
            FailedError: The code continues the state of a version whose code and exports are missing.
            RejectedError: The snapshot belongs to another service, or is not compatible with this version.
            MisuseError: The snapshot does not fit the state machines.
        """
        code = self._code
        if snapshot is not None:
            begin = Position(code.origin(snapshot).position)
        else:
            begin = log.earlier.first() if since is None else since
        if snapshot is None and until is not None and until < begin:
            begin = Position(0)
        log.earlier.require(begin, SNAPSHOT_ADVICE)
        survey = log.survey(
            code.service,
            begin=begin,
            until=until,
            on_progress=lambda position: on_progress("survey", position),
        )
        if begin == 0 and until is not None and not survey.of(FrameKind.SERVICE_REGISTRATION):
            # A service that was announced has inputs before its registration.
            later = log.survey(code.service, begin=survey.end).of(FrameKind.SERVICE_REGISTRATION)
            if (start := _start_of(later)) is not None and start.first < survey.end:
                survey.frames.append(later[0])
        code = replace(code, start=_start_of(survey.of(FrameKind.SERVICE_REGISTRATION)))
        if begin == 0 and snapshot is None and not survey.of(FrameKind.SERVICE_REGISTRATION):
            names = ", ".join(f"{name} ({number})" for number, name in survey.names.items()) or "none"
            raise ConfigError(
                f"Service {code.name} is not registered in the log up to {survey.end}. Registered services: "
                f"{names}.",
                path="service",
            )
        if compare_from is not None and compare_from >= survey.end:
            raise ConfigError(
                f"The replay of the log {log.place} ends at {survey.end}, so nothing can be compared from "
                f"{compare_from} on.",
                path="from",
            )
        audit = Audit(
            code,
            log,
            survey,
            snapshot,
            compare_from=max(begin, compare_from or begin),
            digests=self._digests,
            shadow=self._shadow,
            watch=on_progress,
            is_partial=until is not None,
        )
        is_start_missing = (
            not audit.has_start or self._shadow or (compare_from is not None and compare_from < begin)
        )
        if snapshot is None and since is None and is_start_missing:
            log.earlier.require(Position(0), SNAPSHOT_ADVICE)
        report = audit.report()
        if audit.kernel is not None:
            on_end(audit.kernel)
        return report


def _start_of(registrations: Sequence[Frame]) -> ServiceStart | None:
    """Return the start that the first registration names, if the service was announced."""
    first = next(iter(registrations), None)
    return first and ServiceStart.of(
        first.payload, sequence=first.source_sequence, cause=first.cause, schema_version=first.schema_version
    )
