"""Promotes a ledger of a million accounts under load, rolls it back, and restores it from its store alone.

Everything is real, and the replicas have the default resources, except for the memory that the guide advises.
Functions convert the accounts in both directions. The test keeps its own books, and compares them with each answer, and
at the end with all accounts.
"""

import asyncio
import random
import threading
import time
import zlib
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
from msgspec import Struct
from sequencer.client import Session
from sequencer.state_machine import message

from bench.ledgers.service import OPEN, TRANSFER, Booked, GetFees, Open, Transfer, name_of
from bench.ledgers.versions import source_of
from e2e.cluster import Provider, until
from e2e.images.variants import load_variant
from e2e.namespaces import Namespace
from e2e.object_store import ObjectStorage
from e2e.operated_cluster import OperatedCluster, Resource, new_cluster

ACCOUNTS = 1_000_000
OPENING = 10**9
STEP_S = 400.0
AT_ONCE = 5000
CALLERS = 10
SPEC = {
    "entrypoints": ["bank:Bank"],
    "clientSchemas": [OPEN, TRANSFER, 3005, 3006],
    "resources": {"memory": "1050Mi"},
    "canary": {"minMessages": 100, "minSeconds": 1, "approval": "Automatic"},
}
_AUDIT = """
import zlib

@message(schema=3006)
class Audit(Struct, frozen=True):
    start: str
    stop: str

class Bank(Bank, name="bank"):
    @answers(Audit)
    def audit(self, audit: Audit, moment: Moment) -> Booked:
        balances = [(name, it.cents) for name, it in self.accounts.range(audit.start, audit.stop)]
        return Booked("", "", zlib.crc32(repr(balances).encode()))
"""


@message(schema=3006)
class Audit(Struct, frozen=True):
    """Query for the checksum of the balances in a range of accounts."""

    start: str
    stop: str


@pytest.mark.soak
@pytest.mark.alone  # Four replicas with the default resources need most cores of a small host.
@pytest.mark.usefixtures("operator")
def test_a_million_accounts_are_promoted_rolled_back_and_restored_with_exact_books(
    namespace: Namespace,
    storage: ObjectStorage,
    provider: Provider,
    tmp_path: Path,
    say: Callable[[str], None],
) -> None:
    for version in (1, 2):
        (tmp_path / "bank.py").write_text(source_of("functions", version) + _AUDIT)
        load_variant(provider, "sequencer-node", f"localhost/ledger:{version}", tmp_path)
    storage.grant(namespace)
    backup = {name: it for name, it in storage.backup.items() if name != "everyBytes"}
    lost = new_cluster(namespace, replicas=1, backup=backup, deletionPolicy="SnapshotThenDelete")
    ledger, books = Resource(namespace, "statemachineservice", "bank"), Books()
    release(ledger, "main", 1)
    asyncio.run(books.open(lost))
    with books.under_load(lost):
        for version in (2, 1):
            say(f"version {version} answers after {release(ledger, 'main', version):.0f} s")
    asyncio.run(books.check(lost))

    # The operator deletes the data as soon as all of it is stored.
    lost.resource.delete(limit_s=STEP_S)
    ledger.delete(limit_s=STEP_S)
    restore = {"restore": {"cluster": lost.name}}
    found = new_cluster(namespace, "found", replicas=1, backup=backup, bootstrap=restore)
    say(f"the restored ledger answers after {release(ledger, 'found', 1):.0f} s")
    asyncio.run(books.check(found))
    say(f"{len(books.answers)} transfers are booked once")


def release(ledger: Resource, cluster: str, version: int) -> float:
    """Apply a version, and return the time until it answers. No pod may have run out of memory meanwhile."""
    namespace = ledger.namespace
    ledger.apply(SPEC | {"clusterRef": cluster, "image": f"localhost/ledger:{version}", "version": version})

    def answers() -> bool:
        pods = namespace.kubectl.get(
            "pods", "--namespace", namespace.name, "-l", "sequencer.dev/service=bank"
        )
        states = [one for pod in pods["items"] for one in pod["status"].get("containerStatuses", [])]
        assert not [one["lastState"] for one in states if one["restartCount"]]
        return bool(ledger.status().get("active", {}).get("version") == version)

    began_s = time.monotonic()
    look = f"See `kubectl --namespace {namespace.name} describe sms bank`."
    until(f"version {version} answers", answers, limit_s=STEP_S, look=look)
    ledger.wait_for("Ready", limit_s=STEP_S)
    return time.monotonic() - began_s


class Books:
    """What the ledger must contain."""

    def __init__(self) -> None:
        self.moved = Counter[str]()
        self.answers: list[tuple[Transfer, Booked]] = []

    async def open(self, cluster: OperatedCluster) -> None:
        """Open all accounts."""
        async with cluster.client() as client:
            session = await client.open_session("opening")
            for first in range(0, ACCOUNTS, AT_ONCE):
                await session.call("bank", Open(first, AT_ONCE), Booked, timeout_s=STEP_S)

    @contextmanager
    def under_load(self, cluster: OperatedCluster) -> Iterator[None]:
        """Send up to 200 transfers a second during the body. Each caller has accounts of its own."""
        ending = threading.Event()

        async def call(session: Session, caller: int) -> None:
            dice = random.Random(caller)  # noqa: S311  # no secret
            while not ending.is_set():
                source, target = map(name_of, dice.sample(range(caller, ACCOUNTS, CALLERS), 2))
                transfer = Transfer(f"{dice.getrandbits(128):032x}", source, target, dice.randint(1, 999))
                booked = await session.call("bank", transfer, Booked, timeout_s=STEP_S)
                self.moved.update({source: -transfer.cents - 1, target: transfer.cents})
                assert booked == Booked(transfer.key, source, OPENING + self.moved[source])
                self.answers.append((transfer, booked))
                await asyncio.sleep(CALLERS / 200)

        async def load() -> None:
            async with cluster.client() as client:
                session = await client.open_session("load")
                await asyncio.gather(*(call(session, one) for one in range(CALLERS)))

        with ThreadPoolExecutor(1) as thread:
            calling = thread.submit(asyncio.run, load())
            try:
                yield
            finally:
                ending.set()
            calling.result()

    async def check(self, cluster: OperatedCluster) -> None:
        """Repeat some transfers, which must get their first answers, and compare the fees and all balances."""
        async with cluster.client() as client:
            session = await client.open_session("audit")
            for transfer, booked in self.answers[:: len(self.answers) // 100]:
                assert await session.call("bank", transfer, Booked, timeout_s=STEP_S) == booked
            assert (await session.ask("bank", GetFees(), Booked)).value.balance == len(self.answers)
            for first in range(0, ACCOUNTS, AT_ONCE):
                names = map(name_of, range(first, first + AT_ONCE))
                balances = [(name, OPENING + self.moved[name]) for name in names]
                found = await session.ask("bank", Audit(name_of(first), name_of(first + AT_ONCE)), Booked)
                assert found.value.balance == zlib.crc32(repr(balances).encode()), first
