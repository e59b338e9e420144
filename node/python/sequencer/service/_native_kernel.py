"""Kernel of a state machine in Rust, for the host of a service.

The class of the state machine comes from an extension module and was created by `sequencer_service::host!`. It takes
whole frames and returns encoded outputs, so that no message becomes a Python object.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any, Final, NamedTuple, Protocol, TypeGuard

from sequencer._text._quotes import quoted
from sequencer._wordings import Wording
from sequencer.errors import ConfigError, RejectedError
from sequencer.service._saving._native_snapshot import check_reproduced
from sequencer.state_machine import BadInputPolicy, HandoverError, PoisonError, Progress, Record, StoppedError
from sequencer.state_machine.engine_view import EngineView
from sequencer.state_machine.exports import (
    AttributeFacts,
    Continued,
    Export,
    ExportedAttribute,
    Query,
    read_export,
    sample_queries,
    write_export,
)
from sequencer.types import Position

ABI: Final = 2
"""Version of the interface between this module and classes created by `sequencer_service::host!`."""


class NativeMachine(Protocol):
    """Class created by `sequencer_service::host!`, or an instance of it; see `Hosted` there for the methods."""

    NATIVE_ABI: int

    def __call__(
        self,
        *,
        service: int,
        version: int,
        replica: int,
        bad_input: str,
        progress_bytes: int,
        skips: set[int],
        snapshot: bytes | None,
    ) -> Any:  # noqa: ANN401  # every extension module has a class of its own
        """Create a kernel."""

    def handled(self) -> tuple[list[tuple[int, int]], list[tuple[int, int]]]:
        """Return the schemas of messages and of queries, each with its id and newest version."""


def is_native(machine: object) -> TypeGuard[NativeMachine]:
    """Return whether a class is a state machine in Rust.

    Raises:
        ConfigError: It is one, but was built for another release.
    """
    abi = getattr(machine, "NATIVE_ABI", None)
    if abi is None or not isinstance(machine, type):
        return False
    if abi != ABI:
        raise ConfigError(
            f"{machine.__qualname__} was built for version {abi} of the interface for native state machines, but this "
            f"release has version {ABI}. Rebuild it with the crate sequencer-service of this release.",
            path="machines",
        )
    return True


def can_transfer(machine: NativeMachine) -> bool:
    """Return whether a state machine in Rust can export and continue a state; those built for release 0.2.0 cannot."""
    return hasattr(machine, "continue_from")


class _Facts(NamedTuple):
    """`StateFacts` of the crate."""

    name: str
    format: int | None
    state_hash: int
    is_initial: bool
    timers_hash: int
    timer_due_ns: int
    digest: int

    def attributes(self) -> dict[str, ExportedAttribute]:
        kind = "" if self.format is None else f"format {self.format}"
        return {
            f"{self.name}.state": ExportedAttribute(
                type=kind, hash=self.state_hash, is_initial=self.is_initial
            ),
            f"{self.name}.timers()": ExportedAttribute(
                type=kind, hash=self.timers_hash, is_initial=not self.timer_due_ns
            ),
        }


class NativeKernel(EngineView):
    """Kernel of a state machine in Rust; `Kernel` documents the methods that both have."""

    def __init__(
        self,
        machines: Sequence[NativeMachine],
        *,
        service: int,
        version: int,
        replica: int = 0,
        bad_input: BadInputPolicy = BadInputPolicy.SKIP,
        progress_bytes: int = 0,
        skips: Collection[int] = (),
        snapshot: bytes | None = None,
    ) -> None:
        self.service = service
        self.version = version
        self.replica = replica
        self.stopped: StoppedError | None = None
        self._class = machines[0]
        super().__init__(
            machines[0](
                service=service,
                version=version,
                replica=replica,
                bad_input=bad_input.value,
                progress_bytes=progress_bytes,
                skips=set(skips),
                snapshot=snapshot,
            )
        )
        if snapshot is not None:
            check_reproduced(snapshot, self.snapshot(), name=getattr(self._class, "__qualname__", ""))

    @classmethod
    def restore(
        cls,
        snapshot: bytes,
        machines: Sequence[NativeMachine],
        *,
        service: int,
        version: int,
        replica: int = 0,
        bad_input: BadInputPolicy = BadInputPolicy.SKIP,
        progress_bytes: int = 0,
        skips: Collection[int] = (),
    ) -> NativeKernel:
        """Create a kernel that continues from a snapshot.

        Raises:
            CorruptionError: The bytes are damaged, or belong to a kernel in Python; use an older snapshot.
            UnsupportedError: A newer release wrote the snapshot.
            RejectedError: The snapshot belongs to another service, or this version cannot continue from it.
            ConfigError: The state machine cannot read its state.
        """
        return cls(
            machines,
            service=service,
            version=version,
            replica=replica,
            bad_input=bad_input,
            progress_bytes=progress_bytes,
            skips=skips,
            snapshot=snapshot,
        )

    def apply_frames(self, frames: bytes, at: int) -> list[bytes]:
        """Apply frames; see `Kernel.apply_frames`."""
        if self.stopped is not None:
            raise self.stopped
        return self.finish_frames(frames, at, self._native.apply(frames, at))

    def with_engine[T](self, work: Callable[[Any], T]) -> T:
        """Call a function with the native engine; see `Kernel.with_engine`."""
        return work(self._native)

    def finish_frames(self, _frames: bytes, _at: int, stop: Any) -> list[bytes]:  # noqa: ANN401  # of the engine
        """Complete `apply_frames`; see `Kernel.finish_frames`."""
        self._look()
        if stop is not None:
            position, schema_id, schema_version, step, text = stop
            own, failed, why = Wording.SKIP_ADVICE.cut(text).partition(" failed: ")
            text = f"{own}{failed}{quoted(why)}"
            if step == "promote":
                self.stopped = HandoverError(text, position=Position(position))
                raise self.stopped
            self.stopped = PoisonError(
                text,
                position=Position(position),
                service=self.service,
                schema_id=schema_id,
                schema_version=schema_version,
                handler=step,
            )._advising_skip()
            raise self.stopped
        registrations: list[bytes] = self._native.take_registrations()
        return registrations

    def measure(self) -> Progress | None:
        """Compute the digest of the whole state; return None before the registration and after a stop."""
        told = self._native.measure()
        return None if told is None else Progress(*told)

    def mark(self) -> Progress:
        """Compute the digest at `position`; see `Kernel.mark`.

        A digest without news is not compared with those of other replicas.
        """
        found = self.progress(now=True) or self.measure()
        if found is None:
            raise RejectedError(f"service {self.service} is not registered in the log up to {self.position}")
        return found

    def answer(self, schema_id: int, version: int, payload: bytes) -> Record:
        """Answer a query; see `Kernel.answer`."""
        if self.stopped is not None:
            raise self.stopped
        answer_id, answer_version, answer = self._native.answer(schema_id, version, payload)
        return answer_id, answer_version, self.position, answer

    def snapshot(self) -> bytes:
        """Return a snapshot; see `Kernel.snapshot`."""
        if self.stopped is not None:
            raise self.stopped
        snapshot: bytes = self._native.snapshot()
        return snapshot

    def _current(self) -> tuple[int, int]:
        if can_transfer(self._class):
            version, k = self._native.current()
            return version, k
        # A class of release 0.2.0 takes part in no transfer, and reports neither number.
        return self.version if self.is_in_charge else 0, 0

    @property
    def has_invariants(self) -> bool:
        """Whether the state machine lists `INVARIANTS`."""
        return bool(getattr(self._class, "HAS_INVARIANTS", False))

    def violations(self, wants: Callable[[str], bool] = bool) -> list[str]:  # as in `Kernel`
        """Check all invariants, which run as one; see `Kernel.violations`."""
        if self.stopped is not None:
            raise self.stopped
        return list(self._native.violations()) if self.has_invariants else []

    def attribute_facts(self) -> dict[str, AttributeFacts]:
        """Describe the state and the pending timers; see `Kernel.attribute_facts`."""
        self._check_can_transfer()
        return {**_Facts(*self._native.facts()).attributes()}

    def export(self, for_version: int, queries: Iterable[Query] = ()) -> bytes:
        """Encode the state for a version to continue; see `Kernel.export`. `save_for` converts it for a lower one."""
        self._check_can_transfer()
        try:
            state, found, is_lossy = self._native.export(for_version)
        except ValueError as error:
            raise HandoverError(
                f"version {self.version} cannot export its state at position {self.position} for version "
                f"{for_version}: {error}",
                position=self.position,
            ) from error
        facts = _Facts(*found)
        export = Export(
            service=self.service,
            language="Rust",
            version=self.version,
            number=self.version,
            for_version=for_version,
            epoch=self.epoch,
            position=self.position,
            k=self.k,
            digest=facts.digest,
            attributes=facts.attributes(),
            timer_due_ns=facts.timer_due_ns,
            dropped=(f"{facts.name}.state",) if is_lossy else (),
            schemas=dict(self._class.handled()[0]),
            queries=sample_queries(self.answer, queries),
            state=memoryview(state),
        )
        return write_export(export)

    @classmethod
    def continue_from(
        cls,
        export: Export | bytes,
        machines: Sequence[NativeMachine],
        *,
        epoch: int | None,
        number: int | None = None,
        **options: Any,  # noqa: ANN401  # those of the constructor
    ) -> Continued[NativeKernel]:
        """Create a kernel that continues an exported state; see `Kernel.continue_from`.

        A state machine in Rust runs no code of other versions, so `number` can only be its own version.
        """
        export = export if isinstance(export, Export) else read_export(export)
        kernel = cls(machines, **options)
        kernel._check_can_transfer()
        export.check_target(service=kernel.service, version=kernel.version, language="Rust")
        refusal = export.refusal(kernel.version)
        if number not in (None, kernel.version):
            raise HandoverError(
                f"{refusal}: it cannot run the code of another version", position=export.position
            )
        try:
            found, is_lossy = kernel._native.continue_from(bytes(export.state), epoch)
        except ValueError as error:
            raise HandoverError(f"{refusal}: {error}", position=export.position) from error
        kernel._start()
        facts = _Facts(*found)
        return Continued(kernel, facts.digest, [f"{facts.name}.state"] if is_lossy else list(export.dropped))

    def _check_can_transfer(self) -> None:
        if self.stopped is not None:
            raise self.stopped
        if not can_transfer(self._class):
            raise HandoverError(
                f"version {self.version} was built with the crate sequencer-service of an earlier release, which "
                "cannot pass its state to another version: rebuild it with the crate of this release",
                position=self.position,
            )
