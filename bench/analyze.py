"""Measures the speed and the memory of `sequencer analyze`, or draws the picture of its guide.

`speed` writes logs of several lengths, in which each message causes an output of one service and then one of another.
It times the whole command on each log, with the start of Python and the report, and prints one line of JSON for each.
`picture` runs three nodes and two services for 90 s, with an election, a paused replica and a promotion. It then saves
the top of their report as docs/guides/analyze.png, which needs Chromium.

Usage: python -m bench analyze speed [--millions N...] [--keep DIR]
       python -m bench analyze picture [--keep DIR]
"""

import argparse
import json
import math
import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from pathlib import Path

from sequencer._native import LogWriter, encode_frame, encode_new_term
from sequencer.client.blocking import Client
from sequencer.types import FrameKind, NodeId, Position, Term
from support.exchange.browser import chromium_running
from support.logs.timed import CLUSTER, START_NS
from support.machines.shop import Order
from support.processes.dev_cluster import running
from support.processes.readiness import wait_for_replica

_PICTURE = Path(__file__).parents[1] / "docs/guides/analyze.png"
_SEQUENCER = (sys.executable, "-m", "sequencer.cli")
_SHOP = "support.machines.shop"
_BATCH = 500
_SERVICES = 8


def write_log(directory: Path, frames: int) -> None:
    """Write a log with 100,000 frames per second, of 112 bytes each."""
    term, rng = Term(1), random.Random(1)  # noqa: S311  # no secret
    writer = LogWriter(directory / "log", CLUSTER, Position(0), Term(0))
    first = encode_new_term(
        at=Position(0), term=term, previous_term=Term(0), leader=NodeId(1), timestamp_ns=START_NS
    )
    writer.append(first)
    at, time_ns, payload = len(first), START_NS, bytes(64)
    for batch in range(frames // (3 * _BATCH)):
        part = []
        for index in range(3 * _BATCH):
            hop, time_ns = index // _BATCH, time_ns + rng.randrange(20_000)
            frame = encode_frame(
                FrameKind.OUTPUT if hop else FrameKind.MESSAGE,
                payload,
                at=Position(at),
                term=term,
                source_id=1 + (batch + hop) % _SERVICES,
                timestamp_ns=time_ns,
                cause=Position(at - _BATCH * 112) if hop else None,
                schema_id=1 + index % 20,
            )
            part.append(frame)
            at += len(frame)
        writer.append(b"".join(part))
    writer.finish()


def measure(directory: Path, millions: int) -> None:
    """Time the command on a log of this length, and print the figures."""
    node = directory / f"{millions}-million"
    if not node.exists():
        write_log(node, millions * 10**6)
    began_s = time.perf_counter()
    command = [*_SEQUENCER, "analyze", str(node / "report.html"), "--log", str(node), "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:  # this project's command
        frames = json.load(process.stdout or sys.stdin)["frames"]
        _, _, usage = os.wait4(process.pid, 0)
    seconds = time.perf_counter() - began_s
    figures = {
        "frames": frames,
        "seconds": round(seconds, 2),
        "frames_per_s": round(frames / seconds),
        "peak_mib": usage.ru_maxrss >> 10,
        "report_kib": (node / "report.html").stat().st_size >> 10,
    }
    print(json.dumps(figures))


def record(directory: Path) -> None:
    """Run the story of the picture on a cluster in `directory`/.sequencer."""

    def start(name: str, *words: str, service: str = "", number: int = 0) -> subprocess.Popen[bytes]:
        log = directory / f"{name}.log"
        command = [*_SEQUENCER, "service", *words, "--stop-with-stdin"]
        output = stack.enter_context(log.open("wb"))
        process = stack.enter_context(
            subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE, stderr=output)
        )
        wait_for_replica(lambda: cluster.admin(cluster.leader()), service or name, number, process.poll)
        return process

    def command(at_s: float, *words: str) -> None:
        time.sleep(max(0, began_s + at_s - time.monotonic()))
        subprocess.run([*_SEQUENCER, *words], cwd=directory, check=True)

    def order() -> None:
        rng = random.Random(1)  # noqa: S311  # no secret
        with Client.from_directory(directory / ".sequencer") as client, client.open_session("web") as session:
            while not is_over.wait(rng.expovariate(150 + 90 * math.sin((time.monotonic() - began_s) / 9))):
                customer, item = rng.choice(["ann", "bob", "cleo"]), rng.choice(["tea", "mug", "kettle"])
                session.publish(Order(customer, item, rng.randrange(100, 5000)))

    with running(directory / ".sequencer", "--no-restart") as cluster, ExitStack() as stack:
        cluster.event("leader")
        start("shop", f"{_SHOP}:Shop", "--client-schema", "101")
        ledger = start("ledger", f"{_SHOP}:Ledger")
        began_s, is_over = time.monotonic(), threading.Event()
        customers = threading.Thread(target=order)
        customers.start()
        stack.callback(customers.join)
        stack.callback(is_over.set)
        command(18, "leader", "transfer")
        command(36, "status")
        ledger.send_signal(signal.SIGSTOP)
        try:
            time.sleep(8)
        finally:
            ledger.send_signal(signal.SIGCONT)
        canary = ("canary", "start", f"{_SHOP}:Shop", "--version", "2", "--replica", "2")
        start("canary", *canary, service="shop", number=2)
        command(66, "service", "promote", "shop", "--min-messages", "1", "--min-seconds", "0")
        command(88, "status")


def draw(directory: Path) -> None:
    """Write the report of the story, and save its top as the picture."""
    if not (directory / ".sequencer").exists():
        record(directory)
    subprocess.run([*_SEQUENCER, "analyze", "--types", _SHOP], cwd=directory, check=True)

    async def save() -> None:
        async with chromium.page(directory / "report.html", width=1100) as page:
            end = await page.locator("details").first.evaluate(
                "chain => chain.getBoundingClientRect().bottom"
            )
            await page.set_viewport_size({"width": 1100, "height": round(end)})
            await page.screenshot(path=_PICTURE)

    with chromium_running() as chromium:
        chromium.run(save())


def main() -> None:
    """Run one of both."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("what", choices=["speed", "picture"])
    parser.add_argument(
        "--millions", type=int, nargs="+", default=[3, 24], help="lengths of the logs, in frames"
    )
    parser.add_argument("--keep", type=Path, help="directory in which the logs stay for the next run")
    wishes = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        directory = (wishes.keep or Path(scratch)).absolute()
        directory.mkdir(exist_ok=True)
        if wishes.what == "picture":
            draw(directory)
        else:
            for millions in wishes.millions:
                measure(directory, millions)


if __name__ == "__main__":
    main()
