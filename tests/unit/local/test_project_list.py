"""The list in pyproject.toml: its errors, and its use by `MemoryLog`, `lint` and the search for imported files."""

import shutil
import sys
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer._problems import problem_of
from sequencer._project import _SPEC_FIELDS, EdgeEntry, read_project, read_types
from sequencer._text._variables import expand_variables
from sequencer.backup import SnapshotFacts, SnapshotStore
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.errors import ConfigError, RejectedError
from sequencer.gateway._settings import group_id
from sequencer.hosting.imports import imported_sources, named_modules
from sequencer.local._devloop._dev_edges import GatewaySupervisor
from sequencer.local._devloop._dev_settings import DevGateway, DevService, plan_run
from sequencer.local._toml_text import toml_text
from sequencer.node.reader_health import why_off
from sequencer.node.status import Restore, Retention
from sequencer.object_store import ObjectStore
from sequencer.state_machine import MisuseError
from sequencer.state_machine.sent_messages import sent_schemas
from sequencer.testing import MemoryLog
from sequencer.types import service_id
from sequencer_operator.api.service import StateMachineServiceSpec
from support.expected import expect, expect_error
from support.machines import chain
from support.shown_output import ROOT

OPENING = """
from messages import Order
from sequencer.state_machine import StateMachine, on_start
class Opening(StateMachine):
    @on_start
    def begin(self, ctx): ctx.emit(Order("tea", 1))
"""


@pytest.fixture
def shop(tmp_path, monkeypatch):
    shutil.copytree(ROOT / "examples/shop", tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    yield tmp_path
    for file in tmp_path.glob("*.py"):
        sys.modules.pop(file.stem, None)


def prepend(text):
    file = Path("pyproject.toml")
    file.write_text(f"{text}\n{file.read_text()}")


def test_the_known_fields_are_those_of_the_resource():
    assert {one.alias for one in StateMachineServiceSpec.model_fields.values()} == _SPEC_FIELDS


@pytest.mark.parametrize(
    ("table", "lines"),
    [
        pytest.param("reader.a", "", id="unknown table"),
        pytest.param("services.a", "entrypoint = 'a:A'", id="entrypoint of a service"),
        pytest.param("services.a", "client_schemas = [1]", id="snake case"),
        pytest.param("services.a", "zzz = 1", id="unknown field"),
        pytest.param("services.a", "entrypoints = 'a:A'", id="text as entrypoints"),
        pytest.param("services.a", "entrypoints = []", id="no entrypoints"),
        pytest.param("services.a", "entrypoints = ['a.A']", id="no colon"),
        pytest.param("services.a", "entrypoints = ['a:A']\nstart = 'beginning'", id="start"),
        pytest.param("services.A_b", "", id="name"),
        pytest.param("gateways", "entrypoint = 'a:A'", id="no table"),
        pytest.param("gateways.a", "entrypoints = ['a:A']", id="entrypoints of a gateway"),
        pytest.param("readers.a", "", id="no entrypoint"),
        pytest.param("readers.a", "entrypoint = 'a:A'\nneeds = 'A'", id="text as needs"),
        pytest.param("readers.stock", "entrypoint = 'a:A'", id="same name"),
        pytest.param("programs.a", "command = 'uvicorn web:app'", id="text as command"),
    ],
)
def test_an_error_names_the_table_and_the_field(shop, table, lines):
    prepend(f"[tool.sequencer.{table}]\n{lines}")
    with expect_error(ConfigError):
        read_project()
    assert read_types() == ["messages"]
    assert run(["dev"]) == ExitCode.CONFIGURATION
    assert not Path(".sequencer").exists()


def test_variables_are_expanded_as_in_a_shell():
    variables = {"A": "1", "EMPTY": ""}
    assert expand_variables("${A} ${A:-2} ${B:-3} ${EMPTY:-4} <${EMPTY}> $A", variables) == "1 1 3 4 <> $A"
    with pytest.raises(ConfigError) as raised:
        expand_variables("${B}", variables)
    problem = problem_of(raised.value)
    assert (problem.code, problem.facts) == ("variable_not_set", {"variable": "B"})


VALUES = st.recursive(
    st.text() | st.integers() | st.booleans() | st.floats(allow_nan=False) | st.dates() | st.datetimes(),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.text(), inner, max_size=2),
    max_leaves=6,
)


@settings(max_examples=40)
@given(st.dictionaries(st.text(), VALUES, max_size=3))
def test_toml_keeps_every_value(table):
    assert tomllib.loads(toml_text(table)) == table


def test_the_services_in_memory_miss_no_output_of_an_earlier_one(shop, capsys):
    Path("opening.py").write_text(OPENING)
    prepend("[tool.sequencer.services.first]\nentrypoints = ['opening:Opening']")
    (shop / "tests").mkdir()
    log = MemoryLog.from_project(shop / "tests", readers=["receipts"])
    assert capsys.readouterr().out == "From shop@example.com: order 1 costs 350 cents.\n"
    first = log.service("first")
    assert (first.name, first.id) == ("first", service_id("first"))
    assert log.upgrade(first, sys.modules["opening"].Opening) is log.service("first")
    assert log.service("first").name == "first"
    log.check()


