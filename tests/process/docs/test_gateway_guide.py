"""The gateway guide: its class runs as printed, in a pair whose active gateway hands over and is killed.

Input: the program in docs/guides/gateways.md, and clients of its protocol. Nodes, the service and two gateways are
real.
"""

import asyncio
import itertools
import re
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from sequencer.gateway.testing import MemoryGateways
from sequencer.local.setup import free_ports
from sequencer.testing import MemoryLog
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.gateways import GatewayProcess
from support.processes.services import ReplicaProcess

GUIDE = Path(__file__).parents[3] / "docs" / "guides" / "gateways.md"
FILE = re.compile(r"^```python\n# (\w+\.py)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def say(port: int, line: str, login: str = "ann secret") -> str:
    """Send a line, and return the first reply; empty if the port is closed or the connection ends."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=WAIT_S) as connection:
            connection.sendall(f"{login}\n{line}\n".encode())
            return connection.makefile().readline().strip()
    except OSError:
        return ""


def test_its_gateway_takes_lines_and_goes_on_after_a_hand_over_and_a_crash(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = {found[1]: found[2] for found in FILE.finditer(GUIDE.read_text(encoding="utf-8"))}
    assert set(files) == {"lines.py", "test_lines.py"}
    (tmp_path / "lines.py").write_text(files["lines.py"], encoding="utf-8")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    ports = free_ports(2)
    with (
        Cluster(tmp_path) as cluster,
        ReplicaProcess(cluster, "room", 0, machine="lines:Room", schemas=(501,)) as replica,
    ):
        replica.wait_until_ready()
        options = []
        for port in ports:
            config = tmp_path / f"{port}.toml"
            config.write_text(
                f'port = {port}\npasswords = {{ann = "secret", bob = "other"}}\n', encoding="utf-8"
            )
            options.append(("--config", str(config), "--public", f"127.0.0.1:{port}"))
        with GatewayProcess(cluster, "lines:Lines", "lines", "east", *options[0]) as east:
            east.wait_for_state("active")
            with GatewayProcess(cluster, "lines:Lines", "lines", "west", *options[1]) as west:
                west.wait_until_in_line()
                assert say(ports[0], "1 hello") == "1 1 hello"
                assert say(ports[0], "9 forged", "ann other") == say(ports[0], "9 forged", "eve ") == ""
                assert say(ports[1], "2 hello") == f"standby 127.0.0.1:{ports[0]}"
                assert say(ports[0], "x y").startswith("not taken: ")
                east.hand_over()
                west.wait_for_state("active")
                east.wait_until_in_line(2)
                assert say(ports[1], "2 again") == "2 2 again"
                west.kill()

                def look() -> str | None:
                    found = say(ports[0], "3 still here")
                    return None if not found or found.startswith("standby") else found

                assert wait_for(look, "an answer") == "3 3 still here"
                check_changes_of_the_leader(cluster, ports[0])


def check_changes_of_the_leader(cluster: Cluster, port: int) -> None:
    """A client keeps its connection, and gets each of its lines once."""
    with (
        socket.create_connection(("127.0.0.1", port), timeout=WAIT_S) as connection,
        ThreadPoolExecutor() as pool,
    ):
        answers, keys = connection.makefile(), itertools.count(4)
        connection.sendall(b"ann secret\n")
        for _ in range(3):
            transfer = pool.submit(cluster.hand_over, cluster.leader() % 3 + 1)
            is_over = False
            while not is_over:
                is_over, key = transfer.done(), next(keys)
                connection.sendall(f"{key} on\n".encode())
                assert answers.readline() == f"{key} {key} on\n"
            transfer.result()
        assert say(port, "1 private", "bob other") == "1 1 private"
        connection.sendall(f"{(key := next(keys))} last\n".encode())
        assert answers.readline() == f"{key} {key} last\n"


def test_a_gateway_that_hands_over_releases_its_clients_without_a_tick() -> None:
    lines = {"__name__": __name__}
    exec(FILE.search(GUIDE.read_text(encoding="utf-8"))[2], lines)  # noqa: S102

    async def play():
        log = MemoryLog()
        log.start(lines["Room"])
        async with (
            asyncio.timeout(WAIT_S),
            MemoryGateways(log, lambda: lines["Lines"](lines["Config"](0, {"ann": "secret"}))) as gateways,
        ):
            reader, writer = await gateways.connect()
            writer.write(b"ann secret\n1 hello\n")
            await reader.readline()
            gateways.hand_over()
            assert (await reader.read()).startswith(b"standby")

    asyncio.run(play())


def test_its_test_passes(tmp_path: Path) -> None:
    for found in FILE.finditer(GUIDE.read_text(encoding="utf-8")):
        (tmp_path / found[1]).write_text(found[2], encoding="utf-8")
    subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, check=True, timeout=WAIT_S)
