"""The guides to state machines and backups run as printed, from an empty directory to a replicated service.

Input: the shell commands of each section, executed in order in one shell. The cluster, its replicas, the debugger and
pytest are real. Checked: the printed output.
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.processes.dev_cluster import running
from support.processes.needs import need
from support.shown_output import ROOT, Guide, logs_in

GUIDE = "docs/guides/state-machines.md"


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """Copy the example that the guides to canaries and backups use."""
    shutil.copytree(ROOT / "examples" / "accounts", tmp_path, dirs_exist_ok=True)
    return tmp_path


@pytest.fixture
def guide() -> Iterator[Guide]:
    with Guide("docs/guides/state-machines.md") as found:
        yield found


@pytest.mark.essential
def test_the_first_page_leads_from_an_empty_directory_to_curl(tmp_path, monkeypatch):
    need("curl", package="curl")
    port = os.environ["PORT"]
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with Guide("docs/guides/start.md") as guide:
        # The last command stays in its terminal.
        guide.run("Run a project", tmp_path, values={"sequencer dev --reload": ""})
        monkeypatch.chdir(project := tmp_path / "ledger")
        with running(Path(".sequencer"), "--reload") as cluster:
            cluster.event("ready")
            guide.run("Call it", project, values={"127.0.0.1:8000": f"127.0.0.1:{port}"})


def test_the_ledger_is_built_changed_and_debugged_as_it_is_printed(
    guide: Guide, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "3 passed" in guide.run("Create and test a project", tmp_path)
    monkeypatch.chdir(project := tmp_path / "ledger")
    (words,) = re.findall(r"^sequencer dev (.*)$", (ROOT / GUIDE).read_text(encoding="utf-8"), re.MULTILINE)
    with running(Path(".sequencer"), *words.split()) as cluster:
        assert cluster.event("serving")["version"] == 1
        printed = guide.run("Run it", project)
        assert "account='ann', balance=9750)\nBalance(cents=250)" in printed
        assert '"cents": 950' in printed
        assert re.search(r"output +ledger .* Booked\(key=", printed)
        assert re.search(r"ledger +1 +up +1, 2", printed)
        guide.run("Change the rules", project)
        report = cluster.event("replayed")["text"]
        assert "1 of 2 answers would differ" in report and "'daily limit'" in report
        assert cluster.event("serving")["version"] == 2
        code = Path("ledger.py").read_text(encoding="utf-8")
        for broken, why in (
            (code + "def", "SyntaxError"),
            (code.replace("-= cents", "//= 0"), "ZeroDivisionError"),
        ):
            Path("edited").write_text(broken, encoding="utf-8")
            Path("edited").replace("ledger.py")
            assert why in cluster.event("rejected")["text"]
        Path("edited").write_text(code, encoding="utf-8")
        Path("edited").replace("ledger.py")
        guide.run("Break it", project)
        assert cluster.event("serving")["version"] == 3
        printed = guide.run("Debug it", project, typed=b"p transfer\nc\np target\nq\n")
        assert "Balance(cents=9750)" in printed
        assert "(Pdb) Transfer(request=Request(key='gift'" in printed and "(Pdb) 'cy'" in printed
        assert re.search(r"Ledger\.transfer.*KeyError", printed)
        failed = subprocess.run([sys.executable, "-m", "pytest"], capture_output=True, text=True, check=False)
        assert "1 failed, 3 passed" in failed.stdout
        assert "4 passed" in guide.run("Repair it", project)
        assert cluster.event("serving")["version"] == 4
        assert cluster.ask("query", "ledger", "ledger:GetBalance", '{"account": "cy"}')["answer"] == {
            "cents": 5
        }
    # Code that was changed between two runs must not run as the old version.
    Path("ledger.py").write_text(code.replace("= 500", "= 900"), encoding="utf-8")
    with running(Path(".sequencer"), "ledger:Ledger") as cluster:
        assert cluster.event("serving")["version"] == 5


def test_a_replica_and_a_cluster_are_restored_as_it_is_printed(directory: Path) -> None:
    with Guide("docs/guides/backup-and-restore.md") as guide:
        printed = guide.run("Try it", directory)
    answers = [line for line in printed.splitlines() if line.startswith("Balance")]
    expected = [f"Balance(account='ann', cents={cents})" for cents in (500, 520, 521)]
    assert answers == expected, logs_in(directory)
    assert "Intact snapshots: 1." in printed
    assert 'message="snapshot loaded"' in printed
    assert "can be restored to any time from" in printed


def test_a_new_build_proves_itself_as_it_is_printed(directory: Path) -> None:
    with Guide("docs/guides/release.md") as guide:
        printed = guide.run("Without Kubernetes", directory)
    assert "outputs compared" in printed, logs_in(directory)


def test_a_new_version_proves_itself_as_it_is_printed(directory: Path) -> None:
    with Guide("docs/guides/canary.md") as guide:
        printed = guide.run("Without Kubernetes", directory)
    answers = [line for line in printed.splitlines() if line.startswith("Balance")]
    # Version 2 charges its fee for one deposit only, and the way back keeps the balance.
    expected = [f"Balance(account='ann', cents={cents})" for cents in (500, 600, 700, 799, 899)]
    assert answers == expected, (printed, logs_in(directory))
    assert "1 messages get other answers than in the log" in printed
