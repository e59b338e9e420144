"""Executes one action. Actions are idempotent, also if another operator has executed them already."""

import base64
import logging
import secrets
from collections.abc import Callable
from typing import assert_never

from sequencer_operator.api.common import JsonObject
from sequencer_operator.apply.orders import Orders
from sequencer_operator.kube import Conflict, KubeApi, KubeError
from sequencer_operator.plan.actions import (
    Action,
    ApplyObject,
    ChangeMember,
    CloseCluster,
    CompareMembers,
    CreateCredentials,
    CreateObject,
    DeleteObject,
    DeletePod,
    FinalizeVersion,
    LogOrder,
    PatchObject,
    Reason,
    ReleaseStore,
    ServiceOrder,
    SetFinalizer,
    TransferLeadership,
)
from sequencer_operator.plan.facts import Owner
from sequencer_operator.plan.refusal import Refusal

logger = logging.getLogger(__name__)

SECRET_BYTES = 32


class NotHolderError(Exception):
    """This process no longer holds the Lease, so it must not change anything."""


class Applier:
    """Executes the actions of plans, one at a time.

    Args:
        may_act: Returns whether this process still holds the Lease. It is called before each action.
    """

    def __init__(self, api: KubeApi, *, may_act: Callable[[], bool]) -> None:
        self._api = api
        self._may_act = may_act

    async def apply(self, owner: Owner, resource_version: str, action: Action, orders: Orders | None) -> None:
        """Execute one action.

        Args:
            resource_version: Version of the observed resource. Its finalizers are changed only if it still has this
                version.
            orders: Sends commands to members of the cluster; None without a leader.

        Raises:
            NotHolderError: The Lease was lost, and another operator may be active.
            KubeError: The API server refused or did not answer.
            OrderRefusedError: A node refused or did not answer.
        """
        if not self._may_act():
            raise NotHolderError("lost the Lease; another operator may be active")
        logger.info("%s/%s: %s", owner.namespace, owner.name, describe(action))
        match action:
            case CreateCredentials():
                await self._api.create(_with_values(action.manifest, action.keys))
            case CreateObject():
                await self._api.create(action.manifest)
            case ApplyObject():
                await self._api.apply(action.manifest, is_new=action.reason is Reason.MISSING)
            case DeleteObject():
                namespace = action.namespace or owner.namespace
                await self._api.delete(action.kind, namespace, action.name, uid=action.uid)
            case DeletePod():
                await self._api.delete("Pod", owner.namespace, action.name, uid=action.uid)
            case PatchObject():
                await self._api.merge(action.kind, owner.namespace, action.name, action.body)
            case SetFinalizer():
                await self._set_finalizer(owner, resource_version, action)
            case TransferLeadership():
                await _given(orders).transfer(leader=action.leader, to=action.to)
            case ChangeMember():
                await _given(orders).change_member(action)
            case CompareMembers():
                await _given(orders).compare(action.leader)
            case ReleaseStore():
                await _given(orders).release_store(action)
            case CloseCluster():
                await _given(orders).close(action.leader)
            case FinalizeVersion():
                await _given(orders).finalize(leader=action.leader, version=action.version)
            case ServiceOrder() | LogOrder():
                await _given(orders).order_service(action)
            case _:
                assert_never(action)

    async def _set_finalizer(self, owner: Owner, resource_version: str, action: SetFinalizer) -> None:
        others = [one for one in owner.finalizers if one != action.name]
        finalizers = [*others, action.name] if action.is_present else others
        body = {"metadata": {"resourceVersion": resource_version, "finalizers": finalizers}}
        await self._api.merge(owner.kind, owner.namespace, owner.name, body)


def _given(orders: Orders | None) -> Orders:
    assert orders is not None, "commands are planned only if a leader was observed"  # noqa: S101  # a bug of ours
    return orders


def describe(action: Action) -> str:
    """Describe an action in a few words, for logs."""
    match action:
        case CreateCredentials() | CreateObject() | ApplyObject():
            name = f"{action.manifest['kind']} {action.manifest['metadata']['name']}"
            return f"{type(action).__name__} {name} ({action.reason})"
        case DeleteObject():
            return f"DeleteObject {action.kind} {action.name} ({action.reason})"
        case DeletePod():
            return f"DeletePod {action.name} ({action.reason})"
        case PatchObject():
            return f"PatchObject {action.kind} {action.name} ({action.reason})"
        case TransferLeadership():
            return f"TransferLeadership {action.leader} to {action.to} ({action.reason})"
        case ChangeMember():
            return f"{action.change} member {action.member} ({action.reason})"
        case CompareMembers():
            return f"CompareMembers ({action.reason})"
        case CloseCluster():
            return f"CloseCluster ({action.reason})"
        case ReleaseStore():
            return f"ReleaseStore {action.store or 'all'} ({action.reason})"
        case FinalizeVersion():
            return f"FinalizeVersion {action.version} ({action.reason})"
        case ServiceOrder():
            version = f" version {action.body['version']}" if "version" in action.body else ""
            return f"ServiceOrder {action.route}{version} ({action.reason})"
        case LogOrder():
            return f"LogOrder {action.path} {action.body} ({action.reason})"
        case SetFinalizer():
            return f"SetFinalizer {action.is_present} ({action.reason})"
        case _:
            assert_never(action)


def refusal_of(owner: Owner, action: Action, error: KubeError, before: Refusal | None) -> Refusal | None:
    """Convert an error into a refusal; None if the API server did not answer or was temporarily unavailable.

    Args:
        before: The previous refusal, if any. Consecutive refusals of the same object are counted.
    """
    is_conflict = isinstance(error, Conflict)
    if not error.is_refusal and not is_conflict:
        return None
    kind, name = _object_of(owner, action)
    is_same = before is not None and (before.kind, before.name) == (kind, name)
    return Refusal(
        kind=kind,
        name=name,
        said=error.why,
        reason=error.reason,
        times=before.times + 1 if before is not None and is_same else 1,
        is_conflict=is_conflict,
        is_of_deletion=action.reason in {Reason.DELETED, Reason.ABANDONED},
        namespace_ends="NamespaceTerminating" in error.causes,
    )


def _object_of(owner: Owner, action: Action) -> tuple[str, str]:
    match action:
        case CreateCredentials() | CreateObject() | ApplyObject():
            return str(action.manifest["kind"]), str(action.manifest["metadata"]["name"])
        case DeleteObject() | PatchObject():
            return action.kind, action.name
        case DeletePod():
            return "Pod", action.name
        case (
            SetFinalizer()
            | TransferLeadership()
            | ChangeMember()
            | CompareMembers()
            | FinalizeVersion()
            | ReleaseStore()
            | CloseCluster()
            | ServiceOrder()
            | LogOrder()
        ):
            return owner.kind, owner.name
        case _:
            assert_never(action)


def _with_values(manifest: JsonObject, keys: tuple[str, ...]) -> JsonObject:
    values = {key: secrets.token_hex(SECRET_BYTES).encode() for key in keys}
    return {**manifest, "data": {key: base64.b64encode(value).decode() for key, value in values.items()}}
