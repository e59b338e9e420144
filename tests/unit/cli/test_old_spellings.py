"""Old spellings work, are hidden from the help, and can be listed."""

from typing import Annotated

import pytest
import typer
from sequencer.cli.app import make_app, run_app
from sequencer.cli.exits import ExitCode
from sequencer.cli.old_spellings import OldFlag, old_spellings
from sequencer.cli.option_groups import Commands

app, group = Commands(), Commands()
app.add_typer(group, name="jobs")
app.old_group(group, "tasks", now="tool jobs")


@group.old_command("pause", now="tool jobs wait")
@group.command()
def wait(
    member: Annotated[int, typer.Option("--member", min=1, envvar="TOOL_MEMBER"), OldFlag("--at")],
    seconds: Annotated[
        float, typer.Option("--seconds"), OldFlag("--millis", int, lambda ms: ms / 1000)
    ] = 1.0,
):
    typer.echo(f"{member} {seconds}")


@pytest.mark.parametrize(
    "words",
    [
        "jobs wait --member 2 --seconds 0.5",
        "jobs wait --at 2 --millis 500",
        "tasks pause --at 2 --seconds 0.5",
    ],
)
@pytest.mark.parametrize("variable", ["", "7"])
def test_all_spellings_have_one_effect_and_beat_the_variable(words, variable, monkeypatch, capsys):
    monkeypatch.setenv("TOOL_MEMBER", variable)
    assert run_app(app, words.split()) == ExitCode.OK
    assert capsys.readouterr().out == "2 0.5\n"


@pytest.mark.parametrize("words", ["", "--at 0", "--at 1 --member 2"])
def test_an_old_flag_has_the_checks_of_the_present_one(words):
    assert run_app(app, ["jobs", "wait", *words.split()]) == ExitCode.USAGE


@pytest.mark.parametrize(
    ("words", "shown", "hidden"),
    [("", "jobs", "tasks"), ("jobs", "wait", "pause"), ("jobs wait", "seconds", "millis")],
)
def test_the_help_shows_only_present_spellings(words, shown, hidden, capsys):
    assert run_app(app, [*words.split(), "--help"]) == ExitCode.OK
    text = capsys.readouterr().out
    assert shown in text
    assert hidden not in text


def test_old_spellings_are_listed_with_their_successors():
    assert dict(old_spellings(app, "tool")) == {
        "tool tasks": "tool jobs",
        "tool jobs pause": "tool jobs wait",
        "tool jobs wait --at": "--member",
        "tool jobs wait --millis": "--seconds",
    }
    assert ("sequencer leader transfer --to", "MEMBER") in old_spellings(make_app("leader"))
