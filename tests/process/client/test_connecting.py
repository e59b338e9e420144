"""A client that cannot connect says why. Real: the client, loopback sockets, and a node that demands a secret."""

import asyncio
import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer.admin.endpoint import AdminClient
from sequencer.cli.exits import ExitCode
from sequencer.client import Client, connect
from sequencer.errors import (
    NotAuthorizedError,
    UnavailableError,
)
from sequencer.local.setup import free_ports
from support.processes.dev_cluster import WAIT_S, sequencer_here, wait_for

CLUSTER = "5f0c2a4e-6f0e-4c58-8d5e-3f1f2f9f1aff"


def test_nobody_is_there() -> None:
    async def body() -> None:
        address = f"127.0.0.1:{free_ports(1)[0]}"
        with pytest.raises(UnavailableError):
            await connect([address], cluster=CLUSTER, timeout_s=0.3)

    asyncio.run(body())


def test_the_wrong_secret_is_refused(tmp_path: Path) -> None:
    secrets = {name: os.urandom(32).hex().encode() for name in ("peer", "app")}
    for name, secret in secrets.items():
        (tmp_path / name).write_bytes(secret + b"\n")
    with guarded_node(tmp_path) as address:

        async def body() -> None:
            for identity, secret in (("app", secrets["peer"]), ("nobody", secrets["app"]), ("", None)):
                with pytest.raises(NotAuthorizedError):
                    await connect([address], cluster=CLUSTER, identity=identity, secret=secret)
            client = Client([address], cluster=CLUSTER, identity="app", secret=secrets["peer"])
            with pytest.raises(NotAuthorizedError):
                await client.open_session("orders")
            async with await connect(
                [address], cluster=CLUSTER, identity="app", secret=secrets["app"]
            ) as client:
                async with await client.open_session("orders") as session:
                    position = await session.publish(b"let in")
                assert (await anext(client.subscribe(position))).payload == b"let in"

        asyncio.run(asyncio.wait_for(body(), WAIT_S))
        options = ["--connect", address, "--cluster", CLUSTER, "--identity", "app", "--secret-file"]
        assert sequencer_here("publish", "x", *options, tmp_path / "app").returncode == 0
        refused = sequencer_here("publish", "x", *options, tmp_path / "peer")
        assert refused.returncode == ExitCode.FAILED
        assert "not_authorized" in refused.stderr


@contextlib.contextmanager
def guarded_node(directory: Path) -> Iterator[str]:
    """Run a cluster of one node that requires credentials, and yield its address."""
    listen, admin = (f"127.0.0.1:{port}" for port in free_ports(2))
    data = "a3b1a1de-1c7e-4f0a-9f67-0a4f6c1b2d01"
    path = directory / "node.toml"
    path.write_text(
        f'cluster = "{CLUSTER}"\nnode = 1\ndata = "{data}"\ndirectory = "data"\nlisten = "{listen}"\n'
        f'admin = "{admin}"\nadmin_token_file = "app"\n[[founders]]\nid = 1\ndata = "{data}"\n'
        '[[credentials]]\nname = "peer"\nsecret_file = "peer"\nrole = "peer"\n'
        '[[credentials]]\nname = "app"\nsecret_file = "app"\nrole = "client"\n'
        "[limits]\nreserve_bytes = 0\n",
        encoding="utf-8",
    )
    command = [sys.executable, "-m", "sequencer.cli", "node", "--config", str(path), "--init"]
    with (directory / "node.log").open("ab") as log, subprocess.Popen(command, stderr=log) as process:
        try:

            def look() -> bool | None:
                assert process.poll() is None, (directory / "node.log").read_text(encoding="utf-8")
                with contextlib.suppress(UnavailableError):
                    status = AdminClient(admin, token=(directory / "app").read_text().strip()).status()
                    return True if status.role == "leader" else None
                return None

            wait_for(look, "a node that leads")
            yield listen
        finally:
            process.terminate()
            process.wait(WAIT_S)
