"""One run of the chaos suite in new namespaces, started by `python -m chaos`.

1. Start nodes, services and gateways. Three sessions publish, a reader follows the log at each node, and clients trade
   through the gateways.
2. Execute the faults round by round (`plan`, `world`). After each round, every publisher and client must make progress
   within `RECOVERY_S`. If enough processes remain to take over, the same limit holds during the round.
3. Audit the run. Every acknowledged message is in the log once, in order, at the acknowledged position, and the log is
   the same on every disk (`support.processes.audit`). Each client of a gateway received the outcome that is in the log
   (`exchange.ws.proof`). A replay of the services produces exactly the outputs in the log (`exchange.audit`).
"""

import argparse
import asyncio
import contextlib
import time
from pathlib import Path
from typing import Final

from chaos.plan import Round, make_plan, may_interrupt
from chaos.world import World, world
from exchange.audit import audit
from exchange.ws.client import WsClient
from sequencer.local.cluster import data_path
from support.exchange.processes import ACCOUNTS, Trader, until
from support.processes.cluster import show
from support.processes.dev_cluster import WAIT_S
from support.processes.load import Load

RECOVERY_S: Final = 10.0
"""Longest time from the end of a round's last fault until every publisher and gateway client makes progress."""
RATE_PER_S: Final = 100
REST_S: Final = 0.02
_ACKNOWLEDGED: Final = 20
_DECIDED: Final = 3


async def trade(world: World, load: Load, rounds: list[Round]) -> list[WsClient]:
    """Let clients trade during all rounds; return them when all their commands are decided."""
    async with contextlib.AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(WsClient(world.exchange.urls, f"token-{account}"))
            for account in ACCOUNTS
        ]
        for client in clients:
            await client.subscribe(1)
        traders = [Trader(client, number, rest_s=REST_S) for number, client in enumerate(clients)]
        stopping = asyncio.Event()
        tasks = [asyncio.create_task(trader.trade(stopping)) for trader in traders]
        await get_on(world, load, traders)
        slowest_s = 0.0
        for faults in rounds:
            began_s = time.monotonic()
            await asyncio.to_thread(world.play, faults)
            took_s = await get_on(world, load, traders)
            waits_s = [one.gap_s(began_s) for one in load.publishers]
            waited_s = max(*waits_s, *(one.gap_s(began_s) for one in traders))
            show(
                "; ".join(map(str, faults)),
                recovered_after_s=round(took_s, 1),
                longest_wait_s=round(waited_s, 1),
            )
            assert took_s <= RECOVERY_S, f"recovery took {took_s:.1f} s; {RECOVERY_S:.0f} are allowed"
            assert may_interrupt(faults) or waited_s <= RECOVERY_S, f"somebody waited {waited_s:.1f} s"
            slowest_s = max(slowest_s, took_s)
        show("rounds", count=len(rounds), slowest_recovery_s=round(slowest_s, 1))
        stopping.set()
        async with asyncio.timeout(WAIT_S):
            await asyncio.gather(*tasks)
        return clients


async def get_on(world: World, load: Load, traders: list[Trader]) -> float:
    """Wait until every publisher and trader has made progress, and return how long that took, in seconds."""
    began_s = time.monotonic()
    acknowledged, decided = load.acknowledged(), [len(trader.decided_s) for trader in traders]

    def look() -> bool:
        world.check()
        load.check()
        return all(
            now >= then + _ACKNOWLEDGED for now, then in zip(load.acknowledged(), acknowledged, strict=True)
        ) and all(
            len(trader.decided_s) >= then + _DECIDED for trader, then in zip(traders, decided, strict=True)
        )

    await until(look, "everybody gets on", *(trader.client for trader in traders), limit_s=WAIT_S)
    return time.monotonic() - began_s


def main() -> None:
    """Run the suite once in the current namespaces."""
    parser = argparse.ArgumentParser(prog="chaos.story")
    parser.add_argument("--directory", type=Path, required=True)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--seconds", type=float, required=True)
    parser.add_argument("--released", type=Path, help="interpreter of a released build")
    wishes = parser.parse_args()
    rounds = make_plan(wishes.seed, wishes.seconds)
    with world(wishes.directory, seconds=wishes.seconds, released=wishes.released) as made:
        with Load(made.cluster, rate_per_s=RATE_PER_S) as load:
            clients = asyncio.run(trade(made, load, rounds))
            show("gateways", **made.exchange.check(clients))
            load.finish("publishers", may_refuse=True, with_others=True)
        found = audit(data_path(wishes.directory, 1))
        assert found.is_sound, "\n".join(found.faults)
        show("services", **found.outputs)


if __name__ == "__main__":
    main()
