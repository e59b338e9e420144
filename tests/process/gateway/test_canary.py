"""New versions of a gateway beside the active one, and the ways in which a gateway ends.

The node is a real process. The gateways run in the event loop of the test, each with a new state directory, as in a
new pod. A version is a class here.
"""

import asyncio
import contextlib
import itertools
import logging
import re
import shutil
import socket
from zlib import crc32

import msgspec
import pytest
from sequencer.client import Client
from sequencer.errors import ConfigError
from sequencer.gateway import Gateway, GatewaySettings, GatewayState, _canary, _snapshots, run_gateway
from sequencer.gateway._canary import ChangedStateError
from sequencer.gateway._past_log import PastLog
from sequencer.gateway._versions import code_of
from sequencer.hosting.snapshots import list_snapshots
from support.expected import expect, expect_error
from support.machines.gateways import WORD, Word
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S
from support.processes.services import ReplicaProcess

STATE = "state.numbers"
"""The attribute that an error names if the states differ."""


class Counts(Gateway):
    """Numbers the words of each speaker, and records no routes."""

    messages = (Word,)
    step = 1

    def __init__(self):
        super().__init__()
        self.numbers = {}

    def on_log_message(self, message):
        speaker = message.value.speaker
        self.numbers[speaker] = self.numbers.get(speaker, 0) + self.step
        self.route(speaker, self.numbers[speaker])

    def route(self, speaker, number):
        pass

    def snapshot(self):
        return msgspec.msgpack.encode({"numbers": self.numbers})

    def restore(self, state):
        self.numbers = msgspec.msgpack.decode(state)["numbers"]


class CountsToo(Counts):
    pass


class Miscounts(Counts):
    step = 2


class MiscountsToo(Counts):
    step = 3


class Reshaped(Counts):
    state_version = 2


class Routes(Counts):
    def route(self, speaker, number):
        self.link.record_route(speaker, number)


class RoutesReshaped(Routes):
    state_version = 2


class Misroutes(Counts):
    def route(self, speaker, number):
        self.link.record_route("somebody else", number)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("canaries"), nodes=1) as cluster:
        machine = "support.machines.gateways:Listener"
        with ReplicaProcess(cluster, "listener", 0, machine=machine, schemas=(WORD,)) as replica:
            replica.wait_until_ready()
        yield cluster


class Running:
    def __init__(self, settings, gateway):
        self.settings, self.stopping, self.hosts = settings, asyncio.Event(), []
        self.task = asyncio.create_task(
            run_gateway(settings, gateway, self.stopping, on_start=self.hosts.append)
        )

    @property
    def host(self):
        return self.hosts[0]

    async def until(self, holds):
        async with asyncio.timeout(WAIT_S):
            while not (self.hosts and holds(self.host)):
                assert not self.task.done(), self.task.exception()
                await asyncio.sleep(0.01)
        return self

    async def becomes(self, state):
        return await self.until(lambda host: host.state is state and host.member.session[0])

    async def is_compared(self):
        return await self.until(lambda host: host.state is GatewayState.CANARY)

    async def fails(self, kind=ChangedStateError):
        with pytest.raises(kind) as raised:
            await asyncio.wait_for(self.task, WAIT_S)
        assert not self.host.member.session[0]
        assert self.settings.stores or not list_snapshots(self.settings.state)
        return str(raised.value)

    async def stop(self):
        self.stopping.set()
        await asyncio.wait_for(self.task, WAIT_S)


@pytest.fixture
def group(cluster, tmp_path, request):
    """Return a context with traffic, whose value starts gateways of a group of this test."""
    names, addresses = itertools.count(), tuple(cluster.addresses.values())

    @contextlib.asynccontextmanager
    async def enter():
        started = []

        def start(version, **changes):
            name = str(next(names))
            settings = {
                "cluster": cluster.name,
                "addresses": addresses,
                "group": f"{crc32(request.node.name.encode()):x}",
                "name": name,
                "state": tmp_path / name,
                "timeout_s": 30.0,
                "check_code": True,
            }
            started.append(Running(GatewaySettings(**settings | changes), version()))
            return started[-1]

        async def speak():
            for number in itertools.count():
                await session.publish(Word(f"s{number % 3}", number))
                await asyncio.sleep(0.01)

        async with Client(list(addresses), cluster=cluster.name) as client:
            session = await client.open_session("speaker")
            for number in range(10):
                await session.publish(Word("first", number))
            traffic = asyncio.create_task(speak())
            try:
                yield start
            finally:
                traffic.cancel()
                for one in started:
                    one.stopping.set()
                await asyncio.gather(traffic, *(one.task for one in started), return_exceptions=True)

    return enter


@pytest.mark.parametrize(("old", "new"), [(Counts, CountsToo), (Routes, RoutesReshaped)])
def test_an_equal_version_takes_the_role_by_a_handover_and_needs_no_second_proof(group, old, new):
    async def story():
        async with group() as start:
            active = await start(old).becomes(GatewayState.ACTIVE)
            canary = await start(new).becomes(GatewayState.WARM)
            await active.stop()
            await canary.becomes(GatewayState.ACTIVE)
            await canary.stop()
            # No gateway is left that could answer, so only the log can admit these.
            await (await start(new).becomes(GatewayState.ACTIVE)).stop()
            await start(old).becomes(GatewayState.ACTIVE)

    asyncio.run(story())


