"""The events that `run_dev` reports."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from sequencer._cluster_file import LocalCluster
from sequencer.performance.values import PerformanceVerdict

if TYPE_CHECKING:
    from sequencer.replay import ShadowReport


@dataclass(frozen=True, kw_only=True)
class ClusterStarted:
    """The processes of all nodes have started. There is no leader yet.

    Attributes:
        pids: Process ids, by the id of the node.
    """

    directory: Path
    cluster: LocalCluster
    pids: dict[int, int]


@dataclass(frozen=True, kw_only=True)
class LeaderElected:
    """A node is the leader, and accepts messages."""

    node: int
    term: int
    is_first: bool


@dataclass(frozen=True, kw_only=True)
class NodeEnded:
    """The process of a node has ended.

    Attributes:
        how: Its exit status, or the name of the signal.
        is_given_up: Whether it has ended soon after its start so often that it is not restarted again.
        log_tail: Last lines of its log.
    """

    node: int
    pid: int
    how: str
    is_restarted: bool
    is_given_up: bool
    log_tail: str


@dataclass(frozen=True, kw_only=True)
class NodeRestarted:
    """A node runs again, as a new process."""

    node: int
    pid: int


@dataclass(frozen=True, kw_only=True)
class ClusterStopped:
    """All processes have ended.

    Attributes:
        killed: Ids of the nodes that did not stop in time.
    """

    killed: tuple[int, ...]


@dataclass(frozen=True, kw_only=True)
class CodeReplayed:
    """Changed code has passed its check, and becomes the next version.

    Attributes:
        shadow: How its answers differ from those in the log; None if the log could not be replayed.
        log_start: First position that the nodes or a store still have. A replay needs the log from 0.
        skipped: Sentences about the inputs that it cannot decode; empty if there are none.
    """

    service: str
    version: int
    shadow: ShadowReport | None
    log_start: int
    skipped: str = ""


@dataclass(frozen=True, kw_only=True)
class ReplicasStarted:
    """The replicas of a version have started.

    Attributes:
        machines: Its state machines, as `module:Class`.
        position: Commit position of the log at that time.
    """

    service: str
    version: int
    machines: tuple[str, ...]
    position: int


NoticeKind = Literal[
    "serving", "rejected", "halted", "diverged", "replica_ended", "not_handled", "left_to_service", "warning"
]


@dataclass(frozen=True, kw_only=True)
class ServiceNotice:
    """Something that the developer of the service should know.

    Attributes:
        kind: `serving`: the version answers. `rejected`: the changed code does not run. `halted`, `diverged`,
            `replica_ended`: trouble of the replicas. `not_handled`, `left_to_service`: a schema is not registered for
            clients. `warning`: the version runs, but its state may not be what its code suggests.
        text: Sentences for people, in one or more lines.
    """

    kind: NoticeKind
    service: str
    version: int
    text: str


@dataclass(frozen=True, kw_only=True)
class GatewayNotice:
    """A gateway has become active, or its process has ended and will be restarted.

    Attributes:
        name: Its name in the group.
        text: Sentences for people, in one or more lines.
    """

    kind: Literal["gateway_active", "gateway_ended"]
    name: str
    pid: int
    text: str


ProjectNoticeKind = Literal[
    "ready",
    "not_ready",
    "list_rejected",
    "not_announced",
    "left_out",
    "removed",
    "released",
    "not_released",
    "restarting",
    "waiting",
    "state_kept",
    "inactive",
    "output",
    "reader_active",
    "reader_ended",
    "program_started",
    "program_ended",
]


@dataclass(frozen=True, kw_only=True)
class ProjectNotice:
    """News of the project as a whole, of a reader or of a program.

    Attributes:
        kind: `ready`: everything runs the present code, and answers. `not_ready`: something has failed, and the rest
            runs. `list_rejected`: the edited pyproject.toml is invalid. `not_announced`: the cluster cannot give the
            services one start. `left_out`: a variable of `needs` is not set. `removed`: the name has left the list.
            `released`, `not_released`: the schema of an output had another owner, or still has. `restarting`,
            `waiting`: a gateway, reader or program restarts after an edit, or cannot run. `inactive`: it waits for the
            activation of a restored copy, and counts as ready. `output`: lines that it has printed. `state_kept`: a
            gateway with new code continues the state of its old code.
        name: Name in the list; empty for the whole project.
        pid: Process id; 0 if the notice is not about one process.
        text: Sentences for people, in one or more lines.
    """

    kind: ProjectNoticeKind
    name: str = ""
    pid: int = 0
    text: str


@dataclass(frozen=True, kw_only=True)
class VerdictChanged:
    """A verdict has begun or ended.

    Attributes:
        verdict: The verdict, as it was at its beginning.
        holds: True at its beginning, and False at its end.
    """

    verdict: PerformanceVerdict
    holds: bool


DevEvent = (
    ClusterStarted
    | LeaderElected
    | NodeEnded
    | NodeRestarted
    | ClusterStopped
    | CodeReplayed
    | ReplicasStarted
    | ServiceNotice
    | GatewayNotice
    | ProjectNotice
    | VerdictChanged
)
"""Any event of `run_dev`."""
