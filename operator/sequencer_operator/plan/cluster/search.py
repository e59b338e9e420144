"""Keeps a cluster from beginning with an empty log beside its own backup, as after the loss of its namespace.

1. Before the first member starts, a pod lists the clusters in all stores. The operator has no credentials for them.
2. A store knows no names. So each stored cluster may be an earlier one of this name, unless Kubernetes has its record
   under another name, or `bootstrap.ignoreClusters` lists it.
3. If such a cluster remains, the resource waits until a person restores or ignores it. Consent names UUIDs, so a
   manifest that keeps it still waits after the next loss.

Invariant: with `spec.backup`, founders get an empty log only after a recent answer of all stores in which no such
cluster remains. No answer, an error, an old answer and an unknown form each mean "unknown", never "empty".
"""

import json
from datetime import timedelta
from typing import Final, Literal, NamedTuple

from pydantic import BaseModel, ValidationError

from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.actions import Action, CreateObject, DeletePod, Reason
from sequencer_operator.plan.cluster.identity import wanted_restore
from sequencer_operator.plan.cluster.member_set import template_hash
from sequencer_operator.plan.cluster.record_copy import (
    earlier_cluster,
    explain_missing_data,
    ignored_clusters,
)
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.names import PART_LABEL, TEMPLATE_LABEL, cluster_labels, digest, owned
from sequencer_operator.plan.pod_parts import add_settings, locked_down, unprivileged_pod
from sequencer_operator.plan.references import find_missing
from sequencer_operator.plan.search_facts import SearchPod
from sequencer_operator.plan.store_variables import store_credentials, store_variables

SEARCH: Final = "search"
"""Part label of the pod, and name of its container."""
_ANSWER_AGE_MAX: Final = timedelta(minutes=10)
_SCRIPT: Final = """
import contextlib, json, os, sys

from sequencer.backup import log_archives, summarize
from sequencer.errors import SequencerError
from sequencer.object_store import ObjectStore

path, *ignored = sys.argv[1:]
ends = {}
try:
    for store in map(ObjectStore, os.environ["SEQUENCER_STORE"].split()):
        for one in log_archives(store):
            known = ends.setdefault(one.cluster, "")
            # A cluster counts even if its log is damaged, or its key is missing.
            with contextlib.suppress(Exception):
                if one.cluster not in ignored:
                    ends[one.cluster] = max(known, f"{summarize(one).last:%Y-%m-%dT%H:%M:%SZ}")
except SequencerError as error:
    sys.exit(" ".join(str(error).split()))
newest = sorted(ends.keys() - set(ignored), key=lambda cluster: (ends[cluster], cluster), reverse=True)
with open(path, "w") as file:
    json.dump({"count": len(newest), "newest": {cluster: ends[cluster] for cluster in newest[:12]}}, file)
"""
"""Runs in the node's image, so it uses only public names of release 0.2.0. Twelve clusters fit into a condition."""


class _Answer(BaseModel):
    count: int
    newest: dict[str, str]
    """Time of the last restorable message of the newest clusters, newest first; empty if it is unknown."""


class Wait(NamedTuple):
    """Why no member may start yet, as reason and message of the condition `Ready`."""

    reason: Literal["DataMissing", "NoStorageClass", "SearchingBackup", "BackupFound", "BackupUnknown"]
    message: str


def why_not_founded(facts: ClusterFacts, identity: Identity) -> Wait | None:
    """Return what the founders wait for; None if they have data, restore it, or may begin with an empty log."""
    if (earlier := _missed_cluster(facts, identity)) is not None:
        return Wait("DataMissing", explain_missing_data(facts, earlier))
    if (kind := _other_storage(facts, identity)) is not None:
        why = f"cluster {identity.cluster} has its data on storage of type {kind}"
        return Wait(
            "DataMissing", f"No member starts, because {why}. Remove spec.storage.type, to continue with it."
        )
    if facts.storage_classes is not None:
        return _without_class(facts.storage_classes)
    if not _would_begin_empty(facts, identity):
        return None
    pod, name = _current_pod(facts, identity), _pod_name(facts)
    if pod is not None and pod.answer is not None:
        try:
            stored = _candidates(facts, _Answer.model_validate_json(pod.answer))
        except ValidationError:
            return _unknown(facts, "its answer cannot be read")
        if stored:
            return _found(facts, stored)
        if not _is_old(facts, pod):
            return None
    elif trouble := find_missing(facts.references, facts.references) or (pod and pod.trouble):
        return _unknown(facts, trouble)
    return Wait("SearchingBackup", f"Before any member starts, pod {name} looks for a backup in the stores.")


