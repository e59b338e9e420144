"""Reads the recorded log, replays the traffic of a service through its code, and compares the outputs with the log.

The log comes from a node's disk, from a running cluster, and in part or whole from object stores. The kernel that runs
the code is in `sequencer.state_machine`, and replicas that take part in a cluster are in `sequencer.service`.
docs/guides/replay.md describes what a replay proves.
"""

from sequencer.canary.differences import Answer, Difference, What
from sequencer.replay._cluster_log import ClusterLog
from sequencer.replay._drill import run_drill
from sequencer.replay._log_history import LogHistory, Survey
from sequencer.replay._recorded_log import RecordedLog
from sequencer.replay._replayer import Replayer
from sequencer.replay._report import EpochShare, Omission, ReplayReport, ShadowReport, Violation
from sequencer.replay._service_replay import ServiceReplay, replay_service
from sequencer.replay._start_point import choose_snapshot
from sequencer.replay._stored_log import StoredLog

__all__ = [
    "Answer",
    "ClusterLog",
    "Difference",
    "EpochShare",
    "LogHistory",
    "Omission",
    "RecordedLog",
    "ReplayReport",
    "Replayer",
    "ServiceReplay",
    "ShadowReport",
    "StoredLog",
    "Survey",
    "Violation",
    "What",
    "choose_snapshot",
    "replay_service",
    "run_drill",
]
