"""Settings of a resource reach all its pods, and changed or missing Secrets replace or hold them.

The planners and the conversion of objects are real. Kubernetes is modelled with plain values.
"""

import json
from dataclasses import replace
from datetime import timedelta

import pytest
from sequencer_operator.api.cluster import Backup
from sequencer_operator.kube.api import _path
from sequencer_operator.observe.references import content_of
from sequencer_operator.plan import judge_cluster, judge_service, plan_cluster, plan_service
from sequencer_operator.plan.actions import ApplyObject, DeletePod
from sequencer_operator.plan.cluster.backup import backup_set
from sequencer_operator.plan.cluster.member_set import member_set
from sequencer_operator.plan.cluster.preparation import _pull_pod
from sequencer_operator.plan.cluster.wipe_pod import wipe_pod
from sequencer_operator.plan.facts import PodFacts
from sequencer_operator.plan.names import TEMPLATE_LABEL, covers
from sequencer_operator.plan.references import Reference
from sequencer_operator.plan.service.drills import drill_job
from sequencer_operator.plan.service.lanes import code_fields
from sequencer_operator.plan.service.objects import service_objects
from sequencer_operator.plan.service.rollout import all_references
from sequencer_operator.plan.service.stateful_set import service_set, service_template_hash
from sequencer_operator.plan.service.versions import as_it_is
from support.expected import expect
from support.operator import versions
from support.operator.world import settled

BACKUP = {"stores": ["s3://one"], "credentialsSecret": "store"}
PIN = {"name": "PIN", "valueFrom": {"secretKeyRef": {"name": "keys", "key": "pin"}}}
WAYS = {
    "key": {"env": [PIN]},
    "variables": {"envFrom": [{"secretRef": {"name": "keys"}}]},
    "files": {"mounts": [{"secret": "keys", "path": "/etc/app"}]},
}
POD = {
    "serviceAccountName": "cloud",
    "priorityClassName": "high",
    "labels": {"team": "bank", "sequencer.dev/part": "mine"},
    "annotations": {"cluster-autoscaler.kubernetes.io/safe-to-evict": "true"},
}


def all_templates(user_id):
    claim = {"type": "Claim", "size": "1Gi"}
    more = {"storage": claim} if user_id == "Auto" else {}
    facts = settled(backup=BACKUP, pod=POD | {"userId": user_id}, **more).facts()
    identity, backup = facts.identity, facts.spec.backup
    member = identity.members[0]
    service = versions.facts_of(
        versions.OLD | WAYS["files"] | {"pod": POD}, user_id=str(user_id), backup=backup, tls="required"
    )
    return {
        "member": member_set(facts.owner, facts.spec, identity, member)["spec"]["template"],
        "backup": backup_set(facts, backup, identity)["spec"]["template"],
        "pull": _pull_pod(facts, 1, "machine", "hash"),
        "wipe": wipe_pod(facts, identity, member),
        "replica": service_set(service)["spec"]["template"],
        "drill": drill_job(service, backup, "0 3 * * *")["spec"]["jobTemplate"]["spec"]["template"],
    }


def test_every_pod_gets_the_settings_and_keeps_the_metadata_of_the_operator():
    templates = all_templates(54321)
    for part, one in templates.items():
        labels, spec = one["metadata"]["labels"], one["spec"]
        assert (labels["team"], labels["sequencer.dev/part"]) == ("bank", part)
        assert (spec["serviceAccountName"], spec["priorityClassName"]) == ("cloud", "high")
        assert spec["automountServiceAccountToken"] is False
        assert "10001" not in json.dumps(one)
        assert part == "wipe" or spec["securityContext"]["runAsUser"] == 54321
    assert templates["member"]["metadata"]["annotations"][next(iter(POD["annotations"]))] == "false"


def test_openshift_may_choose_the_user_of_every_pod_without_a_host_directory():
    for part, one in all_templates("Auto").items():
        if part != "wipe":
            assert not any(word in json.dumps(one) for word in ("runAsUser", "runAsGroup", '"fsGroup"')), part
            secrets = [it["secret"] for it in one["spec"].get("volumes", ()) if "secret" in it]
            assert all(it["defaultMode"] & 0o004 for it in secrets), part


