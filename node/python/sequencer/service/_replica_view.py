"""Read-only view of a replica's position and mode, for its metrics, its reports and its canary."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from sequencer.service._code_acceptance import CodeAcceptance
from sequencer.service._contract_checks import ContractChecks
from sequencer.service._declaration import Declaration
from sequencer.service._duties import Duties
from sequencer.service._follower import Follower
from sequencer.service._log_reader import LogReader
from sequencer.service._mode import Mode, Stage
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._outflow import Outflow
from sequencer.service._readiness import ReadyState
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service._unreadable_past import UnreadablePast
from sequencer.service.machine_loader import Machines
from sequencer.state_machine import Kernel, StoppedError
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer._native import _Gauge


class ReplicaView:
    """The read-only part of `Host`. Other threads may read every property except those of the active code."""

    reader: LogReader
    snapshots: ReplicaSnapshots
    gauged: tuple[Kernel | NativeKernel, _Gauge | None]
    """The kernel, with the figures of its handlers."""
    contract: ContractChecks
    _declaration: Declaration
    _acceptance: CodeAcceptance
    _past: UnreadablePast
    _follower: Follower
    _machines: Machines
    _outflow: Outflow
    _duties: Duties
    _clock: Callable[[], float]

    @property
    def kernel(self) -> Kernel | NativeKernel:
        """Kernel that runs the state machines; a blank one in a standby."""
        return self._follower.kernel

    @property
    def mode(self) -> Mode:
        """Current mode of the replica, which decides whether it may send outputs, save snapshots or export."""
        return self._follower.mode

    @property
    def history_end(self) -> Position:
        """Position before which the log is the history of the service; 0 without history."""
        return self._follower.way.history_end

    @property
    def is_standby(self) -> bool:
        """Whether the replica has no state."""
        return not self._follower.stage.has_state

    @property
    def is_disputed(self) -> bool:
        """Whether a divergence has halted the service, and this replica stays up to recompute and export the state."""
        return self._follower.dispute is not None

    @property
    def outvotes(self) -> tuple[int, ...]:
        """Replicas that have reported a divergence in this epoch, at a place where this one agrees with the log."""
        epoch = self.epoch
        return tuple(sorted(one.replica for one in self._follower.majority.outvotes if one.epoch == epoch))

    @property
    def halt(self) -> StoppedError | None:
        """Error of the input at which the replica has stopped; None while it runs."""
        # fault: failing-code-passes-its-check/1
        return self._follower.halt

    @property
    def problem(self) -> str:
        """Why the replica lacks the state of its own epoch; empty if there is no such problem."""
        return self._follower.problem

    @property
    def is_on_trial(self) -> bool:
        """Whether changed code of the active version still compares itself with the log, or waits for others."""
        return self.mode is Mode.CHECKING or self._past.is_waiting

    @property
    def obstacle(self) -> str:
        """What changed code may wait for long, besides the contract, with the next step; otherwise empty."""
        return (self._past.trouble or self._acceptance.trouble) if self.snapshots.code.is_new else ""

    @property
    def _wait(self) -> tuple[str, str]:
        """Why changed code does not answer yet: `conflict`, `stopped` or `comparing`, and a text with the next step.

        Both are empty for any other code.
        """
        if not self.snapshots.code.is_new:
            return "", ""
        if trouble := self.contract.trouble:
            return "conflict", trouble
        if (halt := self.halt) is not None and not self._past.is_waiting:
            return "stopped", f"This code stops at an input: {halt}"
        lag_mib = self.lag_bytes >> 20
        progress = f"{lag_mib} MiB of log are left" if lag_mib else "it is at the end of the log"
        return "comparing", self.obstacle or f"This code is compared with the log; {progress}."

    @property
    def declaration(self) -> int | None:
        """Digest of the messages of the code that answers; None if the replica has no such code in Python."""
        kernel = self.kernel
        if isinstance(kernel, Kernel) and kernel.is_in_charge:
            return self._declaration.digests.get(kernel.acting.version)
        return None

    @property
    def position(self) -> Position:
        """Position up to which the log is applied, or, in a standby, read."""
        return self._follower.read_to if self.is_standby else self.kernel.position

    @property
    def epoch(self) -> int:
        """Epoch of the service at `position`; 0 before its registration."""
        return self._follower.epoch

    @property
    def active_version(self) -> int:
        """Number of the version that answers in that epoch, as `LogVersion.read` takes it."""
        return self._follower.active_version

    @property
    def answering_machines(self) -> Machines:
        """State machines that answer in this replica, or would: those of `--previous` after a rollback to them."""
        kernel = self.kernel
        if isinstance(kernel, Kernel) and kernel.is_in_charge:
            return self.snapshots.previous.get(kernel.acting.version, self._machines)
        return self._machines

    @property
    def inputs(self) -> int:
        """Number of inputs applied so far."""
        return self._follower.inputs

    @property
    def outputs(self) -> int:
        """Number of outputs sent so far, repeats included."""
        return self._outflow.sent

    @property
    def ready_state(self) -> ReadyState:
        """Readiness of the replica; thread-safe."""
        return self._duties.readiness.state(self._clock())

    @property
    def commit(self) -> Position:
        """Newest known commit position of the log."""
        return self.reader.commit

    @property
    def lag_bytes(self) -> int:
        """Bytes of committed log that are not applied yet; while the kernel applies nothing, those not read yet."""
        follower = self._follower
        is_applying = follower.stage is Stage.APPLYING and follower.kernel.stopped is None
        read_to = follower.kernel.position if is_applying else max(self.reader.position, follower.read_to)
        return max(0, self.reader.commit - read_to)
