"""Plans the regular tests of backups, called drills, and judges their results.

A drill is a Job that runs the image of the service: it restores a stored snapshot into a scratch volume, replays the
stored log behind it, and fails if an output or a state differs. It neither reads from the cluster nor changes anything.

Invariant: the exit code of the drill's own container decides. A sidecar keeps the Job running, so the operator ends
such a pod by its deadline, which keeps the pod and its log. Kubernetes then calls the Job failed.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from itertools import pairwise
from typing import Final

from sequencer_operator.api.cluster import Backup
from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.actions import Action, PatchObject, Reason
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.containers import own_container
from sequencer_operator.plan.names import (
    MANAGED_BY,
    PART_LABEL,
    TEMPLATE_LABEL,
    digest,
    drill_name,
    members_name,
    owned,
    service_labels,
)
from sequencer_operator.plan.pod_parts import amounts, locked_down, unprivileged_pod
from sequencer_operator.plan.service.user_settings import add_user_settings
from sequencer_operator.plan.service.versions import serving
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.plan.store_variables import store_credentials, store_variables
from sequencer_operator.plan.times import optional_time, parse_time

SCRATCH_PATH = "/var/lib/sequencer"
DRILL_S_MAX: Final = 6 * 3600
"""Time after which a drill has failed, in s. It replays only the log behind a snapshot."""
_DEADLINE_S: Final = DRILL_S_MAX + 600
"""Time after which Kubernetes ends a drill. The next one may start at once, so the failure must be reported before."""
_PASSED: Final = "restored the service from its backup. All outputs and states were the same."


def drill_job(facts: ServiceFacts, backup: Backup, schedule: str) -> JsonObject:
    """Build the CronJob that tests the backup of a service. A version that is on trial has nothing in the log yet."""
    active, found = serving(facts), facts.objects.get(("CronJob", drill_name(facts.owner.name)))
    if active is None and found is not None:
        # The resource may name a version that has never answered.
        return found
    facts = active or facts
    owner, spec = facts.owner, facts.spec
    # Without the label of the service, so that these pods do not count as its replicas.
    labels = {**MANAGED_BY, PART_LABEL: "drill"}
    pod: JsonObject = {
        "restartPolicy": "Never",
        **unprivileged_pod(spec, facts.user_id),
        "containers": [_container(facts, backup)],
        "volumes": [{"name": "scratch", "emptyDir": {}}],
    }
    if spec.placement.node_selector:
        pod["nodeSelector"] = dict(spec.placement.node_selector)
    template = {"metadata": {"labels": labels}, "spec": pod}
    add_user_settings(template, spec)
    return {
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "metadata": {
            "name": drill_name(owner.name),
            "namespace": owner.namespace,
            "labels": service_labels(owner.name, spec.cluster_ref),
            "annotations": {TEMPLATE_LABEL: digest([schedule, template, _DEADLINE_S])},
            "ownerReferences": owned(owner),
        },
        "spec": {
            "schedule": schedule,
            "concurrencyPolicy": "Forbid",
            "jobTemplate": {
                "spec": {
                    "backoffLimit": 0,
                    # No other drill starts while this one is active, even if its pod is never scheduled.
                    "activeDeadlineSeconds": _DEADLINE_S,
                    "template": template,
                }
            },
        },
    }


def _container(facts: ServiceFacts, backup: Backup) -> JsonObject:
    spec = facts.spec
    cluster = {"configMapKeyRef": {"name": members_name(spec.cluster_ref), "key": "cluster"}}
    return {
        "name": "drill",
        "image": facts.pinned_image or spec.image,
        "imagePullPolicy": spec.image_pull_policy.value,
        "command": [
            *("sequencer", "backup", "drill", *spec.entrypoints),
            *("--service", facts.owner.name),
            *("--version", str(spec.version)),
            *("--bad-input", spec.bad_input.value.lower()),
            *("--scratch", SCRATCH_PATH),
        ],
        "env": [
            {"name": "SEQUENCER_CLUSTER", "valueFrom": cluster},
            *store_variables(backup),
        ],
        **store_credentials(backup),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "resources": amounts(spec.resources.cpu, spec.resources.memory),
        "securityContext": locked_down(),
        "volumeMounts": [
            {"name": "scratch", "mountPath": SCRATCH_PATH},
            {"name": "scratch", "mountPath": "/tmp"},  # noqa: S108  # a volume of the pod's own
        ],
    }


def open_drill(facts: ServiceFacts, pods: Iterable[JsonObject]) -> JsonObject | None:
    """Return the newest of the pods of all drills that tests this service, unless the CronJob knows a later drill."""
    own = [
        one
        for one in pods
        if ("--service", facts.owner.name) in pairwise(own_container(one).get("command", ()))
    ]
    newest = max(own, key=lambda one: one["metadata"]["creationTimestamp"], default=None)
    known = [one for one in _times(facts) if one is not None]
    is_open = newest is not None and all(
        parse_time(newest["metadata"]["creationTimestamp"]) >= one for one in known
    )
    return newest if is_open else None


def plan_drill(facts: ServiceFacts) -> list[Action]:
    """End the pod of a drill in which only sidecars still run, so that the next drill can start."""
    pod, body = facts.drill_pod, {"spec": {"activeDeadlineSeconds": 1}}
    if pod is None or not pod.lingers:
        return []
    return [PatchObject(kind="Pod", name=pod.name, body=body, reason=Reason.UNUSED)]


def drill_claims(facts: ServiceFacts) -> Iterator[Claim]:
    """Judge the newest drill that has ended, or that is overdue. Without any, there is no condition."""
    name, pod, (succeeded, scheduled) = drill_name(facts.owner.name), facts.drill_pod, _times(facts)
    known = next((one for one in facts.status.conditions if one.type == "BackupVerified"), None)
    jobs = f"`kubectl get jobs -n {facts.owner.namespace}` lists the Job, whose name begins with {name}"
    # Kubernetes names a Job after the minute of its schedule.
    if pod is not None and not (
        scheduled and pod.name.startswith(f"{name}-{int(scheduled.timestamp()) // 60}-")
    ):
        drill = f"The drill of pod {pod.name}"
        if pod.is_finished:
            failed = f"{drill} failed. `kubectl logs -n {facts.owner.namespace} {pod.name}` has the reason."
            yield _result(pod.succeeded, f"{drill} {_PASSED}" if pod.succeeded else failed)
            return
    elif scheduled is not None and (succeeded is None or succeeded < scheduled):
        drill = f"The drill of {scheduled:%Y-%m-%d %H:%M} UTC"
        passed = f"{drill} {_PASSED}"
        # The pod may be deleted later, for example with its Kubernetes node.
        if (pod is not None and pod.succeeded) or (known is not None and known.message == passed):
            yield _result(True, passed)
            return
        if not _status(facts).get("active") or (pod is not None and pod.is_finished):
            yield _result(False, f"{drill} failed. Its log has the reason: {jobs}.")
            return
        if facts.now - scheduled > timedelta(seconds=DRILL_S_MAX):
            text = (
                f"{drill} has not ended after {DRILL_S_MAX // 3600} hours, and no other starts meanwhile. {jobs}. See "
                "why its pod does not run or end, and delete the Job."
            )
            yield Claim("BackupVerified", False, "DrillStuck", text)
            return
    # The CronJob records only Jobs that succeed. Only the condition knows other results.
    if (
        known is not None
        and ("CronJob", name) in facts.objects
        and (succeeded is None or succeeded <= parse_time(known.last_transition_time))
    ):
        yield Claim("BackupVerified", known.status == "True", known.reason, known.message)
    elif succeeded is not None:
        yield _result(True, f"The drill that ended at {succeeded:%Y-%m-%d %H:%M} UTC {_PASSED}")


def _result(has_passed: bool, text: str) -> Claim:
    return Claim("BackupVerified", has_passed, "Same" if has_passed else "DrillFailed", text)


def _times(facts: ServiceFacts) -> tuple[datetime | None, datetime | None]:
    """Return when a drill has last succeeded, and when one was last scheduled."""
    status = _status(facts)
    return optional_time(status.get("lastSuccessfulTime")), optional_time(status.get("lastScheduleTime"))


def _status(facts: ServiceFacts) -> JsonObject:
    return facts.objects.get(("CronJob", drill_name(facts.owner.name)), {}).get("status") or {}
