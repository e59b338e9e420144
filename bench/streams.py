"""Measures one HTTP gateway with 10,000 event streams. Prints lines of JSON.

The row `resume` has the longest wait of a request while all streams come back at once from a killed process. The row
`unread` has the memory while no client reads. The kernel's share comes from /proc/net/tcp, so this needs Linux. Clients
with larger receive buffers than these can raise that share to 64 KiB for each stream.
"""

import argparse
import asyncio
import contextlib
import json
import os
import re
import socket
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from itertools import batched
from pathlib import Path
from typing import Final

import psutil
from sequencer import Request
from sequencer._system._platform import raise_descriptor_limit
from sequencer.client import Client, Session
from sequencer.http_gateway.streams import OTHER_BYTES, STREAM_BYTES, STREAMS_MAX
from support.http.shop import Booked, Transfer
from support.http.site import Gateway, Site
from support.http.unread import open_stream, unsent_bytes

_TIMEOUT_S: Final = 10
_LIMIT_S: Final = 420
_EVERYBODY: Final = '"GET /all" = { events = ["Booked"], everybody = true }\n'


class Follower(asyncio.Protocol):
    """Reads the events of one caller, whose keys are numbers."""

    def __init__(self, token: str) -> None:
        self.token, self.after, self.keys, self._rest = token, b"", list[int](), b""
        self.is_open = self.is_connected = False

    async def connect(self, port: int) -> None:
        """Open a stream, from the last id if there is one."""
        self.is_connected, self._rest = True, b""
        transport, _ = await asyncio.get_running_loop().create_connection(lambda: self, "127.0.0.1", port)
        # HTTP/1.0 has no chunks.
        path = f"/events?access_token={self.token}&after={self.after.decode()}"
        transport.write(f"GET {path} HTTP/1.0\r\n\r\n".encode())

    def connection_lost(self, exc: Exception | None) -> None:
        """Note the end of the stream."""
        self.is_open = self.is_connected = False

    def data_received(self, data: bytes) -> None:
        """Note the complete events."""
        text, _, self._rest = (self._rest + data).rpartition(b"\n\n")
        self.keys += map(int, re.findall(rb'"key":"(\d+)"', text))
        if ids := re.findall(rb"id: (\d+)", text):
            self.after, self.is_open = ids[-1], True


def probe(port: int, token: str, done: Path) -> list[float]:
    """Return the waits of queries until a file exists, on one kept connection and on new ones in turn."""
    request = f"GET /balance HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {token}\r\n\r\n".encode()
    waits: list[float] = []
    with socket.create_connection(("127.0.0.1", port), _LIMIT_S) as kept:
        while not done.exists():
            began_s = time.monotonic()
            with (
                kept.dup()
                if len(waits) % 2
                else socket.create_connection(kept.getpeername(), _LIMIT_S) as one
            ):
                one.sendall(request)
                answer = one.recv(4096)
                while not answer.endswith(b"}"):
                    answer += one.recv(4096) or b"closed}"
            if not answer.startswith(b"HTTP/1.1 200"):
                raise RuntimeError(answer)
            waits.append(time.monotonic() - began_s)
            time.sleep(0.01)
    return waits


async def resume(site: Site, session: Session, count: int, rate: int) -> dict[str, float]:
    """Kill the gateway of all streams under load, and let them resume together at one that has had no stream."""
    first, second = _start(site), _start(site)
    followers = [Follower(site.issuer.token(f"user-{number}")) for number in range(count)]
    now, sent = time.monotonic, 0

    async def book() -> None:
        nonlocal sent
        began_s = now()
        while True:
            await asyncio.sleep(0.02)
            while sent < (now() - began_s) * rate:
                name = f"user-{sent % count}"
                booked = session.publish_nowait(Transfer(Request(str(sent), name), name, "till", 1))
                if not (sent := sent + 1) % 1000:
                    await asyncio.shield(booked)

    async def connect_all(gateway: Gateway, *, events: int = 0) -> int:
        """Return the number of connections that it has taken until all streams are open, and have so many events."""
        opened = 0
        while not all(one.is_open for one in followers) or sum(len(one.keys) for one in followers) < events:
            # The session needs its heartbeats between these parts.
            for part in batched([one for one in followers if not one.is_connected], 1000, strict=False):
                opened += len(await asyncio.gather(*(one.connect(gateway.port) for one in part)))
            await asyncio.sleep(0.1)
        return opened

    await connect_all(first)
    booking, done = asyncio.create_task(book()), site.folder / "done"
    with ProcessPoolExecutor(1) as pool:
        await asyncio.wrap_future(pool.submit(os.getpid))  # It has started.
        probing = pool.submit(probe, second.port, site.issuer.token("probe"), done)
        try:
            await asyncio.sleep(10)
            first.process.kill()
            await asyncio.sleep(1)
            began_s, used_s = now(), _cpu_s(second)
            opened = await connect_all(second)
            if not booking.cancel():
                booking.result()
            opened += await connect_all(second, events=sent)
            took_s, used_s = now() - began_s, _cpu_s(second) - used_s
        finally:
            done.touch()
        waits = await asyncio.wrap_future(probing)
    second.process.kill()
    # The next row needs their files.
    while any(one.is_connected for one in followers):  # noqa: ASYNC110  # 10,000 protocols have no common event
        await asyncio.sleep(0.1)
    if any(one.keys != list(range(number, sent, count)) for number, one in enumerate(followers)):
        raise RuntimeError("A stream has a gap or a double.")
    return {
        "connections": opened,
        "resumed_s": took_s,
        "cpu_s": used_s,
        "longest_wait_s": max(waits),
        "of_timeout": max(waits) / _TIMEOUT_S,
    }


