"""A real PostgreSQL server on the loopback interface, which tests can crash and restart."""

import asyncio
import contextlib
import os
import pwd
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self
from uuid import uuid4

import asyncpg
import pytest
from sequencer.local import free_ports
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.needs import cannot_run, need
from support.readers.pgbouncer import pgbouncer
from support.readers.slow_link import slow_link

PASSWORD = "never-in-a-log"  # noqa: S105  # of a server that the tests own
_DIRECT: dict[str, int] = {}
"""Port of the server for the name of each schema."""


def programs() -> Path:
    """Return the directory of the server's programs. Debian keeps them outside the search path."""
    if (initdb := shutil.which("initdb")) is not None:
        return Path(initdb).resolve().parent
    if not _debian_programs():
        need("pg_createcluster", package="postgresql")
    if not _debian_programs():
        cannot_run("the server of PostgreSQL is missing: `apt-get install postgresql`")
    return max(_debian_programs(), key=lambda path: float(path.parts[-3])).parent


def _debian_programs() -> list[Path]:
    return list(Path("/usr/lib/postgresql").glob("*/bin/initdb"))


class PostgresServer:
    """A server that runs during a `with` block, and asks for a password. Root runs it as `nobody`.

    Args:
        syncs: Whether it syncs its files, as a benchmark needs. A crash of its processes loses nothing without that.

    Attributes:
        url: URL of the database `postgres`, for a superuser.
        port: Port for applications, which `route` changes.
    """

    def __init__(self, *, syncs: bool = False) -> None:
        self._syncs = syncs
        self.programs = programs()
        (self.port,) = (self._own_port,) = free_ports(1)
        self.url = f"postgresql://admin:{PASSWORD}@127.0.0.1:{self.port}/postgres"
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        self._home = Path(tempfile.mkdtemp(prefix="sequencer-postgres-"))
        self._as_user: dict[str, Any] = {"cwd": self._home}
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            os.chown(self._home, nobody.pw_uid, nobody.pw_gid)
            self._as_user |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        try:
            (self._home / "password").write_text(PASSWORD, encoding="utf-8")
            (self._home / "password").chmod(0o644)
            options = "-D data -U admin --pwfile password -A password -E UTF8 --no-locale --no-sync".split()  # noqa: SIM905
            # Like most servers, it orders texts by the rules of a language.
            options += ["--locale-provider=icu", "--icu-locale=en-US"]
            done = subprocess.run([self.programs / "initdb", *options], capture_output=True, **self._as_user)
            assert done.returncode == 0, done.stderr
            self.start()
            query(self.url, f"CREATE ROLE app LOGIN PASSWORD '{PASSWORD}'")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.crash()
        shutil.rmtree(self._home)

    def start(self) -> None:
        """Start the server, and wait until it has recovered."""
        settings = ["listen_addresses=127.0.0.1", f"port={self._own_port}", "unix_socket_directories="]
        settings.append(f"fsync={self._syncs}")
        self._process = self._run(
            self.programs / "postgres", "-D", "data", *(f"--{one}" for one in settings), stop="QUIT"
        )
        self._wait_for(self.url, "the start of PostgreSQL")

    def _run(self, *command: str | Path, stop: str) -> subprocess.Popen[bytes]:
        """Start a program that gets the signal `stop` when its input closes, so at the latest when the tests end."""
        script = f'"$@" & server=$!; read line; kill -{stop} $server; wait $server'
        with (self._home / "log").open("ab") as log:
            return subprocess.Popen(
                ["sh", "-c", script, "sh", *command],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                **self._as_user,
            )

    def _wait_for(self, url: str, what: str) -> None:
        def look() -> list[tuple[Any, ...]] | None:
            with contextlib.suppress(OSError, asyncpg.CannotConnectNowError):
                return query(url, "SELECT 1")
            return None

        try:
            wait_for(look, what)
        except AssertionError as error:
            error.add_note((self._home / "log").read_text(encoding="utf-8")[-2000:])
            raise

    def crash(self) -> None:
        """End the server at once. It loses the commits that it has not written, and recovers at its next start."""
        if self._process is not None:
            self._process.communicate(timeout=WAIT_S)
            self._process = None

    @contextlib.contextmanager
    def _pooler(self, *settings: str, tracks: bool = False) -> Iterator[int]:
        """Run PgBouncer in transaction mode, and provide its port. Transactions take its sessions in turn."""
        (command, tracking), (port,) = pgbouncer(self._home, tracks=tracks), free_ports(1)
        lines = [
            *("[databases]", f"* = host=127.0.0.1 port={self._own_port}", "[pgbouncer]", tracking),
            *(
                "listen_addr = 127.0.0.1",
                f"listen_port = {port}",
                "unix_socket_dir =",
                "pool_mode = transaction",
            ),
            *("auth_type = md5", "auth_file = users", "server_round_robin = 1", "min_pool_size = 3"),
            *("server_login_retry = 0", "query_wait_timeout = 5", *settings),
        ]
        for name, text in {f"{port}.ini": "\n".join(lines), "users": f'"app" "{PASSWORD}"'}.items():
            (self._home / name).write_text(f"{text}\n", encoding="utf-8")
            (self._home / name).chmod(0o644)
        with self._run(*command, f"{port}.ini", stop="KILL"):
            self._wait_for(f"postgresql://app:{PASSWORD}@127.0.0.1:{port}/postgres", "the start of PgBouncer")
            yield port

    @contextlib.contextmanager
    def route(self, pooler: str = "", *settings: str, delay_s: float = 0) -> Iterator[Self]:
        """Let new URLs lead over a link with delay, and then through a pooler: `plain`, or `tracking` statements."""
        with contextlib.ExitStack() as stack:
            stack.callback(setattr, self, "port", self.port)
            if pooler:
                self.port = stack.enter_context(self._pooler(*settings, tracks=pooler == "tracking"))
            if delay_s:
                self.port = stack.enter_context(slow_link(self.port, delay_s))
            yield self

    def serve_tls(self) -> Path:
        """Restart with TLS, and return the file of the certificate, which is its own CA and names 127.0.0.1."""
        request = "req -x509 -newkey ed25519 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
        files = ["-keyout", "data/server.key", "-out", "data/server.crt"]
        command = [need("openssl", package="openssl"), *request.split(), *files]
        subprocess.run(command, check=True, capture_output=True, **self._as_user)
        query(self.url, "ALTER SYSTEM SET ssl = on")
        self.crash()
        self.start()
        return self._home / "data/server.crt"

    def new_schema(self) -> str:
        """As `new_database`, with an empty schema in a shared database, which is much faster."""
        name = f"test_{uuid4().hex[:8]}"
        query(self.url, f"CREATE SCHEMA {name} AUTHORIZATION app")
        _DIRECT[name] = self._own_port
        return f"postgresql://app:{PASSWORD}@127.0.0.1:{self.port}/postgres?search_path={name}"

    def new_database(self) -> str:
        """Create an empty database, and return its URL for its owner, who is no superuser."""
        name = f"test_{uuid4().hex[:8]}"
        query(self.url, f"CREATE DATABASE {name} OWNER app")
        return f"postgresql://app:{PASSWORD}@127.0.0.1:{self.port}/{name}"


def query(url: str, sql: str, *arguments: object) -> list[tuple[Any, ...]]:
    """Run one statement on a connection of its own, and return its rows. It reaches a schema directly."""
    return asyncio.run(fetch(url, sql, *arguments))


async def fetch(url: str, sql: str, *arguments: object) -> list[tuple[Any, ...]]:
    """As `query`, within an event loop."""
    if schema := re.search(r"search_path=(\w+)", url):
        url = re.sub(r":\d+/", f":{_DIRECT[schema[1]]}/", url)
    # After a refused login, the event loop could end before TLS has closed the socket.
    connection = await asyncpg.connect(
        url, ssl=False, timeout=WAIT_S, command_timeout=WAIT_S, statement_cache_size=0
    )
    try:
        return [tuple(row) for row in await connection.fetch(sql, *arguments)]
    finally:
        await connection.close()


@pytest.fixture(scope="module")
def postgres() -> Iterator[PostgresServer]:
    """Run a server for the tests of one module."""
    with PostgresServer() as server:
        yield server
