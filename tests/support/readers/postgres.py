"""A real PostgreSQL server on the loopback interface, which tests can crash and restart."""

import asyncio
import contextlib
import os
import pwd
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

PASSWORD = "never-in-a-log"  # noqa: S105  # of a server that the tests own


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
    """

    def __init__(self, *, syncs: bool = False) -> None:
        self._syncs = syncs
        self.programs = programs()
        (self.port,) = free_ports(1)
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
        settings = ["listen_addresses=127.0.0.1", f"port={self.port}", "unix_socket_directories="]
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
    def pooler(self) -> Iterator[str]:
        """Run PgBouncer in front of a new database, and provide its URL. All clients share one session in turn."""
        program, (port,) = need("pgbouncer", package="pgbouncer"), free_ports(1)
        name = self.new_database().rpartition("/")[2]
        version = subprocess.check_output([program, "--version"], text=True).split()[1]
        # Newer releases can track prepared statements, which would hide a client that keeps any.
        tracks = tuple(map(int, version.split(".")[:2])) >= (1, 21)
        settings = self._home / f"{name}.ini"
        settings.write_text(
            f"[databases]\n{name} = host=127.0.0.1 port={self.port} user=app password={PASSWORD}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n"
            f"pool_mode = transaction\ndefault_pool_size = 1\n{'max_prepared_statements = 0' * tracks}\n",
            encoding="utf-8",
        )
        settings.chmod(0o644)
        url = f"postgresql://app@127.0.0.1:{port}/{name}"
        with self._run(program, settings, stop="KILL"):
            self._wait_for(url, "the start of PgBouncer")
            yield url

    def new_schema(self) -> str:
        """As `new_database`, with an empty schema in a shared database, which is much faster."""
        name = f"test_{uuid4().hex[:8]}"
        query(self.url, f"CREATE SCHEMA {name} AUTHORIZATION app")
        return f"postgresql://app:{PASSWORD}@127.0.0.1:{self.port}/postgres?search_path={name}"

    def new_database(self) -> str:
        """Create an empty database, and return its URL for its owner, who is no superuser."""
        name = f"test_{uuid4().hex[:8]}"
        query(self.url, f"CREATE DATABASE {name} OWNER app")
        return f"postgresql://app:{PASSWORD}@127.0.0.1:{self.port}/{name}"


def query(url: str, sql: str, *arguments: object) -> list[tuple[Any, ...]]:
    """Run one statement on a connection of its own, and return its rows."""
    return asyncio.run(fetch(url, sql, *arguments))


async def fetch(url: str, sql: str, *arguments: object) -> list[tuple[Any, ...]]:
    """As `query`, within an event loop."""
    connection = await asyncpg.connect(url, timeout=WAIT_S, command_timeout=WAIT_S, statement_cache_size=0)
    try:
        return [tuple(row) for row in await connection.fetch(sql, *arguments)]
    finally:
        await connection.close()


@pytest.fixture(scope="module")
def postgres() -> Iterator[PostgresServer]:
    """Run a server for the tests of one module."""
    with PostgresServer() as server:
        yield server
