"""Errors of real replicas and gateways get a next step that names the field, as the kubelet passes them on."""

import socket
from dataclasses import replace
from types import SimpleNamespace

import pytest
from sequencer.cli.app import run
from sequencer.service._check_extent import CheckExtent
from sequencer.service._missing_log import lost_base_error, lost_beginning_error
from sequencer.service._output_sender import _foreign_schema
from sequencer.service._settings import ServiceSettings
from sequencer.service._starting_point import StartingPoint
from sequencer_operator.plan.service.replica_advice import replica_advice
from sequencer_operator.plan.service.verdicts import unmet_by_pods
from support.operator.last_words import IN_POD, MISLEADING, crashed_service, record_of
from support.operator.versions import LOG, among, condition, running

CODE = """
import msgspec
from sequencer.gateway import Gateway
from sequencer.reader import Reader

class Config(msgspec.Struct):
    port: int

class Door(Gateway):
    config_type = Config

class Mail(Reader):
    config_type = Config
"""
OPTIONS = "--cluster 00000000-0000-4000-8000-000000000001 --state state"


def crashed(error):
    facts = among(1, running(1)[1], log=LOG)
    trouble = f"CrashLoopBackOff: {error.strip().splitlines()[-1]}"[:300]
    return replace(facts, pods=tuple(replace(pod, is_ready=False, trouble=trouble) for pod in facts.pods))


def ready(facts):
    return condition(facts, "Ready")


@pytest.mark.parametrize(
    ("command", "reason", "field"),
    [
        (
            "service run sequencer.service.echo:Echo --client-schema 7",
            "WrongClientSchemas",
            "spec.clientSchemas",
        ),
        ("service run hidden:Bank", "NoEntrypoint", "spec.entrypoints"),
        ("service run advised_door:Bank", "NoEntrypoint", "spec.entrypoints"),
        ("service run needy:Bank", "PackageMissing", "requirements.txt"),
        ("service run advised_door:Door", "WrongKind", "spec.kind"),
        ("gateway sequencer.service.echo:Echo --group a --name b", "WrongKind", "spec.kind"),
        ("gateway needy:Door --group a --name b", "PackageMissing", "requirements.txt"),
        ("reader run hidden:Mail --name a", "NoEntrypoint", "spec.entrypoints"),
        ("reader run advised_door:Door --name a", "WrongKind", "spec.kind"),
        ("reader run advised_door:Mail --name a --config-json {}", "WrongConfig", "spec.config"),
        ("gateway advised_door:Door --group a --name b", "WrongConfig", "spec.config"),
        (
            "gateway advised_door:Door --group a --name b --config ./a/gateway.toml",
            "WrongConfig",
            "spec.config",
        ),
    ],
)
def test_a_process_that_cannot_start(tmp_path, monkeypatch, capsys, command, reason, field):
    monkeypatch.chdir(tmp_path)
    for name, value in IN_POD.items():
        monkeypatch.setenv(name, value)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr("sequencer.cli.service.run.start_logging", lambda *_, **__: None)
    (tmp_path / "advised_door.py").write_text(CODE)
    (tmp_path / "needy.py").write_text("import not_installed")
    (tmp_path / "a").mkdir()
    (tmp_path / "a/gateway.toml").write_text("")
    with socket.create_server(("127.0.0.1", 0)) as node:
        assert run(f"{command} {OPTIONS} --connect 127.0.0.1:{node.getsockname()[1]}".split()) != 0
    *records, sentence = capsys.readouterr().err.splitlines()
    # A released image writes only the sentence.
    for facts in crashed(sentence), crashed_service(*records, MISLEADING):
        assert (ready(facts).reason, field in ready(facts).message) == (reason, True), ready(facts).message
        assert field in unmet_by_pods(facts)[0]


def test_the_same_code_under_a_new_name():
    error = _foreign_schema({"schema": 102, "owner": {"service": 7}, "owner_name": "b" * 40})
    found = ready(crashed(str(error)))
    assert (found.reason, "b" * 40 in found.message) == ("SchemaTaken", True)
    assert ready(crashed_service(record_of(error), MISLEADING)).reason == "SchemaTaken"
    assert replica_advice("schema 102 belongs to Service(3630219130)").reason == "SchemaTaken"
    assert replica_advice(str(_foreign_schema({"schema": 101, "owner": {"class": 0}}))) is None


SETTINGS = ServiceSettings(cluster="c", addresses=(), name="b" * 40, service=1, version=1, state="state")
POINT = StartingPoint(1, (), is_canary=False, recomputes=False)
FAR = 10**15


@pytest.mark.parametrize(
    ("error", "field"),
    [
        (lost_beginning_error(SETTINGS, FAR, FAR, recomputes=False), "spec.backup"),
        (lost_base_error(SETTINGS, FAR, FAR), "spec.backup"),
        (
            CheckExtent(SETTINGS, POINT, SimpleNamespace(position=0, epoch=1, k=0)).error(),
            "SEQUENCER_CHECK_CODE",
        ),
    ],
)
def test_a_replica_that_lacks_older_log(error, field):
    for facts in crashed(str(error)), crashed_service(record_of(error), MISLEADING):
        assert field in ready(facts).message
        assert field in unmet_by_pods(facts)[0]


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        ("Module 'bank' has no 'Till'.", "NoEntrypoint"),
        ("bank:Till is no StateMachine; derive the class from it.", "WrongKind"),
        ("bank:Door is no Gateway; derive the class from it.", "WrongKind"),
    ],
)
def test_the_texts_of_the_first_release(error, reason):
    assert ready(crashed(error)).reason == reason
