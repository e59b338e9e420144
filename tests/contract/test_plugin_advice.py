"""The advice that reaches users through `kubectl sequencer` works on Kubernetes, also advice that is added later."""

import ast
import re
import shlex
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
import typer
import yaml
from sequencer import performance
from sequencer._problems import Step, as_sentences, in_shell, step_of
from sequencer.admin._bases import BaseProbe
from sequencer.cli.doctor import _adapted
from sequencer.cli.kubectl.advice import FINDINGS, Advice
from sequencer.cli.kubectl.plugin import make_app
from sequencer.cli.kubectl.shared_commands import CHECKS
from sequencer.kubernetes import Kubectl, _resources
from sequencer.kubernetes._ownership import Ownership
from sequencer.monitoring import doctor
from sequencer.monitoring.doctor import _disks
from sequencer.monitoring.doctor._findings import advised
from sequencer.node.upgrade_check import ON_KUBERNETES
from sequencer_operator.node_answers import _slowness
from sequencer_operator.plan.performance import _advice
from sequencer_operator.plan.steps import Place
from support.expected import expect

HOLD_EVERYWHERE = {
    *(
        "base_missing",
        "base_unchecked",
        "certificate_unreadable",
        "claim",
        "clocks_unclear",
        "command_release",
        "site_fenced",
    ),
    *("host_clock", "insecure", "log_clock", "member_lags", "no_leader", "no_leader_status", "no_log_limit"),
    *(
        "no_status",
        "no_store_named",
        "no_view",
        "node_clock",
        "disk_filling",
        "not_judged",
        "not_finalized",
        "replaced",
        "replaced_but_open",
        "slow_syncs",
    ),
    *(
        "store_damaged",
        "store_gap",
        "store_lag_unknown",
        "store_left_behind",
        "store_not_named",
        "store_not_restorable",
    ),
    *("store_check_crashed", "store_cold_for_reader", "store_hold_stuck", "store_silent", "store_unreadable"),
    *("gateway_down", "gateway_unheard", "limit_near", "trim_held"),
}
"""Findings whose own advice holds on Kubernetes, once its commands are adapted."""
DOCTOR = [
    node
    for path in Path(doctor.__file__).parent.glob("*.py")
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8")))
]


def texts(nodes):
    return {one.value for one in nodes if isinstance(one, ast.Constant) and isinstance(one.value, str)}


def advice(service=None):
    """Return the advice for a cluster with a backup, whose service `risk` asks for version 2 while 1 answers."""
    spec = _resources.ClusterSpec(backup=_resources.BackupSpec(["s3://books"]))
    reader = _resources.Service(
        _resources.Metadata("report"), _resources.ServiceSpec(kind="Reader", args=["--name", "risk"])
    )
    risk = _resources.Service(
        _resources.Metadata("risk"),
        _resources.ServiceSpec(version=2),
        _resources.ServiceStatus(active=_resources.ActiveVersion(1)),
    )
    owner = Ownership(
        Kubectl("trading"), _resources.Cluster(_resources.Metadata("main"), spec), [risk, reader]
    )
    return Advice(owner, CHECKS, is_selected=True, service=service)


def on_kubernetes(said, service=None):
    """Adapt a sentence, or a remedy in the form `purpose: sequencer words`."""
    purpose, is_remedy, words = said.partition(": sequencer ")
    found = advice(service)
    return found.remedy(step_of(shlex.split(words), purpose)) if is_remedy else found.adapt(said)


def has_field(schema, path):
    """Below a mapping, each name is a field."""
    schema = schema.get("items", schema)
    if not path or "properties" not in schema:
        return not path or schema.get("type") == "object"
    return path[0] in schema["properties"] and has_field(schema["properties"][path[0]], path[1:])


