"""The code of all versions that a replay has, and the kernels that run it."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from msgspec.structs import replace

from sequencer._records._starts import ServiceStart
from sequencer.errors import ConfigError
from sequencer.replay._chains import Chain
from sequencer.replay._epochs import Epoch
from sequencer.replay._native_replay import AnyKernel, NativeReplayKernel
from sequencer.replay._shadow import ShadowKernel
from sequencer.service._native_kernel import NativeKernel
from sequencer.service.machine_loader import Machines, native_of, python_machines
from sequencer.state_machine import BadInputPolicy, Kernel, StateMachine
from sequencer.state_machine._snapshot import SavedEpoch, unpack
from sequencer.state_machine.exports import Continued, Export, read_export
from sequencer.state_machine.versions import LogVersion


class Origin(NamedTuple):
    """What a snapshot says about the start of a replay.

    Attributes:
        current: Index of the current one among the `epochs`.
        is_continued: Whether its state is that of a previous version.
    """

    position: int = 0
    epochs: Sequence[SavedEpoch] = ()
    current: int = 0
    is_continued: bool = False


@dataclass(frozen=True)
class Code:
    """See the module's description.

    Attributes:
        name: Name of the service in messages.
        version: Version that the caller replays.
        machines: State machines by version, including that one. One in Rust is the only version.
        start: Start of the service, if the replay needs one that lies before the registration.
    """

    service: int
    name: str
    version: int
    machines: Mapping[int, Machines]
    bad_input: BadInputPolicy
    guard: bool
    start: ServiceStart | None = None

    def classes(self, version: int) -> list[type[StateMachine]]:
        """Return the state machines of a version, if the replay has them, and they are in Python."""
        return python_machines(self.machines.get(version, ()))

    def own_number(self, number: int) -> int:
        """Return the version of an epoch whose state is given. After a return to this code, it needs no other."""
        logged = LogVersion.read(number)
        return (
            self.version if logged.version == self.version and logged.runner not in self.machines else number
        )

    def origin(self, snapshot: bytes | memoryview | None) -> Origin:
        """Return position and epochs of a snapshot."""
        if snapshot is None:
            return Origin()
        if native_of(self.machines[self.version]) is None:
            body, is_continued = unpack(snapshot)
            # A snapshot may lie in the history of the service, which belongs to its first epoch.
            epochs = [
                replace(it, start=min(it.start, body.position)) if it.number == 1 else it
                for it in body.epochs
            ]
            epochs = [replace(it, version=self.own_number(it.version)) for it in epochs]
            return Origin(body.position, epochs, body.epoch_index, is_continued)
        kernel = self.kernel(Chain(self.version), snapshot)
        epoch = SavedEpoch(kernel.epoch, kernel.epoch_version, kernel.position, 0, [], None, 0, False)
        return Origin(kernel.position, [epoch] if kernel.epoch else [])

    def kernel(
        self,
        chain: Chain,
        snapshot: bytes | memoryview | None,
        skips: Collection[int] = (),
        *,
        has_shadow: bool = False,
    ) -> AnyKernel:
        """Return a kernel for a chain, with the state of a snapshot or with empty state.

        Args:
            has_shadow: Whether it keeps the outputs that it computes in the epochs of other versions.
        """
        if (native := native_of(self.machines[chain.version])) is None:
            kernel: AnyKernel = self._python_kernel(
                chain, snapshot, skips, ShadowKernel if has_shadow else Kernel
            )
        else:
            options = self._options(chain.version, is_native=True)
            state = None if snapshot is None else bytes(snapshot)
            kernel = NativeReplayKernel([native], skips=skips, snapshot=state, **options)
            if has_shadow:
                kernel.keep_outputs_of(None)
        if self.start is not None and not kernel.begin_at(self.start):
            text = f"The snapshot lacks the log from {self.start.first} on, where {self.name} starts. Omit --state."
            raise ConfigError(text, path="state")
        return kernel

    def _python_kernel(
        self,
        chain: Chain,
        snapshot: bytes | memoryview | None,
        skips: Collection[int] = (),
        kind: type[Kernel] = Kernel,
    ) -> Kernel:
        machines, options = self.classes(chain.version), self._options(chain.version)
        options |= {"skips": skips, "previous": {number: self.classes(number) for number in chain.previous}}
        kernel = (
            kind(machines, **options) if snapshot is None else kind.restore(snapshot, machines, **options)
        )
        kernel.name = self.name
        return kernel

    def export_digest(self, kernel: AnyKernel, version: int) -> int:
        """Return the digest of a kernel's export for a version."""
        if isinstance(kernel, Kernel):
            return read_export(kernel.export(version, former=self.classes(version))).digest
        return read_export(kernel.export(version)).digest

    def continue_from(self, export: Export, epoch: Epoch) -> Continued[Kernel] | Continued[NativeKernel]:
        """Convert the export of the version before with the code of an epoch.

        Raises:
            HandoverError: That code cannot continue the state.
        """
        version, number = epoch.version.version, epoch.version.number
        if (native := native_of(self.machines[version])) is not None:
            options = self._options(version, is_native=True)
            return NativeKernel.continue_from(export, [native], epoch=epoch.number, number=number, **options)
        options = self._options(version) | {"former": self.classes(export.version)}
        return Kernel.continue_from(
            export, self.classes(version), epoch=epoch.number, number=number, **options
        )

    def continue_here(self, before: AnyKernel, epoch: Epoch) -> Continued[Kernel]:
        """Convert a copy of a kernel's state as a replica does that has the code of both versions.

        Raises:
            HandoverError: The code of the epoch cannot continue the state.
        """
        runner = epoch.version.runner
        both = Chain(runner, previous={*before.acting, epoch.version.version} - {runner})
        return self._python_kernel(both, before.snapshot()).continue_here(
            epoch.version.number, epoch=epoch.number
        )

    def _options(self, version: int, *, is_native: bool = False) -> dict[str, Any]:
        options = {"service": self.service, "version": version, "bad_input": self.bad_input}
        return options if is_native else options | {"guard": self.guard}
