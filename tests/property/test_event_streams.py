"""The real event streams of HTTP gateways, in virtual time, against a model of a cluster with real frames.

Clients read as a browser does. They pause, lose their connection, and come back at either of two gateways. The index
is so small that pages are evicted all the time. Checked: each client gets exactly its events, and is refused for good
only if the log has lost its position, or has an event that cannot be read.
"""

import asyncio
import contextlib
import json
import random
from bisect import bisect_left
from collections import Counter
from types import SimpleNamespace

import pytest
from msgspec import Struct
from sequencer import message
from sequencer._native import encode_frame
from sequencer.client import Batch
from sequencer.client._facts import Descent
from sequencer.client.messages import encode_message
from sequencer.errors import SubscriptionEndedError, UnavailableError
from sequencer.http_gateway import event_index, events
from sequencer.http_gateway.events import Events
from sequencer.http_gateway.refusals import Refusal
from sequencer.http_gateway.routes import Route
from sequencer.http_gateway.settings import RouteSettings
from sequencer.types import FrameKind
from support.virtual_loop import VirtualLoop


@message(schema=1)
class Paid(Struct, frozen=True):
    number: int
    payer: str
    payee: str
    memo: str


def route(name, owner):
    settings = RouteSettings(events=("Paid",), owner=owner)
    return Route(name=name, method="GET", path="/", kind="events", settings=settings, answers={Paid: 200})


ROUTES = SENT, RECEIVED, ALL = route("sent", "payer"), route("received", "payee"), route("all", "")
OWNERS = ("", *"abcde")


class Log:
    """Has the events as (position, event), with None for one that cannot be read."""

    def __init__(self, seed):
        self.dice = random.Random(seed)  # noqa: S311  # repeatable
        self.positions, self.frames, self.events, self.restores = [], [], [], []
        self.start = self.end = self.read_bytes = 0
        self.closed_at, self.failing, self.grown = None, 0.0, asyncio.Event()

    def append(self, schema, version, payload):
        frame = encode_frame(
            FrameKind.MESSAGE, payload, at=self.end, term=1, schema_id=schema, schema_version=version
        )
        self.positions.append(self.end)
        self.frames.append(frame)
        self.end += len(frame)
        self.grown.set()

    def pay(self, payer, payee="", memo=""):
        self.events.append((self.end, paid := Paid(len(self.events), payer, payee, memo)))
        self.append(*encode_message(paid))

    def poison(self):
        self.events.append((self.end, None))
        self.append(1, 9, b"?")

    async def switch_over(self):
        """Close the log. It still gets frames that are no events, and the next site lacks them."""
        self.closed_at, kept = self.end, len(self.frames)
        for _ in range(20):
            self.append(2, 1, b"")
            await asyncio.sleep(0.2)
        del self.positions[kept:], self.frames[kept:]
        self.restores.append(Descent("old", self.closed_at, self.end + 8000, "replacement"))
        self.end, self.closed_at = self.end + 8000, None
        self.append(2, 1, b"")

    async def _follow(self, position, at=None):
        dice, site = self.dice, len(self.restores)
        if position not in (self.end, *(one.position for one in self.restores), *self.positions):
            raise SubscriptionEndedError("", reason="no_such_position", position=self.end)
        while True:
            await asyncio.sleep(dice.choice((0, 0, 0.001, 0.02)))
            while position >= self.end:
                self.grown.clear()
                await self.grown.wait()
            if position < self.start:
                raise SubscriptionEndedError("", reason="trimmed", position=self.start)
            if at is None and (site < len(self.restores) or dice.random() < self.failing / 10):
                raise SubscriptionEndedError("", reason="other_history", position=position)
            if at is not None and dice.random() < self.failing:
                await asyncio.sleep(dice.choice((0, 0, 0, 100)))
                raise UnavailableError("", retry_after_s=1)
            first = bisect_left(self.positions, position)
            begin, frames = self.positions[first], b""
            for number in range(first, min(first + dice.randint(1, 30), len(self.frames))):
                frames += self.frames[number] * (self.positions[number] == begin + len(frames))
            position = begin + len(frames)
            self.read_bytes += len(frames)
            yield Batch(begin, 1, self.end, frames)


class Cluster:
    """What a gateway sees of the log."""

    def __init__(self, log):
        self.client, self.is_shut = log, False

    async def facts(self):
        await asyncio.sleep(0.002)
        log = self.client
        self.is_shut = log.closed_at is not None
        if self.is_shut:
            self.on_shut()
        return SimpleNamespace(end=log.end, is_shut=self.is_shut, restores=tuple(log.restores))

    async def keep(self):
        while True:
            await asyncio.sleep(1)
            await self.facts()