async def unread(site: Site, session: Session, count: int) -> dict[str, float]:
    """Send all events to streams that nobody reads, until the gateway can write no more."""
    gateway = _start(site)
    process = psutil.Process(gateway.process.pid)
    before = process.memory_info().rss
    with contextlib.ExitStack() as stack:
        for number in range(count):
            stack.enter_context(open_stream(gateway.port, "/all", site.issuer.token(f"user-{number}")))
        requests = (Request(f"unread-{number}".ljust(128, "x"), "a") for number in range(2000))
        *transfers, last = (Transfer(one, "a" * 250, "till", 1) for one in requests)
        for transfer in transfers:
            session.publish_nowait(transfer)
        await session.call("shop", last, Booked, timeout_s=_LIMIT_S)
        peak, used_s = (0, 0, 0, 0), -1.0
        while _cpu_s(gateway) - used_s > 0.05:
            used_s = _cpu_s(gateway)
            await asyncio.sleep(2)
            resident, queued = process.memory_info().rss, unsent_bytes(gateway.port)
            peak = max(peak, (resident + sum(queued), resident, sum(queued), len(queued)))
    gateway.process.kill()
    sizes = dict(zip(("total_mib", "resident_mib", "kernel_mib"), peak[:3], strict=True))
    sizes |= {"idle_mib": before, "budget_mib": OTHER_BYTES + count * STREAM_BYTES}
    return {"open_at_peak": peak[3]} | {name: size / 2**20 for name, size in sizes.items()}


def _start(site: Site) -> Gateway:
    gateway: Gateway = site.gateway(TIMEOUT=_TIMEOUT_S).ready()  # type: ignore[no-untyped-call]
    return gateway


def _cpu_s(gateway: Gateway) -> float:
    return sum(psutil.Process(gateway.process.pid).cpu_times()[:2])


async def measure(site: Site, rows: list[str], count: int, rate: int) -> None:
    """Print the rows."""
    async with Client.from_directory(site.cluster.directory) as client:
        session = await client.open_session("load")
        for row in rows:
            async with asyncio.timeout(_LIMIT_S):
                found = await (
                    resume(site, session, count, rate) if row == "resume" else unread(site, session, count)
                )
            figures = {name: round(value, 3) for name, value in found.items()}
            print(json.dumps({"row": row, "streams": count, **figures}), flush=True)


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", nargs="+", choices=("resume", "unread"), default=["resume", "unread"])
    parser.add_argument("--streams", type=int, default=STREAMS_MAX)
    parser.add_argument("--rate", type=int, default=800, help="events in a second, while streams resume")
    options = parser.parse_args()
    raise_descriptor_limit()
    # `sequencer dev` would search these folders for code that emits a `Transfer`.
    os.environ.pop("PYTHONPATH", None)
    with (
        tempfile.TemporaryDirectory() as folder,
        Site(Path(folder), "--nodes=1", "--durability=memory") as site,  # type: ignore[no-untyped-call]
    ):
        with (site.folder / "pyproject.toml").open("a") as project:
            project.write(_EVERYBODY)
        asyncio.run(measure(site, options.rows, options.streams, options.rate))


if __name__ == "__main__":
    main()
