"""Clusters and services on Kubernetes: the library behind `kubectl sequencer`.

It only calls the user's `kubectl`, so it has the same credentials and permissions. `connect` returns a connection for
`sequencer.admin` and for clients. The other functions read the operator's resources, or ask the operator for a change.
The operator itself is the package `sequencer_operator`.
"""

from sequencer.kubernetes._access import connect
from sequencer.kubernetes._calls import ForbiddenError, Kubectl, NotFoundError
from sequencer.kubernetes._log_lines import LogLine
from sequencer.kubernetes._log_streams import read_logs
from sequencer.kubernetes._operations import describe_past
from sequencer.kubernetes._overview import Overview, read_all_overviews, read_overview
from sequencer.kubernetes._pause import set_paused
from sequencer.kubernetes._replacement import replace_member
from sequencer.kubernetes._resources import (
    Cluster,
    Member,
    PastOperation,
    Service,
    read_cluster,
    read_service,
)
from sequencer.kubernetes._upgrade import upgrade
from sequencer.kubernetes._versions import CanaryDecision, abort, approve, roll_back

__all__ = [
    "CanaryDecision",
    "Cluster",
    "ForbiddenError",
    "Kubectl",
    "LogLine",
    "Member",
    "NotFoundError",
    "Overview",
    "PastOperation",
    "Service",
    "abort",
    "approve",
    "connect",
    "describe_past",
    "read_all_overviews",
    "read_cluster",
    "read_logs",
    "read_overview",
    "read_service",
    "replace_member",
    "roll_back",
    "set_paused",
    "upgrade",
]
