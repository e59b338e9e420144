"""Every failure of a command has a problem in JSON output, and standard output keeps its form.

Real: the wrapper of commands, and some commands that need no cluster.
"""

import json

import pytest
import typer
from sequencer._problems import Problem, Step, problem_of
from sequencer.cli.app import run, run_app
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import ItemsOption, Output, OutputOption, RefusableOption, print_json
from sequencer.cli.service.options import ServiceOptions
from sequencer.errors import ConfigError, FailedError, RefusedError, SequencerError, UnavailableError
from sequencer.kubernetes._calls import ForbiddenError
from sequencer.local import write_project
from support.expected import expect_error

STEP = Step("To see why", "service status", ("risk",))
DOWN = Problem("service_down", "It is down.", {"service": "risk"}, (STEP,))


@pytest.fixture
def fail(capsys):
    """Run a command that prints values and raises an error. Return the exit code, the values, and standard error."""

    def run_command(error, *values, option=OutputOption, words=("-o", "json")):
        app = Commands()

        @app.command()
        def command(options: ConnectionOptions, output: option = Output.TEXT):
            for value in values:
                print_json(value)
            raise error

        code = run_app(app, list(words))
        out, err = capsys.readouterr()
        return code, list(map(json.loads, out.splitlines())), err.splitlines()

    return run_command


@pytest.mark.parametrize(
    ("error", "exit_code", "code", "facts"),
    [
        (SequencerError("No."), 1, "failed", {}),
        (ConfigError("No \udcff.", path="store"), 3, "config", {"path": "store"}),
        (UnavailableError("No.", retry_after_s=2), 4, "unavailable", {"retry_after_s": 2}),
        (ForbiddenError("No."), 5, "refused", {"kind": "not_authorized"}),
        (DOWN.error(ConfigError, path="name"), 3, "service_down", {"service": "risk"}),
        (PermissionError(13, "Denied", "log"), 1, "path_unusable", {"path": "log"}),
        (typer.BadParameter("no."), 2, "usage", {}),
        (typer.Exit(1), 1, "negative_result", {}),
        (typer.Exit(6), 6, "replay_differs", {}),
    ],
)
def test_each_failure_has_a_code(fail, error, exit_code, code, facts):
    found, values, (line, *_) = fail(error)
    printed = json.loads(line)
    assert values == []
    assert (found, printed["problem"]["code"], printed["problem"]["facts"]) == (exit_code, code, facts)


def test_a_result_and_a_refusal_stay_one_object(fail):
    body = {"kind": "id_used", "facts": {"next": 4}}
    for _, (printed,), _ in (
        fail(FailedError("No."), body),
        fail(RefusedError("No.", body=body), option=RefusableOption),
    ):
        assert printed.pop("problem")["text"] == "No."
        assert printed == body


@pytest.mark.parametrize(
    ("option", "values"), [(OutputOption, [[1]]), (ItemsOption, []), (ItemsOption, [{}, {}])]
)
def test_a_list_and_a_stream_get_no_further_line(fail, option, values):
    _, printed, (line, sentence) = fail(FailedError("No."), *values, option=option)
    assert (printed, json.loads(line)["problem"]["code"], sentence) == (values, "failed", "No.")


def test_a_success_and_text_output_have_no_problem(fail):
    assert fail(typer.Exit(), {"ok": True}) == (0, [{"ok": True}], [])
    assert fail(FailedError("No."), words=()) == (1, [], ["No."])


def test_only_the_sentence_has_the_flags_of_the_connection(fail):
    _, (printed,), said = fail(DOWN.error(FailedError), {}, words=("-o", "json", "--dir", "here"))
    assert printed["problem"]["steps"][0]["arguments"] == ["risk"]
    assert said == [DOWN.render(lambda _: "`sequencer service status risk --dir here`")]


def test_a_step_keeps_the_id_of_its_service():
    error = Problem("switch_unfinished", "No.", {}, (Step("Or", "service abort", ("risk",)),)).error(
        FailedError
    )
    advised = problem_of(error).render(lambda _: "`sequencer service abort risk --service-id 7`")
    assert ServiceOptions(service_id=7).with_advice(error) == advised


def test_an_error_has_the_problem_of_its_cause_only_if_it_quotes_it():
    cause = DOWN.error(FailedError)
    quoting, other = FailedError(f"Not saved. {cause} Or wait."), FailedError("Not saved.")
    quoting.__cause__ = other.__cause__ = cause
    found = problem_of(quoting)
    assert (found.code, found.steps, found.render()) == (DOWN.code, (STEP, Step("Or wait.")), str(quoting))
    assert problem_of(other) == Problem("failed", "Not saved.")


def test_a_reworded_error_keeps_its_code_and_its_new_words():
    error = DOWN.error(FailedError)
    error.args = ("Other words.",)
    assert problem_of(error) == Problem(DOWN.code, "Other words.", DOWN.facts)


@pytest.mark.parametrize("command", ["status", "subscribe", "service status"])
def test_a_command_without_a_cluster_advises_to_start_one(tmp_path, capsys, command):
    assert run([*command.split(), "--dir", str(tmp_path), "-o", "json"]) == 1
    problem = json.loads(capsys.readouterr().err.splitlines()[0])["problem"]
    assert (problem["code"], problem["steps"][0]["command"]) == ("no_local_cluster", "dev")


@pytest.mark.parametrize(
    ("line", "count"),
    [
        ("status --nope -o json", 1),
        ("trim x -ojson", 1),
        ("trim --output=json", 1),
        ("leader nope --output json", 1),
        ("subscribe --from 0 --from-end -o json", 1),
        ("trim x", 0),
        ("trim x -o json -o text", 0),
        ("trim -- -o json", 0),
    ],
)
def test_a_wrong_command_line_has_one_problem_if_it_selects_json(capsys, line, count):
    assert run(line.split()) == 2
    out, err = capsys.readouterr()
    codes = [json.loads(one)["problem"]["code"] for one in err.splitlines() if one.startswith("{")]
    assert (out, codes) == ("", ["usage"] * count)


def test_a_project_that_exists_is_offered_to_run(tmp_path):
    write_project(tmp_path / "shop")
    with pytest.raises(FailedError) as refused:
        write_project(tmp_path / "shop")
    problem = problem_of(refused.value)
    assert (problem.code, problem.steps[-1].command) == ("already_exists", "dev")


@pytest.mark.parametrize("name", ["pay", "transfer", "json", "1st"])
def test_the_refusal_of_a_name_for_a_project_says_why(tmp_path, name):
    with expect_error(FailedError) as raised:
        write_project(tmp_path / name)
    assert problem_of(raised.value).facts == {"name": name}
