"""Programs that follow the guides of the latest release run on this build, unless the changelog has a step.

Input: `programs.tar.xz`, with the pages, examples, scaffold and manifests of that release. All processes are real, and
of this build. The tests check what the programs compute, and not the wording of commands. If one fails, correct the
product; or, if users gain by the break, tell them in the changelog, and add the edit to `released.programs.STEPS`.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import httpx2
import pytest
import yaml
from released.programs import Step, unpack_programs
from sequencer.local import free_ports
from sequencer.local._resource_check import check_resource
from support.command_lines import fault, in_page
from support.fix import jars
from support.processes.dev_cluster import WAIT_S, running
from support.shown_output import blocks, compare, run_shell

FILE = re.compile(r"(?:#|<!--) (\w+\.\w+)(?: -->)?\n")
PROJECTS = {"kubernetes.md": "ledger", "readers.md": "ledger", "several-services.md": "shop"}
"""The project in which the reader of a page works."""

with tempfile.TemporaryDirectory() as folder:
    PAGES = {
        one.name: one.read_text("utf-8") for one in sorted(unpack_programs(Path(folder)).glob("guides/*"))
    }
    BLOCKS = [one for page in PAGES for one in blocks(page, Path(folder) / "guides")]
FILES = [one for one in BLOCKS if FILE.match(one.text) and one.language != "yaml"]


@pytest.fixture
def programs(tmp_path, monkeypatch):
    for variable in ("PORT", "RECEIVER_PORT", "PROVIDER_PORT"):
        monkeypatch.setenv(variable, str(*free_ports(1)))
    return unpack_programs(tmp_path)


@pytest.fixture(scope="module")
def accounts(tmp_path_factory):
    directory = unpack_programs(tmp_path_factory.mktemp("programs")) / "accounts"
    with running(directory / ".sequencer", "--durability", "memory") as cluster:
        cluster.event("leader")
        yield directory


def python(directory, *words):
    command = [sys.executable, *words]
    done = subprocess.run(
        command, cwd=directory, capture_output=True, text=True, check=False, timeout=3 * WAIT_S
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def add_files(page, project):
    """Write the files of a page, and return their names. A block for an existing file continues it."""
    names = []
    for block in (one for one in FILES if one.page == page):
        names.append(FILE.match(block.text)[1])
        with (project / names[-1]).open("a", encoding="utf-8") as file:
            file.write(block.text)
    return names


def commands(page, section):
    return "".join(one.commands for one in BLOCKS if (one.page, one.section) == (page, section))


@pytest.mark.parametrize("program", [one for one in BLOCKS if one.is_program], ids=lambda block: block.place)
def test_a_program_of_a_guide_prints_what_its_page_shows(accounts, program):
    printed = python(accounts, "-c", program.text)
    assert printed
    if program.output:
        compare(program, printed)


@pytest.mark.parametrize("page", sorted({one.page for one in FILES}))
def test_the_modules_of_a_guide_load_and_pass_its_tests(programs, page):
    (project := programs / PROJECTS.get(page, "empty")).mkdir(exist_ok=True)
    if page == "fix.md":
        shutil.copy(jars.dictionary("FIX44"), project)
    modules = [one.removesuffix(".py") for one in add_files(page, project) if one.endswith(".py")]
    # The other modules act when they are imported, and need a cluster on Kubernetes or an administrator's profile.
    for module in {"send", "maintain"}.intersection(modules):
        modules.remove(module)
        imports = re.findall(
            r"^(?:from|import) .*", (project / f"{module}.py").read_text("utf-8"), re.MULTILINE
        )
        python(project, "-c", "\n".join(imports))
    python(project, "-c", "".join(f"import {one}\n" for one in modules))
    if any(project.glob("test_*.py")):
        python(project, "-m", "pytest")


@pytest.mark.parametrize(
    ("page", "section", "balances"),
    [
        ("backup-and-restore.md", "Try it", [500, 520, 521]),
        ("canary.md", "Without Kubernetes", [500, 600, 700, 799, 899]),
        ("release.md", "Without Kubernetes", [500]),
    ],
)
def test_a_script_of_a_guide_gives_its_balances(programs, page, section, balances):
    printed = run_shell(commands(page, section), programs / "accounts")
    assert [
        int(one) for one in re.findall(r"^Balance\(account='ann', cents=(\d+)", printed, re.MULTILINE)
    ] == balances


def call(method, path, caller, key="", body=None):
    headers = {"Authorization": f"Bearer {caller}"} | ({"Idempotency-Key": key} if key else {})
    url = f"http://127.0.0.1:{os.environ['PORT']}{path}"
    answer = httpx2.request(method, url, json=body, headers=headers, trust_env=False, timeout=WAIT_S)
    return answer.status_code, answer.json()


def test_the_scaffold_serves_its_callers_and_the_reader_of_the_guide(programs, monkeypatch):
    monkeypatch.chdir(project := programs / "ledger")
    add_files("readers.md", project)
    (listed,) = (one.text for one in BLOCKS if one.page == "readers.md" and one.text.startswith("[tool."))
    with (project / "pyproject.toml").open("a", encoding="utf-8") as file:
        file.write(f"\n{listed}")
    with running(Path(".sequencer"), "--nodes", "1") as cluster:
        cluster.event("ready")
        assert "your balance is 9750" in run_shell(commands("readers.md", "Run it"), project)
        booked = 201, {"key": "rent", "account": "ann", "balance": 9050}
        for _ in range(2):
            assert call("POST", "/transfers", "ann", "rent", {"target": "bob", "cents": 700}) == booked
        refused = 402, {"key": "car", "reason": "daily limit"}
        assert call("POST", "/transfers", "ann", "car", {"target": "bob", "cents": 400}) == refused
        assert python(project, "pay.py", "5").splitlines()[-1] == "Balance(cents=955)"
        assert call("GET", "/balance", "bob") == (200, {"cents": 955})


def test_the_shop_answers_through_its_chain(programs, monkeypatch):
    monkeypatch.chdir(project := programs / "shop")
    with running(Path(".sequencer"), "--nodes", "1") as cluster:
        cluster.event("ready")
        printed = run_shell(commands("several-services.md", "Call through a chain"), project)
    assert printed.splitlines() == ["Confirmed(number=1, cents=700)", "Refused(reason='sold out')"]


def test_the_payments_example_passes_its_tests(programs):
    assert re.search(r"\b\d+ passed", python(programs / "payments", "-m", "pytest"))


def test_the_commands_of_the_guides_parse():
    found = [(page, one) for page, text in PAGES.items() for one in in_page(text) if one.is_whole]
    wrong = [(page, one.text, why) for page, one in found if (why := fault(one.text, is_whole=True))]
    assert len(found) > 200 and not wrong


def test_the_manifests_are_valid(programs):
    texts = [one.read_text("utf-8") for one in programs.glob("manifests/*")]
    texts += [one.text for one in BLOCKS if one.language == "yaml"]
    found = [one for text in texts for one in yaml.safe_load_all(text)]
    ours = [one for one in found if one and one.get("apiVersion", "").startswith("sequencer.dev/")]
    assert len(ours) > 20
    for one in ours:
        check_resource({"spec": {}} | one)


def test_a_step_needs_its_words_in_the_changelog(tmp_path):
    step = Step("Check before you upgrade", "ledger/*.py", "DAILY_LIMIT = 1_000", "DAILY_LIMIT = 7")
    assert step.new in (unpack_programs(tmp_path, (step,)) / "ledger/ledger.py").read_text("utf-8")
    for wrong in (step._replace(announced="Nobody has written this"), step._replace(old="no such code")):
        with pytest.raises(AssertionError):
            unpack_programs(tmp_path, (wrong,))
