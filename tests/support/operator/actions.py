"""Short descriptions of the operator's actions, which tests of plans compare."""

from sequencer_operator.plan import Action
from sequencer_operator.plan.actions import (
    ApplyObject,
    ChangeMember,
    CloseCluster,
    CompareMembers,
    CreateCredentials,
    CreateObject,
    DeleteObject,
    DeletePod,
    FinalizeVersion,
    PatchObject,
    ReleaseStore,
    ServiceOrder,
    SetFinalizer,
    TransferLeadership,
)


def words(action: Action) -> str:
    """Describe an action in a few words, for tables."""
    match action:
        case CreateCredentials() | CreateObject() | ApplyObject():
            return f"{action.manifest['kind']} {action.manifest['metadata']['name']}"
        case DeletePod():
            return f"delete pod {action.name}: {action.reason}"
        case DeleteObject():
            return f"delete {action.kind} {action.name}"
        case PatchObject():
            return f"patch {action.name}: {action.reason}"
        case TransferLeadership():
            return f"lead {action.leader} -> {action.to}"
        case ChangeMember():
            return f"{action.change} member {action.member}"
        case CompareMembers():
            return "compare members"
        case FinalizeVersion():
            return f"finalize version {action.version}"
        case CloseCluster():
            return "close the cluster"
        case ReleaseStore():
            return f"release {action.store}"
        case ServiceOrder():
            return f"order for service {action.service}"
        case SetFinalizer():
            return f"finalizer {action.is_present}"
