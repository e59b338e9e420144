"""Plans the next actions for a service, and computes its status.

1. No object is created before the identity of the cluster is recorded, and its members know the permissions.
2. The objects of the service are created or updated, among them a StatefulSet for each version that `switches` wants.
   The first one follows the `announcement`.
3. Pods are replaced in the order of `service_rollout`. A new image must first pass in `image_canary`.
4. Objects that are no longer used are deleted.
5. The leader gets the requests of `switches`.
6. Replicas whose volume is gone get a new one; see `volumes`.
7. Pods on trial give their `room` to an active replica.

At a `secondary` site, there is no leader to ask, and no pod has work that a replacement could interrupt.

A deletion needs no actions: Kubernetes deletes the objects by their owner references, and the claims by the retention
policy of the StatefulSet. Only `readers` have something to release in the log.
"""

from dataclasses import replace
from typing import Literal

from sequencer_operator.api.common import ConditionFacts, JsonObject
from sequencer_operator.api.service import ServiceKind, StateMachineServiceStatus
from sequencer_operator.plan.actions import (
    Action,
    ApplyObject,
    CreateObject,
    DeleteObject,
    DeletePod,
    PatchObject,
    Reason,
)
from sequencer_operator.plan.advice import Advice, advise_all, find_advice
from sequencer_operator.plan.conditions import NOT_ANSWERING, Claim, merge_conditions, write_time
from sequencer_operator.plan.facts import PodFacts
from sequencer_operator.plan.names import CODE_ANNOTATION, SERVICE_LABEL, covers, members_name
from sequencer_operator.plan.performance import judge_pace
from sequencer_operator.plan.progress import UPDATING, with_progress
from sequencer_operator.plan.references import reference_claims
from sequencer_operator.plan.refusal import applied_claim
from sequencer_operator.plan.retries import plan_retries
from sequencer_operator.plan.service.announcement import (
    announcement_outage,
    awaits_announcement,
    plan_announcement,
)
from sequencer_operator.plan.service.canary import canary_claims, judge_active, judge_canary
from sequencer_operator.plan.service.drills import drill_claims, plan_drill
from sequencer_operator.plan.service.first_start import awaits_finalization
from sequencer_operator.plan.service.gaps import service_gaps
from sequencer_operator.plan.service.halts import (
    describe_divergence,
    describe_halt,
    find_trouble,
    is_disputed,
    service_step,
)
from sequencer_operator.plan.service.image_canary import (
    image_canary_claim,
    is_unproved,
    must_wait,
    plan_image_canary,
)
from sequencer_operator.plan.service.inputs import judge_inputs
from sequencer_operator.plan.service.objects import gateway_config, service_objects
from sequencer_operator.plan.service.readers import plan_finalizer, plan_release, reader_outage
from sequencer_operator.plan.service.replica_advice import VOLUME_LOST, replica_advice
from sequencer_operator.plan.service.rollback import judge_rollback
from sequencer_operator.plan.service.rollout import (
    is_outdated,
    is_steady,
    is_well,
    lacks_content,
    plan_replacements,
    reference_records,
)
from sequencer_operator.plan.service.room import with_room
from sequencer_operator.plan.service.secondary import waiting_claims, waiting_versions
from sequencer_operator.plan.service.stateful_set import service_set, service_template_hash
from sequencer_operator.plan.service.switches import plan_switches, set_deletion, wanted_versions
from sequencer_operator.plan.service.versions import as_it_is, serving
from sequencer_operator.plan.service.volumes import plan_lost_volumes
from sequencer_operator.plan.service_facts import ServiceFacts

Phase = Literal["Pending", "Starting", "Ready", "Degraded", "Updating", "Paused"]