def test_each_field_that_a_text_names_exists():
    root = Path(__file__).parents[2]
    definitions = [yaml.safe_load(path.read_text("utf-8")) for path in root.glob("crds/*.yaml")]
    schemas = [one["spec"]["versions"][0]["schema"]["openAPIV3Schema"] for one in definitions]
    named = {
        field: path.name
        for path in (*root.glob("node/python/**/*.py"), *root.glob("operator/**/*.py"))
        for text in texts(ast.walk(ast.parse(path.read_text("utf-8"))))
        if "import importlib" not in text
        for field in re.findall(r"(?<![\w.])spec(?:\.\w+)+", text)
    }
    unknown = {
        one: at for one, at in named.items() if not any(has_field(it, one.split(".")) for it in schemas)
    }
    assert not unknown and "spec.log.retainBytes" in named


def test_each_finding_of_doctor_has_advice_for_kubernetes():
    calls = [
        one for one in DOCTOR if isinstance(one, ast.Call) and ast.unparse(one.func) in ("Finding", "advised")
    ]
    with_advice = {code for one in calls if len(one.args) > 3 for code in texts(ast.walk(one.args[1]))}
    probes = BaseProbe(service="bank", error="why"), BaseProbe(service="bank", problem="Why.")
    with_advice |= {one.finding().code for one in probes}
    assert with_advice - FINDINGS.keys() == HOLD_EVERYWHERE, (
        "Add each finding with advice, and no other, to FINDINGS in cli/kubectl/advice.py or to HOLD_EVERYWHERE."
    )
    assert FINDINGS.keys() <= texts(DOCTOR) | ON_KUBERNETES.keys()


@pytest.mark.parametrize(
    ("kind", "name"),
    [
        ("archive", None),
        ("archive", "s3://books"),
        ("service", "risk"),
    ],
)
def test_doctor_names_no_process_or_setting_that_the_operator_manages(kind, name):
    steps = _disks._release_steps(SimpleNamespace(kind=kind, name=name))
    found = _adapted(
        advised(doctor.Verdict.WARNING, "trim_held", "", steps, [_disks.SET_LIMIT], options=""), advice()
    )
    assert found.advice.startswith(found.steps[0].purpose)
    assert "`spec.log.retainBytes`" in found.advice.splitlines()[1]
    expect(found.advice, numbers=True)


@pytest.mark.parametrize(
    ("said", "shown"),
    [
        (
            "Start one: sequencer service run MODULE:CLASS --name risk --version 1 --replica 0",
            "...: kubectl describe pods --selector sequencer.dev/service=risk",
        ),
        (
            "Start one: sequencer service run MODULE:CLASS --name by-hand",
            "Start one: kubectl sequencer service run MODULE:CLASS --name by-hand --cluster main",
        ),
        (
            "Start a corrected version: sequencer service canary start MODULE:CLASS --name risk --version 3",
            "Start a corrected version: kubectl edit sms risk",
        ),
        ("Then: sequencer service promote risk --version 2", "Then: kubectl sequencer approve risk"),
        (
            "Use `sequencer service rollback risk --to-version 1`.",
            "Use `kubectl sequencer rollback risk`.",
        ),
        (
            "Or: sequencer service rollback risk --to-version 1 --accept Risk.held",
            "Or: kubectl sequencer rollback risk --accept Risk.held",
        ),
        (
            "Then: sequencer service promote risk --version 2 --accept Risk.held",
            "Then: kubectl sequencer approve risk  # ...",
        ),
        ("Start one with `sequencer service canary start`.", "Start one with `kubectl edit sms risk`."),
        ("Run `sequencer finalize`.", "Run `kubectl sequencer finalize main`."),
    ],
    ids=[
        "run",
        "run by hand",
        "start",
        "promote",
        "quoted rollback",
        "rollback",
        "may lose",
        "quoted start",
        "finalize",
    ],
)
def test_a_refused_command_is_replaced(said, shown):
    adapted = on_kubernetes(said, "risk")
    assert adapted.count(" --namespace trading") == shown.count("kubectl")
    # The dots stand for words that the plugin adds.
    pattern = re.escape(shown).replace(re.escape("..."), "(.+)")
    for added in re.fullmatch(pattern, adapted.replace(" --namespace trading", "")).groups():
        expect(added)
    assert advice("risk").adapt(adapted) == adapted


