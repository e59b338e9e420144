"""The operator's plans for switches, in which the state crosses as data.

Input: API objects that the plans themselves have made, and plain values for the log and the leader's verdict. Checked:
which versions run, which switch needs an approval, and that no replicas are deleted that the service still needs.
"""

import json
from dataclasses import replace
from datetime import timedelta

import pytest
import yaml
from sequencer._wordings import DISPUTED
from sequencer_operator.node_answers import halt_of
from sequencer_operator.plan import plan_service
from sequencer_operator.plan.actions import PatchObject
from sequencer_operator.plan.facts import PodFacts
from sequencer_operator.plan.log_facts import Halt
from sequencer_operator.plan.service.images import read_image, running_image
from sequencer_operator.plan.service.lanes import read_lane, write_lane
from sequencer_operator.plan.service.verdicts import unmet_by_verdict
from support.expected import expect
from support.fakes.kubernetes_api import FakeKubernetes
from support.operator.till import NOW, Till
from support.operator.versions import condition, facts_of


def test_a_pod_is_the_same_after_many_versions():
    till = Till().apply(2)
    second = json.dumps(till.sets()["bank:2"])
    for version in range(3, 10):
        till.apply(version)
    assert till.state() == (9, ["bank:9"], None)
    assert json.dumps(till.sets()["bank:9"]).replace("bank:9", "bank:2").replace('"9"', '"2"') == second
    assert ("--standby" in second, "initContainers" in second) == (True, False)


def test_the_last_manifest_rolls_back_by_itself_and_the_withdrawn_one_does_not_come_back():
    till = Till().apply(2).apply(1, "Manual")
    assert till.state() == (1, ["bank:1"], None)
    assert till.apply(2).recreate().state() == (1, ["bank:1"], "Withdrawn")
    assert till.approve().state() == (2, ["bank:2"], None)


def age(till):
    till.now += timedelta(hours=25)


def restore(till):
    till.log = replace(till.log, restored_at=10**6)


@pytest.mark.parametrize(
    ("before", "spec"),
    [
        pytest.param(age, {}, id="after a day"),
        pytest.param(restore, {}, id="after a restore"),
        pytest.param(lambda till: till.apply(3), {}, id="two versions back"),
        pytest.param(lambda till: till.moved.update({"bank:1": "f"}), {}, id="moved tag"),
        pytest.param(lambda till: None, {"entrypoints": ["bank:Other"]}, id="other entrypoints"),
    ],
)
def test_any_other_older_manifest_waits_for_an_approval(before, spec):
    till = Till().apply(2)
    before(till)
    active = till.log.version
    assert till.apply(1, **spec).state() == (active, ["bank:1", f"bank:{active}"], "AwaitingApproval")
    expect(condition(till.facts(), "Canary").message, numbers=True)
    assert till.approve().state() == (1, ["bank:1"], None)


def test_only_the_first_promotion_after_a_restore_waits():
    till = Till()
    till.log = replace(till.log, restored_at=1500)
    assert till.apply(2).state() == (1, ["bank:1", "bank:2"], "AwaitingApproval")
    assert till.approve().apply(3).state() == (3, ["bank:3"], None)


@pytest.mark.parametrize("change", ["digest", "epoch", "code"])
def test_an_approval_applies_to_one_digest_one_epoch_and_one_code(change):
    till = Till().apply(2, "Manual")
    approval = till.status["canary"]["id"]
    if change == "digest":
        till.moved["bank:2"] = "f"
    elif change == "epoch":
        till.log = replace(till.log, newest_epoch=2)
    till.apply(2, "Manual", restart="now", **({"args": ["--tick=1"]} if change == "code" else {}))
    assert till.annotate("approve", approval).state() == (1, ["bank:1", "bank:2"], "AwaitingApproval")
    assert till.approve().log.version == 2


def test_a_failed_switch_is_not_repeated_without_a_person():
    till = Till()
    till.outcome = "void"
    assert till.apply(2).state() == (1, ["bank:1", "bank:2"], "AwaitingApproval")
    assert (len(till.log.history), "KeyError" in till.status["canary"]["needsApproval"]) == (1, True)
    assert len(till.approve().log.history) == 2
    till.outcome = "converted"
    assert till.apply(2, image="bank:2a").log.version == 2


def test_an_abort_outlives_the_resource_and_corrected_code_may_keep_its_number():
    till = Till().apply(2, "Manual")
    till.annotate("abort", {"version": 2, "image": "bank:2", "entrypoints": ["bank:Till"], "epoch": 1})
    assert till.apply(2).recreate().state() == (1, ["bank:1"], "Withdrawn")
    assert till.apply(2, image="bank:2a").state() == (1, ["bank:1", "bank:2a"], "AwaitingApproval")
    assert till.approve().state() == (2, ["bank:2a"], None)


