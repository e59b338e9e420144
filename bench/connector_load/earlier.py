"""Compares the rates of the connectors with those of an earlier commit.

Both sides run this benchmark and this native module, in processes that take turns. Only the Python package differs.
"""

import argparse
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from sequencer import _native

TARGET = 0.9
_ROOT = Path(__file__).parents[2]
_RATE = re.compile(r"^(\w+)\n  connector +([\d,]+)", re.MULTILINE)


def compare(wishes: argparse.Namespace) -> Iterator[tuple[str, bool]]:
    """Yield a line for each row, with whether it meets its target. The order old, new, new, old cancels a drift."""
    with tempfile.TemporaryDirectory() as old:
        archive = subprocess.check_output(["git", "archive", f"{wishes.against}:node/python"], cwd=_ROOT)
        subprocess.run(["tar", "-xC", old], input=archive, check=True)
        shutil.copy(_native.__file__, f"{old}/sequencer")
        new = str(_ROOT / "node/python")
        runs = [_rates(package, wishes) for package in (old, new, new, old)]
    for row in runs[0]:
        first, second, third, fourth = (run[row] for run in runs)
        ratio = statistics.mean((second, third)) / statistics.mean((first, fourth))
        line = f"{row:12} {second:,} and {third:,} messages/s; {wishes.against} has {first:,} and {fourth:,}"
        yield (
            f"{line}; ratio {ratio:.2f}  [{'met' if ratio >= TARGET else 'MISSED'}: {TARGET}]",
            ratio >= TARGET,
        )


def _rates(package: str, wishes: argparse.Namespace) -> dict[str, int]:
    options = [*wishes.rows, f"--rounds={wishes.rounds}", f"--messages={wishes.messages}"]
    variables = os.environ | {"PYTHONPATH": os.pathsep.join((package, os.environ["PYTHONPATH"]))}
    command = [sys.executable, "-m", "bench.connectors", *options]
    output = subprocess.run(command, env=variables, stdout=subprocess.PIPE, text=True, check=False).stdout
    found = {row: int(rate.replace(",", "")) for row, rate in _RATE.findall(output)}
    assert found.keys() == {*wishes.rows}, output
    return found
