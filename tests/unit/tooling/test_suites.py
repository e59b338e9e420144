"""The report of `make test`: the table, the names of failed suites, and the machine-readable last line.

Input: handwritten outcomes, and a small Makefile.
"""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import suites
from suites import Outcome, main, report


def test_all_passed() -> None:
    outcomes = [
        Outcome("check", True, 0.5, cpu_minutes=0.4),
        Outcome("second-opinion", True, 1.2, cpu_minutes=2),
    ]
    assert report(outcomes, 1.5).splitlines() == [
        "",
        "suite           minutes  of CPU  result",
        "check               0.5     0.4  passed",
        "second-opinion      1.2     2.0  passed",
        "total               1.5     2.4",
        "2 passed, 0 failed",
    ]


def test_those_that_failed_are_named_before_the_closing_line() -> None:
    lines = report(
        [Outcome("check", False, 0.5), Outcome("sim", True, 1), Outcome("rust", False, 2)], 3
    ).splitlines()
    assert lines[-2] == "Failed: check, rust. Run a single suite with `make check`."
    assert lines[-1] == "1 passed, 2 failed"


def test_one_that_cannot_run_here_is_counted_apart_with_its_reason() -> None:
    lines = report(
        [Outcome("check", True, 0.5), Outcome("e2e", True, 0, "Docker is missing.")], 1
    ).splitlines()
    assert lines[3].split() == ["e2e", "0.0", "0.0", "not", "run"]
    assert lines[-2] == "Not supported on this host: e2e. Docker is missing."
    assert lines[-1].startswith("1 passed, 0 failed, 1 skipped. NOT RUN: e2e. ")
    assert lines[-1].endswith('run `make test SUITES="e2e"`.')


def test_the_last_line_names_the_tests_that_no_suite_has_run(tmp_path, monkeypatch, capfd):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(Path(suites.__file__).parent))
    Path("test_module.py").write_text("import pytest\npytest.skip('no java', allow_module_level=True)\n")
    Path("test_it.py").write_text(
        "import os, pytest\ndef test_page(): pytest.skip('no\\nbrowser')\n"
        "@pytest.mark.skipif('WITH_HELM' not in os.environ, reason='no helm')\ndef test_chart(): pass\n"
        "@pytest.mark.xfail\ndef test_known(): assert False\n"
    )
    run = f"{sys.executable} -m pytest -p durations -c /dev/null --rootdir ."
    Path("Makefile").write_text(f"unit: ; {run} -n 1\nchart: ; WITH_HELM=1 {run} test_it.py -k chart\n")
    assert main("make", ["unit", "chart"]) == 0
    *_, module, test, last = capfd.readouterr().out.splitlines()
    assert (module, test) == ("Skipped 1 test of unit: no java", "Skipped 1 test of unit: no browser")
    assert last.startswith("2 passed, 0 failed. NOT RUN: 2 tests of unit. ")
    assert last.endswith('run `make test SUITES="unit"`.')


def test_the_report_repeats_where_and_why_a_test_has_failed(tmp_path, monkeypatch, capfd):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(Path(suites.__file__).parent))
    Path("test_it.py").write_text("def step(): raise OSError('no\\nleader')\ndef test_it(): step()\n")
    Path("Makefile").write_text(f"unit: ; {sys.executable} -m pytest -p durations -c /dev/null --rootdir .\n")
    assert main("make", ["unit"]) == 1
    cause = capfd.readouterr().out.splitlines()[-3]
    assert cause == "test_it.py::test_it at test_it.py:2 > test_it.py:1: OSError: no leader"


def test_a_failure_in_the_background_fails_the_run_and_is_shown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("Makefile").write_text(
        "e2e: ; @true\nsim: ; @touch ended; echo priority $$(nice); false\n"
        "second-opinion: ; @test -e ended && printf 'one\\tno root\\n' >> $$SUITE_SKIPPED\n"
    )
    assert main("make", ["sim", "second-opinion", "e2e"]) == 1
    printed = capfd.readouterr().out
    assert "priority 19" in printed and "Failed: sim." in printed and "2 passed, 1 failed" in printed
    assert "NOT RUN: 1 test of second-opinion." in printed


def test_a_suite_without_cargo_runs_beside_the_others_of_the_background(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("Makefile").write_text(
        "e2e: ; @true\nlife: ; @touch began\n"
        "sim: ; @timeout 60 sh -c 'until test -e began; do sleep 0.05; done'\n"
    )
    assert main("make", ["e2e", "sim", "life"]) == 0


def test_a_run_shows_how_far_its_suites_are_and_only_the_output_of_those_that_fail(
    tmp_path, monkeypatch, capfd
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(suites, "_PROGRESS_EVERY_S", 0)
    progress = suites._Job.progress

    def show_and_go_on(job):
        if "%" in (shown := progress(job)):
            Path("seen").touch()
        return shown

    monkeypatch.setattr(suites._Job, "progress", show_and_go_on)
    Path("Makefile").write_text(
        "unit: ; @echo '.... [ 40%]'; timeout 60 sh -c 'until test -e seen; do sleep 0.05; done'; echo quiet\n"
        "other: ; @echo loud; false\n"
    )
    assert main("make", ["unit", "other"]) == 1
    printed = capfd.readouterr().out
    assert "0/2  running unit 40%" in printed and "1/2  unit: passed" in printed
    assert "loud" in printed and "quiet" not in printed
    assert "quiet" in (suites.LOGS / "unit.log").read_text()


def test_each_test_of_all_suites_has_one_duration(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(Path(suites.__file__).parent))
    Path("test_it.py").write_text("def test_one(): pass\ndef test_two(): pass\n")
    run = f"{sys.executable} -m pytest -p durations -c /dev/null --rootdir . test_it.py"
    Path("Makefile").write_text(f"first: ; {run} -k one -n 1\nsecond: ; {run} -k two\n")
    assert main("make", ["first", "second"]) == 0
    seconds, tests = zip(*map(str.split, suites.DURATIONS.read_text().splitlines()), strict=True)
    assert sorted(tests) == ["test_it.py::test_one", "test_it.py::test_two"]
    assert float(seconds[0]) >= float(seconds[1])


def test_the_directories_of_a_module_go_at_its_end_unless_it_has_failed(tmp_path):
    shutil.copy(Path(suites.__file__).parents[1] / "tests" / "conftest.py", tmp_path)
    module = (
        "import pytest\n@pytest.fixture(scope='module')\n"
        "def place(tmp_path_factory): return tmp_path_factory.mktemp({0!r})\n"
        "def test_it(place): assert {0!r} != 'failed'\n"
    )
    for name in ("failed", "passed"):
        (tmp_path / f"test_{name}.py").write_text(module.format(name))
    run = [
        sys.executable,
        "-m",
        "pytest",
        "-c",
        "/dev/null",
        "--rootdir",
        ".",
        "--basetemp",
        "base",
        "-n1",
        ".",
    ]
    printed = subprocess.run(run, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    assert "1 failed, 1 passed" in printed
    assert [path.name for path in tmp_path.glob("base/*/*0")] == ["failed0"]
