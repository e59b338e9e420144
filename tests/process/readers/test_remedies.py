"""Each failure of a reader gets its remedy, and the steps in its status work.

The node, the hosts, the HTTP receiver and the commands are real. Instances that hang or log in are processes.
"""

import asyncio
import contextlib
import http.client
import json
import re
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from sequencer.cli.app import run
from sequencer.connectors.kafka import KafkaSink
from sequencer.connectors.sql import Projection, Table
from sequencer.connectors.webhook import Webhook
from sequencer.local import free_ports
from sequencer.reader import Reader, Retry, Sink, handles
from support.expected import expect
from support.kafka.scene import running_scene
from support.processes.dev_cluster import WAIT_S, wait_for
from support.readers.messages import SCHEMA, Numbered

NAME = "mail"


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with running_scene(tmp_path_factory.mktemp("remedies") / "cluster") as scene:
        scene.allow(SCHEMA)
        yield scene


@pytest.fixture
def scene(shared, tmp_path, monkeypatch):
    """Provide the cluster with a new reader, which is announced and gets each message from now on."""
    monkeypatch.chdir(Path(__file__).parents[2])
    shared.state, shared.processes = tmp_path, []
    shared.cluster.admin.expect(readers=[NAME])
    yield shared
    for process in shared.processes:
        process.stop()
    if shared.facts(NAME).is_known:
        shared.cluster.admin.reader(NAME).delete()


def until(holds, what):
    return wait_for(lambda: holds() or None, what)


def publish(scene, *numbers):
    return scene.publish([Numbered(one, 0) for one in numbers])


def health(scene):
    return scene.cluster.admin.reader(NAME).status()


def problem(scene, code):
    return until(lambda: (found := health(scene).problem) and found.code == code and found, code)


def follow(scene, found, command):
    (step,) = (one for one in found.steps if one.command == command)
    assert run([*step.words.split(), "--dir", str(scene.cluster.directory)]) == 0


class Rows(Sink):
    batch_size, attempts, checkpoint = 16, 2, None

    def __init__(self):
        self.batches = []

    @handles(Numbered)
    def add(self, numbered, delivery):
        self.effects.append(numbered.number)

    async def read_checkpoint(self):
        return self.checkpoint

    async def commit(self, effects, expected, new, *, clear=False):
        await self.admit(effects)
        self.checkpoint = new
        self.batches += [effects] * bool(effects)

    def rows(self):
        return [one for batch in self.batches for one in batch]


@pytest.mark.parametrize("error", [None, Retry("too large", try_less=True), ConnectionResetError()])
def test_a_batch_shrinks_until_it_fits_and_grows_again(scene, error):
    class Slow(Rows):
        timeout_s, attempts = 0.2, 2 if isinstance(error, OSError) else 10_000

        async def admit(self, effects):
            if len(effects) > 4 and effects[0] < 16:
                raise error or await asyncio.Future()

    publish(scene, *range(200))
    with scene.reader(Slow, NAME) as sink:
        until(lambda: sink.rows() == list(range(200)), "all rows")
    assert (len(sink.batches[0]), max(map(len, sink.batches))) == (4, 16)


def test_a_message_that_never_fits_is_named_and_its_skip_works(scene):
    class Stuck(Rows):
        async def admit(self, effects):
            if 2 in effects:
                raise TimeoutError

    at = publish(scene, 0, 1, 2, 3)[2]
    with scene.reader(Stuck, NAME) as sink:
        found = problem(scene, "delivery_stuck")
        assert (found.facts["message"], found.facts["position"]) == ("Numbered", at)
        assert health(scene).state == "reader_retrying"
        expect(found.render())
        follow(scene, found, "reader skip")
        until(lambda: sink.rows() == [0, 1, 3], "the other rows")


class Hooks(Webhook):
    attempts = 2

    @handles(Numbered)
    def numbered(self, numbered, delivery):
        self.post("numbered", numbered.number, delivery)


