"""One caller offers more than the capacity through each interface, beside light callers."""

import asyncio
import contextlib
import itertools
import json
import shutil
import tempfile
import time
import uuid
from collections.abc import AsyncIterator, Iterator, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Final, NamedTuple

import aiohttp
from sequencer import Request
from sequencer.client import Client, Session
from sequencer.local import free_ports
from support.processes.dev_cluster import running

from bench.overloads import parts
from bench.overloads.load import TIMEOUT_S, WORK_S, End, Send, capacity, count, ending, offer, rounds_for

ROWS: Final = ("http", "call", "query", "queries-beside-commands", "chain", "late-reply", "outside")
_PROJECT: Final = """
[tool.sequencer]
services.desk = {{ entrypoints = ["parts:Desk"], clientSchemas = [1, 3, 9, 10], replicas = 1 }}
services.risk = {{ entrypoints = ["parts:Risk"], replicas = 1 }}
readers.cards.entrypoint = "parts:Cards"

[tool.sequencer.http.api]
port = {port}
limits.rate = 1000
routes."POST /pay" = {{ command = "Pay", everybody = true, answers = {{ Paid = 201 }} }}
routes."POST /look" = {{ query = "Look", everybody = true, answers = {{ Seen = 200 }} }}
"""


class _Row(NamedTuple):
    heavy: Send
    light: Send
    light_rate: float = 2.0
    factor: float = 3.0


class _Doors(NamedTuple):
    """Makes the requests. The heavy caller of a call has a session of its own."""

    http: aiohttp.ClientSession
    heavy: Session
    light: Session

    def post(self, path: str, callers: Sequence[str], **body: object) -> Send:
        turns = itertools.cycle(callers)

        async def send() -> End:
            headers = {"Authorization": f"Bearer {next(turns)}", "Idempotency-Key": uuid.uuid4().hex}
            async with self.http.post(path, json=body, headers=headers) as answer:
                found = json.loads(await answer.read())
            if answer.ok:
                return "answered" if found.get("is_in_time", True) else "late"
            if answer.status != HTTPStatus.SERVICE_UNAVAILABLE:
                raise SystemExit(f"{path} has answered {found}")
            return "shed" if found["code"] == "overloaded" else "late"

        return send

    def row(self, name: str, rounds: int) -> _Row:
        def pay(session: Session, rounds: int) -> Send:
            return lambda: ending(
                session.call("desk", parts.Pay(Request(uuid.uuid4().hex), rounds), parts.Paid)
            )

        def order(session: Session, rounds: int) -> Send:
            return lambda: ending(session.call("desk", parts.Order(rounds), parts.Checked, through="risk"))

        post, batch, ann = self.post, ["batch"], ["ann"]
        crowd = [f"user-{number}" for number in range(100)]
        return {
            "http": _Row(post("/pay", batch, rounds=rounds), post("/pay", ann)),
            "call": _Row(pay(self.heavy, rounds), pay(self.light, 0)),
            "query": _Row(post("/look", batch, rounds=rounds), post("/look", ann)),
            "queries-beside-commands": _Row(post("/pay", batch, rounds=rounds), post("/look", crowd), 200),
            "chain": _Row(order(self.heavy, rounds), order(self.light, 0)),
            "late-reply": _Row(post("/pay", batch, rounds=rounds, way="risk"), post("/pay", ann, way="risk")),
            "outside": _Row(post("/pay", batch, way="provider"), post("/pay", ann), factor=1.5),
        }[name]


@contextlib.asynccontextmanager
async def open_doors(port: int) -> AsyncIterator[_Doors]:
    """Connect to the gateway and to the cluster of `project`."""
    connector = aiohttp.TCPConnector(limit=0, keepalive_timeout=2)
    async with (
        aiohttp.ClientSession(f"http://127.0.0.1:{port}", connector=connector) as http,
        Client.from_directory(".sequencer") as client,
    ):
        yield _Doors(http, await client.open_session("heavy"), await client.open_session("light"))


async def _measure(port: int, name: str, seconds: float) -> dict[str, object]:
    async with open_doors(port) as doors:
        row = doors.row(name, rounds_for(WORK_S))
        most = parts.CALLS_AT_ONCE / parts.CALL_S if name == "outside" else await capacity(row.heavy)
        end_s = time.monotonic() + seconds

        def is_over() -> bool:
            return time.monotonic() >= end_s

        heavy, light = await asyncio.gather(
            offer(row.heavy, row.factor * most, is_over), offer(row.light, row.light_rate, is_over)
        )
        # Requests that have timed out may still be in front of this one.
        while await row.light() != "answered":  # noqa: ASYNC110  # only a request shows it
            await asyncio.sleep(0.1)
        backlog_s = time.monotonic() - end_s
    refusals_s = sorted(one.seconds for one in heavy if one.end == "shed")
    return {
        "capacity_per_s": round(most, 1),
        "in_time_of_capacity": round(count(heavy, "answered") / (most * (seconds + backlog_s)), 2),
        "late": count(heavy, "late"),
        "light_answered": f"{count(light, 'answered')} of {len(light)}",
        "refusal_p99_of_timeout": refusals_s
        and round(refusals_s[len(refusals_s) * 99 // 100] / TIMEOUT_S, 4),
        "backlog_of_timeout": round(backlog_s / TIMEOUT_S, 2),
    }


@contextlib.contextmanager
def project(*options: str) -> Iterator[int]:
    """Run all parts in a new current directory, and yield the port of the gateway."""
    (port,) = free_ports(1)
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        Path("pyproject.toml").write_text(_PROJECT.format(port=port), encoding="utf-8")
        shutil.copy(parts.__file__, folder)
        with running(Path(".sequencer"), *options) as cluster:
            cluster.event("ready")
            yield port


def measure(names: Sequence[str], seconds: float) -> Iterator[dict[str, object]]:
    """Yield the figures of some rows."""
    with project("--nodes=3") as port:
        for name in names:
            yield {"row": name} | asyncio.run(_measure(port, name, seconds))
