"""What people type on the command line, and what commands answer before they need a cluster.

Input: command lines, run in this process with the real parser.
"""

import os
import tomllib
from datetime import timedelta
from pathlib import Path
from typing import Annotated

import pytest
import typer
from sequencer.cli.app import run, run_app
from sequencer.cli.exits import ExitCode
from sequencer.cli.input_lines import join_objects, read_lines
from sequencer.cli.option_groups import Commands

ROOT = Path(__file__).parents[3]


def test_version_is_that_of_the_package(capsys):
    project = tomllib.loads((ROOT / "node" / "pyproject.toml").read_text())["project"]
    assert run(["--version"]) == ExitCode.OK
    assert capsys.readouterr().out == f"sequencer {project['version']}\n"


@pytest.mark.parametrize(
    ("arguments", "code", "said"),
    [
        (["subscribe", "--from", str(2**64)], ExitCode.USAGE, "'--from'"),
        (["trace", str(2**64)], ExitCode.USAGE, "'position'"),
        (["service", "run", "m:S", "--client-schema", "-1"], ExitCode.USAGE, "'--client-schema'"),
        (
            ["publish", "x", "--connect", "127.0.0.1:1", "--cluster", "a\udcff"],
            ExitCode.CONFIGURATION,
            "is not a UUID",
        ),
        (
            ["publish", "x", "--connect", "a\udcff:1", "--cluster", 32 * "1"],
            ExitCode.USAGE,
            "Byte 0xff behind 'a' is not UTF-8",
        ),
        (["stat", 300 * "x"], ExitCode.FAILED, "cannot be used: File name too long"),
        (["stat", "x\x1b[2J"], ExitCode.FAILED, r"x\u001b[2J contains neither"),
        (["new", "loop"], ExitCode.FAILED, "loop cannot be written"),
    ],
    ids=lambda value: value[0] if isinstance(value, list) else "",
)
def test_a_bad_argument_gets_a_sentence(arguments, code, said, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("loop").symlink_to("loop")
    assert run(arguments) == code
    assert said in " ".join(capsys.readouterr().err.replace("│", " ").split())


def test_a_command_gets_only_times_that_timers_can_take():
    app, seen = Commands(), []

    @app.command()
    def wait(seconds: Annotated[float, typer.Option("--seconds")]):
        seen.append(timedelta(seconds=seconds))

    assert run_app(app, ["--seconds", "inf"]) == run_app(app, ["--seconds", "2.5"]) == ExitCode.OK
    assert run_app(app, ["--seconds", "nan"]) == run_app(app, ["--seconds", "-1"]) == ExitCode.USAGE
    assert seen == [timedelta(seconds=1e9), timedelta(seconds=2.5)]


def test_a_deleted_working_directory_is_named(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    tmp_path.rmdir()
    assert run(["new", "shop"]) == ExitCode.FAILED
    assert "current directory was deleted" in capsys.readouterr().err


def test_a_catalogue_that_is_too_large_gets_a_sentence(tmp_path, capsys):
    with (file := tmp_path / "large.json").open("wb") as opened:
        opened.truncate(17 << 20)
    assert run(["schema", "check", "m:S", "--against", str(file), "-o", "json"]) == ExitCode.FAILED
    assert '"wrong_file"' in capsys.readouterr().err


def test_json_may_have_any_line_ends_even_between_two_reads():
    source, sink = os.pipe()
    objects = join_objects(read_lines(source, is_json=True))
    os.write(sink, b"{}\r{\r}\r")
    assert next(objects) == [(1, b"{}"), (2, b"{\n}")]
    os.write(sink, b"\n{}\r\n")
    os.close(sink)
    assert list(objects) == [[(4, b"{}")]]
    os.close(source)
