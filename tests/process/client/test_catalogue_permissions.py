"""Who may read and change the catalogue, and a catalogue of several pages. Three nodes with TLS are real."""

import asyncio

import pytest
from msgspec import defstruct
from sequencer import _native
from sequencer._records._reader_records import reader_group
from sequencer.catalogue.forms import describe
from sequencer.catalogue.values import Entry, Part, Use, declaration_body, read_pages
from sequencer.client import Client
from sequencer.client.declaring import Candidate
from sequencer.errors import NotAuthorizedError
from support.processes.dev_cluster import WAIT_S
from support.processes.secure_cluster import SecureCluster

RULES = """
[identities.desk]
groups = ["east", "west", "north"]
publish = [7]
"""
FORM = describe(defstruct("Wide", [(f"field_{index}", int) for index in range(100)]))
ENTRIES = tuple(Entry(schema, 1, Use.HANDLES, FORM) for schema in range(1, 21))


async def play(cluster):
    addresses, tls = list(cluster.addresses.values()), cluster.certificates.write("desk")
    async with Client(addresses, cluster=cluster.name, tls=tls) as desk, cluster.client() as operator:
        parts = [Part("gateway", name, ENTRIES) for name in ("east", "west", "north")]
        for part in parts:
            group = reader_group(part.name)
            session = await desk.open_session(f"desk/{part.name}", group=group, idle_timeout_s=WAIT_S)
            while (facts := await operator._facts().reader(part.name)).holder != session.id:  # noqa: ASYNC110
                await asyncio.sleep(0.02)
            await Candidate(desk, part, build=1, group=group).declare(facts.role_epoch)

        for body, source, permission in (
            (declaration_body(Part("gateway", "south"), epoch=1), reader_group("south"), "groups"),
            (declaration_body(Part("service", "bank"), epoch=1), 7, "run"),
            (_native.encode_record("undeclared", part="gateway")[2], group, "administer"),
            (_native.encode_record("schema_released", schema=7)[2], 0, "administer"),
        ):
            assert (await desk._facts().command(body, source_id=source))["facts"]["permission"] == permission
        assert (await desk._facts().lookup("inputs", "0"))["parts"] == []
        with pytest.raises(NotAuthorizedError) as refused:
            await desk._facts().lookup("catalogue", "0")
        assert refused.value.facts["permission"] == "read"

        first = await operator._facts().lookup("catalogue", "0")
        second = await operator._facts().lookup("catalogue", str(first["next"]))
        assert second["next"] is None
        assert sorted(read_pages([first, second]).parts, key=str) == sorted(parts, key=str)


def test_a_program_declares_only_itself_and_a_large_catalogue_comes_in_pages(tmp_path):
    with SecureCluster(tmp_path, RULES) as cluster:
        cluster.finalize()
        asyncio.run(asyncio.wait_for(play(cluster), WAIT_S))
