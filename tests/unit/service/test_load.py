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
    ("name", "advice"),
    [
        ("named_accounts.Accounts", "write named_accounts:Accounts"),
        ("named_accounts", "write module:Class"),
        (".named_accounts:Accounts", "write 'named_accounts'"),
        ("./absent.py:Accounts", r"There is no Python file '\./absent\.py'"),
        ("absent:Accounts", "There is no module 'absent'"),
        ("./named_accounts.py:Account", "has no class 'Account'"),
    ],
)
def test_what_cannot_be_found_is_said(here: Path, name: str, advice: str) -> None:
    with pytest.raises(ConfigError, match=advice):
        load_class(name, path="machines")


def test_a_file_elsewhere_says_where_to_start(here: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(here / "named_bank")
    with pytest.raises(ConfigError, match=f"Run the command in {here}, and write 'named_accounts'"):
        load_class("../named_accounts.py:Accounts", path="machines")


def test_source_in_another_encoding_says_so(here: Path) -> None:
    (here / "named_wide.py").write_text(SOURCE, encoding="utf-16")
    (here / "named_text.py").write_text(f"{SOURCE}\nNAME = 'Zürich'\n", encoding="cp1252")
    for name in ("named_wide", "named_text"):
        with pytest.raises(ConfigError, match="save it as UTF-8"):
            load_class(f"{name}:Accounts", path="machines")


def test_commands_take_files(here: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["lint", "./named_accounts.py:Accounts"]) == ExitCode.OK
    assert "No problems found in named_accounts." in capsys.readouterr().out
    # Older Pythons accept comments in any encoding, and newer ones refuse the import.
    (here / "named_comment.py").write_text(f"{SOURCE}\n# Zürich\n", encoding="cp1252")
    importlib.invalidate_caches()
    assert run(["lint", "named_comment:Accounts"]) == ExitCode.CONFIGURATION
    assert re.search(r"named_comment.py, line 7(, is not UTF-8)?; save it as UTF-8", capsys.readouterr().err)
