"""Clients that find a restored cluster by its directory read the log from before the restore.

Input: a message in a real cluster, which the real commands copy to a directory and restore.
"""

import asyncio
import json
import subprocess
import sys

from sequencer.client import Client as AsyncClient
from sequencer.client.blocking import Client
from sequencer.types import FrameKind
from support.processes.dev_cluster import WAIT_S, running, sequencer_here, wait_for


def copied_end(cluster):
    shown = sequencer_here("backup", "status", "-o", "json", "--dir", cluster.directory)
    return max((one["end"] for one in json.loads(shown.stdout or "[]")), default=0)


def test_both_clients_read_the_log_from_before_the_restore(tmp_path):
    old, new = tmp_path / "old", tmp_path / "new"
    with running(old, "--nodes", "1") as cluster:
        with Client.from_directory(old) as client, client.open_session("before") as session:
            position = session.publish(b"before")
        command = [
            sys.executable,
            "-m",
            "sequencer.cli",
            "backup",
            "archiver",
            "--delay",
            "0.1",
            "--dir",
            old,
        ]
        with subprocess.Popen(command) as copy:
            try:
                wait_for(lambda: copied_end(cluster) > position or None, "the copy")
            finally:
                copy.terminate()
                copy.wait(WAIT_S)
    restored = sequencer_here("backup", "restore", "--dir", old, "--into", new, "--nodes", "1")
    assert restored.returncode == 0, restored.stderr

    async def read():
        async with AsyncClient.from_directory(new) as client:
            return [one.payload async for one in client.subscribe(live=False, kinds=[FrameKind.MESSAGE])]

    with running(new), Client.from_directory(new) as client:
        assert [one.payload for one in client.subscribe(live=False, kinds=[FrameKind.MESSAGE])] == [b"before"]
        assert asyncio.run(read()) == [b"before"]
