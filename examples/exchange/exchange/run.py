"""Runs a whole exchange on this host, with crashes and an audit: `python -m exchange.run`.

1. The program starts three nodes, two replicas of risk, two of matching with market data, and two clients that send
   orders.
2. While the clients send, the program kills and restarts a replica of matching, and then the leader.
3. When all commands are answered, it stops the replica that was never killed, and queries the other one for the book.
4. It stops all processes, compares the logs of the nodes, and audits one log against the observations of the clients
   (`audit`).

`sequencer dev --example exchange:run` also runs this program. The exit code is 0 only if all checks pass.
"""

import argparse
import hashlib
import shutil
import signal
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import msgspec
from sequencer.cli import exit_code, protect_streams
from sequencer.errors import ConfigError, SequencerError
from sequencer.local import data_path, has_cluster
from sequencer.replay import RecordedLog

from exchange.answers import GAP_S, Seen, percentiles_us
from exchange.audit import Audit, audit, read_seen
from exchange.fault_driver import KILLS, NODES, Play, Wishes, seeded_kills

WINDOW: Final = 2048


def judge(directory: Path, story: Play) -> tuple[dict[str, Any], Audit]:
    """Compare the logs, and audit one of them against the observations of the clients."""
    seen = read_seen([story.seen_path(driver) for driver in story.drivers])
    for kill in story.kills:
        for driver in story.drivers:
            kill.note(driver.figures["gaps"])
    paths = [data_path(directory, node) for node in range(1, NODES + 1)]
    longest, is_same = _compare(paths)
    found = audit(longest, seen)
    if not is_same:
        found = msgspec.structs.replace(found, faults=[*found.faults, "The logs of the nodes differ."])
    return _figures(story, seen, found), found


def _figures(story: Play, seen: list[Seen], found: Audit) -> dict[str, Any]:
    sent = [command for one in seen for command in one.commands]
    first_s = min(it.due_s for it in sent)
    seconds = max(it.due_s + it.trip_s for it in sent) - first_s
    return {
        "orders": len(sent),
        "answered": sum(bool(it.answer) for it in sent),
        "fills": found.trades,
        "reports": found.reports,
        "rejected": found.rejected,
        "seconds": round(seconds, 2),
        "per_second": round(len(sent) / seconds),
        "rtt_us": percentiles_us(it.trip_s for it in sent if it.answer),
        "longest_gap_ms": {
            what: max(round(it.gap_s * 1000, 1) for it in story.kills if it.what == what)
            for what in {it.what for it in story.kills}
        },
        "audit": msgspec.to_builtins(found),
        "ok": found.is_sound and all(it.answer for it in sent),
    }


def _compare(paths: Sequence[Path]) -> tuple[Path, bool]:
    """Return the longest log, and whether the other logs are prefixes of it."""
    logs = [RecordedLog(path) for path in paths]
    ends = [log.survey(0, begin=log.start).end for log in logs]
    digests = set()
    for log in logs:
        digest = hashlib.sha256()
        for part in log.parts(log.survey(0, begin=log.start, until=min(ends))):
            digest.update(part.frames)
        digests.add(digest.digest())
    return paths[ends.index(max(ends))], len(digests) == 1


def play(directory: Path, wishes: argparse.Namespace) -> int:
    """Run the whole scenario, print the results, and return the exit code.

    Raises:
        SequencerError: The scenario did not complete.
    """
    if has_cluster(directory):
        raise ConfigError(f"{directory} already contains a cluster; use another --dir.", path="--dir")
    kills = KILLS if wishes.kills is None else seeded_kills(wishes.seed, wishes.kills)
    wanted = Wishes(wishes.orders, wishes.rate, wishes.window, wishes.seed, kills)
    story = Play(directory, wanted, is_told=wishes.output == "text")
    story.drive()
    story.tell("all processes have stopped; replaying the log")
    figures, found = judge(directory, story)
    if wishes.output == "json":
        sys.stdout.write(f"{msgspec.json.encode(figures).decode()}\n")
        return 0 if figures["ok"] else 1
    for line in found.lines():
        story.tell(line)
    trips = ", ".join(f"{name} {trip / 1000:,.1f}" for name, trip in figures["rtt_us"].items())
    story.tell(f"{figures['per_second']:,} orders/s; time from order to report in ms: {trips}")
    for kill in story.kills:
        gap = f"{kill.gap_s * 1000:,.0f} ms" if kill.gap_s else f"below {GAP_S * 1000:.0f} ms"
        story.tell(f"longest time without an answer after the kill of the {kill.what}: {gap}")
    word = "ok" if figures["ok"] else "NOT OK"
    sys.stdout.write(
        f"{word}: {figures['orders']:,} orders, {figures['answered']:,} answered once, {figures['fills']:,} fills, "
        f"{len(found.faults)} faults\n"
    )
    return 0 if figures["ok"] else 1


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the program with the options of the command line."""
    parser = argparse.ArgumentParser(
        prog="exchange.run", description="Run an exchange under load, kill processes, and audit the log."
    )
    parser.add_argument(
        "--orders", type=int, default=20_000, help="total number of orders, cancels and replaces"
    )
    parser.add_argument(
        "--rate", type=float, default=2_000.0, help="orders per second; 0 to send as fast as answers arrive"
    )
    parser.add_argument(
        "--window", type=int, default=WINDOW, help="maximum number of orders in flight, for each client"
    )
    parser.add_argument("--seed", type=int, default=1, help="seed of the order flow and of --kills")
    parser.add_argument(
        "--kills",
        type=int,
        help="number of random processes to kill; default: a replica of matching, and the leader",
    )
    parser.add_argument(
        "--dir",
        type=Path,
        help="directory for all files; default: a temporary one, which is removed after success",
    )
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    wishes = parser.parse_args(arguments)
    # Handle SIGTERM like Ctrl-C, so that no processes remain.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    directory = wishes.dir or Path(tempfile.mkdtemp(prefix="exchange-"))
    code = 1
    try:
        code = play(directory, wishes)
    except SequencerError as error:
        sys.stderr.write(f"{error}\n")
        code = int(exit_code(error))
    except KeyboardInterrupt:
        sys.stderr.write("Stopped before the audit.\n")
    finally:
        if wishes.dir is None and code == 0:
            shutil.rmtree(directory)
    if code != 0:
        sys.stderr.write(f"The logs of the processes are in {directory}.\n")
    return code


if __name__ == "__main__":
    protect_streams()
    sys.exit(main())
