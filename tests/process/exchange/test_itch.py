"""A recorded day of ITCH 5.0 is sent to the running exchange, and results in the order books that it describes.

Input: a small generated day, as a truncated file. Nodes, two replicas of each service, the client and files are real.
"""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from exchange.audit import audit, read_seen
from exchange.itch_messages import (
    AddOrder,
    Message,
    OrderCancel,
    OrderDelete,
    OrderExecuted,
    OrderReplace,
    StockDirectory,
    write_record,
)
from exchange.processes import running, wait_for
from support.expected import expect
from support.processes.dev_cluster import WAIT_S

ROOT = Path(__file__).parents[3]
ORDERS = 300
CUT = b"\x00\x0cS"
"""The start of a record, as at the end of an interrupted download."""


def stock(locate: int, name: str) -> StockDirectory:
    """Return the directory entry of a stock."""
    return StockDirectory(locate, 0, 1, name, "Q", "N", 100, "N", "C", "Z", "P", "N", "N", "1", "N", 0, "N")


def make_day() -> list[Message]:
    """Return orders of two stocks: each is reduced twice, replaced, and then executed, deleted or left open."""
    day: list[Message] = [stock(7, "ABCD"), stock(8, "WXYZ")]
    for number in range(ORDERS):
        at, new = 100 + 2 * number, 101 + 2 * number
        day += [
            AddOrder(8, 0, number, 1_000_000 + number, "S", 10, "WXYZ", 50_0000),
            AddOrder(7, 0, number, at, "B", 300, "ABCD", 99_0000 - number),
            OrderCancel(7, 0, number, at, 100),
            OrderCancel(7, 0, number, at, 50),
            OrderReplace(7, 0, number, at, new, 120, 99_0000 + number),
        ]
        if number % 3 == 0:
            day.append(OrderExecuted(7, 0, number, new, 120, number))
        elif number % 3 == 1:
            day.append(OrderDelete(7, 0, number, new))
    return day


def send(directory: Path, *options: str | Path) -> dict[str, Any]:
    """Run the client, and return its parsed output."""
    result = subprocess.run(
        [sys.executable, "-m", "exchange.load", "--dir", directory, "-o", "json", *options],
        cwd=ROOT / "examples" / "exchange",
        capture_output=True,
        text=True,
        check=False,
        timeout=WAIT_S,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    expect(result.stderr.splitlines()[-1])
    found: dict[str, Any] = json.loads(result.stdout)
    return found


def test_a_day_is_sent_up_to_its_cut_and_every_command_is_answered(tmp_path: Path) -> None:
    day, seen, directory = tmp_path / "day", tmp_path / "seen", tmp_path / "exchange"
    records = b"".join(map(write_record, make_day()))
    day.write_bytes(records + CUT)
    with running(directory, 1) as (cluster, _):
        found = send(directory, "--itch", day, "--stocks", "ABCD", "--acknowledged", seen)
        wait_for(cluster.is_caught_up, "a node with all of the log", cluster.check)
    # Per order: the order itself, two reductions and a replace; and for two of three orders an execution or a cancel.
    assert found["commands"] == found["answered"] == 4 * ORDERS + 2 * ORDERS // 3
    assert (found["unanswered"], found["rejected"], found["too_late"]) == (0, 0, 0)
    assert str(len(records)) in found["not_read"]
    assert found["traded_at_once"] == ORDERS // 3
    assert found["passed_over"] == {"StockDirectory: not wanted": 1, "AddOrder: not wanted": ORDERS}
    audited = audit(directory / "node-1", read_seen([seen]))
    assert audited.faults == []
    assert (audited.acknowledged, audited.open_orders) == (found["commands"], ORDERS // 3)