def inputs(word):
    env, mounts = [{"name": "MODE", "value": word}], [{"secret": word, "path": f"/etc/{word}"}]
    return {"args": [f"--{word}"], "env": env, "envFrom": [{"secretRef": {"name": word}}], "mounts": mounts}


def words_in(pod):
    text = json.dumps(pod)
    return {word: text.count(word) for word in ("first", "second", "third") if word in text}


@pytest.mark.parametrize("is_stale", [False, True])
def test_a_rollback_starts_the_older_version_with_its_own_arguments_variables_and_mounts(is_stale):
    till = Till().apply(1, **inputs("first"))
    own = words_in(till.sets()["bank:1"])
    till.apply(2, **inputs("second"))
    if is_stale:
        till.apply(1, image="bank:9", **inputs("third"))
        till.spec |= {"version": 2, "image": "bank:2", **inputs("second")}
    assert till.roll_back()["phase"] == "Returned"
    assert words_in(till.sets()["bank:1"]) == own == {"first": 5}
    assert json.loads(till.status["active"]["inputs"]) == inputs("first")


def test_the_active_version_gets_its_own_inputs_if_its_stateful_set_is_deleted_beside_a_canary():
    till = Till().apply(1, **inputs("first")).apply(2, "Manual", **inputs("second"))
    till.kube.remove("statefulsets", "till")
    assert words_in(till.settle().sets()["bank:1"]) == {"first": 5}


@pytest.mark.parametrize(("way", "version"), [("approve", 3), ("rollback", 1)])
def test_both_advised_switches_end_a_divergence(way, version):
    till = Till().apply(2)
    till.log = replace(
        till.log, halt=halt_of({"halted_at": 80, "reason": f"{DISPUTED} from position 8 on"}), is_halted=True
    )
    said = condition(till.facts(), "Ready").message
    assert "skip" not in said
    expect(said, numbers=True)
    assert f"`kubectl sequencer {way} till" in said
    if way == "approve":
        till.apply(3, "Manual").approve()
    else:
        till.roll_back()
    assert till.log.version == version


def test_a_rollback_starts_the_image_that_the_log_names():
    till = Till().apply(2).apply(1).apply(3, clientSchemas=[105])
    till.moved["bank:1"] = "f"
    till.log = replace(till.log, halt=Halt(position=80, error="KeyError"), is_halted=True)
    expect(condition(till.facts(), "Ready").message, numbers=True)
    assert till.roll_back()["phase"] == "Returned"
    for _ in range(2):
        assert till.state() == (1, ["bank:1"], "Withdrawn")
        (container,) = till.sets()["bank:1"]["containers"]
        assert (container["image"], "--client-schema" in container["command"]) == ("bank:1@sha256:1", False)
        expect(till.roll_back()["message"], numbers=True)
        till.recreate()


@pytest.mark.parametrize(
    "change",
    [
        pytest.param({"verdict": {"lost": ("Till.fees",), "unmet": ("it loses",)}}, id="loss"),
        pytest.param({"verdict": {"is_blocked": True, "unmet": ("a timer is pending",)}}, id="blocked"),
        pytest.param(
            {"verdict": {"unmet": ("it would not read Pay",), "codes": ("conflict",)}}, id="conflict"
        ),
        pytest.param({"outcome": "void"}, id="void"),
        pytest.param({"containers": {"bank:1": {"imageID": "sha256:f"}}}, id="moved tag"),
    ],
)
def test_a_refused_rollback_leaves_nothing_behind_and_never_happens_later(change):
    till = Till().apply(2)
    vars(till).update(change)
    result = till.roll_back()
    assert result["phase"] == "Refused"
    expect(result["message"])
    till.verdict, till.outcome, till.containers = {}, "converted", {}
    assert till.settle().state() == (2, ["bank:2"], None)
    assert till.roll_back()["phase"] == "Returned"


@pytest.mark.parametrize(
    ("code", "seconds"),
    [
        ("not_rehearsed", [0, 5, 10, 20, 40]),
        ("conversion_failed", [0, 5, 10, 20, 40]),
        ("would_lose", [0, 5, 10, 20, 40]),
        ("conversions_differ", []),
    ],
)
def test_an_older_version_is_asked_to_rehearse_with_growing_pauses_while_that_may_help(code, seconds):
    till = Till().apply(2)
    is_rehearsed = code != "not_rehearsed"
    till.verdict = {"may_rehearse": True, "is_rehearsed": is_rehearsed, "unmet": (code,), "codes": (code,)}
    till.apply(1)
    for pod in till.kube.all("pods"):
        pod["status"]["conditions"][0]["lastTransitionTime"] = NOW.isoformat()
    for _ in range(9):
        till.now += timedelta(seconds=5)
        till.settle()
    assert [(at - NOW).seconds for at in till.rehearsals] == seconds