def plan_service(facts: ServiceFacts) -> list[Action]:
    """Choose the next safe actions; empty if the service matches its resource, or no change is allowed now."""
    if facts.owner.deleted_at is not None:
        return plan_release(facts)
    if facts.spec.paused or facts.identity is None:
        return []
    if facts.identity.is_waiting:
        wanted, unwanted = waiting_versions(facts)
        steps = [one for version in wanted for one in _plan_set(version)]
        return _plan_objects(facts) + steps + [set_deletion(facts, one) for one in unwanted] + _unused(facts)
    actions = plan_finalizer(facts)
    if facts.awaits_permissions or awaits_announcement(facts) or awaits_finalization(facts):
        return actions
    actions += plan_announcement(facts) + _plan_objects(facts)
    actions += plan_image_canary(facts)
    wanted, is_held = wanted_versions(facts), is_unproved(facts)
    for version in wanted:
        steps = _plan_set(replace(version, is_fixed=True) if is_held and version is wanted[0] else version)
        actions += [one for one in steps if not (isinstance(one, DeletePod) and must_wait(facts, one))]
    kept = [as_it_is(facts, one) for one in facts.others] + ([] if facts.set is None else [facts])
    for version in kept:
        if all(version.spec.version != one.spec.version for one in wanted):
            # These replicas keep their template until they are deleted.
            actions += _plan_set(replace(version, is_fixed=True))
    actions += _unused(facts) + plan_switches(facts) + plan_lost_volumes(facts) + plan_drill(facts)
    return with_room(facts, actions)


def _plan_objects(facts: ServiceFacts) -> list[Action]:
    """Create or update all objects except the StatefulSets."""
    actions: list[Action] = []
    is_waiting = facts.identity is not None and facts.identity.is_waiting
    for manifest in service_objects(facts):
        found = facts.objects.get((manifest["kind"], manifest["metadata"]["name"]))
        if manifest["kind"] in facts.inherited:
            # The Service keeps its address, and its clients move once the new pods can serve them.
            if is_waiting or any(is_steady(facts, pod) for pod in facts.pods):
                actions.append(ApplyObject(manifest=manifest, reason=Reason.CHANGED))
        # The API server normalizes a pod template, so only its hash can be compared.
        elif not covers(
            found, {"metadata": manifest["metadata"]} if manifest["kind"] == "CronJob" else manifest
        ):
            actions.append(
                ApplyObject(manifest=manifest, reason=Reason.MISSING if found is None else Reason.CHANGED)
            )
    config = gateway_config(facts)
    if config is not None and ("ConfigMap", config["metadata"]["name"]) not in facts.objects:
        actions.append(CreateObject(manifest=config, reason=Reason.MISSING))
    return actions


def _plan_set(facts: ServiceFacts) -> list[Action]:
    """Create or update the StatefulSet of one version, and replace its pods."""
    if facts.set is not None and lacks_content(facts):
        # An evicted pod comes back with the template that it had.
        facts = replace(facts, is_fixed=True)
    if facts.set is None:
        return [ApplyObject(manifest=service_set(facts), reason=Reason.MISSING)]
    actions: list[Action] = []
    if not facts.is_fixed:
        wanted = service_set(facts)
        actions += _own_updates(facts)
        if _is_wanted(facts, wanted):
            actions += _recorded_code(facts, wanted)
        else:
            actions.append(ApplyObject(manifest=wanted, reason=Reason.CHANGED))
    actions += plan_retries([facts.set], facts.now)
    return actions + plan_replacements(facts, service_template_hash(facts))


def _recorded_code(facts: ServiceFacts, wanted: JsonObject) -> list[Action]:
    """Add the annotation with the version's fields to a StatefulSet of an earlier operator; no pod changes."""
    name, code = wanted["metadata"]["name"], wanted["metadata"]["annotations"].get(CODE_ANNOTATION)
    found = facts.objects.get(("StatefulSet", name), {}).get("metadata", {}).get("annotations") or {}
    if found.get(CODE_ANNOTATION) == code:
        return []
    body = {"metadata": {"annotations": {CODE_ANNOTATION: code}}}
    return [PatchObject(kind="StatefulSet", name=name, body=body, reason=Reason.RECORDED)]


