"""The start of a command in a real process: what it loads, and the state of the garbage collector."""

import os
import subprocess
import sys

import pytest

PROGRAM = """
import atexit, gc, sys
from {module} import main
atexit.register(lambda: print(gc.isenabled(), gc.get_freeze_count() > 0, "rich" in sys.modules))
main()
"""


@pytest.mark.parametrize(
    ("module", "words"),
    [
        ("sequencer.cli", "node --config missing.toml"),
        ("sequencer.cli", "service run missing:Class --dir missing"),
        ("sequencer.cli", "backup log --dir missing"),
        ("sequencer.cli.kubectl", "pause"),
    ],
)
def test_a_command_runs_with_the_collector_and_without_the_library_for_views(tmp_path, module, words):
    command = [sys.executable, "-c", PROGRAM.format(module=module), *words.split()]
    # Without a path, the plugin finds no `kubectl`.
    done = subprocess.run(
        command, cwd=tmp_path, env=os.environ | {"PATH": ""}, capture_output=True, text=True, check=False
    )
    assert done.stdout == "True True False\n", done.stderr
