"""`sequencer profile` on real files, and the default profile in a real interactive shell. No node runs."""

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
from sequencer._problems import Problem
from sequencer.admin import Admin, Profile, Profiles
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.errors import FailedError
from support.expected import expect
from support.processes.dev_cluster import WAIT_S

SAVE = ["profile", "save", "prod", "--offline", "--node", "prod:7401"]


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))


def test_a_profile_is_saved_with_absolute_paths_and_without_secrets(tmp_path):
    Path('tö"ken').write_text("very secret")
    assert run([*SAVE, "--token-file", 'tö"ken', "--store", "backups"]) == ExitCode.OK
    assert Profiles().read("prod") == Profile(
        admin_endpoints=("prod:7401",), token_file=f'{tmp_path}/tö"ken', stores=(f"{tmp_path}/backups",)
    )
    (file,) = (tmp_path / "config/sequencer/profiles").iterdir()
    assert "very secret" not in file.read_text()


def test_a_profile_does_not_need_the_directory_in_which_it_was_saved(tmp_path, monkeypatch):
    Path("token").write_text("very secret")
    Path("work").mkdir()
    monkeypatch.chdir("work")
    assert run([*SAVE, "--token-file", "../token", "--store", "../backups"]) == ExitCode.OK
    saved = Profiles().read("prod")
    assert (saved.token_file, saved.stores) == (f"{tmp_path}/token", (f"{tmp_path}/backups",))


@pytest.mark.parametrize(
    "arguments",
    [
        pytest.param(SAVE, id="exists"),
        pytest.param([*SAVE, "--overwrite", "--identity", "desk"], id="no secret"),
        pytest.param([*SAVE, "--overwrite", "--store", "s3://key:secret@bucket"], id="credentials"),
        pytest.param(["profile", "save", "prod", "--overwrite"], id="no cluster"),
        pytest.param(["profile", "save", "../prod", "--offline", "--node", "a:1"], id="path as name"),
        pytest.param(["profile", "use", "staging"], id="use unknown"),
        pytest.param(["profile", "delete", "staging"], id="delete unknown"),
        pytest.param(["status", "--profile", ""], id="empty profile"),
        pytest.param(["status", "--cluster", ""], id="empty cluster"),
        pytest.param(["status", "--node", ""], id="empty node"),
    ],
)
def test_a_refused_command_changes_nothing(arguments, capsys):
    assert run(SAVE) == ExitCode.OK
    assert run([*arguments, "-o", "json"]) != ExitCode.OK
    (line,) = (one for one in capsys.readouterr().err.splitlines() if one.startswith("{"))
    expect(msgspec.convert(json.loads(line)["problem"], Problem).render())
    assert (Profiles().names(), Profiles().default()) == (["prod"], None)
    assert Profiles().read("prod") == Profile(admin_endpoints=("prod:7401",))


def test_an_invalid_file_hides_no_other_profile_and_can_be_deleted(capsys):
    assert run(SAVE) == run(["profile", "use", "prod"]) == ExitCode.OK
    Profiles().path("broken").write_text('token = "x"\n')
    capsys.readouterr()
    assert run(["profile", "list", "-o", "json"]) == ExitCode.OK
    broken, prod = json.loads(capsys.readouterr().out)
    assert "unknown field `token`" in broken["error"]
    assert (prod["is_default"], prod["settings"]["admin_endpoints"]) == (True, ["prod:7401"])
    assert run(["profile", "delete", "broken"]) == run(["profile", "delete", "prod"]) == ExitCode.OK
    assert (Profiles().names(), Profiles().default()) == ([], None)


def test_the_default_applies_only_to_typed_commands_without_a_local_cluster():
    assert run(SAVE) == run(["profile", "use", "prod"]) == ExitCode.OK
    program = "from sequencer.cli.connection import ConnectionOptions as O; print(O().selection.profile)"
    command = shlex.join([sys.executable, "-c", program])
    Path("script").write_text(f"{command} > in-script\ntrue\n")
    lines = [f"{command} > typed", "sh script", "mkdir .sequencer", f"{command} > beside-dev"]
    lines += ["mkdir .sequencer/services", f"{command} > beside-replica"]
    lines += ["touch .sequencer/cluster.json", f"{command} > beside-both"]
    lines += ["mkdir tests", "cd tests", f"{command} > ../below-home"]
    lines += ["touch ../pyproject.toml", f"{command} > ../in-project", "exit"]
    keyboard, terminal = os.openpty()
    shell = subprocess.Popen(
        [sys.executable, "-c", "import os; os.login_tty(0); os.execlp('sh', 'sh', '-i')"], stdin=terminal
    )
    try:
        os.write(keyboard, "".join(f"{line}\n" for line in lines).encode())
        assert shell.wait(WAIT_S) == 0
    finally:
        shell.kill()
        shell.wait()
        os.close(keyboard)
        os.close(terminal)
    assert [Path(name).read_text() for name in ("typed", "in-script", "beside-dev")] == ["prod\n", "\n", "\n"]
    assert [Path(name).read_text() for name in ("beside-replica", "beside-both")] == ["prod\n", "\n"]
    assert [Path(name).read_text() for name in ("below-home", "in-project")] == ["prod\n", "\n"]


def test_a_script_is_told_that_the_default_does_not_apply(capsys, monkeypatch):
    monkeypatch.setattr("sequencer.cli.connection._is_typed", lambda: False)
    assert run(SAVE) == run(["profile", "use", "prod"]) == ExitCode.OK
    assert run(["status"]) == ExitCode.FAILED
    assert "--profile prod" in " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize(
    ("advised", "flags"),
    [
        ("finalize", " --profile prod"),
        ("schema show 7", " --profile prod"),
        ("reader retry report --profile prod", ""),
        ("log dump --log data", ""),
        ("backup activate", ""),
        ("dev --dir copy", ""),
    ],
)
def test_the_command_in_an_error_reaches_the_cluster_of_the_profile(advised, flags, monkeypatch, capsys):
    def fail(*_, **__):
        raise FailedError(f"Run `sequencer {advised}`.")

    assert run(SAVE) == ExitCode.OK
    monkeypatch.setattr(Admin, "readers", fail)
    assert run(["reader", "list", "--profile", "prod"]) == ExitCode.FAILED
    assert capsys.readouterr().err.endswith(f"Run `sequencer {advised}{flags}`.\n")