def _own_updates(facts: ServiceFacts) -> list[Action]:
    """Disable the rolling update of Kubernetes, which the first release used; `service_rollout` replaces the pods.

    Applying the StatefulSet cannot do this: server-side apply would keep the field `rollingUpdate`, which Kubernetes
    has filled in, and Kubernetes refuses this field together with `OnDelete`.
    """
    name = facts.lane.name or facts.owner.name
    found = facts.objects.get(("StatefulSet", name), {}).get("spec", {})
    if "rollingUpdate" not in found.get("updateStrategy", {}):
        return []
    body = {"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}}}
    return [PatchObject(kind="StatefulSet", name=name, body=body, reason=Reason.CHANGED)]


def _is_wanted(facts: ServiceFacts, wanted: JsonObject) -> bool:
    """Compare the template by its hash, so that a new version of the operator updates no StatefulSet."""
    found = facts.objects.get(("StatefulSet", facts.lane.name or facts.owner.name), {}).get("spec", {})
    keys = ("replicas", "persistentVolumeClaimRetentionPolicy")
    return (
        facts.set is not None
        and facts.set.template == service_template_hash(facts)
        and all(covers(found.get(key), wanted["spec"][key]) for key in keys)
    )


def _unused(facts: ServiceFacts) -> list[Action]:
    """Delete configurations that no pod uses any more, and other objects that the resource no longer requests."""
    template = service_template_hash(facts)
    is_old = facts.spec.kind is not ServiceKind.MACHINE and any(
        pod.template != template for pod in facts.pods
    )
    config = gateway_config(facts)
    used = set() if config is None else {("ConfigMap", config["metadata"]["name"])}
    used |= {(one["kind"], one["metadata"]["name"]) for one in service_objects(facts)}
    # Old gateways and readers still need their configuration, and their clients the Kubernetes service.
    kept = ("StatefulSet", "ConfigMap", "Service") if is_old else ("StatefulSet",)
    return [
        DeleteObject(kind=kind, name=name, uid=found["metadata"].get("uid", ""), reason=Reason.UNUSED)
        for (kind, name), found in sorted(facts.objects.items())
        if kind not in kept and (kind, name) not in used
    ]


def judge_service(facts: ServiceFacts) -> StateMachineServiceStatus:
    """Compute the status of a service. Equal facts give an equal status.

    While a new version is on trial, phase, counts and `Available` describe the replicas of the active one.
    """
    if facts.identity is not None and facts.identity.is_waiting:
        return _judge_waiting(facts)
    canary, active, rollback = judge_canary(facts), judge_active(facts), judge_rollback(facts)
    of_image = image_canary_claim(facts)
    claims, outage = (
        (canary_claims(facts) if of_image is None else [of_image]) + _upload_claims(facts),
        announcement_outage(facts) or reader_outage(facts) or _outage(facts),
    )
    inputs, pace = judge_inputs(facts, serving(facts)), judge_pace(facts)
    claims += [] if pace is None else [pace.claim]
    asked, facts = facts, serving(facts) or facts
    template = service_template_hash(facts)
    current = [pod for pod in facts.pods if not is_outdated(facts, pod, template)]
    ready = [pod for pod in facts.pods if is_well(facts, pod)]
    is_updated = len(current) == len(facts.pods) == facts.spec.replicas
    # Of several started gateways or readers, one must be active.
    acting = [pod for pod in (*facts.pods, *facts.canary_pods) if is_well(facts, pod) and pod.acts]
    is_answering = bool(acting) or facts.spec.replicas == 0
    if ready and not outage:
        outage = _silence(facts)
    is_ready = is_updated and len(ready) == facts.spec.replicas and is_answering and not outage
    of_pods = _claims(facts, ready, is_ready=is_ready, is_updated=is_updated, is_answering=is_answering)
    claims = [*(outage.get(one.type, one) for one in of_pods), *claims, *reference_claims(facts.references)]
    claims = with_progress(asked, claims, service_gaps(asked, canary, {one.type: one for one in claims}))
    active_pod = next((pod.name for pod in acting), "")
    return StateMachineServiceStatus(
        observed_generation=facts.owner.generation,
        phase=_phase(facts, is_ready=is_ready, is_updated=is_updated, has_run=bool(ready or outage)),
        replicas=len(facts.pods),
        ready_replicas=len(ready),
        ready=f"{len(ready)}/{facts.spec.replicas}",
        selector=f"{SERVICE_LABEL}={facts.owner.name}",
        active_gateway=active_pod if facts.spec.kind is ServiceKind.GATEWAY else "",
        active_reader=active_pod or None if facts.spec.kind is ServiceKind.READER else None,
        active=active,
        canary=canary,
        rollback=rollback,
        inputs=inputs,
        references=reference_records(facts),
        performance=None if pace is None else pace.status,
        conditions=merge_conditions(
            facts.status.conditions, claims, facts.owner.generation, write_time(facts.now)
        ),
    )


def _judge_waiting(facts: ServiceFacts) -> StateMachineServiceStatus:
    applied = applied_claim(facts.writes, facts.status.conditions, facts.owner.namespace)
    claims = [applied, _cluster_claim(facts), *waiting_claims(facts), *reference_claims(facts.references)]
    return StateMachineServiceStatus(
        observed_generation=facts.owner.generation,
        phase="Secondary",
        replicas=len(facts.pods),
        ready=f"0/{facts.spec.replicas}",
        selector=f"{SERVICE_LABEL}={facts.owner.name}",
        inputs=facts.status.inputs,
        references=reference_records(facts),
        conditions=merge_conditions(
            facts.status.conditions,
            with_progress(facts, claims, ()),
            facts.owner.generation,
            write_time(facts.now),
        ),
    )


def _outage(facts: ServiceFacts) -> dict[str, Claim]:
    """Return the conditions that the log makes false, by type. The pods may still look ready, or only not ready."""
    log = facts.log
    if log is not None and log.halt is not None:
        reason = "Diverged" if is_disputed(log.halt) else "Stopped"
        text, is_total = describe_halt(facts, log.halt), log.is_halted or log.is_down
    elif log is not None and log.diverged:
        # Only the log knows this: the pod of such a replica restarts, and is ready again.
        reason, text, is_total = "Diverged", describe_divergence(facts), log.is_down
    elif log is not None and not log.is_switching and serving(facts) is None:
        reason, text, is_total = (
            "NoReplicas",
            f"Version {log.version} has no replicas: see condition Canary.",
            True,
        )
    else:
        return {}
    return {
        name: Claim(name, False, reason, text, ConditionFacts(version=log.version))
        for name in (("Ready", "Available") if is_total else ("Ready",))
    }


def _silence(facts: ServiceFacts) -> dict[str, Claim]:
    """Return the conditions that are false although pods are ready, because no leader confirms that they answer."""
    log, ref = facts.log, facts.spec.cluster_ref
    is_confirmed = {
        ServiceKind.MACHINE: log is not None and not log.is_down,
        ServiceKind.GATEWAY: True,
        ServiceKind.HTTP: True,
        ServiceKind.READER: facts.leader is not None,
    }
    if is_confirmed[facts.spec.kind]:
        return {}
    if facts.leader is None:
        text = f"No leader of SequencerCluster {ref} answers the operator: see `kubectl describe seq {ref}`."
    elif log is None:
        text = "The log has no registration of the service yet. If this lasts, see the logs of the replicas."
    else:
        step = service_step(facts, "If this lasts, see {command}.", "service status")
        text = f"Too few working replicas of version {log.version} are connected to the leader. {step}"
    return {name: Claim(name, False, NOT_ANSWERING, text) for name in ("Ready", "Available")}


def _upload_claims(facts: ServiceFacts) -> list[Claim]:
    """Return the condition `SnapshotsStored`; none while no pod answers."""
    if not facts.failed_uploads:
        return []
    failed = [(name, whys[0]) for name, whys in sorted(facts.failed_uploads.items()) if whys]
    if not failed:
        return [
            Claim("SnapshotsStored", True, "NoFailure", "No replica reports a failed upload of a snapshot.")
        ]
    text = (
        f"{failed[0][0]} cannot store its snapshot, and tries again: {failed[0][1][:500]} Check the stores and the "
        f"Secret in spec.backup of SequencerCluster {facts.spec.cluster_ref}."
    )
    return [Claim("SnapshotsStored", False, "UploadFails", text)]


def _cluster_claim(facts: ServiceFacts) -> Claim:
    ref = facts.spec.cluster_ref
    if facts.identity is not None:
        return Claim("ClusterFound", True, "Found", f"The service follows the log of SequencerCluster {ref}.")
    if facts.has_cluster:
        text = (
            f"SequencerCluster {ref} exists, but its ConfigMap {members_name(ref)} does not. The operator writes it "
            f"once the members are placed, unless the cluster is paused: see `kubectl describe seq {ref}`."
        )
        return Claim("ClusterFound", False, "NoRecord", text)
    text = (
        f"SequencerCluster {ref} does not exist in this namespace: create it, or create a service with another "
        "spec.clusterRef."
    )
    return Claim("ClusterFound", False, "NoSuchCluster", text)


def _phase(facts: ServiceFacts, *, is_ready: bool, is_updated: bool, has_run: bool) -> Phase:
    if facts.spec.paused:
        return "Paused"
    if facts.identity is None or facts.set is None:
        return "Pending"
    if is_ready:
        return "Ready"
    if not has_run:
        return "Starting"
    return "Degraded" if is_updated else "Updating"


def _claims(
    facts: ServiceFacts, ready: list[PodFacts], *, is_ready: bool, is_updated: bool, is_answering: bool
) -> list[Claim]:
    count = f"{len(ready)} of {facts.spec.replicas} replicas are ready"
    found = {pod.name: find_trouble(facts, pod) for pod in facts.pods if not pod.is_ready}
    troubles = {name: trouble for name, (trouble, _) in found.items()}
    lost = {
        pod.name: f"{claim.why}, so claim {claim.name} is lost" for pod, claim in facts.lost_claims if claim
    }
    troubles |= lost
    if facts.set is not None and len(facts.pods) < facts.spec.replicas:
        troubles[f"{facts.spec.replicas - len(facts.pods)} without a pod"] = facts.set.refused
    troubles = {name: trouble for name, trouble in troubles.items() if trouble}
    logs = "kubectl logs" if any(pod.waits_for for pod in facts.pods) else "kubectl logs --previous"
    if any(pod.trouble and not pod.kube_node for pod in facts.pods):
        logs = "kubectl describe pod"
    unknown = Advice("ReplicasNotReady", f"Fix the reported problem, or see `{logs}`.")
    codes = dict(found.values())
    own = (
        VOLUME_LOST if name in lost else replica_advice(trouble, codes.get(trouble, ""))
        for name, trouble in troubles.items()
    )
    known = (find_advice(one, facts.owner.namespace, codes.get(one, "")) for one in troubles.values())
    reason, next_steps = advise_all(known, next(filter(None, own), unknown))
    said = "; ".join(f"{name}: {trouble}" for name, trouble in troubles.items())
    rest = f"; {said.rstrip('.')}. {next_steps}".rstrip(".") if troubles else ""
    if not is_updated and not troubles and len(ready) >= facts.spec.replicas:
        rest = ", but the replicas do not all match the resource yet"
    for pod in facts.pods if is_updated else ():
        if pod.is_deleting:
            rest += f"; {pod.name} {pod.describe_ending(facts.owner.namespace)}"
    ref = facts.spec.cluster_ref
    if facts.awaits_permissions:
        rest += (
            f"; the members do not have the permissions of this service yet: see `kubectl describe seq {ref}`"
        )
    elif awaits_finalization(facts):
        rest += (
            f"; they start once all members of the new cluster are ready: see `kubectl describe seq {ref}`"
        )
    if ready and not is_answering:
        count += ", and none is active yet (the log decides which one becomes active)"
        if len(ready) >= facts.spec.replicas and not troubles:
            reason = "NothingAnswers"
    progress = "Replicas are replaced one after another."
    if is_updated:
        progress = "No change of the replicas that answer is in progress."
    elif facts.spec.paused:
        progress = "The change waits: see condition Paused."
    elif facts.set is None:
        progress = "No replica exists yet: see condition Ready."
    if not is_updated and facts.writes.is_refused:
        progress = "The change waits: see condition ChangesApplied."
    if not is_updated and lacks_content(facts):
        rest += "; see condition ReferencesFound"
        progress = "The change waits: see condition ReferencesFound."
    elif not is_updated and facts.set is not None and not troubles and not facts.awaits_permissions:
        # Only this reason tells the plugin that nobody needs to act.
        reason = UPDATING
    text = f"{count}{rest}."
    return [
        applied_claim(facts.writes, facts.status.conditions, facts.owner.namespace),
        _cluster_claim(facts),
        Claim("Ready", is_ready, "ReplicasReady" if is_ready else reason, text),
        Claim("Available", is_answering, "Answering" if is_answering else "NothingAnswers", text),
        Claim(
            "Progressing",
            facts.set is not None and not is_updated,
            "Updating" if facts.set is not None and not is_updated else "Idle",
            progress,
        ),
        Claim(
            "Paused",
            facts.spec.paused,
            "Asked" if facts.spec.paused else "NotAsked",
            "The operator makes no changes while spec.paused is true."
            if facts.spec.paused
            else "The operator manages the service.",
        ),
        *drill_claims(facts),
    ]
