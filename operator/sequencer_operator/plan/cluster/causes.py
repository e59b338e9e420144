"""Reasons why a member is unhealthy: a word by which plans decide, and a clause for people."""

from enum import StrEnum
from typing import NamedTuple


class Cause(StrEnum):
    """Why a member is unhealthy, as `status.members[].cause` names it."""

    NO_POD = "NoPod"
    """It has no pod."""
    POD_DELETING = "PodDeleting"
    """Its pod is being deleted."""
    DATA_LOST = "DataLost"
    """It ends at its start, because its disk is empty."""
    OBJECT_MISSING = "ObjectMissing"
    """Its pod needs a Secret or ConfigMap that does not exist."""
    POD_FAILS = "PodFails"
    """Its container does not run for another reason, or was killed."""
    KUBE_NODE_NOT_READY = "KubeNodeNotReady"
    """It is silent, and its Kubernetes node is not ready."""
    RESTORING = "Restoring"
    """It restores a backup."""
    SILENT = "Silent"
    """Its admin endpoint does not answer."""
    OTHER_DATA = "OtherData"
    """Its data is not the recorded data."""
    ADDRESS_CHANGED = "AddressChanged"
    """The leader knows only its former address."""
    NO_LEADER = "NoLeader"
    """It knows no leader."""
    CATCHING_UP = "CatchingUp"
    """It lacks committed log."""
    POD_NOT_READY = "PodNotReady"
    """It answers, but its pod is not ready."""
    UNCOMPARED = "Uncompared"
    """Its state has not been compared with that of the others since its restart."""
    UNDECIDED = "Undecided"
    """The states of two new images differ, and no majority shows which one is right."""
    STATE_DIFFERS = "StateDiffers"
    """Its state differs from that of the others."""


class Ailment(NamedTuple):
    """The cause, and a clause with the details."""

    cause: Cause
    text: str
