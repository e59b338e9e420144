"""A reader runs with the permissions that its guide prints, and not with a part of the log."""

import asyncio

import msgspec
import pytest
from sequencer._records._bodies import OwnerKind, schema_body
from sequencer.admin import Admin, Connection
from sequencer.errors import NotAuthorizedError
from sequencer.reader import Reader, handles
from sequencer.reading import ReaderSettings, run_reader
from sequencer.state_machine import message
from sequencer.types import FrameKind
from support.processes.dev_cluster import WAIT_S
from support.processes.secure_cluster import SecureCluster
from support.shown_output import blocks

(RULES,) = (one.text for one in blocks("docs/guides/readers.md") if one.text.startswith("# access.toml"))


@message(schema=301)
class Paid(msgspec.Struct, frozen=True):
    number: int


class Receipts(Reader):
    start = "beginning"

    def __init__(self):
        super().__init__(None)
        self.got = asyncio.Event()

    @handles(Paid)
    async def paid(self, paid, delivery):
        self.got.set()


async def pay(cluster):
    async with cluster.client() as client:
        await (await client.open_session("payer")).publish(Paid(1))


async def read(cluster, at="any", watch=lambda host: host.reader.got.wait()):
    """Run the reader until it has got a message, or until `watch` returns."""
    settings = ReaderSettings(
        cluster=cluster.name,
        addresses=tuple(cluster.addresses.values()),
        name="receipts",
        instance="a",
        read_at=at,
        tls=cluster.certificates.write("receipts"),
    )
    stopping, watching = asyncio.Event(), []

    def on_start(host):
        watching.append(asyncio.create_task(watch(host)))
        watching[0].add_done_callback(lambda _: stopping.set())

    async with asyncio.timeout(WAIT_S):
        await run_reader(settings, Receipts(), stopping, on_start=on_start)
    watching[0].result()


async def retries(host):
    while host.turn is None or "partial_log" not in host.turn.problem:  # noqa: ASYNC110
        await asyncio.sleep(0.02)
    assert (host.turn.state, host.turn.cursor) == ("retrying", 0)


def test_a_reader_that_may_not_read_the_whole_log_ends_and_names_its_rules(tmp_path):
    with SecureCluster(tmp_path, RULES.replace('read = "all"', 'read = ["billing"]')) as cluster:
        cluster.leader()
        cluster.finalize()
        tls = cluster.certificates.write("operator", name="admin")
        body = schema_body(schema_id=301, version=1, owner_kind=OwnerKind.CLASS, owner=0)
        Admin(Connection(admin_endpoints=[cluster.configs[1].admin], tls=tls)).log.send(
            FrameKind.SCHEMA_REGISTRATION, body
        )
        asyncio.run(pay(cluster))
        with pytest.raises(NotAuthorizedError, match=r'groups = \["receipts"\].*read = "all"'):
            asyncio.run(read(cluster))
        cluster.rules = cluster.rules.replace('read = ["billing"]', 'read = "all"')
        # One member still has the old rules.
        late = cluster.leader() % 3 + 1
        cluster.renew(*(node for node in cluster.configs if node != late))
        asyncio.run(read(cluster, cluster.addresses[late], retries))
        cluster.renew(late)
        asyncio.run(read(cluster, cluster.addresses[late]))
