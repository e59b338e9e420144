"""`sequencer dev`: runs a whole cluster on this host, with one process for each node."""

import contextlib
import fcntl
import os
import signal
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Annotated

import typer

from sequencer._stop_requests import hangup_signals
from sequencer.admin.endpoint import AdminClient
from sequencer.cli.new import EXAMPLE, write_project
from sequencer.cli.output import (
    Output,
    OutputOption,
    make_table,
    print_json,
    print_note,
    print_table,
    print_text,
)
from sequencer.cli.target import ask_all, leader_of
from sequencer.errors import FailedError
from sequencer.local._examples import run_example
from sequencer.local.cluster import DEFAULT_DIRECTORY, LocalCluster, config_path, log_path
from sequencer.local.processes import NodeProcess, stop_all
from sequencer.local.setup import Wishes, prepare
from sequencer.node.config import VOTERS_MAX, Durability, Idle

READY_WAIT_S = 30.0
LOOK_EVERY_S = 0.2

DevDirOption = Annotated[
    Path,
    typer.Option(
        "--dir",
        "-d",
        help="Directory of the cluster; an existing cluster continues.",
        envvar="SEQUENCER_DIR",
    ),
]


def dev(
    machines: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[MODULE:CLASS]...",
            help="State machines to run as a service, with a live view of its messages.",
        ),
    ] = None,
    replicas: Annotated[
        int, typer.Option("--replicas", help="Number of replicas of the service.", min=1, max=9)
    ] = 2,
    reload: Annotated[
        bool,
        typer.Option(
            "--reload", help="After each change of the code, show which answers would differ, and promote it."
        ),
    ] = False,
    client_schemas: Annotated[
        list[int] | None,
        typer.Option(
            "--client-schema",
            help="Schema id of a message that clients send; may be repeated. No service can emit it afterwards.",
            show_default="the handled messages that no state machine in the project emits",
        ),
    ] = None,
    nodes: Annotated[
        int | None,
        typer.Option("--nodes", "-n", help="Number of nodes.", show_default="3", min=1, max=VOTERS_MAX),
    ] = None,
    directory: DevDirOption = DEFAULT_DIRECTORY,
    durability: Annotated[
        Durability | None,
        typer.Option(
            "--durability",
            help="Acknowledge after a majority has synced to disk (`fsync`) or has the message in "
            "memory (`memory`).",
            show_default="fsync",
        ),
    ] = None,
    idle: Annotated[
        Idle | None,
        typer.Option(
            "--idle", help="How nodes wait for work: sleep, yield the CPU, or spin.", show_default="wait"
        ),
    ] = None,
    base_port: Annotated[
        int | None,
        typer.Option(
            "--base-port",
            help="First port; each node uses two. Default: free ports.",
            min=1024,
            max=65500,
        ),
    ] = None,
    restart: Annotated[
        bool, typer.Option("--restart/--no-restart", help="Restart nodes whose process has ended.")
    ] = True,
    example: Annotated[
        str | None,
        typer.Option(
            "--example",
            metavar="NAME",
            help="Run an example on a cluster of its own: `ledger` writes and runs the project ./ledger; "
            "`exchange` opens a trading page and runs until Ctrl-C; "
            "`exchange:run` trades under crashes, audits the log and exits.",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Run a cluster on this host until Ctrl-C. The next run with the same --dir continues it.

    The nodes listen on the loopback interface, without credentials. Kill a node to see the others take over.
    """
    if example is not None and machines:
        raise typer.BadParameter("name either an example or state machines.")
    if reload and not machines and example != EXAMPLE:
        raise typer.BadParameter("--reload needs state machines: `sequencer dev MODULE:CLASS --reload`.")
    if client_schemas and not machines:
        raise typer.BadParameter("--client-schema needs state machines: `sequencer dev MODULE:CLASS`.")
    if example == EXAMPLE:
        directory = directory if directory == DEFAULT_DIRECTORY else directory.absolute()
        machines, reload = [_enter_example()], True
    elif example is not None:
        if (nodes, durability, idle, base_port) != (None, None, None, None) or not restart:
            raise typer.BadParameter(
                "examples create their own cluster, so only --dir and -o can be combined with --example."
            )
        run_example(example, directory=None if directory == DEFAULT_DIRECTORY else directory, output=output)
    with _sole(directory), _stopping() as stopping:
        cluster = prepare(
            directory, Wishes(nodes=nodes, durability=durability, idle=idle, base_port=base_port)
        )
        teller = Teller(output)
        processes = [NodeProcess.start(directory, node.id) for node in cluster.nodes]
        try:
            teller.started(directory, cluster, processes)
            with ThreadPoolExecutor(1) as pool:
                service = None
                if machines:
                    # Import the SDK only here, because it loads slowly.
                    from sequencer.local._dev_service import DevService

                    runner = DevService(
                        directory,
                        machines,
                        replicas=replicas,
                        reload=reload,
                        client_schemas=client_schemas or [],
                        output=output,
                    )
                    service = pool.submit(runner.run, stopping)
                try:
                    Keeper(cluster, processes, teller, restart=restart).keep(stopping)
                finally:
                    stopping.set()
                if service is not None:
                    service.result()
        finally:
            killed = stop_all(processes)
            teller.stopped(killed)


def _enter_example() -> str:
    """Change to the project of the example, and return its state machine. The first run writes the project."""
    if not Path(EXAMPLE, f"{EXAMPLE}.py").exists():
        write_project(Path(EXAMPLE))
    os.chdir(EXAMPLE)
    print_note(f"The project is in ./{EXAMPLE}. In a second terminal: cd {EXAMPLE} && python pay.py 250")
    return f"{EXAMPLE}:{EXAMPLE.title()}"


class Keeper:
    """Restarts nodes that have ended, and reports changes of leader."""

    def __init__(
        self, cluster: LocalCluster, processes: list[NodeProcess], teller: "Teller", *, restart: bool
    ) -> None:
        self._clients = [AdminClient(node.admin, timeout_s=1.0) for node in cluster.nodes]
        self._processes = processes
        self._teller = teller
        self._restart = restart
        self._leader: tuple[int, int] | None = None
        self._deadline_s: float | None = time.monotonic() + READY_WAIT_S

    def keep(self, stopping: threading.Event) -> None:
        """Monitor the nodes until a stop request.

        Raises:
            FailedError: No node became leader in time, or all nodes have ended.
        """
        while not stopping.is_set():
            self._look_after_processes()
            self._look_for_leader()
            stopping.wait(LOOK_EVERY_S)

    def _look_after_processes(self) -> None:
        for one in self._processes:
            how = one.poll()
            if how is not None:
                self._teller.ended(one, how, is_restarted=self._restarts(one))
            if self._restart and one.is_due():
                one.restart()
                self._teller.restarted(one)
        if all(
            one.ended_at_s is not None and not (self._restart and not one.has_given_up())
            for one in self._processes
        ):
            raise FailedError("All nodes have exited. See their logs.")

    def _restarts(self, one: NodeProcess) -> bool:
        return self._restart and not one.has_given_up()

    def _look_for_leader(self) -> None:
        found = leader_of(ask_all(self._clients))
        if found is not None and found.status is not None:
            leader = (found.status.node, found.status.term)
            if leader != self._leader:
                self._teller.leads(*leader, is_first=self._deadline_s is not None)
            self._leader, self._deadline_s = leader, None
        elif self._deadline_s is not None and time.monotonic() >= self._deadline_s:
            tails = "\n".join(one.log_tail() for one in self._processes)
            raise FailedError(
                f"No leader was elected within {READY_WAIT_S:.0f} s. Last log lines of the nodes:\n{tails}"
            )


class Teller:
    """Reports events: as sentences for people, or as one line of JSON each for programs."""

    def __init__(self, output: Output) -> None:
        self._is_json = output is Output.JSON

    def started(self, directory: Path, cluster: LocalCluster, processes: list[NodeProcess]) -> None:
        """Report that all processes have started. There is no leader yet."""
        pids = {one.node: one.pid for one in processes}
        if self._is_json:
            nodes = [
                {"id": node.id, "pid": pids[node.id], "address": node.address, "admin": node.admin}
                for node in cluster.nodes
            ]
            print_json(
                {"event": "started", "dir": str(directory), "cluster": cluster.cluster, "nodes": nodes}
            )
            return
        print_text(
            f"Cluster {cluster.cluster} in {directory}. It is insecure: clients need no credentials or TLS."
        )
        rows = [
            (node.id, pids[node.id], node.address, f"http://{node.admin}", *_files(directory, node.id))
            for node in cluster.nodes
        ]
        columns = ("node", "pid", "clients", "admin", "configuration", "log")
        print_table(make_table(columns, rows, right=("pid",)))

    def leads(self, node: int, term: int, *, is_first: bool) -> None:
        """Report that a node is leader and accepts messages."""
        if self._is_json:
            print_json({"event": "leader", "node": node, "term": term})
            return
        print_text(
            f"Node {node} is the leader in term {term}."
            + (" Ready; Ctrl-C stops the cluster." if is_first else "")
        )

    def ended(self, one: NodeProcess, how: str, *, is_restarted: bool) -> None:
        """Report that a node's process has ended."""
        if self._is_json:
            print_json(
                {"event": "ended", "node": one.node, "pid": one.pid, "how": how, "is_restarted": is_restarted}
            )
            return
        print_text(
            f"Node {one.node} has exited ({how})" + (", and will be restarted." if is_restarted else ".")
        )
        if one.has_given_up():
            print_text(
                f"It has exited soon after its start {one.quick_ends} times. Last log lines:",
                *one.log_tail().splitlines(),
            )

    def restarted(self, one: NodeProcess) -> None:
        """Report that a node's process was restarted."""
        if self._is_json:
            print_json({"event": "restarted", "node": one.node, "pid": one.pid})
        else:
            print_text(f"Node {one.node} was restarted as process {one.pid}.")

    def stopped(self, killed: list[int]) -> None:
        """Report that all processes have ended."""
        if self._is_json:
            print_json({"event": "stopped", "killed": killed})
            return
        for node in killed:
            print_text(f"Node {node} did not stop in time and was killed.")
        print_text("All nodes have stopped. Run the same command to continue with this cluster.")


def _files(directory: Path, node: int) -> tuple[Path, Path]:
    return config_path(directory, node), log_path(directory, node)


@contextlib.contextmanager
def _sole(directory: Path) -> Iterator[None]:
    """Lock the directory, so that only one process runs its cluster.

    Raises:
        FailedError: Another process runs the cluster, or the directory cannot be used.
    """
    try:
        directory.mkdir(parents=True, exist_ok=True)
        with (directory / "dev.lock").open("a") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError as error:
                text = f"Another `sequencer dev` is running the cluster in {directory}. Stop it, or use another --dir."
                raise FailedError(text) from error
            yield
    except OSError as error:
        raise FailedError(f"{directory} cannot be used: {error}.") from error


@contextlib.contextmanager
def _stopping() -> Iterator[threading.Event]:
    """Convert the signals that stop a process to an event, so that the nodes are always stopped in an orderly way."""
    event = threading.Event()
    taken = (signal.SIGINT, signal.SIGTERM, *hangup_signals())
    before = [signal.signal(number, lambda *_: event.set()) for number in taken]
    try:
        yield event
    finally:
        for number, handler in zip(taken, before, strict=True):
            signal.signal(number, handler)
