"""`sequencer dev` runs the list of a project: the three services of examples/shop, a reader, a gateway and a program.

Input: edits of the files, and signals. All processes are real. Checked: the events, and the answers in the log.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.local import ClusterSettings, free_ports, run_cluster
from support.expected import expect
from support.processes.dev_cluster import (
    WAIT_S,
    is_running,
    running,
    sequencer,
    sequencer_here,
    wait_for,
)
from support.processes.readiness import wait_for_replica
from support.shown_output import ROOT

EDGES = """
[tool.sequencer.gateways.door]
entrypoint = "door:Door"
config = { title = "shop" }

[tool.sequencer.readers.export]
entrypoint = "export:Missing"
needs = ["NO_SUCH_BROKERS"]

[tool.sequencer.programs.web]
command = ["python", "web.py"]
env = { LISTEN = "${WEB_PORT}" }
port = "${WEB_PORT}"
"""
DOOR = """
import msgspec
from sequencer.gateway import Gateway
class Settings(msgspec.Struct):
    title: str
class Door(Gateway):
    config_type, messages = Settings, ()
"""
LOGS_AT_ITS_START = """
    async def on_start(self):
        import logging
        logging.getLogger("door").warning("active")
"""
WEB = """
import os, socket, time
import pages
server = socket.create_server(("127.0.0.1", int(os.environ["LISTEN"])))
if worker := os.fork():
    print("worker", worker, os.path.exists(os.environ["SEQUENCER_DIR"] + "/dev.lock"))
