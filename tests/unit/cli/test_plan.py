"""`sequencer plan` on edited projects, with a saved catalogue and with the backup of a stepped cluster.

The command runs in this process, and the deployed code in its own. The guide's test plans against a live cluster.
"""

import json
import shlex
import shutil
import sys
from pathlib import Path

import msgspec
import pytest
import yaml
from sequencer._problems import Problem
from sequencer._project import require_project
from sequencer.catalogue.listing import to_listing
from sequencer.catalogue.values import Catalogue, Owner, Use
from sequencer.cli.app import run
from sequencer.local.declarations import project_parts
from sequencer.types import service_id
from support.expected import expect
from support.logs.switched import Switched

SHOP = """
import enum
from msgspec import Struct
from sequencer.state_machine import StateMachine, handles, message

Way = enum.Enum("Way", ["CASH"])
Size = enum.Enum("Size", ["SMALL"])
Mood = enum.Enum("Mood", ["GOOD"])

@message(schema=1)
class Pay(Struct, frozen=True):
    size: Size

@message(schema=2)
class Paid(Struct, frozen=True):
    way: Way  # paid

@message(schema=3)
class Sent(Struct, frozen=True):
    mood: Mood

class Cash(StateMachine):
    cents: int
    refunded_cents: int = 0
    def __init__(self):
        self.cents = 0
    @handles(Pay)
    def pay(self, _, ctx):
        ctx.emit(Paid(Way.CASH))
    # cash

class Post(StateMachine):
    @handles(Paid)
    def paid(self, _, ctx):
        ctx.emit(Sent(Mood.GOOD))
"""
LIST = """
[tool.sequencer.services.cash]
entrypoints = ["planned:Cash"]
version = 1
[tool.sequencer.services.post]
entrypoints = ["planned:Post"]
"""
TILL = """
from sequencer.state_machine import migrates
from support.logs.switched import One

class Till(One, name="Till"):
    pass
"""
TILL_LIST = '[tool.sequencer.services.till]\nentrypoints = ["planned:Till"]\nversion = 1\n'
CARD, RAISED = ('["CASH"]', '["CASH", "CARD"]'), ("version = 1", "version = 2")
HEARS = ("# cash", "@handles(Sent)\n    def sent(self, _, ctx): pass")


class Project:
    """The current directory, and a copy of its first code in `../deployed`."""

    def __init__(self, capsys):
        self._capsys = capsys

    def write(self, code, table):
        Path("planned.py").write_text(code)
        Path("pyproject.toml").write_text(table)
        shutil.copytree(".", "../deployed")

    def deploy(self, *edits):
        """Deploy the shop with some edits, and save its catalogue."""
        code = SHOP
        for edit in edits:
            code = code.replace(*edit)
        self.write(code, LIST)
        self.save({1: Owner(1, None), 2: Owner(1, service_id("cash")), 3: Owner(1, service_id("post"))})

    def save(self, owners):
        sys.modules.pop("planned", None)
        parts = tuple(project_parts(require_project(), Catalogue(owners=owners)))
        self.catalogue = Catalogue(
            parts, owners, {service_id(one.name): one.name for one in parts}, 5, (), 64
        )
        self.change_catalogue()

    def change_catalogue(self, **fields):
        listing = to_listing(msgspec.structs.replace(self.catalogue, **fields))
        Path("catalogue.json").write_bytes(msgspec.json.encode(listing))

    def edit(self, *edits):
        for old, new in edits:
            (file,) = (one for one in map(Path, ("planned.py", "pyproject.toml")) if old in one.read_text())
            file.write_text(file.read_text().replace(old, new))

    def run(self, *words):
        sys.modules.pop("planned", None)
        code = run([*map(str, words)])
        return code, self._capsys.readouterr()

    def plan(self, *words, source=("--against", "catalogue.json")):
        code, printed = self.run("plan", *source, *words, "-o", "json")
        assert printed.out, printed.err
        plan = json.loads(printed.out)
        assert code == (0 if plan["ok"] else 1)
        return plan


@pytest.fixture
def project(tmp_path, monkeypatch, capsys):
    (tmp_path / "new").mkdir()
    monkeypatch.chdir(tmp_path / "new")
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))
    yield Project(capsys)
    sys.modules.pop("planned", None)


def turns(course):
    return [(one["number"], one["program"].split()[1]) for one in course["turns"]]


def codes(problems):
    return [one["code"] for one in problems]


def test_unchanged_code_passes_and_the_plan_names_what_it_has_not_compared(project):
    project.deploy()
    plan = project.plan()
    assert plan["ok"] and not turns(plan["release"])
    assert codes(plan["skipped"]) == ["no_deployed_code", "no_backup"]


