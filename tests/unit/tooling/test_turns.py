"""The turns of a suite together run each test once, and a run says which turn it was."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
import suites
import turns

CI_RUN = Path(turns.__file__).parents[1] / ".ci" / "run"


def collect(folder, *options):
    command = [sys.executable, "-m", "pytest", "-p", "turns", "-c", os.devnull, "--rootdir=.", "--co", "-q"]
    environment = os.environ | {"PYTHONPATH": str(Path(turns.__file__).parent)}
    return subprocess.run(
        [*command, *options], cwd=folder, env=environment, capture_output=True, text=True, check=False
    )


def test_the_turns_have_each_selected_test_once_and_keep_files_whole(tmp_path):
    for name in "abc":
        (tmp_path / f"test_{name}.py").write_text("def test_one(): pass\ndef test_two(): pass\n")
    found = [collect(tmp_path, "-k", "not test_a", "--turn", turn).stdout.split() for turn in ("1/2", "2/2")]
    assert [[one for one in words if "::" in one] for words in found] == [
        [f"test_{name}.py::test_one", f"test_{name}.py::test_two"] for name in "bc"
    ]
    assert collect(tmp_path, "--turn", "3/2").returncode == pytest.ExitCode.USAGE_ERROR


def test_the_last_line_of_one_turn_names_the_others():
    last = suites.report([suites.Outcome("chaos", True, 1)], 1, turn="2/3").splitlines()[-1]
    assert "NOT RUN" in last
    assert "TURN=1/3, TURN=3/3" in last


@pytest.mark.parametrize(("minutes", "count"), [(14, 1), (24, 1), (28, 2), (35, 3), (45, 4)])
@pytest.mark.parametrize("failing", ["", "test", "test-more"])
def test_continuous_integration_takes_turns_only_on_a_slow_host_and_fails_with_either_tier(
    tmp_path, minutes, count, failing
):
    for folder in (".ci", "node/crates", "node/target", ".mypy_cache"):
        (tmp_path / folder).mkdir(parents=True)
    for name in ("Cargo.lock", "Cargo.toml", "rust-toolchain.toml"):
        (tmp_path / "node" / name).touch()
    (tmp_path / ".ci" / "run").write_text(CI_RUN.read_text())
    (tmp_path / "Makefile").write_text(f"test test-more: ; @echo $@ $(TURN); test $@ != '{failing}'\n")
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    subprocess.run([*git, "init", "-q"], cwd=tmp_path, check=True)
    subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", "first"], cwd=tmp_path, check=True)
    # bash counts on from the value of SECONDS that it inherits.
    environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "SECONDS": str(minutes * 60)}
    done = subprocess.run(
        ["bash", ".ci/run"], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )
    first, second = done.stdout.splitlines()
    assert (first, second.partition("/")[2], bool(done.returncode)) == ("test", str(count), bool(failing))
    assert list(tmp_path.glob(".cache/sequencer-ci/*.tar"))