@pytest.fixture
def receiver():
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            number = json.loads(self.rfile.read(int(self.headers["content-length"])))["data"]
            status, wait = server.answers.get(number, (204, ""))
            server.times.setdefault(number, []).append(time.monotonic())
            self.send_response(status)
            self.send_header("Retry-After", wait)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.answers, server.times = {}, {}
        server.config = {"url": f"http://127.0.0.1:{server.server_port}/", "secret": "whsec_" + "A" * 32}
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def test_a_pause_of_the_receiver_outlasts_the_instance_and_an_order_ends_it(scene, receiver, monkeypatch):
    monkeypatch.setattr(Hooks, "attempts", 100)
    receiver.answers[1] = 429, "2"
    with scene.reader(Hooks, NAME, **receiver.config):
        publish(scene, 1)
        problem(scene, "target_busy")
    receiver.answers[1] = 503, "3600"
    with scene.reader(Hooks, NAME, **receiver.config):
        scene.problem(NAME, "target_busy", "retrying", lambda one: re.search(r"\b503\b", one.text))
        assert receiver.times[1][-1] - receiver.times[1][-2] > 1.99
        receiver.answers.clear()
        follow(scene, problem(scene, "target_busy"), "reader retry")


def test_a_message_that_always_gets_a_pause_is_named(scene, receiver):
    receiver.answers[1] = 503, "0.01"
    with scene.reader(Hooks, NAME, **receiver.config):
        publish(scene, 1)
        assert scene.problem(NAME, "delivery_stuck", "retrying").facts["message"] == "Numbered"
        follow(scene, problem(scene, "delivery_stuck"), "reader skip")


def test_a_receiver_that_fails_at_one_message_or_is_gone_gets_steps_that_work(scene, receiver):
    receiver.answers |= {1: (500, ""), 2: (410, ""), 3: (410, "")}
    with scene.reader(Hooks, NAME, **receiver.config):
        publish(scene, 1)
        follow(scene, problem(scene, "delivery_stuck"), "reader skip")
        publish(scene, 2)
        gone = problem(scene, "endpoint_gone")
        assert (health(scene).state, len(receiver.times[2])) == ("reader_stopped", 1)
        del receiver.answers[2]
        follow(scene, gone, "reader retry")
        publish(scene, 3)
        gone = problem(scene, "endpoint_gone")
    follow(scene, gone, "reader delete")


@pytest.mark.parametrize("is_async", [False, True])
def test_a_host_in_another_program_leaves_the_role_until_its_handler_returns(scene, is_async):
    answer, calls = threading.Event(), []

    def plain(self, numbered, delivery):
        calls.append("begins")
        answer.wait(WAIT_S)
        calls.append("ends")

    async def stubborn(self, numbered, delivery):
        calls.append("begins")
        while not answer.is_set():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0.01)
        calls.append("ends")

    class Waiting(Reader):
        timeout_s = 0.2
        send = handles(Numbered)(stubborn if is_async else plain)

    with scene.reader(Waiting, NAME, takeover_s=8):
        try:
            (at,) = publish(scene, 1)
            advice = scene.problem(NAME, "handler_hangs", "retrying")
            until(lambda: not health(scene).status.instances, "the end of the session")
            scene.follow(advice, "skip")
        finally:
            answer.set()
        until(lambda: health(scene).state == "ok" and scene.facts(NAME).cursor > at, "the next turn")
    assert calls == ["begins", "ends"]


def start(scene, instance, *options, cls="Mailer"):
    options = [f"--state={scene.state}", "--takeover-after=30", *options]
    reader = f"support.readers.mailer:{cls}"
    scene.processes.append(scene.cluster.start_reader(reader, name=NAME, instance=instance, options=options))
    return scene.processes[-1]


def sender_of(scene, number):
    """Publish a message, and return the id of the process that has sent it."""
    (path := scene.state / "sent").touch()
    publish(scene, number)
    return int(until(lambda: dict(map(str.split, path.read_text().splitlines())).get(str(number)), "a line"))


