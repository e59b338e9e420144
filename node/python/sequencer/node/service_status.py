"""Services and their replicas in the status of a node."""

from enum import StrEnum
from typing import Annotated

from msgspec import Meta, Struct

from sequencer._problems import Problem, Step
from sequencer._records._switch_records import SwitchKind, SwitchMethod
from sequencer._wordings import Wording


class ReplicaShare(Struct, frozen=True, kw_only=True):
    """Results of the outputs that one replica of a service sent to this node since the process started.

    Only a leader accepts outputs. Admitted outputs are in the log unless another leader took over before they were
    committed.
    """

    replica: Annotated[int, Meta(description="Number of the replica.")]
    admitted: Annotated[
        int, Meta(description="Outputs that it was the first to send, and that entered the log.")
    ] = 0
    repeated: Annotated[
        int, Meta(description="Outputs that were dropped, because the log already had them.")
    ] = 0
    voted: Annotated[
        int,
        Meta(
            description="Outputs that counted as votes where several replicas must agree, without entering the log."
        ),
    ] = 0
    refused: Annotated[
        int,
        Meta(
            description="Batches of outputs that were refused; the rest of a batch after the first refused output is "
            "dropped."
        ),
    ] = 0
    last_epoch: Annotated[int, Meta(description="Epoch of the last output that it sent; 0 for none.")] = 0
    last_k: Annotated[int, Meta(description="Output sequence of that output; 0 for none.")] = 0


class HaltCode(StrEnum):
    """Why a replica has halted; docs/reference/errors.md explains each code. A skip helps only with the first."""

    INPUT_FAILED = "input_failed"
    HANDLED_ELSEWHERE = "handled_elsewhere"
    HANDLER_HANGS = "handler_hangs"
    HANDOVER_FAILED = "handover_failed"
    CODE_MISSING = "code_missing"
    STATE_DISPUTED = "state_disputed"
    INVARIANT_VIOLATED = "invariant_violated"


_RELEASED_HALTS = {
    Wording.HALT_IS_DISPUTED: HaltCode.STATE_DISPUTED,
    Wording.HALT_IN_HANDLER: HaltCode.HANDLER_HANGS,
    Wording.HALT_NEEDS_CODE: HaltCode.HANDOVER_FAILED,
}


class Halt(Struct, frozen=True, kw_only=True):
    """Why a replica has halted, for programs."""

    position: Annotated[int, Meta(description="Position at which it has halted.")]
    code: Annotated[
        str, Meta(description="Code in the reference of errors. A skip helps only with `input_failed`.")
    ]
    cause: Annotated[str, Meta(description="What has failed, without the advice on a skip.")]


class ConnectedReplica(Struct, frozen=True, kw_only=True):
    """A replica that is connected to the leader."""

    replica: Annotated[int, Meta(description="Number of the replica.")]
    is_active: Annotated[bool, Meta(description="Whether it runs the active version, and is no standby.")]
    version: Annotated[
        int | None,
        Meta(
            description="Version that it runs, as the log encodes it; null if the leader does not report it."
        ),
    ] = None
    host: Annotated[
        str | None,
        Meta(description="IP address from which it has connected; null if it runs on the leader's host."),
    ] = None
    metrics_port: Annotated[
        int, Meta(description="Port of its metrics and reports; 0 if it has none, or does not name it.")
    ] = 0
    halted_at: Annotated[int | None, Meta(description="Position of an input that it cannot process.")] = None
    reason: Annotated[str, Meta(description="Error at that input.")] = ""
    runs_ahead: Annotated[bool, Meta(description="Whether it gets frames before they are committed.")] = False
    halt: Annotated[
        Halt | None,
        Meta(description="Its halt; null for none, and if the replica or the leader is older than 0.4.0."),
    ] = None

    @property
    def _halt_code(self) -> str:
        if self.halt is not None:
            return self.halt.code
        codes = (code for wording, code in _RELEASED_HALTS.items() if wording.is_in(self.reason))
        return next(codes, HaltCode.INPUT_FAILED)

    @property
    def needs_other_code(self) -> bool:
        """Whether it has halted for a reason that no skip removes."""
        return self._halt_code != HaltCode.INPUT_FAILED

    @property
    def is_disputed(self) -> bool:
        """Whether it has halted to recompute the state after a divergence."""
        return self._halt_code == HaltCode.STATE_DISPUTED

    @property
    def hangs_in_handler(self) -> bool:
        """Whether it has halted at a handler that does not return, and would run it despite a skip."""
        return self._halt_code == HaltCode.HANDLER_HANGS


class PendingSwitch(Struct, frozen=True, kw_only=True):
    """A switch that waits for `converted` or `void`. Meanwhile the service answers no input from `at` on."""

    at: Annotated[int, Meta(description="Position of the `switch` record.")]
    epoch: Annotated[int, Meta(description="Epoch of the new version.")]
    version: Annotated[int, Meta(description="Version of the code that becomes active.")]
    run_by: Annotated[
        int | None, Meta(description="Version whose replicas run that code; null if it has its own.")
    ] = None
    kind: SwitchKind
    method: SwitchMethod
    votes: Annotated[int, Meta(description="Number of replicas that must convert the state.")] = 1
    deadline_ns: Annotated[int, Meta(description="Log time at which the leader makes it void.")] = 0
    exported_at: Annotated[
        int | None,
        Meta(description="Position of the exported state; null until the old version has exported."),
    ] = None


