"""A container that a service mesh adds to a pod changes nothing. The histories of `make life` also play with one."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
from sequencer_operator.api.cluster import Backup
from sequencer_operator.observe.objects import pod_facts
from sequencer_operator.plan import judge_service, plan_service
from sequencer_operator.plan.actions import PatchObject
from sequencer_operator.plan.service.drills import drill_job, open_drill
from support.operator.sidecars import PROXY
from support.operator.till import Till
from support.operator.versions import condition

CRASHES = {"started": False, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}


def pod(part, own, *others, policy="Always", **status):
    statuses = [*others, {"name": "node" if part == "member" else part, **own}]
    metadata = {"name": "one", "uid": "u", "labels": {"sequencer.dev/part": part}}
    status = {"phase": "Running", "containerStatuses": statuses, **status}
    return pod_facts({"metadata": metadata, "spec": {"restartPolicy": policy}, "status": status})


def ended(code):
    return {"state": {"terminated": {"exitCode": code}}}


@pytest.mark.parametrize("part", ["member", "replica", "backup"])
@pytest.mark.parametrize("proxy", [PROXY, PROXY | CRASHES])
@pytest.mark.parametrize("own", [{"started": True, "imageID": "bank@sha256:1"}, CRASHES, ended(0)])
def test_the_facts_of_a_pod_are_those_of_its_own_container(part, proxy, own):
    assert pod(part, own, proxy) == pod(part, own, initContainerStatuses=[proxy]) == pod(part, own)
    assert not pod(part, own, proxy).is_finished


def test_an_init_container_that_fails_explains_the_wait():
    waits = {"state": {"waiting": {"reason": "PodInitializing"}}}
    assert pod("member", waits, initContainerStatuses=[PROXY | CRASHES]).fails


@pytest.mark.parametrize("part", ["pull", "wipe"])
@pytest.mark.parametrize("code", [0, 1])
def test_a_job_is_done_once_its_own_container_has_succeeded(part, code):
    found = pod(part, ended(code), PROXY, policy="OnFailure")
    assert found.is_finished == found.succeeded == (code == 0)


def test_approvals_and_rollbacks_name_the_digest_of_the_service():
    ids = set()
    for digest in "2f":
        till = Till(sidecar=PROXY)
        till.moved["bank:2"] = digest
        ids.add(till.apply(2, "Manual").status["canary"]["id"])
    assert len(ids) == 2
    till = Till(sidecar=PROXY).apply(2)
    till.moved["bank:1"], till.sidecar = "f", PROXY | {"imageID": "mesh/proxy@sha256:bbbb"}
    assert till.roll_back()["phase"] == "Returned"
    assert till.sets()["bank:1"]["containers"][0]["image"] == "bank:1@sha256:1"


@pytest.mark.parametrize(("code", "reason"), [(0, "Same"), (1, "DrillFailed")])
def test_a_drill_is_judged_by_its_own_exit_and_its_pod_is_ended(code, reason):
    def scheduled(facts, day, active, found):
        at = datetime(2026, 1, day, 3, tzinfo=UTC)
        job = {
            "metadata": {"name": "till-drill"},
            "status": {"lastScheduleTime": at.isoformat(), "active": active},
        }
        objects = facts.objects | {("CronJob", "till-drill"): job}
        now, status = at + timedelta(minutes=1), judge_service(facts)
        found = found and replace(found, name=f"till-drill-{int(at.timestamp()) // 60}-abcde")
        return replace(facts, objects=objects, drill_pod=found, now=now, status=status)

    def patches(facts):
        return [(one.kind, one.body) for one in plan_service(facts) if isinstance(one, PatchObject)]

    facts = replace(Till().facts(), backup=Backup(stores=["s3://books"], verify_schedule="0 3 * * *"))
    facts = scheduled(facts, 1, [{}], pod("drill", ended(code), PROXY, policy="Never"))
    assert patches(facts) == [("Pod", {"spec": {"activeDeadlineSeconds": 1}})]
    assert condition(facts, "BackupVerified").reason == reason
    killed = pod("drill", ended(code), PROXY | ended(143), policy="Never", phase="Failed")
    runs = pod("drill", {"state": {"running": {}}}, PROXY, policy="Never")
    for step in ((1, [], killed), (1, [], None), (2, [{}], runs)):
        facts = scheduled(facts, *step)
        assert (condition(facts, "BackupVerified").reason, patches(facts)) == (reason, [])


def test_a_drill_that_was_started_by_hand_counts_until_a_later_one_has_ended():
    backup = Backup(stores=["s3://books"])
    facts = replace(Till().facts(), backup=backup)
    template = drill_job(facts, backup, "0 3 * * *")["spec"]["jobTemplate"]["spec"]["template"]

    def drill(name, hour, code, command=None):
        (container,) = template["spec"]["containers"]
        metadata = template["metadata"] | {"name": name, "uid": name, "creationTimestamp": at(hour)}
        spec = template["spec"] | {"containers": [container | {"command": command or container["command"]}]}
        status = {
            "phase": "Running",
            "containerStatuses": [{"name": "drill", **(ended(code) if code else {})}],
        }
        return {"metadata": metadata, "spec": spec, "status": status}

    def at(hour):
        return f"2026-01-01T{hour:02}:00:00Z"

    def look(hour, succeeded, *pods):
        nonlocal facts
        job = {"metadata": {}, "status": {"lastScheduleTime": at(3), "lastSuccessfulTime": at(succeeded)}}
        facts = replace(facts, objects={("CronJob", "till-drill"): job}, now=datetime.fromisoformat(at(hour)))
        found = open_drill(facts, pods)
        facts = replace(facts, drill_pod=found and pod_facts(found))
        facts = replace(facts, status=judge_service(facts))
        return next(one.reason for one in facts.status.conditions if one.type == "BackupVerified")

    failed = drill("again-a", 6, 1)
    assert look(5, 4, drill("old-a", 2, 1), drill("other-a", 5, 1, ["--service", "other"])) == "Same"
    assert look(7, 4, failed) == "DrillFailed"
    assert look(8, 4) == "DrillFailed"
    assert look(9, 4, failed, drill("once-more-a", 9, None)) == "DrillFailed"
    assert look(11, 10, failed) == "Same"