def test_the_warm_instance_repeats_a_call_that_hangs_and_the_other_one_returns(scene, tmp_path):
    first = start(scene, "a")
    until(lambda: scene.facts(NAME).data, "the first turn")
    second = start(scene, "b", f"--metrics=127.0.0.1:{(port := free_ports(1)[0])}")
    until(lambda: get(port, "/readyz")[0] == 200, "the warm instance")
    (tmp_path / "hang-1").touch()
    assert sender_of(scene, 1) == second.pid
    second.stop()
    assert sender_of(scene, 2) == first.pid


def test_a_single_instance_restarts_with_half_the_batch_in_which_it_has_hung(scene, tmp_path):
    publish(scene, *range(6))
    start(scene, "a", cls="Narrow")
    rows = tmp_path / "rows"
    until(lambda: rows.exists() and json.loads(rows.read_text())[1] == list(range(6)), "all rows")


def get(port, path):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_S)) as connection:
        try:
            connection.request("GET", path)
        except ConnectionError:
            return 0, b"{}"
        answer = connection.getresponse()
        return answer.status, answer.read()


@pytest.mark.parametrize(
    ("base", "hook", "setting", "target"),
    [
        (Projection, "database_password", "database", "postgresql://app@127.0.0.1:{}/app"),
        (KafkaSink, "client_properties", "brokers", "127.0.0.1:{}"),
    ],
)
def test_a_hook_of_a_connector_that_hangs_is_named_and_costs_the_role(scene, base, hook, setting, target):
    class Hanging(base):
        tables, timeout_s = (Table("numbers", {"number": int}),), 1.0

        @handles(Numbered)
        def add(self, numbered, delivery):
            pass

    def fetch_secret(_):
        ended.wait()
        raise Retry("The vault is back.")

    ended = threading.Event()
    setattr(Hanging, hook, fetch_secret)
    with scene.reader(Hanging, NAME, **{setting: target.format(*free_ports(1))}):
        try:
            assert "fetch_secret" in scene.problem(NAME, "handler_hangs", "retrying").text
            assert "`timeout_s`" in problem(scene, "reader_absent").advice()
        finally:
            ended.set()
        assert "The vault is back" in scene.problem(NAME, "target_unavailable", "retrying").text


@pytest.mark.parametrize("has_open", [False, True])
def test_a_reader_warns_if_nothing_proves_its_login(scene, caplog, has_open):
    class Connecting(Rows):
        def open(self):
            pass

    with scene.reader(Connecting if has_open else Rows, NAME):
        until(lambda: scene.facts(NAME).holder, "the first turn")
    codes = [getattr(one, "facts", {}).get("code") for one in caplog.records]
    assert codes.count("login_unchecked") == has_open


def test_an_instance_counts_as_started_only_once_its_login_works(scene, tmp_path):
    (tmp_path / "login").write_text("old")
    working = start(scene, "a", '--config-json={"word": "old"}')
    until(lambda: scene.facts(NAME).data, "the first turn")
    epoch, ports = scene.facts(NAME).role_epoch, free_ports(2)
    _, new = (
        start(scene, word, f'--config-json={{"word": "{word}"}}', f"--metrics=127.0.0.1:{port}")
        for word, port in zip(("wrong", "new"), ports, strict=True)
    )
    for port in ports:
        why = until(lambda port=port: json.loads(get(port, "/role")[1]).get("waits_for"), "a failed login")
        assert re.search(r"ValueError.*mailer\.py", why) and "is refused" not in why
        assert [get(port, path)[0] for path in ("/startedz", "/readyz", "/healthz")] == [503, 503, 200]
    assert health(scene).status.instances == 1

    (tmp_path / "login").write_text("new")
    until(lambda: get(ports[1], "/startedz")[0] == 200, "the start")
    assert (sender_of(scene, 1), scene.facts(NAME).role_epoch) == (working.pid, epoch)
    working.stop()
    assert sender_of(scene, 2) == new.pid

    # The last instance takes the role, so that the status has its failure.
    new.stop()
    assert re.search(r"ValueError.*mailer\.py", problem(scene, "attempt_failed").text)