@pytest.mark.parametrize(("old", "new"), [(Counts, Miscounts), (Routes, Misroutes), (Routes, Counts)])
def test_a_differing_version_never_gets_the_role_unless_it_is_accepted(group, old, new):
    async def story():
        async with group() as start:
            active = await start(old).becomes(GatewayState.ACTIVE)
            error = await start(new).fails()
            assert active.host.may_speak
            if old is Routes:
                expect(error)
            else:
                assert f"{STATE}.first" in error
            await active.stop()
            assert await start(new, accept_code=code_of(old)).fails() == error
            assert re.search(f"--accept-code.*{code_of(new)}", error)
            await start(new, accept_code=code_of(new)).becomes(GatewayState.ACTIVE)

    asyncio.run(story())


def test_a_result_does_not_wait_for_the_rest_after_a_large_state(group, monkeypatch):
    monkeypatch.setattr(_canary, "_REST_FACTOR", 10**12)

    async def story():
        async with group() as start:
            await start(Counts).becomes(GatewayState.ACTIVE)
            await start(CountsToo).becomes(GatewayState.WARM)

    asyncio.run(story())


def test_a_version_that_cannot_be_compared_waits_and_says_why(group):
    async def story():
        async with group() as start:
            active = await start(Counts).becomes(GatewayState.ACTIVE)
            reshaped, patient = start(Reshaped), start(CountsToo, check_messages=10**6)
            await reshaped.until(lambda host: host._wait[0] == "unprovable")
            expect(reshaped.host.waits_for)
            await patient.until(lambda host: "1000000" in host.waits_for)
            expect(patient.host.waits_for)
            reshaped.host.hand_over()
            await active.stop()
            for canary in (reshaped, patient, start(CountsToo)):
                await canary.is_compared()
                await canary.until(
                    lambda host: not host._canary._role.grant and host.waits_for == host._canary.waits_for
                )
                expect(canary.host.waits_for)
                await canary.stop()
                assert not canary.host.member.counts and not list_snapshots(canary.settings.state)

    asyncio.run(story())


def test_a_version_that_keeps_and_numbers_nothing_passes(group, cluster):
    cluster.finalize()

    async def story():
        old, new = (type(name, (Gateway,), {"messages": (Word,)}) for name in ("Old", "New"))
        async with group() as start:
            await start(old).becomes(GatewayState.ACTIVE)
            await start(new).becomes(GatewayState.WARM)

    asyncio.run(story())


def test_by_default_only_a_difference_stops_a_new_version(group, cluster, monkeypatch):
    monkeypatch.setattr(_canary, "_TRIAL_S", 1.0)
    cluster.finalize()

    async def story():
        async with group() as start:
            active = await start(Counts, check_code=None).becomes(GatewayState.ACTIVE)
            await (await start(Reshaped, check_code=None).becomes(GatewayState.WARM)).stop()
            monkeypatch.setattr(_canary, "_TRIAL_S", WAIT_S)
            assert STATE in await start(Miscounts, check_code=None).fails()
            await active.stop()
            await start(Reshaped, check_code=None).becomes(GatewayState.ACTIVE)

    asyncio.run(story())


def test_by_default_a_comparison_that_outlasts_the_trial_still_counts(group, cluster, monkeypatch):
    async def as_of_a_large_state(state):
        await asyncio.sleep(2 * _canary._TRIAL_S)
        return await state_digests(state)

    state_digests = _canary.state_digests
    monkeypatch.setattr(_canary, "_TRIAL_S", 1.0)
    monkeypatch.setattr(_canary, "state_digests", as_of_a_large_state)
    cluster.finalize()

    async def story():
        async with group() as start:
            await start(Counts, check_code=None).becomes(GatewayState.ACTIVE)
            assert STATE in await start(Miscounts, check_code=None).fails()
            # The holder rests now, and ignores the first question of the next version.
            assert STATE in await start(MiscountsToo, check_code=None).fails()

    asyncio.run(story())


def test_by_default_a_holder_that_is_gone_for_a_moment_admits_nobody(group, cluster, monkeypatch):
    monkeypatch.setattr(_canary, "_TRIAL_S", WAIT_S)
    cluster.finalize()

    async def story():
        async with group() as start:
            active = await start(Counts, check_code=None).becomes(GatewayState.ACTIVE)
            active.host._canary._rest_until_s = float("inf")
            canary = await start(Miscounts, check_code=None).is_compared()
            await active.stop()
            start(Counts, check_code=None)
            assert STATE in await canary.fails()

    asyncio.run(story())


def test_by_default_a_canary_that_is_stopped_leaves_no_snapshot(group, cluster, tmp_path):
    cluster.finalize()

    async def story():
        async with group() as start:
            active = await start(Counts, check_code=None).becomes(GatewayState.ACTIVE)
            active.host._canary._rest_until_s = float("inf")
            await (await start(Miscounts, check_code=None).is_compared()).stop()

    asyncio.run(story())
    assert not list((tmp_path / "1").glob("snapshot-*"))