class ServiceBase(Struct, frozen=True, kw_only=True):
    """Position from which a replica without state reads the log."""

    position: int
    epoch: Annotated[int, Meta(description="Epoch of the state there.")]
    version: Annotated[int, Meta(description="Version of that epoch, as the log encodes it.")]
    request: Annotated[int, Meta(description="Position of the record that requested the export.")] = 0


class EarlyStart(Struct, frozen=True, kw_only=True):
    """Start of a service that was announced before its registration."""

    position: Annotated[int, Meta(description="The service answers all inputs from this position on.")]
    has_history: Annotated[bool, Meta(description="Whether it builds its state from the log before.")] = False


class ExpectedService(EarlyStart, frozen=True, kw_only=True):
    """A service that is announced and has not registered. It holds the log."""

    id: int
    name: str

    @property
    def problem(self) -> Problem:
        """The finding, with its step."""
        text = f"Service {self.name} is announced and has never run. Its inputs from {self.position} on wait."
        step = Step("Start it, or release its log with {command}.", "service delete", (self.name,))
        return Problem("never_started", text, {"service": self.name}, (step,))


class ServiceStatus(Struct, frozen=True, kw_only=True):
    """One service, according to this node's log up to its end. The last part of the log may not be committed yet."""

    id: int
    name: str
    agree: Annotated[
        int, Meta(description="Number of replicas that must send an equal output before it enters the log.")
    ] = 1
    epoch: Annotated[int, Meta(description="Current epoch, whose outputs are admitted.")]
    newest_epoch: Annotated[
        int, Meta(description="Newest announced epoch; 0 if the node does not report it.")
    ] = 0
    version: Annotated[int, Meta(description="Active version in that epoch.")]
    run_by: Annotated[
        int | None,
        Meta(description="Version whose replicas run its code, after a return; null if it has its own."),
    ] = None
    until: Annotated[
        int | None,
        Meta(
            description="First position that the next epoch answers; null if no promotion or rollback is pending."
        ),
    ] = None
    next_run_by: Annotated[
        int | None,
        Meta(description="Version whose replicas answer from `until` on; null except on a leader."),
    ] = None
    is_taken_over: Annotated[
        bool,
        Meta(description="Whether the next version must end the current epoch; false except on a leader."),
    ] = False
    is_passed_over: Annotated[
        bool,
        Meta(
            description="Whether the active version may not answer, because a rewind came before its first output; "
            "false except on a leader."
        ),
    ] = False
    k: Annotated[
        int, Meta(description="Output sequence of the last admitted output in that epoch; 0 for none.")
    ]
    last_cause: Annotated[int, Meta(description="Position of the frame that caused this output.")] = 0
    applied: Annotated[
        int,
        Meta(
            description="Position up to which a replica has applied the log, according to its progress frames."
        ),
    ] = 0
    held_from: Annotated[
        int | None,
        Meta(
            description="Position from which the cluster keeps the log for this service; null if the service was "
            "deleted, or registered without a hold."
        ),
    ] = None
    replicas: Annotated[
        tuple[ReplicaShare, ...], Meta(description="Replicas that have sent outputs to this node, by number.")
    ] = ()
    connected: Annotated[
        tuple[ConnectedReplica, ...] | None,
        Meta(description="Replicas of all versions; null except on a leader."),
    ] = None
    diverged: Annotated[
        tuple[int, ...], Meta(description="Replicas that differ from the log in this epoch.")
    ] = ()
    down_s: Annotated[
        float | None,
        Meta(description="Seconds for which this leader has had no working replica of the active version."),
    ] = None
    is_deleted: Annotated[bool, Meta(description="Whether an operator has deleted the service.")] = False
    is_strict: Annotated[
        bool,
        Meta(
            description="Whether the current epoch is strict, so that no input is dropped without a notice."
        ),
    ] = False
    rules: Annotated[
        int | None,
        Meta(
            description="Rules of the current epoch: 0 lenient, 1 strict, 2 exact; null up to release 0.4.0."
        ),
    ] = None
    switch: Annotated[
        PendingSwitch | None, Meta(description="Null if none is pending; a `promote` frame sets `until`.")
    ] = None
    base: Annotated[
        ServiceBase | None, Meta(description="Null if the state is computed from the registration.")
    ] = None
    image: Annotated[str, Meta(description="Image of the active version; empty if the log names none.")] = ""
    start: Annotated[
        EarlyStart | None, Meta(description="Null if the service begins at its registration.")
    ] = None

    @property
    def is_in_use(self) -> bool:
        """Whether the service is not deleted, or still has a replica.

        An idle or halted replica does not undo a deletion. Its service must stay visible, or nobody would see it fail.
        """
        return not self.is_deleted or bool(self.connected)
