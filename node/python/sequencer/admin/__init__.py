"""Administration of a cluster and its services from Python. The command line calls this package.

A `Connection` says how to reach a cluster, and `Admin` has the operations. Results are frozen values, and refusals are
exceptions. Nothing here prints. See docs/guides/admin-api.md.
"""

from sequencer.admin._admin import AddedMember, Admin, Change, LeadershipTransfer, Lease
from sequencer.admin._cluster_status import ClusterStatus, NodeReport
from sequencer.admin._connection import Connection
from sequencer.admin._profiles import Profile, Profiles
from sequencer.admin._service_health import ServiceHealth, judge_services
from sequencer.admin._waiting import wait_for

__all__ = [
    "AddedMember",
    "Admin",
    "Change",
    "ClusterStatus",
    "Connection",
    "LeadershipTransfer",
    "Lease",
    "NodeReport",
    "Profile",
    "Profiles",
    "ServiceHealth",
    "judge_services",
    "wait_for",
]
