"""The example exchange as a whole: three nodes, two replicas of each service, two clients, kills, and an audit.

Input: a small number of simulated orders. Processes, loopback sockets and files are real. A replica of matching and the
leader are killed while orders arrive. Then the audit is repeated on the same log with an injected fault: in the code,
and in a client's record.
"""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import msgspec
import pytest
from exchange.answers import Seen
from exchange.audit import MACHINES, audit, read_seen
from exchange.messages import NewOrder
from exchange.risk import Risk
from exchange.wire import RISK
from sequencer.cli.exits import ExitCode
from support.expected import expect
from support.processes.dev_cluster import WAIT_S, sequencer

ROOT = Path(__file__).parents[3]
ORDERS = 4000
RATE = 1000
RUN_WAIT_S = 2 * WAIT_S


class DearRisk(Risk, name="Risk"):
    """Faulty version: market orders may trade at slightly worse prices."""

    def _bound(self, new: NewOrder) -> int:
        return super()._bound(new) + (-1 if new.side else 1)


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("exchange") / "all"


@pytest.fixture(scope="module")
def figures(directory: Path) -> dict[str, Any]:
    """Run the example, and return the results that it prints."""
    options = {"--dir": directory, "--orders": ORDERS, "--rate": RATE, "--output": "json"}
    words = [str(word) for pair in options.items() for word in pair]
    result = subprocess.run(
        [sys.executable, "-m", "exchange.run", *words],
        cwd=ROOT / "examples" / "exchange",
        capture_output=True,
        text=True,
        check=False,
        timeout=RUN_WAIT_S,
    )
    assert (result.returncode, result.stderr) == (0, ""), result.stdout + result.stderr
    found: dict[str, Any] = json.loads(result.stdout)
    return found


def test_every_order_is_answered_whoever_is_killed(figures: dict[str, Any]) -> None:
    assert figures["ok"]
    assert figures["orders"] == figures["answered"] == ORDERS
    assert figures["fills"] > ORDERS / 20
    assert figures["reports"] > 2 * figures["fills"]
    assert 0 < figures["per_second"] <= 2 * RATE
    trips = figures["rtt_us"]
    assert 0 < trips["p50"] <= trips["p99"] <= trips["p999"] <= trips["max"]
    assert figures["longest_gap_ms"].keys() == {"replica of matching", "leader"}
    # No command is answered during an election.
    assert figures["longest_gap_ms"]["leader"] > 0


def test_the_audit_has_looked_at_all_of_it(figures: dict[str, Any]) -> None:
    found = figures["audit"]
    assert found["faults"] == []
    assert found["commands"] == found["acknowledged"] == ORDERS
    assert found["outputs"]["risk"] >= ORDERS
    assert found["outputs"]["matching"] >= found["reports"]
    assert found["accounts"] == 8


def seen_in(directory: Path) -> list[Seen]:
    return read_seen([directory / "north.json", directory / "south.json"])


def test_the_audit_finds_other_code(figures: dict[str, Any], directory: Path) -> None:
    found = audit(directory / "node-1", seen_in(directory), machines={**MACHINES, RISK: [DearRisk]})
    assert any(re.match(rf"{RISK}:\D*\boutput\b", fault) for fault in found.faults)


def test_the_audit_finds_an_order_that_was_acknowledged_and_is_not_there(
    figures: dict[str, Any], directory: Path
) -> None:
    north, south = seen_in(directory)
    north.commands.append(msgspec.structs.replace(south.commands[0], position=0))
    found = audit(directory / "node-2", [north, south])
    (fault,) = found.faults
    expect(fault.replace(str(north.session), "NORTH", 1), numbers=True)


def test_the_command_becomes_the_example(figures: dict[str, Any], directory: Path) -> None:
    """Like the example itself, the command refuses a directory that already contains a cluster."""
    result = sequencer("dev", "--example", "exchange:run", "--dir", directory)
    assert result.returncode == ExitCode.CONFIGURATION
    expect(result.stderr.replace(str(directory), "DIRECTORY"))
