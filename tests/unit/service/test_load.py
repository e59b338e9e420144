"""Commands find the class named on the command line, by its module or by the module's file.

Input: modules written by the tests, in the current directory. Checked: the imported class or the error message.
"""

import importlib
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.errors import ConfigError
from sequencer.service import load_class
from support.expected import expect, expect_error

SOURCE = """
from sequencer.state_machine import StateMachine

class Accounts(StateMachine):
    pass
"""


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Write two modules with a class each, one of them in a package, and change to their directory."""
    (tmp_path / "named_bank" / "inner").mkdir(parents=True)
    (tmp_path / "named_accounts.py").write_text(SOURCE, encoding="utf-8")
    (tmp_path / "named_bank" / "inner" / "ledger.py").write_text(SOURCE, encoding="utf-8")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    yield tmp_path
    for name in [name for name in sys.modules if name.startswith("named_")]:
        del sys.modules[name]


@pytest.mark.parametrize(
    ("name", "module"),
    [
        ("named_accounts:Accounts", "named_accounts"),
        ("named_accounts.py:Accounts", "named_accounts"),
        ("./named_accounts.py:Accounts", "named_accounts"),
        ("./named_accounts:Accounts", "named_accounts"),
        ("{here}/named_accounts.py:Accounts", "named_accounts"),
        ("named_bank.inner.ledger:Accounts", "named_bank.inner.ledger"),
        ("named_bank/../named_bank/inner/ledger.py:Accounts", "named_bank.inner.ledger"),
    ],
)
def test_a_module_may_be_named_by_its_file(here: Path, name: str, module: str) -> None:
    found, cls = load_class(name.format(here=here), path="machines")
    assert (found.__name__, cls.__module__) == (module, module)


@pytest.mark.parametrize(
    "name",
    [
        pytest.param("named_accounts.Accounts", id="dot"),
        pytest.param("named_accounts", id="no class"),
        pytest.param(".named_accounts:Accounts", id="relative"),
        pytest.param("./absent.py:Accounts", id="no file"),
        pytest.param("absent:Accounts", id="no module"),
        pytest.param("./named_accounts.py:Account", id="unknown class"),
    ],
)
def test_what_cannot_be_found_is_said(here: Path, name: str) -> None:
    with expect_error(ConfigError):
        load_class(name, path="machines")


def test_a_file_elsewhere_says_where_to_start(here: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(here / "named_bank")
    with expect_error(ConfigError) as raised:
        load_class("../named_accounts.py:Accounts", path="machines")
    assert f" {here}," in str(raised.value)


def test_source_in_another_encoding_says_so(here: Path) -> None:
    (here / "named_wide.py").write_text(SOURCE, encoding="utf-16")
    (here / "named_text.py").write_text(f"{SOURCE}\nNAME = 'Zürich'\n", encoding="cp1252")
    for name in ("named_wide", "named_text"):
        with pytest.raises(ConfigError, match="UTF-8"):
            load_class(f"{name}:Accounts", path="machines")


def test_commands_take_files(here: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["lint", "./named_accounts.py:Accounts"]) == ExitCode.OK
    expect(capsys.readouterr().out)
    (here / "named_comment.py").write_text(f"{SOURCE}\n# Zürich\n", encoding="cp1252")
    importlib.invalidate_caches()
    assert run(["lint", "named_comment:Accounts"]) == ExitCode.CONFIGURATION
    assert re.search(r"named_comment.py, line 7\b.* UTF-8", capsys.readouterr().err)
