"""The lookup and the cursor of a reader, through real nodes with TLS and the narrowest permissions."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from sequencer._records._reader_records import READER_DATA_BYTES_MAX, reader_group
from sequencer.client import Client
from sequencer.errors import NotActiveError, NotAuthorizedError, RefusedError, RejectedError
from support.processes.dev_cluster import WAIT_S
from support.processes.secure_cluster import SecureCluster

RULES = """
[identities.report]
groups = ["report"]
read = "all"
[identities.other]
groups = ["other", "report"]
read = ["ledger"]
"""


@pytest.fixture
def cluster(tmp_path) -> Iterator[SecureCluster]:
    with SecureCluster(tmp_path, RULES, version=1) as cluster:
        cluster.leader()
        yield cluster


def client_of(cluster, identity):
    addresses = list(cluster.addresses.values())
    return Client(addresses, cluster=cluster.name, tls=cluster.certificates.write(identity))


def order(cluster, kind, position=0):
    body = {"kind": kind, "position": position}
    return cluster.tell_leader("/v1/readers/report/orders", body)


@contextmanager
def refused(error, kind, **facts):
    with pytest.raises(error) as raised:
        yield
    assert raised.value.kind == kind and facts.items() <= raised.value.facts.items()


async def role_of(client, session):
    """Wait until the session holds the role, and return the arguments of its reports."""
    while (facts := await client._facts().reader("report")).holder != session.id:  # noqa: ASYNC110
        await asyncio.sleep(0.02)
    assert facts.holder_name == session.name
    return {
        "session": session.id,
        "role_epoch": facts.role_epoch,
        "rewind": facts.rewind,
        "cursor": facts.end,
    }


async def play(cluster):
    async with client_of(cluster, "report") as client, client_of(cluster, "other") as other:
        facts, group = client._facts(), reader_group("report")
        first = await client.open_session("report/a", group=group, idle_timeout_s=WAIT_S)
        second = await client.open_session("report/b", group=group, idle_timeout_s=WAIT_S)
        assert not (await facts.reader("report")).is_known
        assert await facts.lookup("no such topic", "") is None
        with pytest.raises(RejectedError, match="sequencer finalize"):
            await facts.store_cursor("report", **await role_of(client, first))
        await asyncio.to_thread(cluster.finalize)

        own, data = await role_of(client, first), bytes(range(256)) * (READER_DATA_BYTES_MAX // 256)
        token = await facts.store_cursor("report", **own, data=data, state="stopped", problem="é" * 600)
        found = await facts.reader("report")
        assert (found.cursor, found.data, found.problem) == (own["cursor"], data, "é" * 512)
        assert own["cursor"] <= token < found.end

        # Each identity has its own groups and sessions, and needs no permission to publish.
        with refused(NotAuthorizedError, "not_permitted", permission="groups"):
            await facts.reader("other")
        with refused(NotAuthorizedError, "not_permitted", permission="read"):
            await other._facts().reader("other")
        with refused(NotAuthorizedError, "not_permitted", permission="sessions"):
            await other._facts().store_cursor("report", **own)
        with refused(NotAuthorizedError, "not_permitted", permission="publish"):
            await client.open_session("report/without a role")
        with refused(RefusedError, "reader_active"):
            await asyncio.to_thread(order, cluster, "delete")

        await first.close()
        successor = await role_of(client, second)
        with pytest.raises(NotActiveError):
            await facts.store_cursor("report", **own)
        assert await facts.store_cursor("report", **successor, data=b"source:7") > token
        (shown,) = (await asyncio.to_thread(lambda: cluster.admin(cluster.leader()).status())).readers
        assert shown.is_source and 0 < shown.vacant_ns <= shown.reported_ns
        rewind = (await asyncio.to_thread(order, cluster, "rewind", token))["facts"]["position"]
        with refused(RejectedError, "reader_rewound"):
            await facts.store_cursor("report", **successor)

        cluster.kill(cluster.leader())
        found = await facts.reader("report")
        assert (found.cursor, found.rewind, found.rewind_to, found.data) == (token, rewind, token, b"")
        return token


def test_only_the_active_instance_moves_the_cursor_which_survives_the_leader(cluster):
    cursor = asyncio.run(asyncio.wait_for(play(cluster), 3 * WAIT_S))
    status = cluster.admin(cluster.leader()).status()
    assert [(one.name, one.cursor, one.held_from) for one in status.readers] == [("report", cursor, cursor)]
    assert (status.retention.holder.kind, status.retention.holder.name) == ("reader", "report")
