"""The table of an HTTP gateway: routes that are refused, its OpenAPI document, and its resources on Kubernetes."""

import re
import sys
from pathlib import Path

import pytest
import yaml
from sequencer._project import read_project
from sequencer.cli.app import run
from sequencer.errors import ConfigError
from sequencer.http_gateway.openapi import document
from sequencer.http_gateway.process import HttpProcess
from sequencer.http_gateway.refusals import STATUSES
from sequencer.local.manifests import project_manifests
from sequencer_operator.api.service import StateMachineServiceSpec
from sequencer_operator.plan.permissions import service_permissions
from support.expected import expect, expect_error
from support.http.site import GATEWAY, ROUTES, SERVICE, Issuer, write_shop
from support.shown_output import ROOT

MORE = """
from msgspec import Struct
from sequencer import Request, StateMachine, answers, handles, message
from shop import Balance, Booked, Touch

@message(schema=201)
class Nested(Struct, frozen=True):
    others: tuple[Request, ...]

@message(schema=202)
class Search(Struct, frozen=True):
    words: tuple[str, ...]

class Audit(StateMachine):
    @handles(Touch)
    def touch(self, touch, ctx): ...

class Strict(Audit, atomic=True, on_error="halt"): ...

class Fees(StateMachine, atomic=True):
    @handles(Booked)
    def booked(self, booked, ctx): ...
    @handles(Nested)
    def nested(self, nested, ctx): ...
    @answers(Search)
    def search(self, search, moment) -> Balance: ...
"""
FEES = '[tool.sequencer.services.fees]\nentrypoints = ["more:Fees"]\n'
PAY, ASK = (
    'command = "Transfer", answers = { Booked = 201 }',
    'query = "GetBalance", answers = { Balance = 200 }',
)


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(write_shop(tmp_path, Issuer()))
    monkeypatch.setattr(sys, "path", list(sys.path))
    Path("more.py").write_text(MORE)
    yield
    for module in ("shop", "more"):
        sys.modules.pop(module, None)


def load(tables=GATEWAY + ROUTES, host="127.0.0.1", *, is_dev=False):
    Path("pyproject.toml").write_text(SERVICE + tables)
    found = read_project()
    return HttpProcess(found, found.http[0], host, is_dev=is_dev)._routes


@pytest.mark.parametrize(
    ("name", "fields"),
    [
        pytest.param("POST /a", PAY, id="command for nobody"),
        pytest.param("GET /a", 'events = ["Booked"]', id="events for nobody"),
        pytest.param("POST /a", f'{PAY}, role = "x", everybody = true', id="role and everybody"),
        pytest.param("GET /a", f"{PAY}, everybody = true", id="command by GET"),
        pytest.param("/a", f"{PAY}, everybody = true", id="no method"),
        pytest.param("POST /a", f'{PAY}, owner = "cents"', id="owner is no text"),
        pytest.param("GET /a", 'events = ["Booked"], owner = "balance.x"', id="unknown owner"),
        pytest.param("POST /a/{source}", f'{PAY}, owner = "source"', id="owner as parameter"),
        pytest.param("POST /a/{request}", f"{PAY}, everybody = true", id="request as parameter"),
        pytest.param("POST /a", 'command = "Transfer", everybody = true', id="answers without status"),
        pytest.param(
            "POST /a", 'command = "Transfer", everybody = true, repeats = "harmless"', id="key and harmless"
        ),
        pytest.param(
            "POST /a", 'command = "Touch", everybody = true, answers = { Booked = 201 }', id="repeats"
        ),
        pytest.param(
            "POST /a",
            'command = "Touch", role = "x", repeats = "harmless", answers = { Booked = 201 }',
            id="harmless with answers",
        ),
        pytest.param(
            "POST /a", 'command = "Nested", everybody = true, repeats = "harmless"', id="nested request"
        ),
        pytest.param(
            "GET /a",
            'query = "Search", everybody = true, answers = { Balance = 200 }',
            id="query with a body",
        ),
        pytest.param(
            "GET /a", 'query = "Balance", everybody = true, answers = { Balance = 200 }', id="no query"
        ),
        pytest.param("GET /a", 'query = "Nothing", everybody = true', id="unknown message"),
        pytest.param(
            "GET /a", 'query = "GetBalance", role = "x", answers = { Balance = 429 }', id="reserved status"
        ),
        pytest.param("GET /a", f'{ASK}, everybody = true, service = "fees"', id="other service"),
        pytest.param("GET /accounts/{in_euros}", f'{ASK}, owner = "account"', id="same path"),
        pytest.param("GET /docs", f"{ASK}, everybody = true", id="path of the docs"),
        pytest.param("GET /a", f'{ASK}, onwer = "account"', id="unknown field"),
    ],
)
def test_an_unsafe_or_wrong_route_is_refused(name, fields):
    with expect_error(ConfigError, numbers=True):
        load(FEES + GATEWAY.replace('["shop"]', '["shop", "fees"]') + ROUTES + f'"{name}" = {{ {fields} }}\n')


