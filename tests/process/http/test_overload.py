"""A real service that is asked for more than it can take, over HTTP and by calls. No shed command enters the log."""

import asyncio
import itertools
from collections import Counter

import httpx2
import pytest
from sequencer import Request
from sequencer.client import Client
from sequencer.errors import NoAnswerError
from support.http.shop import OPENING, Booked, Transfer
from support.http.site import Site
from support.processes.dev_cluster import WAIT_S, wait_for

TIMEOUT_S, EVERY_S, SHED = 8, 0.01, 20


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("shop"), "--nodes=1", "--durability=memory") as found:
        yield found


@pytest.fixture(scope="module")
def gateway(site):
    return site.gateway(TIMEOUT=TIMEOUT_S).ready()


async def overload(send):
    """Send until some requests are shed, and return how all have ended."""
    ends = Counter()

    async def one(number):
        ends.update([await send(f"k{number}")])

    async with asyncio.timeout(WAIT_S), asyncio.TaskGroup() as group:
        for number in itertools.takewhile(lambda _: ends.get("overloaded", 0) < SHED, itertools.count()):
            group.create_task(one(number))
            await asyncio.sleep(EVERY_S)
    return ends


def spent(gateway, caller):
    def look():
        answer = gateway.client.get("/balance", headers=gateway.headers(caller))
        return answer.json() if answer.is_success else None

    return OPENING - wait_for(look, "a balance")["cents"]


def test_http_requests_are_shed(gateway):
    async def run():
        limits = httpx2.Limits(max_connections=None)
        async with httpx2.AsyncClient(trust_env=False, timeout=WAIT_S, limits=limits) as client:

            async def send(key):
                body = {"target": "till", "cents": 1, "memo": "slow"}
                headers = gateway.headers("heavy", key)
                answer = await client.post(f"{gateway.url}/transfers", json=body, headers=headers)
                end = answer.status_code, answer.json().get("code")
                return {(201, None): "booked", (503, "unknown_result"): "late", (503, "overloaded"): end[1]}[
                    end
                ]

            return await overload(send)

    ends = asyncio.run(run())
    assert spent(gateway, "heavy") == ends["booked"] + ends["late"] > 0


def test_calls_are_shed_and_messages_are_not(site, gateway):
    async def run():
        async with Client.from_directory(site.cluster.directory) as client:
            session, published = await client.open_session("heavy"), 0

            async def send(key):
                nonlocal published
                transfer = Transfer(Request(key), "batch", "till", 1, "slow")
                try:
                    await session.call("shop", transfer, Booked, timeout_s=TIMEOUT_S)
                except NoAnswerError as error:
                    if (error.kind, error.position) == ("overloaded", None):
                        await session.publish(Transfer(Request(f"p{key}"), "batch", "till", 1))
                        published += 1
                    return error.kind or "late"
                return "booked"

            return await overload(send), published

    ends, published = asyncio.run(run())
    assert spent(gateway, "batch") == ends["booked"] + ends["late"] + published
