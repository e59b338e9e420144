"""Logs of a service that changes its version, written by real replicas on a stepped cluster."""

import contextlib
from itertools import count

import msgspec
from sequencer import _native
from sequencer._records._bodies import STANDBYS_CHECKED, promote_body, take_over_sequence, wanted_body
from sequencer._records._switch_records import SwitchKind, SwitchMethod, SwitchRecord, encode, read_records
from sequencer.backup import LogArchive
from sequencer.object_store import ObjectStore
from sequencer.replay import RecordedLog
from sequencer.service import ServiceSettings, open_replica
from sequencer.state_machine import Context, StateMachine, handles, invariant, migrates
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind, Position, Term, service_id
from support.machines.bank import Balance, Deposit
from support.stepped.cluster import SteppedCluster

SERVICE = service_id("till")
BULKY = 999
"""A deposit of this amount makes the state too large for the log."""


class One(StateMachine, name="Till"):
    """Fails at a deposit of 13 cents."""

    cents: int
    notes: bytes
    fee = 0
    fails_at = 13

    def __init__(self) -> None:
        self.cents, self.notes = 0, b""

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book the deposit, and emit the balance."""
        if deposit.cents == self.fails_at:
            raise ZeroDivisionError
        self.cents += deposit.cents - self.fee
        self.notes += bytes(1 << 20) if deposit.cents == BULKY else b""
        ctx.emit(Balance(self.cents))


class Two(One, name="Till"):
    """Charges a fee, and fails at 14 cents."""

    fee, fails_at = 1, 14


class Three(One, name="Till"):
    """Charges a higher fee, and never fails."""

    fee, fails_at = 2, -1


class Generous(Two, name="Till"):
    """Converts the state of version 1 in another way."""

    @migrates(from_version=1)
    def up(self, before: One) -> None:
        """Add a cent."""
        self.cents = before.cents + 1


class Refusing(Two, name="Till"):
    """Cannot convert the state of version 1."""

    @migrates(from_version=1)
    def up(self, before: One) -> None:
        """Fail."""
        raise ValueError("no")


class Strict(One, name="Till"):
    """Version 1 with a rule that its history violates."""

    @invariant
    def is_small(self) -> bool:
        """The till holds less than 10 cents."""
        return self.cents < 10


CODE = {1: One, 2: Two, 3: Three}


class Switched(contextlib.ExitStack):
    """The service `till`, whose first version runs. Each step returns when the log has its result."""

    def __init__(self, directory, *, stores=(), cluster_version=3, first=None, schema=401):
        super().__init__()
        self.directory, self.stores = directory, tuple(stores)
        self.cluster = SteppedCluster(cluster_version=cluster_version)
        self.name, self.epoch, self.version = self.cluster.connection.cluster, 1, 1
        self._numbers, self._programs = count(1), {}
        self._schema = schema
        self.start(1, first)

    def start(self, version, machine=None, *, previous=(), **options):
        """Start a replica."""
        number, program = next(self._numbers), self.cluster.program()
        settings = ServiceSettings(
            cluster=self.name,
            addresses=tuple(self.cluster.connection.addresses),
            name="till",
            service=SERVICE,
            state=self.directory / f"replica-{number}",
            replica=number,
            version=version,
            client_schemas=(self._schema,),
            stores=self.stores,
        )
        machines, older = [machine or CODE[version]], {one: [CODE[one]] for one in previous}
        host = self.enter_context(
            open_replica(settings, machines, previous=older, environment=program.environment, **options)
        )
        self.callback(program.kill)
        host.begin()
        program.run(host.turn)
        self._programs[version] = program
        self.cluster.run(0.5)

    def kill(self, version):
        """Kill the newest replica of a version."""
        self._programs.pop(version).kill()

    def deposit(self, *amounts, seconds=0.2):
        """Publish deposits, and return the position of the last one."""
        for cents in amounts:
            at = self.cluster.requester.publish(msgspec.msgpack.encode(Deposit(cents)), (401, 1))
        self.cluster.run(seconds)
        return Position(at)

    def switch(self, version, method=SwitchMethod.TRANSFER, *, runner=None, waits=True):
        """Switch by a record, and return the name of the outcome."""
        record = SwitchRecord(
            seen=self.epoch,
            version=LogVersion(version, runner or version).number,
            continues=self.version,
            kind=SwitchKind.PROMOTION if version > self.version else SwitchKind.ROLLBACK,
            method=method,
        )
        at = self.command(FrameKind.CLUSTER_VERSION, encode(record))
        self.epoch += 1

        def outcome():
            names = {type(one).__name__ for _, _, one in self.records() if getattr(one, "request", 0) >= at}
            return next(iter(names & {"Converted", "Void"}), None)

        if waits:
            self.cluster.run_until(outcome)
            self.version = version if outcome() == "Converted" else self.version
            self.cluster.run(0.2)
        return outcome()

    def promote(self, version):
        """Switch by a plain frame, as `force-promote --discard-state` does."""
        self.command(FrameKind.PROMOTE, promote_body(version=version, at=0), epoch=STANDBYS_CHECKED)
        self.epoch, self.version = self.epoch + 1, version

    def take_over(self, epoch):
        """Abandon an epoch, so that the next version ends it."""
        self.command(FrameKind.OUTPUT_END, epoch=epoch, sequence=take_over_sequence())

    def snapshot(self):
        """Let the replicas take a snapshot, and store it."""
        self.command(FrameKind.SNAPSHOT_MARKER, wanted_body())
        self.cluster.run(2)

    def command(self, kind, body=b"", **fields):
        """Append a frame of the service, and return its position."""
        return self.cluster.requester.command(kind, body, source_id=SERVICE, **fields)

    def records(self):
        """Return the typed records of the service, with their positions."""
        return read_records(self.cluster.log.data, 0, service=SERVICE)

    def balances(self):
        """Return the balances in all outputs."""
        outputs = self.cluster.log.frames(kind=FrameKind.OUTPUT)
        return [msgspec.msgpack.decode(one.payload, type=Balance).cents for one in outputs]

    def recorded(self, begin=0):
        """Write the log from a position on to a new directory."""
        path = self.directory / f"node-{next(self._numbers)}" / "log"
        path.mkdir(parents=True)
        writer = _native.LogWriter(path, self.name, Position(begin), self._term_before(begin))
        writer.append(self.cluster.log.data[begin:])
        writer.finish()
        return RecordedLog(path, stores=self.stores)

    def archive(self, begin=0):
        """Store the log from a position on in the first store."""
        archive = LogArchive(ObjectStore(self.stores[0]), cluster=self.name)
        archive.save(self.cluster.log.data[begin:], Position(begin), self._term_before(begin))

    def _term_before(self, position):
        return Term(max((one.term for one in self.cluster.log.frames() if one.at < position), default=0))