class Client:
    """Reads streams as `EventSource` does."""

    def __init__(self, log, gateways, route, owners, after=None, *, trouble=0.0):
        self.log, self.gateways, self.route, self.owners, self.trouble = log, gateways, route, owners, trouble
        self.begin = self.after = after
        self.got, self.is_lost = [], False

    async def follow(self):
        while True:
            gateway, self.unread = self.log.dice.choice(self.gateways), b""
            try:
                async with gateway.join(self.route, self.owners, self.after) as stream:
                    self.expire = lambda gateway=gateway, stream=stream: gateway.end(stream)
                    await gateway.send(stream, self.read)
            except Refusal as refusal:
                if refusal.code == "cannot_resume":
                    self.is_lost = True
                    return
            except ConnectionError:
                pass
            await asyncio.sleep(self.log.dice.uniform(0.1, 1))

    async def read(self, piece):
        dice = self.log.dice
        assert 0 < len(piece) <= events.WIDE_BYTES
        trouble = dice.choice(("cut", "pause", "expiry")) if dice.random() < self.trouble else ""
        self.unread += piece[: dice.randrange(len(piece))] if trouble == "cut" else piece
        *blocks, self.unread = self.unread.split(b"\n\n")
        for block in blocks:
            lines = [line.split(":", 1) for line in block.decode().split("\n")]
            fields = dict(lines)
            assert len(fields) == len(lines)
            self.after = int(fields["id"])
            self.begin = self.after if self.begin is None else self.begin
            if fields["event"] == " Paid":
                self.got.append(Paid(**json.loads(fields["data"])))
        if trouble == "cut":
            raise ConnectionError
        if trouble == "expiry":
            self.expire()
        if trouble == "pause":
            await asyncio.sleep(dice.uniform(0, 8))

    def check(self):
        owner, log = self.route.settings.owner, self.log
        own = [
            (at, one)
            for at, one in log.events
            if at >= self.begin and (one is None or not owner or getattr(one, owner) in self.owners)
        ]
        assert self.got == [one for at, one in own if not self.is_lost or at < self.after]
        assert not self.is_lost or self.after < log.start or own[len(self.got)][1] is None


@contextlib.asynccontextmanager
async def site(seed, count):
    """Provide a log, gateways, and a function that starts a client. At the end, check all clients."""
    log, clients = Log(seed), []
    clusters = [Cluster(log) for _ in range(count)]
    gateways = [Events(one, ROUTES, integers_as_text=False) for one in clusters]

    def start(*arguments, **options):
        clients.append(client := Client(log, gateways, *arguments, **options))
        tasks.append(group.create_task(client.follow()))
        return client

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(one.follow()) for one in gateways]
        tasks += [group.create_task(one.keep()) for one in clusters]
        yield log, gateways, start
        log.failing = 0
        for client in clients:
            client.trouble = 0
        await asyncio.sleep(120)
        for task in tasks:
            task.cancel()
    for client in clients:
        client.check()
    assert not any(one._streams or one._waiting or one._wide for one in gateways)


def run_virtually(story):
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(story)


@pytest.fixture
def small(monkeypatch):
    for module, name, value in (
        (event_index, "INDEX_BYTES", 40_000),
        (event_index, "SPAN_BYTES", 2000),
        (events, "SPAN_BYTES", 2000),
        (events, "_NEAR_BYTES", 8000),
        (events, "WIDE_BYTES", 2048),
        (events, "WIDE_MAX", 2),
        (events, "_STEPS_IN_TURN", 3),
        (events, "_STREAMS_IN_TURN", 2),
        (events, "_HEARTBEAT_S", 2.0),
    ):
        monkeypatch.setattr(module, name, value)


@pytest.mark.usefixtures("small")
@pytest.mark.parametrize("seed", range(20))
def test_a_stream_has_exactly_the_events_of_its_owners(seed):
    async def story():
        async with site(seed, 2) as (log, _, start):
            dice, log.failing = log.dice, seed % 2 * 0.05
            for step in range(300):
                for _ in range(dice.choice((1, 1, 1, 8))):
                    log.pay(*dice.choices(OWNERS, k=2), "x" * dice.choice((900, 5000, *[0] * 30)))
                    log.append(2, 1, b"other")
                if step % 25 == 24:
                    after = dice.choice((None, log.end, dice.choice(log.positions)))
                    owners = dice.choices(OWNERS, k=dice.randint(0, 3))
                    start(
                        dice.choice((SENT, RECEIVED, *ROUTES)), owners, after, trouble=dice.choice((0, 0.1))
                    )
                if step == 150 and seed % 4 == 1:
                    log.start = dice.choice(log.positions)
                if step == 200 and seed % 4 >= 2:
                    await log.switch_over()
                if step == 250 and seed % 8 == 4:
                    log.poison()
                await asyncio.sleep(dice.choice((0, 0, 0.01, 0.3)))

    run_virtually(story())


def test_streams_that_resume_together_read_and_encode_the_past_once(monkeypatch):
    encoded, write_json = Counter(), events.write_json

    def counting(event, **options):
        encoded[event.number] += 1
        return write_json(event, **options)

    async def story():
        async with site(0, 1) as (log, _, start):
            for number in range(3000):
                log.pay(str(number % 500))
            await asyncio.sleep(10)
            for number in range(500):
                start(SENT, [str(number)], log.dice.choice(log.positions))
        return log

    monkeypatch.setattr(events, "write_json", counting)
    log = run_virtually(story())
    # A page ends with a whole batch, which may reach into the next one.
    assert log.read_bytes < 1.1 * log.end
    assert encoded.total() < 1.1 * len(log.events)


def test_a_gateway_reads_the_log_only_while_it_has_streams():
    async def story():
        async with site(0, 1) as (log, _, start):
            await asyncio.sleep(10)
            log.pay("a")
            await asyncio.sleep(10)
            assert not log.read_bytes
            client = start(SENT, ["a"], 0)
        assert len(client.got) == 1

    run_virtually(story())


@pytest.mark.usefixtures("small")
def test_an_id_that_the_log_does_not_have_is_refused_and_delays_nobody():
    async def story():
        async with site(0, 1) as (log, (gateway,), start):
            for _ in range(50):
                log.pay("a")
            await log.switch_over()
            await asyncio.sleep(10)
            log.start, (restore,) = log.positions[10], log.restores
            client = start(SENT, ["a"], log.positions[30])
            for after in (0, log.positions[20] + 8, restore.position + 8, log.end + 8):
                with pytest.raises(Refusal) as refused:
                    async with gateway.join(SENT, ["a"], after):
                        pass
                assert refused.value.code == "cannot_resume"
        assert len(client.got) == 20

    run_virtually(story())