def test_a_replica_that_needs_other_code_is_changed_in_its_resource_whatever_the_purpose_says():
    step = Step("Any words", "service run", ("MODULE:CLASS", "--name", "risk"), needs_change=True)
    assert advice().remedy(step) == "Any words: kubectl edit sms risk --namespace trading"


def test_doctor_spells_the_remedies_of_a_service_from_their_steps():
    step = Step("Then", "service promote", ("risk", "--version", "2"))
    halted = doctor.Finding(doctor.Verdict.FAILED, "service_halted", "", "any words", steps=(step,))
    assert _adapted(halted, advice()).advice == "Then: kubectl sequencer approve risk --namespace trading"
    replaced = _adapted(doctor.Finding(doctor.Verdict.NOTE, "learner", "", steps=(step,)), advice())
    assert [one.words for one in replaced.steps] == ["sequencer status main --namespace trading"]
    assert replaced.advice == as_sentences(advice().by_code()["learner"])


@pytest.mark.parametrize("path", sorted(CHECKS.keys() - {"gateway run"}))
def test_a_refused_command_is_never_advised_without_the_step_before_it(path):
    # These two are refused only for another version than the active one.
    words = (
        f"sequencer {path} risk --version {9 if path in ('service repair', 'service force-promote') else 1}"
    )
    for said in (f"Run `{words}`", f"Then: {words}"):
        if "`" in said or path.startswith("service "):
            adapted = on_kubernetes(said)
            # The step before it follows the command, as a remark or as a comment.
            assert f"sequencer {path}" not in adapted or re.search(r"` \(.+\)|  # .+", adapted)
            assert advice().adapt(adapted) == adapted


def test_the_plugin_accepts_the_commands_that_it_advises():
    said = (
        "finalize",
        "member promote 4",
        *(f"service {one} risk" for one in ("promote", "rollback")),
    )
    shown = [
        *map(as_sentences, advice().by_code().values()),
        *(advice().adapt(f"`sequencer {one}`") for one in said),
    ]
    commands = typer.main.get_command(make_app()).commands
    found = re.findall(r"`kubectl sequencer ([^`]+)`", " ".join(shown))
    assert len(found) > len(said)
    for name, *words in map(shlex.split, found):
        commands[name].make_context(name, words)


def test_the_plugin_accepts_the_commands_in_the_advice_of_verdicts():
    steps = [
        Step(
            "To do it",
            call.args[1].value,
            tuple(getattr(one, "value", "8") for given in call.args[2:] for one in given.elts),
        )
        for path in Path(performance.__file__).parent.glob("_*.py")
        for call in ast.walk(ast.parse(path.read_text("utf-8")))
        if isinstance(call, ast.Call) and ast.unparse(call.func) == "Step" and len(call.args) > 1
    ]
    said = as_sentences(steps, in_shell())
    sent = {"kind": "stuck", "text": "", "advice": said}
    problem = {"problem": {"steps": msgspec.json.decode(msgspec.json.encode(steps))}, "advice": "Any words."}
    of_operator = [_advice(_slowness(one), Place("main", "trading")) for one in (sent, sent | problem)]
    assert of_operator[0] == of_operator[1]
    for shown in (advice().adapt(said), *of_operator):
        # A sweep runs on a cluster of its own.
        assert re.findall(r"`sequencer ([^`]+)`", shown) == ["bench --sweep"]
        for words in map(shlex.split, re.findall(r"`kubectl sequencer ([^`]+)`", shown)):
            command = typer.main.get_command(make_app())
            while hasattr(command, "commands"):
                command = command.commands[words.pop(0)]
            # `replay` also needs the user's state machines.
            command.make_context(command.name, words + ["ledger:Ledger"] * (command.name == "replay"))
