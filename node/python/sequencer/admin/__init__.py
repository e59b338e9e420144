"""Administration of a cluster and its services from Python. The command line calls this package.

A `Connection` says how to reach a cluster, and `Admin` has the operations. Results are frozen values, and refusals are
exceptions. Nothing here prints. See docs/guides/admin-api.md.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from sequencer.admin._admin import AddedMember, Admin, Change, Finalization, Lease
from sequencer.admin._cluster_status import ClusterStatus, NodeReport
from sequencer.admin._connection import Connection
from sequencer.admin._leadership import LeadershipTransfer
from sequencer.admin._profiles import Profile, Profiles
from sequencer.admin._reader import Reaction, ReaderAdmin
from sequencer.admin._service_health import ServiceHealth, judge_services
from sequencer.admin._waiting import wait_for
from sequencer.admin.endpoint import AdminClient
from sequencer.node.reader_health import ReaderHealth

if TYPE_CHECKING:
    from sequencer.admin._backup import Activation, BackupAdmin
    from sequencer.admin._canary import Canary, CanaryStatus
    from sequencer.admin._log import Appended, LogAccess
    from sequencer.admin._repair import Repair
    from sequencer.admin._schemas import SchemaAdmin
    from sequencer.admin._service import Service
    from sequencer.admin._service_snapshot import ServiceSnapshot
    from sequencer.admin._switch import EpochEnd, Switch, TakeOver
    from sequencer.admin._switch_decision import SwitchVoidError
    from sequencer.admin._switch_request import UnmetConditionsError

__all__ = [
    "Activation",
    "AddedMember",
    "Admin",
    "AdminClient",
    "Appended",
    "BackupAdmin",
    "Canary",
    "CanaryStatus",
    "Change",
    "ClusterStatus",
    "Connection",
    "EpochEnd",
    "Finalization",
    "LeadershipTransfer",
    "Lease",
    "LogAccess",
    "NodeReport",
    "Profile",
    "Profiles",
    "Reaction",
    "ReaderAdmin",
    "ReaderHealth",
    "Repair",
    "SchemaAdmin",
    "Service",
    "ServiceHealth",
    "ServiceSnapshot",
    "Switch",
    "SwitchVoidError",
    "TakeOver",
    "UnmetConditionsError",
    "judge_services",
    "wait_for",
]

_LOADED_ON_USE = (
    "_log",
    "_backup",
    "_schemas",
    "_switch",
    "_switch_decision",
    "_switch_request",
    "_service_snapshot",
    "_repair",
    "_canary",
    "_service",
)
"""Modules with the other public names. They load the client or the SDK, which most commands do not need."""

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        for module in _LOADED_ON_USE if name in __all__ else ():
            if found := getattr(import_module(f"{__name__}.{module}"), name, None):
                return found
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
