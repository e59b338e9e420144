"""A gateway gives a snapshot to a store that lacks one; `backup upload` does so from outside, also for a replica.

Directories and stores are real; there are no nodes.
"""

import asyncio
import os

import pytest
from sequencer.backup import SnapshotStore
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.gateway import Gateway, GatewaySettings
from sequencer.gateway._role import RoleView
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead
from sequencer.object_store import ObjectStore
from support.logs.stored import OLD


class Door(Gateway):
    def snapshot(self):
        return b"\x01"


def test_a_snapshot_is_due_if_a_store_has_none_and_the_beginning_of_the_log_is_gone(tmp_path, monkeypatch):
    monkeypatch.setattr("sequencer.gateway._snapshots._STORES_EVERY_S", 0)
    settings = GatewaySettings(
        cluster=OLD, addresses=("a:1",), group="g", name="n", stores=(str(tmp_path / "s"),)
    )

    async def story(snapshots):
        asked = asyncio.Queue()

        async def can_read(position):
            asked.put_nowait(answer := asyncio.Future())
            return await answer

        task = asyncio.create_task(snapshots.keep_stored(can_read))
        (await asked.get()).set_result(True)
        question = await asked.get()
        assert not snapshots.is_due(64, is_busy=True)
        question.set_result(False)
        await asked.get()
        assert snapshots.is_due(64, is_busy=True)
        task.cancel()
        await snapshots.save(64, RoleView(1))
        await snapshots.finish()
        assert not snapshots._saved.is_missing_in_a_store()
        next((tmp_path / "s").rglob("*.data")).unlink()
        assert snapshots._saved.is_missing_in_a_store()

    with SnapshotDirectory(tmp_path / "state") as directory:
        asyncio.run(asyncio.wait_for(story(GatewaySnapshots(settings, Door(), directory)), 60))


@pytest.mark.parametrize("is_gateway", [False, True])
def test_upload_takes_only_a_snapshot_that_its_process_would_store(tmp_path, is_gateway):
    state, url = tmp_path / "state", str(tmp_path / "new")
    upload = ["backup", "upload", str(state), "--store", url]
    with SnapshotDirectory(state) as directory:
        for position in (64, 128):
            head = SnapshotHead(cluster=OLD, service=7, name="bank", version=2, position=position, digest=9)
            directory.save(head, b"state")
        assert run(upload) == ExitCode.FAILED
        if not is_gateway:
            directory.note_marker_time(1)
            assert run([*upload, "--of-gateway"]) == ExitCode.CONFIGURATION
            os.link(directory.marked_path(64), state / f"upload-{64:020d}-v2-{9:016x}")
        before = sorted(state.iterdir())
        for _ in range(2):
            assert run([*upload, *["--of-gateway"] * is_gateway]) == ExitCode.OK
        assert sorted(state.iterdir()) == before
    store = SnapshotStore(ObjectStore(url), cluster=OLD, service=7, is_gateway=is_gateway)
    (stored,) = store.newest()
    assert (stored.position, stored.version, stored.is_gateway) == (128 if is_gateway else 64, 2, is_gateway)
    store.verify(stored)