time.sleep(600)
"""
BILLING = '[tool.sequencer.services.billing]\nentrypoints = ["billing:Billing"]\n'


@pytest.fixture(autouse=True)
def shop(tmp_path, monkeypatch):
    shutil.copytree(ROOT / "examples/shop", tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)


def save(name, text):
    Path("edited").write_text(text)
    Path("edited").replace(name)


def edit(name, old, new):
    text = Path(name).read_text()
    assert old in text
    save(name, text.replace(old, new))


def dev(*options):
    return running(Path(".sequencer"), "--nodes=1", "--durability=memory", *options)


def advised(event):
    return re.search("`sequencer (.+)`", event["text"])[1].split()


def named(events, kind):
    return sorted(one.get("service") or one["name"] for one in events if one["event"] == kind)


def expect_text(event, *values):
    """Compare the text of an event with the recorded one, without a table of differences. It must name the values."""
    expect(re.sub(r"(?m)^(difference:|[ *]).*$", "", event["text"]))
    assert all(one in event["text"] for one in values), event


def order(item):
    done = sequencer_here("publish", "--type", "messages:Order", json.dumps({"item": item, "count": 1}))
    assert done.returncode == 0, done.stderr


def receipt(cluster):
    return cluster.event("output")["text"].removeprefix("From shop@example.com: ")


def test_edits_restart_only_what_they_concern_and_nothing_outlives_dev(monkeypatch):
    (port,) = free_ports(1)
    monkeypatch.setenv("WEB_PORT", str(port))
    for name, text in {"door.py": DOOR, "web.py": WEB, "pages.py": ""}.items():
        save(name, text)
    save("pyproject.toml", Path("pyproject.toml").read_text() + EDGES)
    with dev("--reload") as cluster:
        start = cluster.events_until("ready")
        expect_text(start[-1], "orders, stock, billing, door, receipts, web")
        assert named(start, "serving") == ["billing", "orders", "stock"]
        assert named(start, "left_out") == ["export"]
        (program,) = (one["pid"] for one in start if one["event"] == "program_started")
        printed = [one["text"] for one in start if one["event"] == "output"] or [receipt(cluster)]
        _, worker, finds_cluster = printed[0].split()
        assert finds_cluster == "True"

        # A service that is broken keeps its old version, and holds up no other one.
        save("stock.py", (stock := Path("stock.py").read_text()) + "missing\n")
        assert "NameError" in cluster.event("rejected")["text"]
        edit("billing.py", "350", "400")
        events = cluster.events_until("serving")
        assert (named(events, "serving"), named(events, "restarting")) == (["billing"], [])
        order("tea")
        assert receipt(cluster) == "order 1 costs 400 cents."
        save("stock.py", stock)
        assert named(cluster.events_until("ready"), "serving") == []

        save("pages.py", "def\n")
        assert re.search(r"pages\.py\D+1\b", cluster.event("waiting")["text"])
        assert is_running(program)
        save("pages.py", "TITLE = 'shop'\n")
        events = cluster.events_until("ready")
        assert (named(events, "restarting"), named(events, "serving")) == (["web"], [])
        assert not is_running(int(worker))

        edit("pyproject.toml", "config = { title", "confg = { title")
        expect_text(cluster.event("list_rejected"), "confg", "config")
        edit("pyproject.toml", 'confg = { title = "shop"', 'config = { title = "store"')
        assert named(cluster.events_until("ready"), "restarting") == ["door"]
        assert cluster.stop(signal.SIGKILL) == -signal.SIGKILL

    def is_free():
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return True

    wait_for(is_free, "the end of the program and of its worker")


def test_what_an_application_logs_does_not_count_as_its_state():
    save("door.py", DOOR + LOGS_AT_ITS_START)
    save("pyproject.toml", EDGES.partition("\n\n")[0])
    logs = [Path(f".sequencer/door-{one}.log") for one in "ab"]
    with dev("--replicas=2", "--reload") as cluster:
        events = cluster.events_until("ready")
        wait_for(lambda: all("from=door" in one.read_text() for one in logs) or None, "both records")
        # `dev` reports an edit only after it has read these logs again.
        save("pyproject.toml", "[")
        events += cluster.events_until("list_rejected")
        assert len(named(events, "gateway_active")) == 1


def replica_of(cluster, service):
    children = Path(f"/proc/{cluster.process.pid}/task").glob("*/children")
    pids = [int(pid) for one in children for pid in one.read_text().split()]
    (found,) = (pid for pid in pids if f"--name={service}\0" in Path(f"/proc/{pid}/cmdline").read_text())
    return found


def test_a_service_that_begins_broken_misses_nothing_and_a_second_start_continues():
    save("stock.py", (stock := Path("stock.py").read_text()) + "def\n")
    with dev() as cluster:
        events = cluster.events_until("not_ready")
        assert (named(events, "rejected"), named(events, "serving")) == (["stock"], ["billing", "orders"])
        order("tea")
        # Its schemas are not the clients', although its code is unknown.
        assert sequencer_here("publish", "--type", "messages:SoldOut", '{"number": 1}').returncode != 0
    save("stock.py", stock)
    with dev() as cluster:
        assert cluster.events("output", "ready")[0]["text"].endswith("order 1 costs 350 cents.")
        for name in ("billing", "receipts"):
            os.kill(replica_of(cluster, name), signal.SIGKILL)
        order("cups")
        events = cluster.events_until("ready")
        assert (named(events, "replica_ended"), named(events, "reader_ended")) == (["billing"], ["receipts"])
        # The killed reader may repeat the first receipt.
        while not any("order 2 costs 900" in one.get("text", "") for one in events):
            events = cluster.events_until("output")
        assert {one["version"] for one in cluster.ask_here("service", "status")} == {1}
    edit("billing.py", "900", "950")
    done = sequencer("replay", "-ojson")
    results = {one["name"]: one["result"] for one in json.loads(done.stdout)["services"]}
    assert results == {"orders": "equal", "stock": "equal", "billing": "different"}
    assert done.returncode == ExitCode.DIFFERENT


def test_clients_give_a_schema_back_to_a_service_that_is_written_later():
    Path("billing.py").rename("billing.txt")
    edit("pyproject.toml", BILLING, "")
    with dev("--reload") as cluster:
        cluster.event("ready")
        forged = ("publish", "--type", "messages:Billed", '{"number": 0, "cents": 1}')
        assert sequencer_here(*forged).returncode == 0
        assert receipt(cluster) == "order 0 costs 1 cents."
        Path("billing.txt").rename("billing.py")
        save("pyproject.toml", Path("pyproject.toml").read_text() + BILLING)
        expect_text(cluster.event("released"), "Billed", "305")
        cluster.event("ready")
        order("tea")
        assert receipt(cluster) == "order 1 costs 350 cents."
        assert sequencer_here(*forged).returncode != 0

        edit("receipts.py", "print(", "1 / 0; print(")
        cluster.event("restarting")
        cluster.event("ready")
        order("tea")
        while "receipts" not in (text := cluster.event("verdict")["verdict"]["text"]):
            pass
        assert "ZeroDivisionError" in text
        edit("receipts.py", "1 / 0; ", "")
        assert receipt(cluster) == "order 2 costs 350 cents."

        billing = Path("billing.py").read_text()
        save("billing.py", billing.replace("Billed", "Placed").replace("reserved.number,", "1, 'tea',"))
        expect_text(cluster.events_until("rejected")[-1], "Placed", "302", "orders")
        assert "billing" in cluster.events_until("not_ready")[-1]["text"]
        save("billing.py", billing)
        assert not named(cluster.events_until("ready"), "serving")

        billing = replica_of(cluster, "billing")
        edit("pyproject.toml", "services.billing]", "services.prices]")
        advice = advised(cluster.event("removed"))
        assert not is_running(billing)
        assert advised(cluster.event("not_released")) == advice
        assert "prices" in cluster.events_until("not_ready")[-1]["text"]
        assert sequencer_here(*advice).returncode == 0
        assert any(one["event"] == "released" for one in cluster.events_until("ready"))

        def rename(old, new):
            edit("pyproject.toml", f"services.{old}]", f"services.{new}]")
            advice = advised(cluster.event("removed"))
            assert sequencer_here(*advice).returncode == 0

        def billed():
            done = sequencer_here("subscribe", "--class", "Billed", "--no-follow")
            return re.findall(r"Billed\(number=(\d+)", done.stdout)

        # The deleted service would bill this order again. If the user insists, the advice leads back without a loss.
        order("tea")
        wait_for(lambda: "3" in billed() or None, "the bill")
        edit("pyproject.toml", "services.prices]", "services.billing]")
        expect_text(cluster.events_until("not_released")[-1], "prices")
        assert sequencer_here("service", "delete", "prices").returncode == 0
        order("tea")
        while not re.search(
            r"already_answered.*\bprices\b", cluster.events_until("replica_ended")[-1]["text"]
        ):
            pass
        rename("billing", "prices")
        wait_for(lambda: "4" in billed() or None, "the next bill")
        assert billed() == ["0", "1", "2", "3", "4"]


def test_the_number_of_a_version_that_was_taken_back_is_not_used_again():
    save("pyproject.toml", BILLING)
    with run_cluster(".sequencer", ClusterSettings(nodes=1, durability="memory")) as cluster:
        cluster.wait_for_leader()
        for version in (1, 2):
            options = [f"--version={version}"]
            started = cluster.start_replica(
                ["billing:Billing"], service="billing", replica=version, options=options
            )
            wait_for_replica(cluster.admin.leader_endpoint, "billing", version, started.poll)
        service = cluster.admin.service("billing")
        service.force_promote(2, discard_state=True, wait_s=WAIT_S)
        service.rewind(discard_state=True, wait_s=WAIT_S)
    with dev() as cluster:
        assert cluster.event("serving")["version"] == 3


STOPPING = """
from messages import Confirmed
from sequencer.reader import Reader, StopReading, handles
class Receipts(Reader):
    @handles(Confirmed)
    async def send(self, confirmed, delivery):
        raise StopReading("no paper")
