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
from support.expected import expect

ROOT = Path(__file__).parents[3]


def test_version_is_that_of_the_package(capsys):
    project = tomllib.loads((ROOT / "node" / "pyproject.toml").read_text())["project"]
    assert run(["--version"]) == ExitCode.OK
    assert capsys.readouterr().out == f"sequencer {project['version']}\n"


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        (["subscribe", "--from", str(2**64)], "'--from'"),
        (["trace", str(2**64)], "'position'"),
        (["service", "run", "m:S", "--client-schema", "-1"], "'--client-schema'"),
    ],
)
def test_a_number_out_of_range_is_wrong_usage(arguments, named, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert run(arguments) == ExitCode.USAGE
    assert named in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        pytest.param(
            ["publish", "x", "--connect", "127.0.0.1:1", "--cluster", "a\udcff"],
            ExitCode.CONFIGURATION,
            id="byte in a cluster",
        ),
        pytest.param(
            ["publish", "x", "--connect", "a\udcff:1", "--cluster", 32 * "1"],
            ExitCode.USAGE,
            id="byte in an address",
        ),
        pytest.param(["stat", 300 * "x"], ExitCode.FAILED, id="long name"),
        pytest.param(["stat", "x\x1b[2J"], ExitCode.FAILED, id="escape"),
        pytest.param(["new", "loop"], ExitCode.FAILED, id="loop"),
    ],
)
def test_a_bad_argument_gets_a_sentence(arguments, code, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("loop").symlink_to("loop")
    assert run(arguments) == code
    said = capsys.readouterr().err
    assert "\x1b" not in said
    expect(said.replace(300 * "x", "NAME"), numbers=True)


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
    expect(capsys.readouterr().err)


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
