"""The hosted workflows call targets and suites that exist, and pin what they run; their check can fail.

Input: the files in .github. actionlint is real; the first run builds it.
"""

import re
import subprocess
import sys
from pathlib import Path

import check_workflows
import yaml
from soak_suites import SOAK

ROOT = Path(__file__).parents[2]
WORKFLOWS = {path.name: path.read_text() for path in ROOT.glob(".github/workflows/*.yml")}


def test_the_check_fails_at_a_fault(tmp_path):
    (tmp_path / "nightly.yml").write_text(WORKFLOWS["nightly.yml"].replace("matrix.suite", "matrix.suit"))
    command = [sys.executable, "-m", "scripts.check_workflows", tmp_path / "nightly.yml"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 1 and 'property "suit" is not defined' in done.stdout, done.stderr


def test_the_check_fails_without_actionlint(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(check_workflows, "ROOT", tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert check_workflows.main([]) == 1
    assert "were not checked" in capsys.readouterr().err


def test_the_workflows_call_targets_that_exist():
    called = {one for text in WORKFLOWS.values() for one in re.findall(r"\bmake ([a-z][\w-]*)", text)}
    assert {"test", "soak", "release"} <= called
    assert called <= set(re.findall(r"^([\w-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))


def test_each_night_runs_the_suite_on_kind_and_all_histories():
    nightly = set(yaml.safe_load(WORKFLOWS["nightly.yml"])["jobs"]["soak"]["strategy"]["matrix"]["suite"])
    assert {name for name in SOAK if name.startswith(("kind", "life"))} <= nightly <= SOAK.keys()


def test_each_foreign_action_is_pinned_to_a_commit():
    used = {one for text in WORKFLOWS.values() for one in re.findall(r"uses: ([^.\s]\S*)", text)}
    assert used and not [one for one in used if not re.search(r"@[0-9a-f]{40}$", one)]


def test_the_updates_name_folders_with_dependencies():
    files = {"uv": "uv.lock", "cargo": "Cargo.lock", "gomod": "go.mod", "maven": "pom.xml"}
    for update in yaml.safe_load((ROOT / ".github/dependabot.yml").read_text())["updates"]:
        for folder in update.get("directories") or [update["directory"]]:
            assert (ROOT / folder[1:] / files.get(update["package-ecosystem"], ".github/workflows")).exists()
