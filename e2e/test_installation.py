"""Installs the package with pip and the newest dependencies that it allows, and uses it outside the checkout."""

import json
import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from support.processes.dev_cluster import wait_for

from e2e.cluster.cache import REPOSITORY
from e2e.images.wheels import PIP, folder_of_wheels

pytestmark = pytest.mark.online


@pytest.mark.parametrize("source", ["wheel", pytest.param("git", marks=pytest.mark.soak)])
def test_the_installed_package_runs_its_example(
    tmp_path: Path, source: str, say: Callable[[str], None]
) -> None:
    package = f"git+file://{REPOSITORY}#subdirectory=node"
    if source == "wheel":
        package = str(next(folder_of_wheels("sequencer-node", say).glob("sequencer_node-*.whl")))
    run_the_example(package, tmp_path)


def run_the_example(package: str, tmp_path: Path) -> None:
    """Install a wheel or a URL into a new environment, and use it. A wheel has no Rust and no compiler on its path."""
    programs, project, printed = tmp_path / "venv" / "bin", tmp_path / "ledger", tmp_path / "printed"
    environment = os.environ | {"PYTHONPATH": "", "MPLBACKEND": "Agg"}
    if package.endswith(".whl"):
        environment["PATH"] = str(programs)

    def run(*command: str | Path, cwd: Path = tmp_path) -> str:
        return subprocess.check_output(command, cwd=cwd, env=environment, text=True, timeout=1200)

    uv, python = REPOSITORY / ".cache/uv-bootstrap/bin/uv", programs / "python"
    run(uv, "venv", "--python", sys.executable, programs.parent)
    run(uv, "pip", "install", "--python", python, PIP, "pytest", "pyarrow", "matplotlib")
    run(python, "-m", "pip", "install", "--no-compile", package)
    measured = run(
        programs / "sequencer", "bench", "--nodes=1", "--seconds=0.1", "--warmup=0", "--output=json"
    )
    figures = json.loads(measured)
    assert figures["received"] == figures["sent"] > 0
    command = [str(programs / "sequencer"), "dev", "--example", "ledger"]
    with (
        printed.open("w") as file,
        subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=file) as dev,
    ):
        try:
            wait_for(lambda: "of ledger answers" in printed.read_text() or None, "the service")
            assert "Balance(cents=250)" in run(python, "pay.py", "250", cwd=project)
            wait_for(lambda: "ledger   Booked(" in printed.read_text() or None, "the answer in the live view")
            assert "3 passed" in run(python, "-m", "pytest", cwd=project)
        finally:
            dev.terminate()
    assert dev.returncode == 0
    cells = json.loads((project / "day.ipynb").read_text())["cells"]
    code = "\n".join("".join(cell["source"]) for cell in cells if cell["cell_type"] == "code")
    assert run(python, "-c", code + "\nprint(balances.lines[0].get_ydata())", cwd=project) == "[9750]\n"
