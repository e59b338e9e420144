"""Runs an exchange for users: nodes, services, pairs of gateways for a web page and for FIX, and two trading accounts.

`sequencer dev --example exchange` runs it until Ctrl-C. If any of its processes is killed, trading continues: the page
switches to the other gateway, and the killed process is restarted.
"""

import argparse
import asyncio
import json
import shutil
import signal
import sys
import tempfile
import threading
from collections.abc import Iterable, Sequence
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Final

from sequencer.cli import exit_code, protect_streams
from sequencer.client import Client
from sequencer.errors import SequencerError
from sequencer.local import Process, free_ports
from sequencer.node import Timing

from exchange.fault_driver import NODES
from exchange.fix.processes import COMP_ID, COUNTERPARTIES, fix_gateway
from exchange.opening import ACCOUNTS, open_for_trade
from exchange.processes import SERVICES, running, start, wait_for
from exchange.ws.config import token_hash

NAMES: Final = ("east", "west")
BOTS: Final = (1, 2)
"""Accounts that trade automatically; the others are for users."""
TIMING: Final = Timing(election_timeout_ms=150, heartbeat_ms=25)
TIMEOUT_S: Final = 0.6
"""Timeout of the gateways, in s: four election timeouts."""
LOOK_EVERY_S: Final = 0.5
ANSWER_S: Final = 2.0


def gateway(
    directory: Path,
    number: int,
    ports: Sequence[int],
    *options: str,
    accounts: Iterable[int] = ACCOUNTS,
    **limits: float,
) -> Process:
    """Start one gateway of the pair.

    Args:
        options: Additional options for `sequencer gateway`.
        accounts: Accounts that may log in; see `token`.
        limits: Additional fields of its configuration.
    """
    name, port = NAMES[number], ports[number]
    lines = [f"port = {port}", f"others = {json.dumps([url(one) for one in ports if one != port])}"]
    lines += [f"{key} = {value}" for key, value in limits.items()]
    lines += ["", "[tokens]", *(f'"{token_hash(token(account))}" = {account}' for account in accounts), ""]
    config = directory / f"gateway-{name}.toml"
    config.write_text("\n".join(lines), encoding="utf-8")
    return start(
        f"gateway {name}",
        [
            *("sequencer.cli", "gateway", "exchange.ws.gateway:WsGateway", "--dir", str(directory)),
            *(
                "--group",
                "exchange",
                "--name",
                name,
                "--public",
                url(port),
                "--takeover-after",
                str(TIMEOUT_S),
            ),
            *("--config", str(config), "--stop-with-stdin", *options),
        ],
        directory / f"gateway-{name}.log",
    )


def token(account: int) -> str:
    """Return the login token of an account."""
    return f"demo-{account}"


def url(port: int) -> str:
    """Return the URL of a gateway."""
    return f"ws://127.0.0.1:{port}/ws"


async def open_exchange(directory: Path) -> None:
    """Open the exchange for trading, unless it is already open."""
    async with Client.from_directory(directory) as client:
        await open_for_trade(client)


def bot(directory: Path, account: int, rate: float, ports: Sequence[int]) -> Process:
    """Start a client that trades automatically for an account."""
    urls = [word for port in ports for word in ("--url", url(port))]
    options = ["--token", token(account), "--rate", str(rate), "--seconds", "0", "--seed", str(account)]
    return start(
        f"account {account}",
        ["exchange.ws.load", *urls, *options, "--stop-with-stdin"],
        directory / f"account-{account}.log",
    )


def console(directory: Path) -> tuple[Process, str]:
    """Start the console with the code of the services, and return it with its address."""
    code = [f"{name}={machine}" for name, machines in SERVICES.items() for machine in machines]
    arguments = [
        "sequencer.cli",
        "console",
        *code,
        "--dir",
        str(directory),
        "-o",
        "json",
        "--stop-with-stdin",
    ]
    events: list[dict[str, str]] = []
    process = start("console", arguments, directory / "console.log", events.append)
    return process, wait_for(lambda: events[0]["console"] if events else None, "the console", process.check)


def serve(directory: Path, wishes: argparse.Namespace, stopping: threading.Event) -> None:
    """Run all processes until `stopping` is set, and restart killed ones.

    Raises:
        SequencerError: A process has failed, or a condition was not met in time.
    """
    with running(directory, NODES, TIMING) as (cluster, replicas):
        asyncio.run(open_exchange(directory))
        free = free_ports(3 * len(NAMES))
        ports = [wishes.port, wishes.port + 1] if wishes.port else free[:2]
        fix_ports, probes = [wishes.fix_port, wishes.fix_port + 1] if wishes.fix_port else free[2:4], free[4:]
        gateways = [gateway(directory, number, ports) for number in range(len(NAMES))]
        # With the relay, a FIX client that knows only one of the ports reaches the active gateway too.
        options = ("--relay-host", "127.0.0.1", "--takeover-after", str(TIMEOUT_S))
        gateways += [
            fix_gateway(directory, name, port, (*options, "--metrics", f"127.0.0.1:{probe}"))
            for name, port, probe in zip(NAMES, fix_ports, probes, strict=True)
        ]
        bots = [bot(directory, account, wishes.rate, ports) for account in BOTS] if wishes.rate else []
        processes = [
            *cluster.nodes.values(),
            *gateways,
            *bots,
            *(one for two in replicas.values() for one in two),
        ]
        children = [*bots, *gateways]
        try:
            viewer, address = console(directory)
            children.append(viewer)
            wait_for_all(ports, processes)
            wait_for_all(probes, processes, "/role")
            _tell(wishes, directory, ports, fix_ports, processes, address)
            _restart_ended(processes, stopping)
        finally:
            for child in children:
                child.stop()


