"""Instances of a projection, whose transactions a test commits in place of the host."""

import asyncio
import contextlib
import sqlite3
from decimal import Decimal

import pytest
from sequencer.connectors.sql import Projection, ProjectionConfig, Table
from sequencer.reader import Checkpoint
from support.processes.dev_cluster import WAIT_S
from support.readers.postgres import query

BALANCES = Table("balances", {"account": str, "amount": Decimal, "moves": int}, key="account")
INSERT = "INSERT INTO balances VALUES ($1, $2, $3)"
ADD = (
    "INSERT INTO balances VALUES ($1, $2, 1) ON CONFLICT (account) "
    "DO UPDATE SET amount = numeric_add(balances.amount, $2), moves = balances.moves + 1"
)
ONE = (ADD, "ida", Decimal(1))


class Instance:
    """One instance of a projection, with the checkpoint that it expects."""

    def __init__(self, runner, url, tables, name, token, **attributes):
        self.runner, self.token, self.expected = runner, token, None
        self.projection = type("Report", (Projection,), {"tables": tables, **attributes})(
            ProjectionConfig(database=url)
        )
        self.projection.name, self.projection.timeout_s = name, 20 * WAIT_S

    def run(self, coroutine):
        """Wait for a coroutine."""
        return self.runner.run(asyncio.wait_for(coroutine, WAIT_S))

    def read(self):
        """Read the checkpoint, and expect it from now on."""
        self.expected = self.run(self.projection.read_checkpoint())
        return self.expected

    def commit(self, *statements, clear=False):
        """Commit tuples of SQL and arguments."""
        self.run(self.committing(*statements, clear=clear))

    async def committing(self, *statements, clear=False):
        """As `commit`, within the event loop."""
        self.projection.effects = []
        for statement in statements:
            self.projection.execute(*statement)
        new = Checkpoint(
            cluster="c", position=self.expected.position + 1 if self.expected else 0, token=self.token
        )
        await self.projection.commit(self.projection.effects, self.expected, new, clear=clear)
        self.expected = new


@pytest.fixture
def start():
    """Return a function that starts an instance, and reads its checkpoint."""
    with asyncio.Runner() as runner, contextlib.ExitStack() as stack:

        def start(url, *tables, name="report", token=1, **attributes):
            instance = Instance(runner, url, tables or (BALANCES,), name, token, **attributes)
            stack.callback(lambda: instance.run(instance.projection.close()))
            instance.read()
            return instance

        yield start


def sql(url, text):
    """Run a statement as another program does."""
    if url.startswith("postgresql:"):
        return query(url, text)
    with contextlib.closing(sqlite3.connect(url.removeprefix("sqlite:///"), isolation_level=None)) as other:
        return other.execute(text).fetchall()


def balances(url):
    """Return the amount and the moves of each account."""
    return {name: (str(amount), moves) for name, amount, moves in sql(url, "SELECT * FROM balances")}
