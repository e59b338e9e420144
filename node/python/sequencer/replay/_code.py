"""The code of all versions that a replay has, and the kernels that run it."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from sequencer.replay._chains import Chain
from sequencer.replay._epochs import Epoch
from sequencer.state_machine import BadInputPolicy, Kernel, StateMachine
from sequencer.state_machine.exports import Continued, Export


@dataclass(frozen=True)
class Code:
    """See the module's description.

    Attributes:
        name: Name of the service in messages.
        version: Version that the caller replays.
        machines: State machines by version, including that one.
    """

    service: int
    name: str
    version: int
    machines: Mapping[int, Sequence[type[StateMachine]]]
    bad_input: BadInputPolicy
    guard: bool

    def kernel(
        self, chain: Chain, snapshot: bytes | None, skips: Collection[int] = (), kind: type[Kernel] = Kernel
    ) -> Kernel:
        """Return a kernel for a chain, with the state of a snapshot or with empty state."""
        machines, options = self.machines[chain.version], self._options(chain.version)
        options |= {"skips": skips, "previous": {number: self.machines[number] for number in chain.previous}}
        kernel = (
            kind(machines, **options) if snapshot is None else kind.restore(snapshot, machines, **options)
        )
        kernel.name = self.name
        return kernel

    def continue_from(self, export: Export, epoch: Epoch) -> Continued[Kernel]:
        """Convert the export of the version before with the code of an epoch.

        Raises:
            HandoverError: That code cannot continue the state.
        """
        version, number = epoch.version.version, epoch.version.number
        options = self._options(version) | {"former": self.machines.get(export.version, ())}
        return Kernel.continue_from(
            export, self.machines[version], epoch=epoch.number, number=number, **options
        )

    def continue_here(self, before: Kernel, epoch: Epoch) -> Continued[Kernel]:
        """Convert a copy of a kernel's state as a replica does that has the code of both versions.

        Raises:
            HandoverError: The code of the epoch cannot continue the state.
        """
        runner = epoch.version.runner
        both = Chain(runner, previous={*before.acting, epoch.version.version} - {runner})
        return self.kernel(both, before.snapshot()).continue_here(epoch.version.number, epoch=epoch.number)

    def _options(self, version: int) -> dict[str, Any]:
        return {"service": self.service, "version": version, "bad_input": self.bad_input, "guard": self.guard}
