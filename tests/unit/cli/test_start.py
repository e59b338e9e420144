"""The start of a command in a real process: what it loads, and the state of the garbage collector."""

import os
import subprocess
import sys

import pytest
from sequencer.cli.app import make_app
from sequencer.cli.option_groups import command_name, narrowed

PROGRAM = """
import atexit, gc, sys
from {module} import main
atexit.register(lambda: print(gc.isenabled(), gc.get_freeze_count() > 0, sys.modules.keys() & {{"rich", "pydantic"}}))
main()
"""


@pytest.mark.parametrize(
    ("module", "words"),
    [
        ("sequencer.cli", "node --config missing.toml"),
        ("sequencer.cli", "service run missing:Class --dir missing"),
        ("sequencer.cli", "backup archiver --dir missing"),
        ("sequencer.cli.kubectl", "pause"),
    ],
)
def test_a_command_runs_with_the_collector_and_without_the_slow_imports(tmp_path, module, words):
    command = [sys.executable, "-c", PROGRAM.format(module=module), *words.split()]
    # Without a path, the plugin finds no `kubectl`.
    done = subprocess.run(
        command, cwd=tmp_path, env=os.environ | {"PATH": ""}, capture_output=True, text=True, check=False
    )
    assert done.stdout == "True True set()\n", done.stderr


def test_nodes_and_commands_that_only_ask_do_not_load_the_sdk():
    modules = "sequencer.cli.node, sequencer.node.process, sequencer.cli.status, sequencer.cli.leader"
    program = f"import sys, {modules}; print('sequencer.state_machine' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "False\n"


@pytest.mark.parametrize(
    ("words", "built"),
    [
        ("service status ledger", ["status"]),
        ("service force-promote ledger", ["force-promote"]),
        ("service ledger:Ledger --replica 2", ["run"]),
        ("service canary start ledger:Ledger", ["start"]),
    ],
)
def test_only_the_named_command_is_built(words, built):
    def leaves(app):
        inner = (name for one in app.registered_groups for name in leaves(one.typer_instance))
        return [*map(command_name, app.registered_commands), *inner]

    app = make_app("service")
    whole = leaves(app)
    assert leaves(narrowed(app, words.split())) == built
    assert leaves(narrowed(app, ["service", "--help"])) == whole
