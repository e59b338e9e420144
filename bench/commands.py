"""Measures transfers with a hot account through `Session.call`, interleaved with the echo and with PostgreSQL.

The ledger has a validator, tables, and keys against repeats. Each service has two replicas, and three synced nodes of
its own. The echo through `Session.call` is the limit of any service behind that client, and the echo through the native
client that of the log. Each run prints one line of JSON; `cpu_us` is the CPU time for one call.
"""

import argparse
import asyncio
import contextlib
import json
import random
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from sequencer.client import Client
from sequencer.local import ClusterSettings, Echo, Process, RunningCluster, run_cluster
from sequencer.local.echo_service import start_echo
from sequencer.node.config import Idle

from bench import calls
from bench.cluster import until
from bench.ledgers import postgres
from bench.ledgers.service import Booked, GetFees, Transfer, name_of
from bench.page import ROOT, Figures
from bench.standard import COMMANDS, ECHO_CALL, ECHO_NATIVE, LEDGER, POSTGRES
from bench.versions.client import NAME, open_accounts
from bench.versions.deployment import exact_cpu_s, is_replica_ready

_CONNECTIONS_MAX = 32
"""More connections to PostgreSQL would only wait for the hot account."""

Side = Callable[[int, int], Figures]
"""Runs so many callers for so many seconds."""


def main() -> int:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=1, help="length of each run")
    parser.add_argument("--accounts", type=int, default=100_000, help="accounts, and as many keys")
    wishes = parser.parse_args()
    is_valid = True
    with contextlib.ExitStack() as stack:
        sides = start_ours(stack, wishes.accounts)
        servers = stack.enter_context(postgres.running(wishes.accounts, has_fee=True))
        sides[POSTGRES] = lambda callers, seconds: calls.figures_of(servers.steady(callers, seconds), seconds)
        for callers in [*COMMANDS] * wishes.rounds:
            for name, side in sides.items():
                if name != POSTGRES or callers <= _CONNECTIONS_MAX:
                    figures = side(callers, wishes.seconds)
                    is_valid &= figures["ok"]
                    print(json.dumps({"side": name, "callers": callers} | figures), flush=True)
    return 0 if is_valid else 1


def start_ours(stack: contextlib.ExitStack, accounts: int) -> dict[str, Side]:
    """Start both services, and return their sides."""
    echo, bank = (stack.enter_context(run_cluster(None, ClusterSettings())) for _ in range(2))
    echo.wait_for_leader()
    echoes = start_echo(echo, Echo.PYTHON, 2, idle=Idle.WAIT)
    banks, names = start_bank(bank, accounts), [*map(name_of, range(accounts))]
    calls.measure(echo, "native", 256, 0.5)
    return {
        ECHO_NATIVE: with_cpu(echo, echoes, partial(calls.measure, echo, "native")),
        ECHO_CALL: with_cpu(echo, echoes, partial(calls.measure, echo, "asyncio")),
        LEDGER: with_cpu(bank, banks, lambda *load: asyncio.run(transfer(bank, names, *load))),
    }


def start_bank(cluster: RunningCluster, accounts: int) -> list[Process]:
    """Start the replicas of the ledger, and open its accounts."""
    cluster.wait_for_leader()
    found = cluster.description
    # Replicas that get addresses have no default store, as those of the echo.
    options = [f"--connect={','.join(found.addresses)}", f"--cluster={found.cluster}"]
    replicas = [
        cluster.start_replica(
            ["bench.ledgers.hot_account:Bank"],
            service=NAME,
            replica=number,
            options=[*options, "--replicas=2", "--from-clients"],
            variables={"PYTHONPATH": str(ROOT)},
        )
        for number in range(2)
    ]
    until("the ledger is ready", lambda: all(map(is_replica_ready, replicas)))
    open_accounts(found, accounts)
    return replicas


async def transfer(cluster: RunningCluster, names: Sequence[str], callers: int, seconds: int) -> Figures:
    """Transfer between random accounts. The run is valid if the fee account has each transfer once."""
    client = Client(list(cluster.description.addresses), cluster=cluster.description.cluster)
    async with client, await client.open_session("bench") as session:

        def call() -> Awaitable[Booked]:
            key = random.getrandbits(128)
            source, target = names[key % len(names)], names[(key >> 64) % len(names)]
            return session.call(NAME, Transfer(key.to_bytes(16).hex(), source, target, 100), Booked)

        before = await session.ask(NAME, GetFees(), Booked)
        times, count = await calls.repeat(call, callers, seconds)
        after = await session.ask(NAME, GetFees(), Booked)
    is_booked = after.value.balance - before.value.balance == count
    return calls.figures_of(times, seconds) | {"calls": count, "ok": is_booked}


def with_cpu(cluster: RunningCluster, replicas: Sequence[Process], side: Side) -> Side:
    """Add the CPU time of the client, of all replicas and of all nodes to the figures of a side."""

    def read_s() -> dict[str, float]:
        return {
            "client": time.process_time(),
            "replicas": sum(map(exact_cpu_s, replicas)),
            "nodes": sum(map(exact_cpu_s, cluster.nodes.values())),
        }

    def run(callers: int, seconds: int) -> Figures:
        before, figures, after = read_s(), side(callers, seconds), read_s()
        cpu_us = {who: round((after[who] - before[who]) * 1e6 / figures["calls"], 1) for who in after}
        return figures | {"cpu_us": cpu_us}

    return run


if __name__ == "__main__":
    sys.exit(main())