def test_variables_are_as_in_a_pod_and_each_name_occurs_once():
    own = {"env": [PIN, {"name": "SEQUENCER_CHECK_CODE", "value": "0"}], **WAYS["variables"]}
    facts = versions.facts_of(versions.OLD | own, backup=Backup.model_validate(BACKUP))
    (container,) = service_set(facts)["spec"]["template"]["spec"]["containers"]
    assert container["env"][-2:] == own["env"]
    assert len({one["name"] for one in container["env"]}) == len(container["env"])
    assert [one["secretRef"]["name"] for one in container["envFrom"]] == ["keys", "store"]


def test_a_new_version_changes_the_settings_of_the_old_one_but_not_its_sources():
    old = versions.facts_of(versions.OLD)
    # An earlier operator has recorded no mounts.
    code = {key: one for key, one in code_fields(old.spec).items() if key not in ("mounts", "envFrom")}
    other = replace(versions.old_version(), code=code)
    new = versions.NEW | WAYS["key"] | WAYS["variables"] | WAYS["files"]
    assert service_template_hash(as_it_is(versions.facts_of(new), other)) == other.set.template
    assert as_it_is(versions.facts_of(new | {"pod": POD}), other).spec.pod.service_account_name == "cloud"


def running(fields, **more):
    facts = versions.facts_of(versions.OLD | fields, log=versions.LOG, leader=1, **more)
    built = service_set(facts)
    pods = tuple(replace(pod, created_at=facts.now) for pod in versions.pods_of(built))
    facts = replace(facts, set=versions.set_of(built), pods=pods, objects={("StatefulSet", "till"): built})
    return look(facts, pin="first", other="first")


def see(facts, **data):
    """Return the facts after a round at the same time, in which each object has this data, or is missing."""
    found = {"data": data} if data else None
    facts = replace(facts, references={one: content_of(one, found, "key") for one in all_references(facts)})
    return replace(facts, status=judge_service(facts))


def later(facts, seconds):
    return replace(facts, now=facts.now + timedelta(seconds=seconds), read_at=None)


def look(facts, **data):
    """Return the facts a second after the next round."""
    return later(see(later(facts, 10), **data), 1)


def changes(facts):
    return [
        one.name if isinstance(one, DeletePod) else "template"
        for one in plan_service(facts)
        if isinstance(one, DeletePod)
        or (isinstance(one, ApplyObject) and one.manifest["kind"] == "StatefulSet")
    ]


@pytest.mark.parametrize("way", [*WAYS, "store"])
def test_changed_content_replaces_one_replica_at_a_time(way):
    facts = running(WAYS[way]) if way in WAYS else running({}, backup=Backup.model_validate(BACKUP))
    assert (changes(facts), facts.status.phase) == ([], "Ready")
    facts = look(facts, pin="second", other="first")
    first, second = facts.pods
    assert (changes(facts), facts.status.phase) == ([second.name], "Updating")
    assert changes(replace(facts, log=replace(facts.log, newest_epoch=2))) == [], "a switch is pending"
    second = replace(second, created_at=facts.now)
    assert changes(replace(facts, pods=(first, replace(second, is_ready=False)))) == []
    assert changes(replace(facts, pods=(first, second))) == [first.name]
    facts = look(
        replace(facts, pods=(replace(first, created_at=facts.now), second)), pin="second", other="first"
    )
    assert (changes(facts), facts.status.phase) == ([], "Ready")


@pytest.mark.parametrize("round_s", [0, 3])
def test_a_pod_that_starts_just_before_a_change_is_replaced_once(round_s):
    facts = later(running(WAYS["variables"]), 10)
    # The round begins, the pods start, a key is removed, and the operator reads the Secret.
    began = facts.now + timedelta(seconds=round_s)
    pods = tuple(replace(pod, created_at=began) for pod in facts.pods)
    facts = see(replace(facts, pods=pods, read_at=began + timedelta(seconds=0.9)), pin="first")
    assert facts.status.phase == "Updating"
    assert changes(later(facts, round_s + 0.9)) == [], "a successor of this second would count as outdated"
    assert changes(later(facts, round_s + 1)) == ["till-1"]