def test_the_reader_of_a_new_member_goes_first_and_a_revert_goes_backwards(project):
    project.deploy()
    project.edit(CARD)
    plan = project.plan()
    assert turns(plan["release"]) == [(1, "post"), (2, "cash")]
    assert turns(plan["revert"]) == [(1, "cash"), (2, "post")]
    assert plan["programs"][0]["messages"][0]["details"][0]["name"] == "Way.CARD"
    # The cluster does not protect clients that read.
    assert not plan["ok"] and {one["facts"]["who"] for one in plan["breaks"]} == {"clients"}
    accepted = project.plan("--accept", "Paid")
    assert accepted["ok"] and turns(accepted["release"]) == turns(plan["release"])


@pytest.mark.parametrize("is_halfway", [False, True])
def test_the_revert_of_a_new_member_passes_the_plan_but_a_removed_member_does_not(project, is_halfway):
    project.deploy()
    narrow = project.catalogue.parts[0]
    shutil.rmtree("../deployed")
    project.deploy(CARD)
    wide, post = project.catalogue.parts
    project.edit(CARD[::-1])
    assert not project.plan()["ok"]
    now, before = (narrow, wide) if is_halfway else (wide, narrow)
    past = [
        msgspec.structs.replace(one, uses=one.uses | Use.PAST) for one in before.entries if one.schema == 2
    ]
    project.change_catalogue(parts=(msgspec.structs.replace(now, entries=(*now.entries, *past)), post))
    plan = project.plan()
    assert plan["ok"]
    expect(
        "\n".join(
            one.render() for one in msgspec.convert(plan["notes"], list[Problem]) if one.code == "message"
        )
    )
    assert project.run("schema", "check", "--against", "catalogue.json")[0] == 1


def test_a_reader_outside_of_the_project_holds_up_the_sender(project):
    project.deploy()
    project.edit(CARD, ('[tool.sequencer.services.post]\nentrypoints = ["planned:Post"]', ""))
    plan = project.plan()
    (conflict,) = plan["release"]["problems"]
    assert (plan["release"]["stuck"], conflict["facts"]["reader"]) == (["service cash"], "service post")
    assert plan["revert"] is None and "outside_project" in codes(plan["notes"])
    assert project.plan("--accept", "Paid")["release"]["turns"][0]["accepted"]


def test_a_cycle_is_refused_and_passes_in_two_releases(project):
    project.deploy(HEARS)
    project.edit(CARD, mood := ('["GOOD"]', '["GOOD", "BAD"]'))
    (cycle,) = project.plan()["release"]["problems"]
    assert (cycle["code"], cycle["facts"]["messages"]) == ("cycle", ["Paid", "Sent"])
    project.edit(mood[::-1])
    assert turns(project.plan()["release"]) == [(1, "post"), (2, "cash")]
    project.save(project.catalogue.owners)
    project.edit(mood)
    assert turns(project.plan()["release"]) == [(1, "cash"), (2, "post")]


def test_an_input_that_accepts_more_passes_but_has_no_revert(project):
    project.deploy()
    project.edit(('["SMALL"]', '["SMALL", "LARGE"]'))
    plan = project.plan()
    assert plan["ok"] and [one["facts"]["sender"] for one in plan["revert"]["problems"]] == ["clients"]


def test_a_program_that_the_catalogue_lacks_fails_plan_and_check_until_it_is_accepted(project):
    project.deploy()
    project.change_catalogue(parts=project.catalogue.parts[:1], unknown=("service post",))
    assert [one["facts"] for one in project.plan()["unchecked"]] == [{"program": "service post"}]
    assert project.plan("--accept", "post")["ok"]
    code, printed = project.run("schema", "check", "--against", "catalogue.json")
    assert code == 1 and "service post" in printed.out.splitlines()[-1]
    assert project.run("schema", "check", "--against", "catalogue.json", "--accept", "post")[0] == 0


def test_an_output_that_is_chosen_at_run_time_is_checked(project):
    project.deploy(("ctx.emit(Sent(Mood.GOOD))", "ctx.emit(globals()['Se' + 'nt'](Mood.GOOD))"), HEARS)
    cash, post = project.catalogue.parts
    (sent,) = (msgspec.structs.replace(one, uses=Use.EMITS) for one in cash.entries if one.schema == 3)
    project.change_catalogue(parts=(cash, msgspec.structs.replace(post, entries=(*post.entries, sent))))
    project.edit(('["GOOD"]', '["GOOD", "BAD"]'))
    assert turns(project.plan()["release"]) == [(1, "cash"), (2, "post")]