def state_at(port: int, path: str = "/healthz") -> str | None:
    """Return the state of a gateway; None if it does not answer."""
    connection = HTTPConnection("127.0.0.1", port, timeout=ANSWER_S)
    try:
        connection.request("GET", path)
        return str(json.loads(connection.getresponse().read())["state"])
    except (OSError, HTTPException):
        return None
    finally:
        connection.close()


def wait_for_all(ports: Sequence[int], children: Sequence[Process], path: str = "/healthz") -> None:
    """Wait until one gateway is active and the other one is warm."""

    def check() -> None:
        for child in children:
            child.check()

    def look() -> bool | None:
        return True if {state_at(port, path) for port in ports} == {"active", "warm"} else None

    wait_for(look, "one active and one warm gateway", check)


def _restart_ended(processes: Sequence[Process], stopping: threading.Event) -> None:
    """Restart processes that a signal has ended: they were killed, or have stopped with exit code 0."""
    while not stopping.wait(LOOK_EVERY_S):
        for process in processes:
            if (code := process.poll()) is None:
                continue
            if code > 0:
                process.check()
            process.restart()
            sys.stderr.write(f"Restarted {process.name} as process {process.pid}.\n")
            sys.stderr.flush()


def _tell(
    wishes: argparse.Namespace,
    directory: Path,
    ports: Sequence[int],
    fix_ports: Sequence[int],
    processes: Sequence[Process],
    address: str,
) -> None:
    pages = [f"http://127.0.0.1:{port}/" for port in ports]
    tokens = [token(account) for account in ACCOUNTS if account not in BOTS]
    pids = {one.name: one.pid for one in processes}
    if wishes.output == "json":
        fix = {"ports": fix_ports, "comp_id": COMP_ID, "counterparties": COUNTERPARTIES}
        event = {"event": "serving", "pages": pages, "tokens": tokens, "fix": fix, "pids": pids}
        sys.stdout.write(json.dumps(event | {"console": address}) + "\n")
    else:
        sys.stdout.write(
            f"The exchange is open at {pages[0]} and {pages[1]}. Log in with the token {' or '.join(tokens)}.\n"
            f"The console is at {address}\n"
            f"FIX clients connect to 127.0.0.1, port {fix_ports[0]} or {fix_ports[1]}, with TargetCompID {COMP_ID}:\n"
            + "".join(
                f"  {one['version']:<8}  SenderCompID {one['comp_id']}  account {one['account']}\n"
                for one in COUNTERPARTIES.values()
            )
            + "You can kill any of these processes (kill -9): trading continues. Ctrl-C stops the exchange.\n"
            + "".join(f"  {pid:>8}  {name}\n" for name, pid in pids.items())
            + f"Their logs are in {directory}.\n"
        )
    sys.stdout.flush()


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the program with the options of the command line."""
    parser = argparse.ArgumentParser(prog="exchange.serve", description="Run an exchange with a web page.")
    parser.add_argument(
        "--dir",
        type=Path,
        help="directory for all files; default: a temporary one, which is removed at the end",
    )
    parser.add_argument(
        "--port",
        type=int,
        default=0,
        help="port of the first gateway; the second one uses the next port. 0 for any free ports",
    )
    parser.add_argument("--fix-port", type=int, default=0, help="the same for the FIX gateways")
    parser.add_argument(
        "--rate",
        type=float,
        default=5.0,
        help="commands per second of each automatic account; 0 for no automatic trading",
    )
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    wishes = parser.parse_args(arguments)
    stopping = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        # A handler may interrupt `stopping.wait` while that holds the event's lock.
        signal.signal(number, lambda *_: threading.Thread(target=stopping.set).start())
    directory = wishes.dir or Path(tempfile.mkdtemp(prefix="exchange-"))
    if wishes.output == "text":
        sys.stdout.write("Starting nodes, services and gateways.\n")
        sys.stdout.flush()
    try:
        serve(directory, wishes, stopping)
    except SequencerError as error:
        sys.stderr.write(f"{error}\nThe logs of the processes are in {directory}.\n")
        return int(exit_code(error))
    if wishes.dir is None:
        shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    protect_streams()
    sys.exit(main())
