"""Replays recorded logs through the state machines of a service. `_run` contains the steps of one replay."""

from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType
from typing import TypedDict

from sequencer.errors import ConfigError
from sequencer.replay._log_history import LogHistory
from sequencer.replay._report import ReplayReport
from sequencer.replay._run import Run, Watcher
from sequencer.replay._shadow import ShadowKernel
from sequencer.replay._start_point import SNAPSHOT_ADVICE
from sequencer.state_machine import BadInputPolicy, Kernel, StateMachine
from sequencer.types import FrameKind, Position


class _Common(TypedDict):
    service: int
    version: int
    bad_input: BadInputPolicy
    guard: bool
    skips: frozenset[int]
    previous: Mapping[int, Sequence[type[StateMachine]]]


class Replayer:
    """Runs state machines on recorded logs, and compares their outputs with those in the log.

    Args:
        machines: Classes of the state machines, in the order in which they handle each input.
        service: Id of the service.
        version: Version of this code. Only outputs in epochs of this version are compared.
        bad_input: Policy for undecodable messages, as the replicas were started with.
        digests: Also compare the digests of progress frames. Each comparison encodes the whole state.
        shadow: Also compare the outputs that this code computes in the epochs of other versions.
        guard: Block access to clocks, randomness and the outside world while handlers run, as replicas do.
        previous: State machines of previous versions, by version, whose state this version has continued.
        name: Name of the service in messages.

    Raises:
        MisuseError: The state machines are invalid.
    """

    def __init__(
        self,
        machines: Sequence[type[StateMachine]],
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
        self._name = name or str(service)
        self._machines = list(machines)
        self._service = service
        self._version = version
        self._bad_input = bad_input
        self._digests = digests
        self._shadow = shadow
        self._guard = guard
        self._previous = previous
        self._make_kernel(None, frozenset())

    def run(
        self,
        log: LogHistory,
        *,
        snapshot: bytes | None = None,
        until: Position | None = None,
        compare_from: Position | None = None,
        on_progress: Watcher = lambda _what, _position: None,
        on_end: Callable[[Kernel], None] = lambda _kernel: None,
    ) -> ReplayReport:
        """Replay a log.

        Args:
            snapshot: Kernel snapshot (`Snapshot.kernel`) to start from; None for empty state at the start of the log.
            until: Position at which a frame ends; None for the end of the log.
            compare_from: Position at which the comparison begins. The log before it is only applied. None compares the
                whole log.
            on_progress: Called with `survey` or `replay`, and the position reached.
            on_end: Called with the kernel, whose state machines have the state at the end of the log.

        Returns:
            Result of the replay. A difference is not an error.

        Raises:
            ConfigError: The log does not contain the service, begins after the start of the replay in spite of its
                stores, ends before `compare_from`, or has no frame that ends at `until`.
            CorruptionError: The log or the snapshot is damaged.
            StorageError: The log cannot be read, or its node has changed it meanwhile.
            RejectedError: The snapshot belongs to another service, or is not compatible with this version.
            MisuseError: The snapshot does not fit the state machines.
        """
        begin = Position(0) if snapshot is None else self._make_kernel(snapshot, frozenset()).position
        log.earlier.require(begin, SNAPSHOT_ADVICE)
        survey = log.survey(
            self._service,
            begin=begin,
            until=until,
            on_progress=lambda position: on_progress("survey", position),
        )
        if snapshot is None and not survey.of(FrameKind.SERVICE_REGISTRATION):
            names = ", ".join(f"{name} ({number})" for number, name in survey.names.items()) or "none"
            raise ConfigError(
                f"Service {self._name} is not registered in the log up to {survey.end}. Registered services: "
                f"{names}.",
                path="service",
            )
        if compare_from is not None and compare_from >= survey.end:
            raise ConfigError(
                f"The replay of the log {log.place} ends at {survey.end}, so nothing can be compared from "
                f"{compare_from} on.",
                path="from",
            )
        replay = Run(self, log, survey, snapshot, max(begin, compare_from or begin), on_progress)
        report = replay.report()
        on_end(replay.kernel)
        return report

    def _make_kernel(self, snapshot: bytes | None, skips: frozenset[int]) -> ShadowKernel | Kernel:
        kind = ShadowKernel if self._shadow else Kernel
        common = _Common(
            service=self._service,
            version=self._version,
            bad_input=self._bad_input,
            guard=self._guard,
            skips=skips,
            previous=self._previous,
        )
        kernel = (
            kind(self._machines, **common)
            if snapshot is None
            else kind.restore(snapshot, self._machines, **common)
        )
        kernel.name = self._name
        return kernel
