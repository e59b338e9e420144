"""Measures the connectors to PostgreSQL and Kafka beside bare loops, and their memory during an outage.

Usage: python -m bench connectors [ROW ...] [--rounds COUNT] [--messages COUNT] [--outage SECONDS]
       python -m bench connectors faults [--faults COUNT] [--seed NUMBER] [--pooler plain|tracking]
       python -m bench connectors to_postgres to_kafka from_kafka --against COMMIT

docs/internals/benchmark-methods.md describes the loops. All processes share the cores of this host. Data lies in
the temporary directory, so point TMPDIR at a real disk. The exit status is 0 only if all targets are met.
"""

import argparse
import contextlib
import functools
import os
import platform
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from sequencer.local import RunningCluster
from support.readers.faults import play
from support.readers.postgres import PostgresServer
from support.readers.postgres_target import postgres_targets

from bench.connector_load import earlier, rates
from bench.connector_load.outage import outage
from bench.connector_load.rig import start_broker, start_cluster
from bench.connector_load.work import BATCH, payment

ROWS = ("to_postgres", "distant", "to_kafka", "from_kafka", "outage", "faults")
DELAY_S = 0.025
"""Added to each round trip in the rows `distant` and `faults`."""
DISTANT_MESSAGES = 100_000


def measure(wishes: argparse.Namespace, stack: contextlib.ExitStack) -> Iterator[tuple[str, bool]]:
    """Yield the lines of the requested rows, each with whether it meets its target."""
    count = wishes.messages // BATCH * BATCH
    server = functools.cache(lambda: stack.enter_context(PostgresServer(syncs=True)))
    broker = functools.cache(lambda: start_broker(stack, is_frugal=False))

    @functools.cache
    def cluster() -> RunningCluster:
        started = start_cluster(stack)
        with started.connection.client() as client, client.open_session("backlog") as session:
            session.publish_many(map(payment, range(count)))
        return started

    def distant() -> Iterator[tuple[str, bool]]:
        with server().route(delay_s=DELAY_S):
            sides = rates.to_postgres(cluster(), server(), min(count, DISTANT_MESSAGES), is_distant=True)
            yield from rates.compare(sides, wishes.rounds)

    def faults() -> Iterator[tuple[str, bool]]:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        with postgres_targets(directory, wishes.pooler, DELAY_S) as targets:
            # Its audit raises at a lost or doubled effect.
            messages = play(directory, targets, seed=wishes.seed, faults=wishes.faults)
        yield f"{wishes.faults} faults, {messages:,} messages, none lost or doubled  [met: 0]", True

    rows: dict[str, Callable[[], Iterator[tuple[str, bool]]]] = {
        "distant": distant,
        "faults": faults,
        "to_postgres": lambda: rates.compare(rates.to_postgres(cluster(), server(), count), wishes.rounds),
        "to_kafka": lambda: rates.compare(rates.to_kafka(cluster(), broker(), count // 2), wishes.rounds),
        "from_kafka": lambda: rates.compare(rates.from_kafka(cluster(), broker(), 2 * count), wishes.rounds),
        "outage": lambda: outage(server(), broker(), wishes.outage),
    }
    # The source appends to the log that the sinks read, so the order is fixed.
    for name in filter(wishes.rows.__contains__, ROWS):
        yield f"\n{name}", True
        yield from ((f"  {line}", is_met) for line, is_met in rows[name]())


def main() -> int:
    """Run the requested rows; by default all but `faults`."""
    parser = argparse.ArgumentParser(prog="bench connectors", description=__doc__.splitlines()[0])
    parser.add_argument("rows", nargs="*", default=ROWS[:-1], metavar="ROW", help=", ".join(ROWS))
    parser.add_argument("--rounds", type=int, default=5, help="runs of each side")
    parser.add_argument("--messages", type=int, default=240_000, help="size of a run to PostgreSQL")
    parser.add_argument("--outage", type=float, default=30, metavar="SECONDS", help="duration of the outage")
    parser.add_argument("--faults", type=int, default=100, help="number of faults")
    parser.add_argument("--seed", type=int, default=1, help="chooses their order")
    parser.add_argument(
        "--pooler", choices=("plain", "tracking"), default="plain", help="PgBouncer during the faults"
    )
    parser.add_argument(
        "--against", metavar="COMMIT", help="compare the rates with those of a commit's Python code"
    )
    wishes = parser.parse_args()
    if unknown := set(wishes.rows) - set(ROWS):
        parser.error(f"no such row: {', '.join(sorted(unknown))}; the rows are {', '.join(ROWS)}")
    if wishes.rounds < 1 or wishes.messages < 10 * BATCH or wishes.outage < 20:
        parser.error(f"give at least 1 round, {10 * BATCH} messages and an outage of 20 s")
    if wishes.against and {"outage", "faults"} & {*wishes.rows}:
        parser.error(f"--against needs rows with a rate: {', '.join(ROWS[:-2])}")
    print(f"{os.cpu_count()} cores, Python {platform.python_version()}, batches of {BATCH}")
    missed = 0
    with contextlib.ExitStack() as stack:
        for line, is_met in earlier.compare(wishes) if wishes.against else measure(wishes, stack):
            print(line, flush=True)
            missed += not is_met
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
