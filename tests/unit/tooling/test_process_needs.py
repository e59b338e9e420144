"""If a program is missing, the test that needs it is skipped with a reason, or root and CI install the program.

Input: a search path that belongs to the test, with a fake `apt-get` that records its arguments.
"""

import shutil
from pathlib import Path

import pytest
from support.processes.needs import cannot_run, need

from e2e import __main__ as e2e_main
from e2e.cluster import ClusterError, requirements

PROGRAM = "sequencer-no-such-program"


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the directory of the search path; it has links to the tools of the shell."""
    for tool in ("chmod", "touch"):
        (tmp_path / tool).symlink_to(str(shutil.which(tool)))
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("CI", raising=False)
    monkeypatch.setattr(requirements, "_LOCK", tmp_path / "lock")
    return tmp_path


def write_apt(folder: Path, last: str) -> None:
    """Write an `apt-get` that records its arguments, and runs a command on `install`."""
    apt = folder / "apt-get"
    apt.write_text(
        f'#!/bin/sh\necho "$@" >> {folder}/said\nif [ "$1" = install ]; then {last}; fi\n', encoding="utf-8"
    )
    apt.chmod(0o755)


def test_one_that_is_missing_skips_the_test_and_says_what_to_install(folder, monkeypatch):
    monkeypatch.setattr(requirements, "is_root", lambda: False)
    write_apt(folder, "true")
    with pytest.raises(pytest.skip.Exception, match=f"{PROGRAM} is missing: `apt-get install its-package`"):
        need(PROGRAM, package="its-package")
    assert not (folder / "said").exists()


@pytest.mark.parametrize(("ci", "outcome"), [("", pytest.skip.Exception), ("true", pytest.fail.Exception)])
def test_a_host_that_lacks_something_else_skips_only_outside_ci(ci, outcome, monkeypatch):
    monkeypatch.setenv("CI", ci)
    with pytest.raises((pytest.skip.Exception, pytest.fail.Exception), match="no engine") as ended:
        cannot_run("no engine")
    assert ended.type is outcome


def test_any_of_its_names_will_do(folder: Path) -> None:
    assert need(PROGRAM, "touch", package="its-package") == str(folder / "touch")


@pytest.mark.parametrize("ci", ["", "true"])
def test_root_gets_it_installed(ci, folder, monkeypatch):
    monkeypatch.setenv("CI", ci)
    monkeypatch.setattr(requirements, "is_root", lambda: True)
    write_apt(folder, f"touch {folder}/{PROGRAM}; chmod +x {folder}/{PROGRAM}")
    assert need(PROGRAM, package="its-package") == str(folder / PROGRAM)
    said = (folder / "said").read_text(encoding="utf-8").splitlines()
    assert said[0].startswith("update")
    assert said[1].endswith("its-package")


@pytest.mark.parametrize(("is_root", "why"), [(False, "only by root"), (True, "failed")])
def test_one_that_cannot_be_installed_in_ci_fails_the_test(is_root, why, folder, monkeypatch):
    monkeypatch.setenv("CI", "true")
    monkeypatch.setattr(requirements, "is_root", lambda: is_root)
    write_apt(folder, "exit 100")
    with pytest.raises(ClusterError, match=f"its-package.*{why}"):
        need(PROGRAM, package="its-package")
    assert (folder / "said").exists() == is_root


@pytest.mark.parametrize("is_root", [False, True])
def test_the_end_to_end_tests_install_their_packages_for_root_and_say_what_still_lacks(
    is_root, folder, monkeypatch
):
    monkeypatch.setattr(requirements, "is_root", lambda: is_root)
    monkeypatch.setattr(requirements, "search_path", lambda: str(folder))
    monkeypatch.delenv("E2E_PROVIDER", raising=False)
    monkeypatch.setenv("SUITE_NOT_RUN", str(folder / "reason"))
    write_apt(folder, "true")
    assert e2e_main.main([]) == 0
    assert "apt-get install" in (folder / "reason").read_text()
    said = (folder / "said").read_text().split() if (folder / "said").exists() else []
    assert ({"containerd", "etcd-server", "buildah"} <= set(said)) == is_root