def test_a_live_mount_must_exist_but_its_changes_replace_no_pod():
    live = {"mounts": [{"secret": "keys", "path": "/etc/app", "live": True}]}
    facts = look(running(live), pin="second")
    assert (changes(facts), facts.status.phase) == ([], "Ready")
    assert versions.condition(look(facts), "ReferencesFound").reason == "Missing"
    assert changes(look(running(live | WAYS["variables"]), pin="second")) == ["till-1"]


def test_the_way_of_clients_to_a_gateway_follows_the_resource_and_replaces_no_pod():
    def gateway(**network):
        fields = {"kind": "Gateway", "network": {"port": 9878, "type": "LoadBalancer", **network}}
        facts = versions.facts_of(versions.OLD | fields)
        return service_template_hash(facts), service_objects(facts)[-1]

    template, plain = gateway()
    same, found = gateway(
        externalTrafficPolicy="Local", sourceRanges=["192.0.2.0/24"], annotations={"a": "b"}
    )
    assert same == template
    assert found["spec"] == plain["spec"] | {
        "externalTrafficPolicy": "Local",
        "loadBalancerSourceRanges": ["192.0.2.0/24"],
    }
    assert found["metadata"]["annotations"]["a"] == "b"
    assert not covers(found, plain), "the operator must notice dropped fields"


def test_the_removal_of_a_key_concerns_only_pods_that_have_read_it():
    assert changes(look(running(WAYS["key"]), pin="first")) == []
    assert changes(look(running(WAYS["variables"]), pin="first")) == ["till-1"]


def test_content_of_a_canary_does_not_concern_the_active_version():
    old = versions.old_version()
    facts = versions.trying(**WAYS["key"])
    pods = [tuple(replace(pod, created_at=facts.now) for pod in one.pods) for one in (facts, old)]
    old = replace(old, pods=pods[1], code=code_fields(versions.facts_of(versions.OLD).spec))
    facts = look(replace(facts, pods=pods[0], others=(old,)), pin="first")
    assert changes(look(facts, pin="second")) == [pods[0][-1].name]


@pytest.mark.parametrize("data", [{}, {"other": "x"}], ids=["no Secret", "no key"])
def test_missing_content_is_named_and_stops_no_pod(data):
    before = running(WAYS["key"])
    facts = look(before, **data)
    expect(versions.condition(facts, "ReferencesFound").message)
    assert changes(replace(facts, spec=facts.spec.model_copy(update={"restart": "now"}))) == []
    assert changes(look(facts, pin="first")) == []
    assert changes(look(look(before, pin="second"), **data)) == []
    assert changes(look(facts, pin="second")) == ["till-1"]


def test_an_optional_secret_may_be_missing_and_reaches_the_pods_when_it_appears():
    facts = running({"envFrom": [{"secretRef": {"name": "keys", "optional": True}}]})
    facts = look(replace(facts, status=facts.status.model_copy(update={"references": None})))
    assert (versions.condition(facts, "ReferencesFound").status, changes(facts)) == ("True", [])
    assert changes(look(facts, pin="first")) == ["till-1"]


def test_a_digest_depends_on_a_secret_key_and_is_absent_without_one():
    reference, found = Reference("Secret", "keys", "pin"), {"data": {"pin": "MTIzNA=="}}
    one, other, none = (content_of(reference, found, key).digest for key in ("one", "other", ""))
    assert none == "" != one != other


def test_the_name_of_a_secret_cannot_lead_to_another_namespace():
    assert _path("Secret", "mine", "../../other/secrets/keys").count("/") == _path("Secret", "a", "b").count(
        "/"
    )


