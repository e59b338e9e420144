"""Writes status and events, but only if they have changed, so that a settled resource causes no writes."""

import hashlib
import logging
from datetime import datetime

from sequencer_operator.api.cluster_status import SequencerClusterStatus
from sequencer_operator.api.common import Condition, JsonObject
from sequencer_operator.api.service import StateMachineServiceStatus
from sequencer_operator.kube import KubeApi, KubeError
from sequencer_operator.plan.conditions import is_problem, transitions
from sequencer_operator.plan.facts import Owner

logger = logging.getLogger(__name__)

MESSAGE_MAX = 1000


class Reporter:
    """Reports the state of resources to users.

    Args:
        instance: Name of this process, which events contain as their reporting instance.
    """

    def __init__(self, api: KubeApi, *, instance: str) -> None:
        self._api = api
        self._instance = instance

    async def report(
        self,
        owner: Owner,
        found: JsonObject,
        before: SequencerClusterStatus | StateMachineServiceStatus,
        after: SequencerClusterStatus | StateMachineServiceStatus,
        now: datetime,
    ) -> bool:
        """Write the status if it has changed, and an event for each condition that has changed.

        Returns:
            Whether anything was written.

        Raises:
            KubeError: The API server refused or did not answer.
        """
        wanted = after.model_dump(mode="json", by_alias=True, exclude_none=True)
        there = found.get("status") or {}
        if there == wanted:
            return False
        patch = {
            # If another operator has changed the resource, this write fails, and the next round decides again.
            "metadata": {"resourceVersion": found["metadata"]["resourceVersion"]},
            "status": _replacing(there, wanted),
        }
        try:
            version = await self._api.merge(owner.kind, owner.namespace, owner.name, patch, part="status")
        except KubeError as error:
            if error.is_refusal:
                # A condition cannot report that the status itself was refused, so an event does.
                said = (
                    "The API server refused the new status. Until it is accepted, the operator makes no other changes: "
                    f"{error.why}"
                )
                await self._write_event(
                    owner, now, kind="Warning", reason="StatusRefused", said=said, key=said
                )
            raise
        # The next actions are based on the same observation and refer to this version.
        found["metadata"]["resourceVersion"] = version
        for condition in transitions(before.conditions, after.conditions):
            await self._event(owner, condition, now)
        return True

    async def _event(self, owner: Owner, condition: Condition, now: datetime) -> None:
        kind = "Warning" if is_problem(condition) else "Normal"
        # The log entry remains if the resource and its events are deleted, or if the event is refused.
        said = f"{condition.type} is {condition.status}: {condition.message}"
        logger.log(
            logging.INFO if kind == "Normal" else logging.WARNING,
            "%s/%s: %s",
            owner.namespace,
            owner.name,
            said,
        )
        key = f"{condition.type} {condition.status} {condition.last_transition_time}"
        await self._write_event(owner, now, kind=kind, reason=condition.reason, said=said, key=key)

    async def _write_event(
        self, owner: Owner, now: datetime, *, kind: str, reason: str, said: str, key: str
    ) -> None:
        """Write an event. Its name depends on `key`, so a repetition after a crash creates no second event."""
        text = f"{owner.uid} {key}"
        event: JsonObject = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {
                "name": f"{owner.name}.{hashlib.sha256(text.encode()).hexdigest()[:16]}",
                "namespace": owner.namespace,
            },
            "involvedObject": {
                "apiVersion": "sequencer.dev/v1alpha1",
                "kind": owner.kind,
                "name": owner.name,
                "namespace": owner.namespace,
                "uid": owner.uid,
            },
            "type": kind,
            "reason": reason,
            "message": said[:MESSAGE_MAX],
            "source": {"component": "sequencer-operator"},
            "reportingComponent": "sequencer-operator",
            "reportingInstance": self._instance[:128],
            "firstTimestamp": now.strftime("%Y-%m-%dT%H:%M:%SZ"),
            "lastTimestamp": now.strftime("%Y-%m-%dT%H:%M:%SZ"),
            "count": 1,
        }
        try:
            await self._api.create(event)
        except KubeError as error:
            # Events are only informative: the conditions contain the same message.
            logger.warning("%s/%s: cannot write an event: %s", owner.namespace, owner.name, error)


def _replacing(there: object, wanted: object) -> object:
    """Build a merge patch. It would keep fields that it does not contain, so removed ones are null, at every depth."""
    if not (isinstance(there, dict) and isinstance(wanted, dict)):
        return wanted
    return dict.fromkeys(there) | {name: _replacing(there.get(name), inner) for name, inner in wanted.items()}