def test_a_test_chooses_its_services_and_the_settings_of_a_reader(shop, capsys):
    log = MemoryLog.from_project(services=["orders"])
    reader = log.reader("receipts", sender="test")
    log.publish(sys.modules["messages"].Billed(7, 5))
    assert capsys.readouterr().out == "From test: order 7 costs 5 cents.\n"
    assert log.reader("receipts") is reader
    with expect_error(MisuseError):
        log.service("stock")
    with expect_error(MisuseError):
        log.reader("receipts", sender="other")
    with expect_error(ConfigError):
        MemoryLog.from_project(services=["stok"])
    with expect_error(ConfigError):
        MemoryLog.from_project("missing")


def test_lint_checks_all_services_or_the_named_ones(shop, capsys):
    with Path("billing.py").open("a") as file:
        file.write("\n    def now(self):\n        import time\n        return time.time()\n")
    assert run(["lint"]) == ExitCode.FAILED
    assert capsys.readouterr().out.count("billing.py:") >= 1
    assert run(["lint", "orders", "stock"]) == ExitCode.OK
    assert run(["lint", "order"]) == ExitCode.CONFIGURATION
    expect(capsys.readouterr().err)


@pytest.mark.parametrize(
    "command", ["uvicorn front.web:app --port 80", "python front/web.py", "python -m front"]
)
def test_the_files_of_a_program_are_found_without_an_import(shop, command):
    files = {
        "front/__init__.py": "raise SystemExit",
        "front/__main__.py": "from .web import app",
        "front/web.py": "import json, missing\nfrom . import pages\ndef late():\n    import stock",
        "front/pages/__init__.py": "from ..web import *\nfrom .... import nothing",
        "front/unused.py": "",
    }
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)
    found = imported_sources(named_modules(command.split()))
    names = {str(Path(one).relative_to(shop)) for one in found.files} - {"front/__main__.py"}
    assert names == {
        "front/__init__.py",
        "front/web.py",
        "front/pages/__init__.py",
        "stock.py",
        "messages.py",
    }
    assert (found.error, "front" in sys.modules) == ("", False)


def refusing(emission):
    """Make `billing` emit `Refused`, which `orders` emits too."""
    text = Path("billing.py").read_text().replace("import Billed,", "import Billed, Refused,")
    Path("billing.py").write_text(f"{text}        {emission}\n")


def test_every_tool_refuses_two_services_with_one_output(shop, capsys):
    refusing("refused = Refused('poor'); ctx.emit(refused)")
    for command in (["lint"], ["manifests", "--image=shop:1"]):
        assert run(command) == ExitCode.CONFIGURATION
        expect(capsys.readouterr().err, numbers=True)
    with expect_error(ConfigError):
        MemoryLog.from_project()


def test_the_log_of_a_project_takes_a_schema_only_from_its_owner(shop):
    refusing("ctx.emit(*[Refused('poor')])")
    log, messages = MemoryLog.from_project(), sys.modules["messages"]
    with expect_error(RejectedError):
        log.publish(messages.Billed(1, 1))
    with expect_error(RejectedError):
        log.publish(messages.Order("tea", 1))


def test_outputs_are_followed_through_variables():
    class Code:
        def run(self, ctx, is_low):
            checked = chain.Bid(1, 1)
            checked = chain.Placed(1, 1)
            if is_low:
                answer = chain.TooLow(1)
            elif ctx:
                answer = chain.Reserved(1, 1)
                return
            else:
                answer = checked if ctx else chain.Accepted(1)
            ctx.emit(answer)

    assert set(sent_schemas([Code]).values()) == {"chain.Placed", "chain.TooLow", "chain.Accepted"}


@pytest.mark.parametrize(("mode", "can_activate"), [("copy", True), ("drill", False)])
def test_dev_advises_an_activation_only_where_it_works(mode, can_activate):
    retention = Retention(restores=(Restore(ancestor="a", position=8, start=16, mode=mode),))
    assert [step.command for step in why_off(retention)[1]] == ["backup activate" * can_activate]


def test_a_gateway_with_new_code_finds_no_stored_snapshot(shop):
    store = ObjectStore((shop / "store").as_uri())
    stored = SnapshotStore(store, cluster="c", service=group_id("door"), is_gateway=True)
    cluster = SimpleNamespace(directory=shop, description=SimpleNamespace(cluster="c"))
    cluster.start_gateway = lambda *_, **__: SimpleNamespace(log=Path("door.py"), _log_start=0)
    leader = SimpleNamespace(
        positions=SimpleNamespace(start=0), retention=Retention(), cluster=cluster.description.cluster
    )
    sys.path.insert(0, str(shop))

    def snapshots_after_start(code):
        Path("door.py").write_text(code)
        stored.save(Path("door.py"), SnapshotFacts("door", 1, 64, 0, 0))
        entry, options = EdgeEntry(name="door", entrypoint="door:Door"), SimpleNamespace(instances=1)
        GatewaySupervisor(cluster, entry, options, print).look(leader, may_be_edited=False, held=())
        return len(list(stored.newest()))

    assert [snapshots_after_start(code) for code in ("a = 1", "a = 1", "a = 2")] == [0, 1, 0]


def test_dev_takes_one_service_and_one_gateway_by_their_names(shop):
    prepend('[tool.sequencer.gateways.front]\nentrypoint = "door:Door"\nconfig.port = 1')
    planned, _ = plan_run(None, DevService(machines=["stock"]), DevGateway(gateway="front"))
    assert planned.entries == (read_project().service("stock"), *read_project().gateways)
    with expect_error(ConfigError):
        plan_run(None, None, DevGateway(gateway="door"))