def test_a_rollback_loses_only_what_its_request_names():
    till = Till().apply(2)
    till.verdict = {"lost": ("Till.fees", "future messages of type Fee")}
    refused = till.roll_back(accept=["Till.fees"])
    assert "--accept Till.fees --accept 'future messages of type Fee'" in refused["message"]
    assert till.roll_back(accept=list(till.verdict["lost"]))["phase"] == "Returned"


@pytest.mark.parametrize(
    "options", ['{"leaves": "1", "accept": ["Till.fees"]}', "[", '{"leaves": "2", "accept": true}']
)
def test_options_of_another_request_and_damaged_ones_give_no_consent(options):
    till = Till().apply(2)
    till.verdict = {"lost": ("Till.fees",)}
    till.annotations["sequencer.dev/return-options"] = options
    assert till.annotate("return-from", "2").status["rollback"]["phase"] == "Refused"


@pytest.mark.parametrize("verdict", [None, {"unmet": ("it lags",)}])
def test_a_check_that_does_not_end_has_failed(verdict):
    till = Till().apply(2)
    till.verdict = verdict
    assert till.roll_back()["phase"] == "Checking"
    till.now += timedelta(minutes=6)
    assert till.settle().status["rollback"]["phase"] == "Refused"
    till.verdict = {}
    assert till.settle().state() == (2, ["bank:2"], None)


def test_a_rollback_waits_for_the_abort_of_a_canary():
    till = Till().apply(2).apply(3, "Manual")
    assert "sequencer abort till" in till.roll_back()["message"]
    assert till.log.version == 2


@pytest.mark.parametrize("recorded", [{"start": "standby", "inProcess": True}, {"start": "recompute"}])
def test_the_lane_that_the_released_operator_has_written_keeps_its_hash(recorded):
    text = json.dumps({"previous": [], "expected": ["Fee=new"]} | recorded, sort_keys=True)
    found = {"metadata": {"name": "till-v2", "annotations": {"sequencer.dev/previous": text}}}
    assert write_lane(read_lane(found, "till")) == text


def test_a_request_from_another_epoch_rolls_nothing_back():
    expect(Till().apply(2).roll_back(epoch=7)["message"], numbers=True)


@pytest.mark.parametrize("verdict", [None, {"unmet": ("it lags",)}])
def test_nothing_is_switched_without_the_verdict_of_the_leader(verdict):
    till = Till()
    till.verdict = verdict
    assert till.apply(2).state() == (1, ["bank:1", "bank:2"], "Starting")


def test_the_advice_for_an_intended_difference_names_the_field_of_the_resource():
    till = Till()
    till.verdict = {"unmet": ("declare it with `--expect 'Till.timers(end of day)=REASON'`",)}
    (advice,) = till.apply(2).status["canary"]["unmet"]
    pod = till.apply(2, canary={"expected": [yaml.safe_load(advice.split("`")[1])]}).sets()["bank:2"]
    assert "Till.timers(end of day)=REASON" in pod["containers"][0]["command"]


def test_the_pause_is_shown_before_the_approval():
    till = Till()
    till.verdict = {"pause_s": 1.2345}
    assert till.apply(2, "Manual").status["canary"]["pauseMs"] == 1300


def test_no_version_is_deleted_or_restarted_while_a_switch_is_pending():
    till = Till()
    till.outcome = "pending"
    pods = till.apply(2).kube.all("pods")
    till.annotate("abort", {"version": 2, "image": "bank:2", "entrypoints": ["bank:Till"], "epoch": 1})
    assert till.apply(1, restart="now").apply(3).kube.all("pods") == pods


@pytest.mark.parametrize("lacking", [{"base_epoch": 0}, {"active_replicas": 1}])
def test_the_old_version_stays_until_the_new_one_can_do_without_it(lacking):
    till = Till().apply(2, "Manual")
    till.annotations["sequencer.dev/approve"] = till.status["canary"]["id"]
    (switch,) = plan_service(till.facts())
    till._do(switch)
    done, till.log = till.log, replace(till.log, **lacking)
    assert till.apply(3, "Manual").state()[1] == ["bank:1", "bank:2", "bank:3"]
    till.log = done
    assert till.settle().state()[1] == ["bank:2", "bank:3"]


