"""Processes of a whole exchange on this host: nodes, replicas of the services, and clients.

Each process has its own process group, and ends when its standard input ends. So no process remains, however the parent
process ends.
"""

import json
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, TypeVar

from sequencer import admin
from sequencer.environment import SYSTEM
from sequencer.errors import FailedError
from sequencer.local import ClusterSettings, Process, RunningCluster, run_cluster
from sequencer.node import Timing

from exchange.fix.messages import FIX_COMMANDS
from exchange.messages import COMMANDS, AccountStatus, BookDepth
from exchange.wire import MATCHING, RISK, SCHEMAS

WAIT_S: Final = 90.0
"""Timeout of each wait, in s. A busy host may pause a process for seconds."""
LOOK_EVERY_S: Final = 0.02
_ROOT: Final = Path(__file__).parents[1]

SERVICES: Final[dict[str, list[str]]] = {
    RISK: ["exchange.risk:Risk"],
    MATCHING: ["exchange.matching:Matching", "exchange.market_data:MarketData"],
}
"""State machines of each service, as arguments of `sequencer service`."""
CLIENT_SCHEMAS: Final = {
    RISK: [SCHEMAS[one] for one in (*COMMANDS, AccountStatus, *FIX_COMMANDS)],
    MATCHING: [SCHEMAS[BookDepth]],
}
"""Schemas that clients send to each service."""

T = TypeVar("T")


def start(
    name: str, arguments: Sequence[str], log: Path, take: Callable[[dict[str, Any]], None] | None = None
) -> Process:
    """Start a module that can import this package.

    Args:
        log: File for its standard error, and for its standard output if `take` is not given.
        take: Called in a thread with each line of its standard output, which must be JSON.
    """
    on_line = None if take is None else lambda line: take(json.loads(line))
    return Process(name, arguments, log, variables=_variables(), on_line=on_line)


@contextmanager
def running(
    directory: Path, count: int, timing: Timing | None = None
) -> Iterator[tuple[RunningCluster, dict[str, list[Process]]]]:
    """Run nodes, and two replicas of each service, during the block. All processes are stopped afterwards."""
    with run_cluster(directory, ClusterSettings(nodes=count, timing=timing)) as cluster:
        cluster.wait_for_leader(WAIT_S)
        yield (
            cluster,
            {name: [_start_replica(cluster, name, number) for number in (0, 1)] for name in SERVICES},
        )


def wait_for(look: Callable[[], T | None], what: str, check: Callable[[], None] = lambda: None) -> T:
    """Call `look` repeatedly until it returns a value other than None or False.

    Args:
        check: Raises an error if further waiting is useless.

    Raises:
        FailedError: `look` has returned no value before the timeout.
    """

    def look_and_check() -> T | None:
        if (found := look()) is None or found is False:
            check()
        return found

    found = admin.wait_for(look_and_check, clock=SYSTEM.clock, timeout_s=WAIT_S, every_s=LOOK_EVERY_S)
    if found is None:
        raise FailedError(f"Timed out after {WAIT_S:.0f} s, waiting for {what}.")
    return found


def _start_replica(cluster: RunningCluster, service: str, number: int) -> Process:
    schemas = [f"--client-schema={schema}" for schema in CLIENT_SCHEMAS[service]]
    return cluster.start_replica(
        SERVICES[service], service=service, replica=number, options=schemas, variables=_variables()
    )


def _variables() -> dict[str, str]:
    return {"PYTHONPATH": os.pathsep.join([str(_ROOT), *filter(None, [os.environ.get("PYTHONPATH")])])}
