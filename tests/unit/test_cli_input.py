"""What people type on the command line, and what commands answer before they need a cluster.

Input: command lines, run in this process with the real parser.
"""

import tomllib
from pathlib import Path

from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode

ROOT = Path(__file__).parents[2]


def test_version_is_that_of_the_package(capsys):
    project = tomllib.loads((ROOT / "node" / "pyproject.toml").read_text())["project"]
    assert run(["--version"]) == ExitCode.OK
    assert capsys.readouterr().out == f"sequencer {project['version']}\n"