@pytest.mark.parametrize(
    ("edits", "breaks", "unchecked"),
    [
        ([("# paid", "\n    fee: int = 0")], ["needs_version"], []),
        ([("self.cents = 0", "self.cents = self.fees = 0")], ["needs_version"], []),
        ([(" cents: int", " cents: int | None")], [], ["state_untried"]),
        ([("refunded_cents: int = 0", "returned_cents: int = 0")], [], ["state_untried"]),
        (
            [("self.cents = 0", "self.cents = self.fees = 0"), ("# paid", "\n    fee: int = 0"), RAISED],
            [],
            [],
        ),
    ],
)
def test_the_deployed_code_shows_a_forgotten_version(project, edits, breaks, unchecked):
    project.deploy()
    project.edit(*edits)
    plan = project.plan("--deployed", "../deployed")
    assert (codes(plan["breaks"]), codes(plan["unchecked"])) == (breaks, unchecked)
    assert bool(plan["programs"][0]["state"]) == any("cents" in old for old, _ in edits)


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    directory = tmp_path_factory.mktemp("backup")
    with Switched(directory, stores=[str(directory / "store")], cluster_version=4) as till:
        for cents in (5, 6):
            till.deposit(cents)
            till.snapshot()
        till.deposit(7)
        till.archive()
    return till.stores[0]


UP = "@migrates(from_version=1)\n    def up(self, before: One): "
DEPLOYED = ("--deployed", "../deployed")


@pytest.mark.parametrize(
    ("edits", "words", "expected"),
    [
        ([], (), []),
        ([("pass", "fee = 1")], (), ["needs_version"]),
        ([("pass", "cents: bytes")], (), ["needs_version"]),
        ([("pass", "fee = 1"), RAISED], (), ["state_untried"]),
        ([("pass", "fee = 1"), RAISED], DEPLOYED, []),
        ([("pass", "cents: bytes"), RAISED], DEPLOYED, ["state_unfit"]),
        ([("pass", UP + "self.cents = before.cents * 2"), RAISED], DEPLOYED, ["no_way_back"]),
    ],
)
def test_the_backup_shows_what_the_code_does_to_results_and_state(project, store, edits, words, expected):
    project.write(TILL, TILL_LIST)
    project.edit(*edits)
    files = {one: one.stat().st_mtime_ns for top in (store, "..") for one in Path(top).rglob("*")}
    plan = project.plan(*words, source=("--stored", "--store", store))
    assert codes([*plan["breaks"], *plan["unchecked"], *plan["revert"]["problems"]]) == expected, plan
    assert expected or plan["programs"][0]["evidence"]
    assert files == {one: one.stat().st_mtime_ns for top in (store, "..") for one in Path(top).rglob("*")}


def test_the_variable_for_the_stores_names_a_backup_too(project, store, monkeypatch):
    project.write(TILL, TILL_LIST)
    Path("catalogue.json").write_text(
        project.run("schema", "list", "--stored", "--store", store, "-o", "json")[1].out
    )
    project.edit(("pass", "fee = 1"))
    assert project.plan()["ok"]
    monkeypatch.setenv("SEQUENCER_STORE", str(store))
    assert codes(project.plan()["breaks"]) == ["needs_version"]


@pytest.mark.parametrize(
    ("words", "code", "says"),
    [
        (["--against", "missing.json"], 1, "schema list -o json"),
        (["--against", "one.json"], 1, "schema list -o json"),
        (["--against", "catalogue.json", "--stored"], 2, "--stored"),
        (["--against", "catalogue.json", "--deployed", "missing"], 3, "pyproject.toml"),
        (["--against", "catalogue.json", "--accept", "Piad"], 1, "Paid"),
    ],
)
def test_a_wrong_source_is_no_pass(project, words, code, says):
    project.deploy()
    Path("one.json").write_bytes(msgspec.json.encode(to_listing(project.catalogue, [1])))
    found, printed = project.run("plan", *words)
    assert found == code and says in printed.err, printed


def test_the_command_of_the_job_in_a_new_project_passes_until_an_edit_breaks_something(project):
    assert project.run("new", "../planned")[0] == 0
    shutil.copytree("../planned", ".", dirs_exist_ok=True)
    project.save({101: Owner(1, None)})
    step = yaml.safe_load(Path(".github/workflows/plan.yml").read_text())["jobs"]["plan"]["steps"][-1]["run"]
    words = shlex.split(step.partition(" candidate ")[2].replace("/deployed", "../planned"))
    assert project.run(*words)[0] == 0
    project.edit(("    target: str\n", "    target: bytes\n"))
    assert project.run(*words)[0] == 1
