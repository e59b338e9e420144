"""`make soak`: no long test is left out, a run continues where it stopped, and only whole passes are recorded.

Input: the real table of suites with all tests that pytest collects; and small suites in a temporary git repository.
"""

import subprocess
import sys
from pathlib import Path

import pytest
import soak
from soak_suites import MARKED, SOAK

ROOT = Path(__file__).parents[3]
SMALL = {name: f"echo {name} >> ../ran; test ! -e ../break-{name}" for name in ("a-1", "a-2", "b")}


def collect(marker, *places):
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", marker, *places]
    printed = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    return [line for line in printed.splitlines() if "::" in line]


def test_each_long_test_is_in_one_suite():
    # To collect all modules would take a quarter of a minute.
    files = [
        one for top in ("tests", "e2e") for one in (ROOT / top).rglob("test_*.py") if one != Path(__file__)
    ]
    tests = collect("soak", *(one for one in files if "mark.soak" in one.read_text(encoding="utf-8")))
    places = {
        place: [one for one in tests if f"{one}[".startswith((f"{place}/", f"{place}::", f"{place}["))]
        for words in MARKED.values()
        for place in words.split()
    }
    assert [place for place, found in places.items() if not found] == []
    listed = [one for found in places.values() for one in found]
    assert len(set(listed)) == len(listed)
    assert {*listed, *collect("docker", "e2e")} == set(tests)
    assert all(SOAK[name].endswith(f"-m soak {words}") for name, words in MARKED.items())


def test_the_record_names_only_suites_that_exist(monkeypatch):
    monkeypatch.chdir(ROOT)
    assert soak.read_passes().keys() <= SOAK.keys()


def commit(date="2026-01-01T00:00Z"):
    subprocess.run(["git", "add", "."], check=True)
    author = ["-c", "user.name=test", "-c", "user.email=", "-c", "commit.gpgsign=false"]
    subprocess.run(["env", f"GIT_COMMITTER_DATE={date}", "git", *author, "commit", "-qm", "-"], check=True)
    return soak.clean_commit()


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    (tmp_path / "clone" / "tests").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "clone")
    subprocess.run(["git", "init", "-q"], check=True)
    Path("code").write_text("first")
    return commit()


def run(*patterns, suites=SMALL):
    """Return the exit status of a run, and the suites that it has started."""
    Path("../ran").write_text("")
    return soak.main("make", list(patterns), suites), Path("../ran").read_text().split()


def test_a_run_goes_on_behind_a_failure_and_the_next_repeats_only_that(repository, capfd):
    Path("../break-a-1").touch()
    assert run() == (1, ["a-1", "a-2", "b"])
    assert "`make soak SUITES=a-1`" in capfd.readouterr().out
    never, passed, _, last = soak.listing([], SMALL).splitlines()[1:]
    assert never.split() == ["a-1", "never"]
    assert passed.split()[:3] == ["a-2", repository, "2026-01-01T00:00Z"]
    assert last == "3 suites: 2 have passed, 2 on the present code"
    Path("../break-a-1").unlink()
    assert run() == (0, ["a-1"])
    commit()
    assert run() == (0, [])


def test_a_run_that_is_killed_keeps_its_passes():
    killed = {**SMALL, "a-2": "kill -9 $PPID"}
    program = f"import sys; sys.path[:0] = [{str(ROOT / 'scripts')!r}]; import soak; soak.main('make', [], {killed})"
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == -9
    assert run() == (0, ["a-2", "b"])


def test_new_code_runs_all_again_and_the_oldest_pass_first():
    run()
    Path("code").write_text("second")
    second = commit("2026-01-02T00:00Z")
    assert run("a-1") == (0, ["a-1"])
    Path("code").write_text("third")
    commit("2026-01-03T00:00Z")
    Path("../break-a-1").touch()
    assert run() == (1, ["a-2", "b", "a-1"])
    assert soak.read_passes()["a-1"].commit == second


def test_a_pattern_selects_those_that_are_due_and_a_name_runs_in_any_case():
    assert run("a-*") == (0, ["a-1", "a-2"])
    assert run("a-*", "a-2") == (0, ["a-2"])
    with pytest.raises(SystemExit, match="matches `c`"):
        run("b", "c")


@pytest.mark.parametrize(
    "command",
    [
        "echo no root > $SUITE_NOT_RUN",
        "printf 'test\\tno browser\\n' >> $SUITE_SKIPPED",
        "echo changed > code",
        "touch new-file",
    ],
)
def test_only_a_whole_pass_on_one_commit_is_recorded(command):
    assert run(suites={"a": command})[0] == 0
    assert soak.read_passes() == {}


def test_uncommitted_code_is_neither_up_to_date_nor_recorded():
    run("b")
    Path("code").write_text("changed")
    assert run(suites={**SMALL, "a-2": "git checkout -q code", "b": "true"}) == (0, ["a-1"])
    assert list(soak.read_passes()) == ["b"]
    Path("code").write_text("changed")
    assert run("b*") == (0, ["b"])