"""


def test_a_project_with_a_stopped_reader_is_not_ready():
    save("receipts.py", STOPPING)
    edit("pyproject.toml", "config = { sender", "# config = { sender")
    with dev("--reload") as cluster:
        cluster.events_until("ready")
        order("tea")
        expect_text(cluster.events_until("not_ready")[-1], "receipts")
        edit("receipts.py", "raise StopReading", "print")
        cluster.events_until("restarting")
        events = cluster.events_until("ready")
        assert (named(events, "output"), named(events, "not_ready")) == (["receipts"], [])


COUNTING_DOOR = """
from messages import Confirmed
from sequencer.gateway import Gateway, State
class Door(Gateway):
    messages = (Confirmed,)
    seen: State[int]
    def __init__(self, config=None):
        super().__init__(config)
        self.seen = 0
"""


@pytest.mark.soak
def test_a_gateway_computes_its_new_state_and_skipped_inputs_are_reported():
    save("door.py", COUNTING_DOOR)
    tables = '[tool.sequencer.services.orders]\nentrypoints = ["orders:Orders"]\n' + BILLING
    save("pyproject.toml", tables + '[tool.sequencer.gateways.door]\nentrypoint = "door:Door"\n')
    with dev("--reload") as cluster:
        cluster.events_until("ready")
        order("tea")

        # The first restart stores a snapshot, which does not fit the state after the second one.
        door = COUNTING_DOOR
        for name in ("more", "most"):
            door = door.replace("    seen:", f"    {name}: State[int]\n    seen:")
            save("door.py", door := door.replace("self.seen =", f"self.{name} = self.seen ="))
            assert not named(cluster.events_until("gateway_active"), "gateway_ended")
            cluster.events_until("ready")

        added = "@message(schema=301, version=2)\nclass Order(Struct, frozen=True):\n    count: int\n    item: str\n"
        edit("orders.py", "class Orders", f"from messages import Struct, message\n{added}class Orders")
        expect_text(replayed := cluster.events_until("replayed")[-1])
        assert re.search(r"(?s)\b1 of\b.*Order\D+1\b", replayed["text"])
        cluster.events_until("ready")
        done = sequencer("replay", "orders", "billing", "-ojson")
        assert json.loads(done.stdout)["services"][0]["result"] == "not compared"


LATE_BILLING = """
from datetime import timedelta
from messages import Billed, Placed
from sequencer.state_machine import StateMachine, handles, on_timer
class Billing(StateMachine):
    @handles(Placed)
    def placed(self, placed, ctx):
        ctx.schedule("due", at=ctx.time + timedelta(hours=1), payload=placed.number)
    @on_timer("due")
    def due(self, number: int, ctx):
        ctx.emit(Billed(number, 1))