@pytest.mark.parametrize("machine", ["Audit", "Strict"])
def test_only_a_service_that_an_exception_at_the_command_would_halt_needs_consent(machine):
    audit = f'[tool.sequencer.services.audit]\nentrypoints = ["more:{machine}"]\n'
    without = GATEWAY.replace('may_halt = ["shop"]', "")
    assert load(FEES + without + ROUTES)
    with pytest.raises(ConfigError) as caught:
        load(audit + without + ROUTES)
    advice = re.search(r"may_halt = \[.*?\]", str(caught.value))[0]
    assert advice == 'may_halt = ["audit"]'
    assert load(audit + GATEWAY.replace('may_halt = ["shop"]', advice) + ROUTES)


def test_a_gateway_that_could_not_check_its_callers_does_not_start():
    without = re.sub("tokens = .*", "", GATEWAY) + ROUTES
    assert load(without, is_dev=True)
    for tables, host, is_dev in (
        (without, "127.0.0.1", False),
        (without, "0.0.0.0", True),  # noqa: S104
        (GATEWAY.replace("keys.json", "http://id.example.com/keys") + ROUTES, "127.0.0.1", False),
    ):
        with expect_error(ConfigError):
            load(tables, host, is_dev=is_dev)


@pytest.mark.parametrize("as_text", [False, True])
def test_the_document_has_only_what_a_caller_writes(as_text):
    api = document("api", load(), integers_as_text=as_text)
    transfer = api["paths"]["/transfers"]["post"]
    body = transfer["requestBody"]["content"]["application/json"]["schema"]
    assert (list(body["properties"]), body["required"]) == (
        ["target", "cents", "memo", "lines"],
        ["target", "cents"],
    )
    assert [one["name"] for one in transfer["parameters"]] == ["Idempotency-Key"]
    assert transfer["responses"]["402"]["content"]["application/json"]["schema"]["required"] == ["reason"]
    assert (
        api["components"]["schemas"]["Booked"]["properties"]["balance"]["type"]
        == ("integer", "string")[as_text]
    )
    assert body["properties"]["cents"].get("format") == ("int64", None)[as_text]
    # A generated client must read an answer with a new field.
    for answer in ("Booked", "GatewayProblem"):
        assert api["components"]["schemas"][answer]["additionalProperties"]
    names = [one["operationId"] for methods in api["paths"].values() for one in methods.values()]
    assert len(set(names)) == len(names) == 5


@pytest.mark.parametrize(
    "origin",
    ["https://a.example/", "https://*.example", "a.example", "https://A.example", "https://a.example:443"],
)
def test_an_origin_that_no_browser_sends_is_refused(origin):
    for valid in ("http://localhost:5173", "http://[::1]:443", "capacitor://localhost", "*"):
        assert load(GATEWAY.replace("https://app.example.com", valid) + ROUTES)
    with expect_error(ConfigError):
        load(GATEWAY.replace("https://app.example.com", origin) + ROUTES)


def test_the_reference_has_each_code_with_its_status():
    page = (ROOT / "docs/reference/http.md").read_text(encoding="utf-8")
    assert {
        code: int(status) for code, status in re.findall(r"\| `(\w+)` \| ([45]\d\d) \|", page)
    } == STATUSES


def resource_with(fields=""):
    Path("pyproject.toml").write_text(SERVICE + GATEWAY + fields + ROUTES)
    found = list(yaml.safe_load_all(project_manifests("a:1").text))
    assert {one["kind"] for one in found} == {"StateMachineService"}
    (spec,) = (one["spec"] for one in found if one["metadata"]["name"] == "api")
    return StateMachineServiceSpec.model_validate(spec, extra="forbid")


def test_manifests_write_a_resource_that_may_send_only_its_commands():
    spec = resource_with()
    assert (spec.kind, spec.resources.memory, spec.termination_grace_seconds) == ("Http", "1536Mi", 70)
    assert service_permissions("api", spec)["publish"] == [101, 106]
    Path("pyproject.toml").write_text(SERVICE + re.sub("tokens = .*", "", GATEWAY) + ROUTES)
    text, notes = project_manifests("a:1")
    assert "Http" not in text
    expect(notes[0])


def test_the_table_has_the_settings_of_the_pods():
    spec = resource_with(
        'replicas = 3\nresources.cpu = 1.5\nnetwork = {type = "NodePort", port = 8443}\n'
        'mounts = [{secret = "keys", path = "/etc/keys"}]\n'
    )
    assert (spec.replicas, spec.resources.cpu, spec.resources.memory) == (3, "1.5", "1536Mi")
    assert (spec.network.type, spec.network.port, spec.mounts[0].secret) == ("NodePort", 8443, "keys")


@pytest.mark.parametrize("fields", ["network.port = 80\n", 'resources.requests.cpu = "1"\n'])
def test_manifests_refuse_what_no_pod_can_have(fields):
    with pytest.raises(ConfigError) as raised:
        resource_with(fields)
    expect(str(raised.value))


def test_the_command_names_a_missing_table(capsys):
    Path("pyproject.toml").write_text(SERVICE)
    assert run(["http"]) != 0
    assert "[tool.sequencer.http.NAME]" in capsys.readouterr().err