def test_by_default_a_new_version_computes_the_newest_snapshot_again(group, cluster, tmp_path):
    options = {"check_code": None, "stores": (str(tmp_path / "store"),)}
    cluster.finalize()

    async def story():
        async with group() as start:
            await (await start(Counts, **options).becomes(GatewayState.ACTIVE)).stop()
            assert STATE in await start(Miscounts, **options).fails()
            await start(CountsToo, **options).becomes(GatewayState.ACTIVE)

    asyncio.run(story())


def test_by_default_a_new_version_never_continues_a_snapshot_uncompared(
    group, cluster, tmp_path, monkeypatch
):
    async def is_kept(_self, position):
        """Only the newest snapshot is of use, as after a trim."""
        return position > 0

    monkeypatch.setattr(PastLog, "can_read", is_kept)
    monkeypatch.setattr(_canary, "_TRIAL_S", 0.0)
    cluster.finalize()

    def after_old(name):
        return {"check_code": None, "state": shutil.copytree(tmp_path / "0", tmp_path / name)}

    async def story():
        async with group() as start:
            await (await start(Counts, check_code=None).becomes(GatewayState.ACTIVE)).stop()
            wrong, right = start(Miscounts, **after_old("wrong")), start(CountsToo, **after_old("right"))
            for canary in (wrong, right):
                await canary.until(lambda host: host.waits_for or host.member.session[0])
                assert canary.host.state is GatewayState.CANARY
            expect(wrong.host.waits_for)
            old = start(Counts, **after_old("old"))
            with pytest.raises(ChangedStateError, match=STATE):
                await asyncio.wait_for(wrong.task, WAIT_S)
            await right.becomes(GatewayState.WARM)
            await right.stop()
            await old.stop()
            accepted = after_old("accepted") | {"accept_code": code_of(MiscountsToo)}
            await start(MiscountsToo, **accepted).becomes(GatewayState.ACTIVE)

    asyncio.run(story())


def test_without_an_active_gateway_a_stored_snapshot_is_the_reference(group, tmp_path):
    stores = (str(tmp_path / "store"),)

    async def story():
        async with group() as start:
            await (await start(Counts, stores=stores).becomes(GatewayState.ACTIVE)).stop()
            assert STATE in await start(Miscounts, stores=stores).fails()
            await start(CountsToo, stores=stores).becomes(GatewayState.ACTIVE)

    asyncio.run(story())


def test_a_snapshot_does_not_prove_routes(group, tmp_path):
    stores = (str(tmp_path / "store"),)

    async def story():
        async with group() as start:
            await (await start(Routes, stores=stores).becomes(GatewayState.ACTIVE)).stop()
            canary = await start(Misroutes, stores=stores).until(lambda host: host.waits_for)
            await start(Routes, stores=stores).becomes(GatewayState.ACTIVE)
            with expect_error(ChangedStateError):
                await asyncio.wait_for(canary.task, WAIT_S)

    asyncio.run(story())


def test_a_timeout_that_the_cluster_refuses_names_the_flag_and_a_value_that_works(group):
    async def story():
        async with group() as start:
            error = await start(Counts, timeout_s=0.2).fails(ConfigError)
            assert re.search(r"\b1\.2\D+3600\b", error) and "--takeover-after" in error
            await start(Counts, timeout_s=1.2).becomes(GatewayState.ACTIVE)

    asyncio.run(story())


def test_live_messages_reach_the_handler_without_a_task_and_its_error_ends_the_gateway(group):
    class FailsWithoutTask(Counts):
        def on_log_message(self, message):
            super().on_log_message(message)
            if asyncio.current_task() is None:
                raise ZeroDivisionError

    async def story():
        async with group() as start:
            with pytest.raises(ZeroDivisionError):
                await asyncio.wait_for(start(FailsWithoutTask).task, WAIT_S)

    asyncio.run(story())


def test_a_gateway_ends_although_its_store_never_answers(group, monkeypatch, caplog):
    monkeypatch.setattr(_snapshots, "FINISH_S", 0.1)

    async def story(store):
        async with group() as start:
            first = await start(Counts).becomes(GatewayState.ACTIVE)
            await first.stop()
            await (await start(Counts, stores=(store,)).until(lambda _: True)).stop()
            second = start(Counts, stores=(store,), state=first.settings.state)
            await (await second.becomes(GatewayState.ACTIVE)).stop()
            (late,) = (one for one in caplog.records if getattr(one, "facts", None) == {"seconds": 0.1})
            assert late.levelno >= logging.WARNING
            assert list(first.settings.state.glob("upload-*")), "the next process repeats the upload"

    with socket.create_server(("127.0.0.1", 0)) as silent:
        for name, value in {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{silent.getsockname()[1]}",
            "AWS_ALLOW_HTTP": "true",
            "AWS_REGION": "test",
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
        }.items():
            monkeypatch.setenv(name, value)
        asyncio.run(story("s3://bucket/gateways"))
