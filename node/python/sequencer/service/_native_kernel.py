"""Kernel of a state machine in Rust, for the host of a service.

The class of the state machine comes from an extension module and was created by `sequencer_service::host!`. It takes
whole frames and returns encoded outputs, so that no message becomes a Python object.
"""

from collections.abc import Collection, Sequence
from typing import Any, Final, Protocol, TypeGuard

from sequencer.errors import ConfigError, RejectedError
from sequencer.state_machine import BadInputPolicy, HandoverError, PoisonError, Progress, Record, StoppedError
from sequencer.state_machine.engine_view import EngineView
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
    ) -> "NativeKernel":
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
        stop = self._native.apply(frames, at)
        self._look()
        if stop is not None:
            position, schema_id, schema_version, step, text = stop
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
            )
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
