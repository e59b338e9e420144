"""Starts both systems in the current directory. In each, two of three copies sync a transfer before its answer."""

import contextlib
import os
import pwd
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from sequencer.local import free_ports, run_cluster
from support.http.site import AUDIENCE, ISSUER
from support.processes.dev_cluster import wait_for
from support.readers.postgres import programs

MODES: Final = ("single", "hot", "batched")
"""See `front_end.py`."""
_PROJECT: Final = f"""
[tool.sequencer.services.ledger]
entrypoints = ["bench.http_load.ledger:Ledger"]

[tool.sequencer.http.api]
tokens = {{ issuer = "{ISSUER}", audience = "{AUDIENCE}", keys = "keys.json" }}
limits.rate = 1000000

[tool.sequencer.http.api.routes]
"POST /transfers" = {{ command = "Transfer", owner = "source", answers = {{ Booked = 201, Refused = 402 }} }}
"GET /balance" = {{ query = "GetBalance", owner = "account", answers = {{ Balance = 200 }} }}
"GET /events" = {{ events = ["Booked"], owner = "account" }}
"""
_POSTGRES_SETTINGS: Final = """
shared_buffers = 1GB
max_wal_size = 4GB
wal_buffers = 64MB
jit = off
enable_seqscan = off
enable_mergejoin = off
plan_cache_mode = force_generic_plan
deadlock_timeout = 20ms
hot_standby = off
listen_addresses = '127.0.0.1'
"""


class Side(NamedTuple):
    """A server for transfers.

    Attributes:
        front: Id of the process that speaks HTTP.
        has_fee: Whether each transfer pays a cent into one account.
    """

    port: int
    front: int
    has_fee: bool


@contextlib.contextmanager
def _process(*words: object, output: str, variables: Mapping[str, str] = frozendict()) -> Iterator[int]:
    """Run a module of Python, and provide its process id."""
    command = [sys.executable, "-m", *map(str, words)]
    with (
        Path(output).open("wb") as file,
        subprocess.Popen(command, stdout=file, env=os.environ | variables, process_group=0) as process,
    ):
        try:
            yield process.pid
        finally:
            os.killpg(process.pid, signal.SIGKILL)


@contextlib.contextmanager
def sequencer() -> Iterator[Side]:
    """Run three nodes, two replicas, and a gateway that writes its access log into a file."""
    Path("pyproject.toml").write_text(_PROJECT, encoding="utf-8")
    with run_cluster(Path("cluster")) as cluster, contextlib.ExitStack() as stack:
        cluster.wait_for_leader()
        for replica in range(2):
            words = [
                "service",
                "run",
                "bench.http_load.ledger:Ledger",
                "--dir=cluster",
                "--client-schema=101",
            ]
            words += [
                f"--replica={replica}",
                "--replicas=2",
                f"--state=state-{replica}",
                "--log-level=warning",
            ]
            stack.enter_context(_process("sequencer.cli", *words, output=f"replica-{replica}.log"))
        (port,) = free_ports(1)
        with _process(
            "sequencer.cli", "http", "--dir=cluster", f"--port={port}", output="access.log"
        ) as front:
            yield Side(port, front, has_fee=True)


@contextlib.contextmanager
def starlette(database: str, mode: str) -> Iterator[Side]:
    """Run one worker of `front_end.py`."""
    (port,) = free_ports(1)
    words = [
        "--interface=asgi",
        "--loop=uvloop",
        "--http=1",
        "--no-ws",
        "--log-level=error",
        f"--port={port}",
    ]
    variables = {"MODE": mode, "DATABASE": database, "KEYS": "keys.json"}
    app = "bench.http_load.front_end:app"
    with _process("granian", *words, app, output=f"{mode}.log", variables=variables) as front:
        yield Side(port, front, has_fee=mode != "single")


@contextlib.contextmanager
def postgres() -> Iterator[str]:
    """Run a primary and two standbys, of which one confirms each commit. Provide the URL of the primary's socket."""
    folder, ports = programs(), free_ports(3)
    with tempfile.TemporaryDirectory() as home, contextlib.ExitStack() as stack:
        variables = {"PGHOST": home, "PGPORT": str(ports[0]), "PGUSER": "bench", "PGDATABASE": "postgres"}
        options: dict[str, Any] = {"cwd": home, "env": variables, "text": True}
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            os.chown(home, nobody.pw_uid, nobody.pw_gid)
            options |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}

        def run(program: str, *words: object, text: str | None = None) -> str:
            return str(subprocess.check_output([folder / program, *map(str, words)], input=text, **options))

        def start(number: int) -> None:
            run("pg_ctl", "-D", number, "-l", f"{number}.log", "-o", f"-p {ports[number]} -k {home}", "start")
            stack.callback(run, "pg_ctl", "-D", number, "-m", "immediate", "stop")

        run("initdb", "--no-sync", "-A", "trust", "-U", "bench", "-E", "UTF8", "--no-locale", "-D", 0)
        with Path(home, "0/postgresql.conf").open("a", encoding="utf-8") as file:
            file.write(_POSTGRES_SETTINGS)
        start(0)
        run("psql", "-v", "ON_ERROR_STOP=1", text=Path(__file__).with_name("schema.sql").read_text("utf-8"))
        for number in (1, 2):
            run("pg_basebackup", "-h", "127.0.0.1", "-c", "fast", "-R", "-D", number)
            start(number)
        run("psql", text="ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'; SELECT pg_reload_conf();")
        count = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
        wait_for(lambda: run("psql", "-At", text=count).strip() == "2" or None, "both standbys")
        yield f"postgresql://bench@/postgres?host={home}&port={ports[0]}"
