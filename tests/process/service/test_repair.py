"""A wrong fee is repaired, and nothing else changes.

Input: 120 accounts, two earlier fees, a job by timers before and after the wrong version, and 100 wrong bookings.
Checked: what the command shows, each row afterwards, and the same state after a restart, on a new disk, in a replay,
in a drill and after a restore. Nodes, replicas, readers and the archiver are real processes.
"""

import contextlib
import shlex
import shutil

import msgspec
from sequencer import _native
from sequencer.admin import Admin, Connection
from sequencer.backup import LogArchive
from sequencer.cli.exits import ExitCode
from sequencer.object_store import ObjectStore
from sequencer.state_machine import Request
from sequencer.types import FrameKind
from support.expected import expect
from support.machines import broker
from support.machines.broker import Account, Audit, Bill, Statement, Trade
from support.processes.archiver import CopyProcess
from support.processes.cluster import Cluster
from support.processes.dev_cluster import sequencer_here, wait_for
from support.processes.program import Program
from support.processes.services import TESTS, ReplicaProcess

CODE = "support.machines.broker_programs"
SCHEMAS = {Trade: broker.TRADE, Bill: broker.BILL, Audit: broker.AUDIT}
NAMES = [f"account-{number:03}" for number in range(120)]


class Desk:
    """A cluster, its programs and a client."""

    def __init__(self, cluster, store, running):
        self.cluster, self.store, self.running = cluster, store, running
        self.admin = Admin(Connection(admin_endpoints=[cluster.configs[1].admin]))
        self.where = ("--node", cluster.configs[1].admin)
        self._client = _native.Client(cluster.name, list(cluster.addresses.values()), role="operator")
        self._client.open_session("desk", timeout_s=600, window_messages=200, window_bytes=1 << 20)
        self._client.subscribe(cluster.status(cluster.leader()).positions.start)
        self.outputs = []

    def start(self, version, *options):
        options = ("--version", str(version), "--store", self.store, *options)
        code = {"machine": f"{CODE}:Broker{version}", "schemas": SCHEMAS.values()}
        replica = self.running.enter_context(
            ReplicaProcess(self.cluster, "broker", version, *options, **code)
        )
        replica.wait_until_ready()
        return replica

    def promote(self, version):
        replica = self.start(version, "--standby")
        self.admin.service("broker").force_promote(version)
        return replica

    def send(self, sent):
        self._client.publish(msgspec.msgpack.encode(sent), schema_id=SCHEMAS[type(sent)], schema_version=1)

    def trade(self, names, cents):
        for name in names:
            self.send(Trade(Request(f"{name} {cents}"), name, cents))
        self.audit()

    def bill(self):
        self.ask(Bill(), broker.CHARGED, len(NAMES))

    def audit(self):
        return msgspec.msgpack.decode(self.ask(Audit(), broker.STATEMENT, 1)[0], type=Statement)

    def ask(self, sent, schema, count):
        self.send(sent)
        known = len(self.outputs)

        def look():
            for kind, *event in self._client.poll(0.01):
                assert kind != "refused", event
                if kind == "frames":
                    frames = _native.decode_frames(event[3], at=event[0], previous_term=event[1])
                    self.outputs += (one for one in frames if one.kind == FrameKind.OUTPUT)
            found = [one.payload for one in self.outputs[known:] if one.schema_id == schema]
            return found if len(found) >= count else None

        return wait_for(look, f"{count} outputs of schema {schema}")

    def start_consumers(self):
        directory, address = self.cluster.directory, self.cluster.addresses[1]
        revenue = ReplicaProcess(self.cluster, "revenue", 1, machine=f"{CODE}:Revenue", schemas=())
        self.running.enter_context(revenue)
        for name in ("fees", "receipts"):
            words = [
                "reader",
                "run",
                f"{CODE}:{name.title()}",
                "--name",
                name,
                "--state",
                str(directory / name),
            ]
            words += ["--connect", address, "--cluster", self.cluster.name]
            self.running.enter_context(Program(words, directory / f"{name}.log", cwd=TESTS))
        wait_for(
            lambda: len(self.admin.schemas.catalogue().parts) == 4 or None, "all programs in the catalogue"
        )


def test_exactly_the_wrong_bookings_change(tmp_path):
    store = str(tmp_path / "store")
    with Cluster(tmp_path / "old", nodes=1) as old, contextlib.ExitStack() as running:
        desk = Desk(old, store, running)
        running.enter_context(CopyProcess(old, None, url=store))
        first = desk.start(1)
        desk.start_consumers()
        desk.trade(NAMES, 10_000)
        second = desk.promote(2)
        first.kill()
        desk.bill()
        third = desk.promote(3)
        second.kill()
        desk.trade(NAMES[90:], 2000)
        wrong = desk.promote(4)
        desk.trade(NAMES[:100], 3000)
        desk.admin.service("broker").canary().rollback()
        wrong.kill()
        desk.bill()
        before = desk.audit()

        shown = sequencer_here("service", "repair", "broker", *desk.where)
        assert shown.returncode == ExitCode.FAILED
        expect((shown.stdout + shown.stderr).replace(desk.where[1], "ADDRESS").replace(str(tmp_path), ""))
        assert desk.audit() == before
        done = sequencer_here(*shlex.split(shown.stderr.split("`")[1])[1:])
        assert done.returncode == ExitCode.OK, done.stderr
        expect("\n".join(done.stdout.splitlines()[-2:]))

        rows = [
            (name, Account(one.balance + 300 * (name in NAMES[:100]), one.trades))
            for name, one in before.accounts
        ]
        right = Statement(rows, 120 * 50 + 120 * 80 + 30 * 100 + 100 * 100 + 120 * 100)
        assert desk.audit() == right
        desk.admin.service("broker").snapshot()
        for loses_disk in (False, True):
            third.kill()
            if loses_disk:
                shutil.rmtree(third.state)
            third.again()
            assert desk.audit() == right
        archive, end = LogArchive(ObjectStore(store), cluster=old.name), desk.outputs[-1].end
        wait_for(lambda: any(part.end >= end for part in archive.parts()) or None, "the copy of the log")
        code = (f"{CODE}:Broker3", "--service", "broker", "--version", "3", "--store", store)
        others = [f"--previous={version}={CODE}:Broker{version}" for version in (1, 2, 4)]
        for command in (("replay", *code, *others, *desk.where), ("backup", "drill", *code)):
            checked = sequencer_here(*command)
            assert checked.returncode == ExitCode.OK, checked.stdout + checked.stderr
    shutil.rmtree(tmp_path / "old")
    for snapshots in tmp_path.glob("store/**/services/*/snapshots"):
        shutil.rmtree(snapshots)

    options = ("--init", "--restore", "latest", "--restore-cluster", old.name, "--store", store)
    with Cluster(tmp_path / "new", nodes=1, options=options) as new, contextlib.ExitStack() as running:
        desk = Desk(new, store, running)
        desk.start(3)
        assert desk.audit() == right