def test_scale_and_resources_reach_the_active_version_and_its_code_does_not_change():
    till = Till()
    pods = till.kube.all("pods")
    new = {"env": [{"name": "FEE"}], "clientSchemas": [105]}
    assert till.apply(2, "Manual", **new).kube.all("pods")[:2] == pods
    till.apply(2, "Manual", replicas=3, resources={"memory": "3Gi"}, **new)
    (container,) = till.sets()["bank:1"]["containers"]
    assert (till.status["ready"], container["resources"]["limits"]["memory"]) == ("3/3", "3Gi")
    assert ("FEE" in json.dumps(container), "--client-schema" in container["command"]) == (False, False)


def test_a_newer_operator_restarts_no_pod():
    till = Till()
    pods, held = till.kube.all("pods"), till.kube.get("statefulsets", "till")
    del held["metadata"]["annotations"]["sequencer.dev/code"]
    assert [type(one) for one in plan_service(till.facts())] == [PatchObject]
    assert till.apply(2, "Manual", env=[{"name": "FEE"}]).kube.all("pods")[:2] == pods


def test_a_restore_to_the_first_version_runs_its_image_whatever_the_manifest_names():
    till = Till()
    first = till.log
    till.apply(2).apply(3).log = replace(first, restored_at=10**6)
    assert till.recreate().state() == (1, ["bank:1", "bank:3"], "AwaitingApproval")


def test_nothing_starts_before_the_log_has_named_the_active_version():
    till = Till().apply(2)
    till.kube = FakeKubernetes()
    made = plan_service(replace(till.facts(), leader=None, log=None))
    assert "StatefulSet" not in [one.manifest["kind"] for one in made]


def test_a_first_version_that_never_registered_is_replaced():
    till = Till()
    till.spec |= {"version": 2, "image": "bank:2"}
    till.log = None
    assert till.settle().sets().keys() == {"bank:1"}, "a ready replica has read its registration"
    for pod in till.kube.all("pods"):
        pod["status"]["conditions"] = []
    assert till.settle().sets().keys() == {"bank:2"}
    assert "--standby" not in till.sets()["bank:2"]["containers"][0]["command"]


def test_a_first_version_that_registers_while_it_is_replaced_is_continued():
    till = Till()
    till.spec |= {"version": 2, "image": "bank:2", "canary": {"approval": "Manual"}}
    registered, till.log = replace(till.log, image=""), None
    for pod in till.kube.all("pods"):
        pod["status"]["conditions"] = []
    for _ in range(3):
        for action in plan_service(till.facts()):
            till._do(action)
    till.log = registered
    till.kube.run_pods()
    assert till.settle().sets().keys() == {"bank:1", "bank:2"}
    assert till.status["ready"] == "2/2"


@pytest.mark.parametrize("change", [{"leader": None, "log": None}, {"is_down": True}])
def test_ready_pods_do_not_make_a_service_ready_that_does_not_answer(change):
    facts = Till().facts()
    assert condition(facts, "Ready").status == "True"
    silent = replace(facts, **change) if "log" in change else replace(facts, log=replace(facts.log, **change))
    assert [condition(silent, name).reason for name in ("Ready", "Available")] == ["NotAnswering"] * 2


@pytest.mark.parametrize(
    ("image", "image_id", "pinned"),
    [
        ("bank:1", "docker.io/library/bank@sha256:a", "bank:1@sha256:a"),
        (
            "host:5000/team/bank",
            "docker-pullable://host:5000/team/bank@sha256:a",
            "host:5000/team/bank@sha256:a",
        ),
        ("bank@sha256:a", "docker.io/library/bank@sha256:a", ""),
        ("localhost/bank:1", "sha256:a", ""),
        ("localhost/bank:1", "docker.io/library/import-2026-01-01@sha256:a", ""),
    ],
)
def test_only_a_digest_that_the_registry_knows_is_pulled(image, image_id, pinned):
    spec = facts_of({"cluster_ref": "main", "image": image, "entrypoints": ["bank:Till"]}).spec
    found = read_image(
        running_image(spec, [PodFacts(name="", uid="", template="", image_id=image_id)]).write()
    )
    assert (found.digest, found.pinned) == ("sha256:a", pinned)


@pytest.mark.parametrize(
    ("reason", "codes"),
    [
        pytest.param("any words", ("no_way_back",), id="code"),
        pytest.param("there is no way back", ("invariant_violated",), id="other code"),
        pytest.param("run `sequencer service snapshot till`", ("digest_awaited",), id="command"),
    ],
)
def test_the_advice_for_a_verdict_follows_its_code_and_is_spelled_for_kubernetes(reason, codes):
    till = Till().apply(2, "Manual")
    till.verdict = {"unmet": (reason,), "codes": codes}
    (shown,) = unmet_by_verdict(till.facts())
    expect(shown)