"""


def test_edits_that_do_not_reach_the_past_get_a_warning():
    save("billing.py", LATE_BILLING)
    save("pyproject.toml", '[tool.sequencer.services.orders]\nentrypoints = ["orders:Orders"]\n' + BILLING)
    with dev("--reload") as cluster:
        cluster.events_until("ready")
        order("tea")
        wait_for(lambda: "Placed" in sequencer_here("subscribe", "--no-follow").stdout or None, "the output")
        edit("billing.py", "hours=1", "microseconds=1")
        expect_text(cluster.events_until("replayed")[-1], "1 of 1")
        expect_text(cluster.events_until("warning")[-1])
        cluster.events_until("ready")
        save("pyproject.toml", Path("pyproject.toml").read_text() + 'start = "history"\n')
        expect_text(cluster.events_until("warning")[-1])


def back_up():
    """Store all of the present log."""
    with Client.from_directory(".sequencer") as client:
        end = max(one.end for one in client.subscribe(live=False))

    def is_stored():
        stored = json.loads(sequencer_here("backup", "status", "-ojson").stdout or "[]")
        return any(one["end"] >= end for one in stored) or None

    command = [
        sys.executable,
        "-m",
        "sequencer.cli",
        "backup",
        "archiver",
        "--delay=0.1",
        "--stop-with-stdin",
    ]
    with subprocess.Popen(command, stdin=subprocess.PIPE):
        wait_for(is_stored, "the backup")


def test_other_code_replaces_a_restored_state_only_on_request():
    save("door.py", COUNTING_DOOR)
    save(
        "pyproject.toml",
        Path("pyproject.toml").read_text() + '[tool.sequencer.gateways.door]\nentrypoint = "door:Door"\n',
    )
    with dev() as cluster:
        cluster.events_until("ready")
        order("tea")
        assert receipt(cluster) == "order 1 costs 350 cents."
        back_up()
    assert sequencer("backup", "restore", "--into", "copy", "--nodes", "1").returncode == 0
    edit("billing.py", "350", "400")
    with running(Path("copy")) as copy:
        events = copy.events_until("not_ready")
        assert (named(events, "rejected"), named(events, "serving")) == (["billing"], ["orders", "stock"])
        assert any("--no-project" in one.get("text", "") for one in events)
    named_alone = sequencer("dev", "billing:Billing", "--dir", "copy")
    expect(named_alone.stderr)
    assert "billing" in named_alone.stderr
    save("door.py", COUNTING_DOOR + "# edited\n")
    with running(Path("copy"), "--reload") as copy:
        events = copy.events_until("ready")
        assert "billing" in named(events, "serving") and named(events, "state_kept") == ["door"]


def test_a_second_service_with_once_is_refused_and_the_first_goes_on():
    shutil.copy(ROOT / "tests/support/machines/club.py", "club.py")
    gym, fee = (
        f'[tool.sequencer.services.{one.lower()}]\nentrypoints = ["club:{one}"]\n' for one in ("Gym", "Fee")
    )
    save("pyproject.toml", gym)
    with running(Path(".sequencer"), "--nodes=1", "--reload") as cluster:
        cluster.event("ready")
        save("pyproject.toml", gym + fee)
        expect_text(cluster.event("rejected"), "gym", "Book", "`once`")
        expect_text(cluster.event("not_ready"), "fee")
        save("pyproject.toml", gym + fee.replace("Fee", "FeeOnAnswer"))
        expect_text(cluster.event("ready"), "gym, fee")
