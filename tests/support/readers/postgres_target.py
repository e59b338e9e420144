"""PostgreSQL as a target of the fault test. The projection reaches it through a proxy."""

import contextlib
import signal
from collections.abc import Iterator
from pathlib import Path

import asyncpg
from sequencer.local import Process
from support.readers.faults import Target, cents_of
from support.readers.postgres import PASSWORD, PostgresServer, query
from support.readers.proxy import Fate, Proxy


class PostgresTarget(Target):
    """See `Target`."""

    name = "postgres"
    reader = "support.readers.projection:Numbers"
    can_clear = True
    secret = PASSWORD

    def __init__(self, server: PostgresServer, proxy: Proxy) -> None:
        self._server, self._proxy, self._url = server, proxy, server.new_schema()
        self.config = {"database": self._url.replace(f":{server.port}/", f":{proxy.port}/")}

    def take_down(self) -> None:
        """Crash the server."""
        self._server.crash()

    def bring_up(self) -> None:
        """Let it recover."""
        self._server.start()

    def lose_reply(self) -> None:
        """End the connection once the server has answered a COMMIT."""
        self._at_commit(Fate.REPLY_LOST)

    def hang(self) -> None:
        """Swallow a COMMIT, so that the transaction stays open on the server."""
        self._at_commit(Fate.HANGS)

    def pause_in_transaction(self, process: Process) -> None:
        """Pause the process in front of the server's answer to its new checkpoint, so that it keeps its locks."""

        def decide(request: bytes) -> Fate | None:
            if b'"token"' not in request:
                return None
            process.send_signal(signal.SIGSTOP)
            return Fate.PASSES

        self._proxy.arm(decide)
        self._proxy.wait()

    def newest(self) -> int:
        """Return the highest number."""
        try:
            return query(self._url, "SELECT coalesce(max(number), 0) FROM numbers")[0][0]
        except asyncpg.UndefinedTableError:
            return 0

    def effects(self) -> list[int]:
        """Return the numbers in the rows, after a check that the totals of the same moment agree with them."""
        sql = "SELECT array(SELECT number FROM numbers ORDER BY 1), (SELECT sum(amount) * 100 FROM totals)"
        ((numbers, cents),) = query(self._url, sql)
        assert (cents or 0) == sum(map(cents_of, numbers))
        return numbers

    def _at_commit(self, fate: Fate) -> None:
        self._proxy.arm(lambda request: fate if b"COMMIT\0" in request else None)
        self._proxy.wait()


@contextlib.contextmanager
def postgres_targets(directory: Path, pooler: str = "", delay_s: float = 0) -> Iterator[list[Target]]:
    """Run a server and its proxy, with a `route` between them."""
    with PostgresServer() as server, server.route(pooler, delay_s=delay_s), Proxy(server.port) as proxy:
        yield [PostgresTarget(server, proxy)]