def plan_search(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Create the pod while its answer is needed. Delete it afterwards, and if it cannot give a valid one any more."""
    pod = facts.search.pod
    is_needed = _would_begin_empty(facts, identity) and _missed_cluster(facts, identity) is None
    if pod is None:
        return (
            [CreateObject(manifest=_search_pod(facts, identity), reason=Reason.MISSING)] if is_needed else []
        )
    if pod.is_deleting:
        return []
    if is_needed and _current_pod(facts, identity) is not None:
        wait = why_not_founded(facts, identity)
        has_expired = wait is not None and wait.reason == "SearchingBackup"
        if not (pod.is_finished if pod.answer is None else has_expired):
            return []
    reason = Reason.OUTDATED if is_needed else Reason.UNUSED
    return [DeletePod(name=_pod_name(facts), uid=pod.uid, member=None, reason=reason)]


def _missed_cluster(facts: ClusterFacts, identity: Identity) -> str | None:
    """Return the earlier cluster of this name, if founders would start that neither continue nor restore it."""
    earlier, restore = earlier_cluster(facts), wanted_restore(facts)
    if earlier == identity.cluster or facts.sets or any(one.is_initialised for one in identity.members):
        return None
    # A secondary site takes the place of whatever cluster it finds under its name.
    is_meant = restore is not None and (
        restore.cluster == earlier or restore.prepare_only or identity.is_waiting
    )
    return None if is_meant else earlier


def _other_storage(facts: ClusterFacts, identity: Identity) -> str | None:
    """Return the recorded type of storage, if the members have their data there, and a new resource names another."""
    recorded = facts.identity
    if (
        recorded is None
        or recorded.cluster != identity.cluster
        or recorded.storage == facts.spec.storage.type
    ):
        return None
    return recorded.storage if any(one.is_initialised for one in identity.members) else None


# fault: empty-cluster-beside-its-backup
def _would_begin_empty(facts: ClusterFacts, identity: Identity) -> bool:
    """Return whether the operator would create or change the StatefulSet of a founder that starts an empty log."""
    made = {member: held.template for member, held in facts.sets.items()}
    return (
        facts.spec.backup is not None
        and facts.owner.deleted_at is None
        and wanted_restore(facts) is None
        and not any(one.is_initialised for one in identity.founders)
        and any(made.get(one.id) != template_hash(facts.spec, identity) for one in identity.founders)
    )


def _current_pod(facts: ClusterFacts, identity: Identity) -> SearchPod | None:
    """Return the pod, if it was asked the present question."""
    pod, wanted = facts.search.pod, _search_pod(facts, identity)["metadata"]["labels"][TEMPLATE_LABEL]
    return pod if pod is not None and pod.template == wanted and not pod.is_deleting else None


def _is_old(facts: ClusterFacts, pod: SearchPod) -> bool:
    return pod.answered_at is None or facts.now - pod.answered_at > _ANSWER_AGE_MAX


def _candidates(facts: ClusterFacts, answer: _Answer) -> dict[str, str]:
    """Return the stored clusters that may be earlier ones of this name."""
    if answer.count > len(answer.newest):
        # The others come into view once these are ignored.
        return answer.newest
    return {cluster: end for cluster, end in answer.newest.items() if cluster not in facts.search.others}


def _without_class(classes: tuple[str, ...]) -> Wait:
    step = f"Set spec.storage.className to one of {', '.join(classes)}" if classes else "Create one"
    return Wait(
        "NoStorageClass",
        f"No member starts, because Kubernetes has no default storage class for their volumes. {step}. To keep the log "
        "on the disks of the Kubernetes nodes instead, set spec.storage.type to Host.",
    )


def _found(facts: ClusterFacts, stored: dict[str, str]) -> Wait:
    listed = ", ".join(f"{cluster} (until {end})" if end else cluster for cluster, end in stored.items())
    restore = {"restore": {"cluster": next(iter(stored)), "replace": True, "assumeDead": True}}
    which = "it" if len(stored) == 1 else "the newest one"
    ignore = json.dumps(list(stored))
    return Wait(
        "BackupFound",
        f"No member starts, because the stores have the backup of cluster {listed}. To restore {which}, make sure "
        f"that it no longer runs, and set spec.bootstrap to {json.dumps(restore)}. To begin with an empty log "
        f"instead, add {ignore} to spec.bootstrap.ignoreClusters.",
    )


# fault: silent-store-counts-as-empty
def _unknown(facts: ClusterFacts, why: str) -> Wait:
    return Wait(
        "BackupUnknown",
        f"No member starts, because pod {_pod_name(facts)} cannot tell whether the stores have a backup of this "
        f"cluster: {why.rstrip('.')}. Fix that, or remove a store that is lost from spec.backup. Deleting the pod "
        "repeats the search at once.",
    )


def _pod_name(facts: ClusterFacts) -> str:
    return f"{facts.owner.name}-{SEARCH}"


def _search_pod(facts: ClusterFacts, identity: Identity) -> JsonObject:
    spec = facts.spec
    assert spec.backup is not None  # noqa: S101  # the caller has looked
    container = {
        "name": SEARCH,
        "image": spec.image,
        "imagePullPolicy": spec.image_pull_policy.value,
        "command": [
            "python3",
            "-c",
            _SCRIPT,
            "/dev/termination-log",
            identity.cluster,
            *ignored_clusters(facts),
        ],
        "env": store_variables(spec.backup),
        **store_credentials(spec.backup),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "1Gi"}},
        "securityContext": locked_down(),
        "volumeMounts": [{"name": "scratch", "mountPath": "/tmp"}],  # noqa: S108  # a volume of the pod's own
    }
    built: JsonObject = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": _pod_name(facts),
            "namespace": facts.owner.namespace,
            "labels": {**cluster_labels(facts.owner.name), PART_LABEL: SEARCH},
            "ownerReferences": owned(facts.owner),
        },
        "spec": {
            **unprivileged_pod(spec, spec.pod.user_id),
            "restartPolicy": "OnFailure",
            "terminationGracePeriodSeconds": 1,
            "containers": [container],
            "volumes": [{"name": "scratch", "emptyDir": {"sizeLimit": "64Mi"}}],
        },
    }
    add_settings(built, spec.pod)
    built["metadata"]["labels"][TEMPLATE_LABEL] = digest(built)
    return built