def archiving():
    facts = settled(backup=BACKUP).facts()
    template = facts.objects["StatefulSet", "main-backup"]["metadata"]["annotations"][TEMPLATE_LABEL]
    pod = PodFacts(name="main-backup-0", uid="b", template=template, created_at=facts.now, is_ready=True)
    return look_at_cluster(replace(facts, backup_pod=pod), key="first")


def look_at_cluster(facts, **data):
    reference = Reference("Secret", "store")
    content = content_of(reference, {"data": data} if data else None, "key")
    facts = replace(facts, references={reference: content}, now=facts.now + timedelta(seconds=10))
    return later(replace(facts, status=judge_cluster(facts)), 1)


def of_archiver(facts):
    return [type(one) for one in plan_cluster(facts) if "main-backup" in repr(one)]


def test_the_archiver_gets_new_credentials_and_keeps_running_without_any():
    facts = archiving()
    assert of_archiver(facts) == []
    changed = look_at_cluster(facts, key="second")
    assert of_archiver(changed) == [DeletePod]
    seen = later(changed, -1)
    assert of_archiver(seen) == [], "a successor of this second would count as outdated"
    assert of_archiver(replace(changed, backup_pod=replace(facts.backup_pod, created_at=seen.now))) == [
        DeletePod
    ]
    assert of_archiver(replace(changed, backup_pod=replace(facts.backup_pod, created_at=changed.now))) == []
    spec = facts.spec.model_copy(update={"pod": facts.spec.pod.model_copy(update={"labels": {"a": "b"}})})
    assert of_archiver(replace(facts, spec=spec)) == [ApplyObject]
    missing = look_at_cluster(replace(facts, spec=spec))
    assert of_archiver(missing) == []
    expect(next(one.message for one in missing.status.conditions if one.type == "ReferencesFound"))


def test_an_archiver_that_is_not_ready_gets_a_corrected_template_without_the_help_of_kubernetes():
    facts = archiving()
    pod = replace(facts.backup_pod, template="wrong store", is_ready=False)
    assert of_archiver(replace(facts, backup_pod=pod)) == [DeletePod]


def test_an_upgrade_that_lacks_a_service_account_says_so_and_stops_no_member():
    facts = settled().facts()
    pod = facts.spec.pod.model_copy(update={"service_account_name": "cloud"})
    reference = Reference("ServiceAccount", "cloud")
    spec = facts.spec.model_copy(update={"pod": pod, "image": "node:2"})
    facts = replace(facts, spec=spec, references={reference: content_of(reference, None, "key")})
    status = judge_cluster(facts)
    reasons = {one.type: one.reason for one in status.conditions}
    assert (status.operation, reasons["UpgradeBlocked"]) == (None, "ReferencesMissing")
    assert {one.manifest["kind"] for one in plan_cluster(facts)} == {"ConfigMap"}
    assert content_of(reference, {"metadata": {}}, "key").digest == "", "its change would restart the pods"


def test_a_gateway_with_a_wrong_port_is_not_ready_and_ends_the_rollout():
    facts = running({"kind": "Gateway", "network": {"port": 8080}})
    (container,) = service_set(facts)["spec"]["template"]["spec"]["containers"]
    assert {"name": "SEQUENCER_CHECK_PORT", "value": "8080"} in container["env"]
    trouble = "clients cannot reach it at port 8080, since it does not listen there"
    pods = (
        replace(facts.pods[0], template="old"),
        replace(facts.pods[1], is_ready=False, port_trouble=trouble),
    )
    facts = replace(facts, pods=pods)
    ready = versions.condition(facts, "Ready")
    assert (changes(facts), ready.status, ready.reason) == ([], "False", "WrongPort")
    assert f"till-1: {trouble}" in ready.message
    for text, code, reason in (
        ("other words", "wrong_port", "WrongPort"),
        (trouble, "gateway_halted", "ReplicasNotReady"),
    ):
        coded = replace(pods[1], port_trouble=text, port_code=code)
        assert versions.condition(replace(facts, pods=(pods[0], coded)), "Ready").reason == reason
