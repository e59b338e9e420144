"""A service that books deposits, in correct and faulty versions, with real replicas on a stepped cluster."""

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Any

import msgspec
from sequencer._native import encode_record
from sequencer._records._bodies import (
    STANDBYS_CHECKED,
    OwnerKind,
    divergence_body,
    promote_body,
    rollback_body,
    schema_body,
    service_body,
    take_over_sequence,
    wanted_body,
)
from sequencer.canary import Expectation
from sequencer.node.status import ConnectedReplica
from sequencer.service import ServiceSettings, open_replica
from sequencer.service._host import Host
from sequencer.service._native_kernel import NativeMachine
from sequencer.service._switching._epoch_takeover import QUIET_S
from sequencer.service.machine_loader import Previous
from sequencer.state_machine import Context, StateMachine, handles, message
from sequencer.state_machine.notices import read_notice
from sequencer.types import FrameKind
from support.stepped.cluster import SteppedCluster

TAKE_OVER_S = QUIET_S + 2
"""Longer than a replica waits for the previous version."""
SERVICE = 9


@message(schema=401)
class Deposit(msgspec.Struct, frozen=True):
    """A deposit."""

    cents: int


@message(schema=402)
class Balance(msgspec.Struct, frozen=True):
    """The reply: the balance after the deposit."""

    cents: int


class WrongTill(StateMachine, name="Till"):
    """Faulty version: books one cent too much."""

    def __init__(self) -> None:
        self.cents = 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book the deposit, and emit the balance."""
        self.cents += deposit.cents + 1
        ctx.emit(Balance(self.cents))


class FragileTill(StateMachine, name="Till"):
    """Version that fails at a deposit of 13 cents."""

    def __init__(self) -> None:
        self.cents = 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book the deposit, and emit the balance."""
        self.cents += deposit.cents
        if deposit.cents == 13:
            raise ZeroDivisionError
        ctx.emit(Balance(self.cents))


class Till(StateMachine):
    """Correct version; it emits a second output for large deposits."""

    def __init__(self) -> None:
        self.cents = 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book the deposit, and emit the balance."""
        self.cents += deposit.cents
        ctx.emit(Balance(self.cents))
        if deposit.cents >= 100:
            ctx.emit(Balance(-self.cents))


class Bank:
    """A cluster, its clients, and the directory for the snapshots of the replicas. A replica runs only when told to.

    Attributes:
        frames_per_event: Size of the parts in which replicas get the log, from their start on.
    """

    def __init__(
        self, directory: Path, cluster: SteppedCluster | None = None, *, is_registered: bool = True
    ) -> None:
        self.cluster = cluster or SteppedCluster()
        self.log, self.requester = self.cluster.log, self.cluster.requester
        self.directory = directory
        self.frames_per_event = 1
        self._schemas: dict[int, int] = {}
        if is_registered:
            self.register()

    def register(self) -> int:
        """Register the service without ticks and without a hold on the log, and return the position."""
        body = service_body(name="till", version=1, hold_bytes=0, tick_ns=0, agree=1)
        return self.requester.command(FrameKind.SERVICE_REGISTRATION, body, source_id=SERVICE)

    def settings(self, number: int, **changes: Any) -> ServiceSettings:
        """Return the settings of a replica."""
        connection = self.cluster.connection
        fields = {"version": 1, "replicas": 2, "hold_bytes": 0, "tick_s": 0} | changes
        return ServiceSettings(
            cluster=connection.cluster,
            addresses=tuple(connection.addresses),
            name="till",
            service=SERVICE,
            state=self.directory / str(number),
            replica=number,
            **fields,
        )

    @contextlib.contextmanager
    def replica(
        self,
        machine: type[StateMachine] | NativeMachine,
        number: int,
        *,
        previous: Previous = MappingProxyType({}),
        expectations: Sequence[Expectation] = (),
        recomputes: bool = False,
        **settings: Any,
    ) -> Iterator[Host]:
        """Start a replica, or restart it from its newest snapshot. The end of the block kills it."""
        program = self.cluster.program()
        program.frames_per_event = self.frames_per_event
        try:
            with open_replica(
                self.settings(number, **settings),
                [machine],
                previous=previous,
                expectations=expectations,
                recomputes=recomputes,
                environment=program.environment,
            ) as host:
                host.begin()
                yield host
        finally:
            program.kill()

    def run(self, *hosts: Host, seconds: float = 0.5) -> None:
        """Run replicas for a time; by default long enough to answer, but too short to report their progress."""
        clock = self.cluster.environment.clock
        end_s = clock.monotonic() + seconds
        while clock.monotonic() < end_s:
            for host in hosts:
                host.turn()

    def turn(self, host: Host, count: int) -> None:
        """Run some turns of a replica, to interrupt it in the middle of its work."""
        for _ in range(count):
            host.turn()

    # Requests. Each returns the position of its frame.

    def publish(self, payload: bytes, schema: int, version: int = 1) -> int:
        """Publish a message, after allowing its schema."""
        if self._schemas.get(schema, 0) < version:
            self._schemas[schema] = version
            body = schema_body(schema_id=schema, version=version, owner_kind=OwnerKind.CLASS, owner=0)
            self.requester.command(FrameKind.SCHEMA_REGISTRATION, body)
        return self.requester.publish(payload, (schema, version))

    def deposit(self, cents: int) -> int:
        """Publish a deposit."""
        return self.publish(msgspec.msgpack.encode(Deposit(cents)), 401)

    def report(self, replica: int, cause: int, *, epoch: int = 1) -> int:
        """Report, in the name of a replica, that its output to one input differs from the log."""
        body = divergence_body(replica=replica, what=0, expected=5, actual=6)
        return self._command(FrameKind.DIVERGENCE_REPORT, body, epoch=epoch, sequence=1, cause=cause)

    def promote(self, version: int, *, at: int = 0) -> int:
        """Promote a version."""
        return self._command(FrameKind.PROMOTE, promote_body(version=version, at=at), epoch=STANDBYS_CHECKED)

    def cancel(self, epoch: int) -> int:
        """Cancel a planned promotion."""
        return self._command(FrameKind.CANCEL, epoch=epoch)

    def rewind(self) -> int:
        """Return to the replicas of the version before."""
        return self._command(FrameKind.ROLLBACK, rollback_body(at=0), epoch=STANDBYS_CHECKED)

    def take_over(self, epoch: int) -> int:
        """Abandon an epoch, so that the next version ends it."""
        return self._command(FrameKind.OUTPUT_END, epoch=epoch, sequence=take_over_sequence())

    def skip(self, position: int) -> int:
        """Skip the input at a position."""
        return self._command(FrameKind.SKIP, cause=position)

    def undeclare(self) -> None:
        """Take the service out of the catalogue, so that the leader admits versions of messages that it cannot read."""
        self._command(FrameKind.CLUSTER_VERSION, encode_record("undeclared", part="service")[2])

    def mark(self) -> int:
        """Ask all replicas for a snapshot."""
        return self._command(FrameKind.SNAPSHOT_MARKER, wanted_body())

    def _command(self, kind: FrameKind, body: bytes = b"", **fields: int) -> int:
        return self.requester.command(kind, body, source_id=SERVICE, **fields)

    # Results.

    def query(self, host: Host, payload: bytes, schema: int, at_least: int) -> tuple[int, bytes | str]:
        """Send a query while a replica runs; return position and answer, or 0 and the kind of the last refusal."""
        client = self.requester.client
        client.query_service(
            SERVICE, payload, timeout_s=0.4, schema_id=schema, schema_version=1, at_least=at_least
        )
        client.poll(0)
        self.run(host, seconds=0.2)
        event = self.requester.next_event("query_answered", "query_refused", "query_timed_out")
        return (event[2], event[-1]) if event[0] == "query_answered" else (0, event[2][0])

    def connected(self) -> list[ConnectedReplica]:
        """Return the replicas that have offered the leader to answer queries."""
        return list(self.cluster.status().services[0].connected)

    def outputs(self) -> list[bytes]:
        """Return the payloads of all outputs in the log, except notices."""
        frames = self.log.frames(kind=FrameKind.OUTPUT)
        return [it.payload for it in frames if not read_notice(it.schema_id, it.schema_version, it.payload)]

    def noticed(self) -> list[int]:
        """Return the positions of the inputs that have a notice."""
        frames = self.log.frames(kind=FrameKind.OUTPUT)
        return [it.cause for it in frames if read_notice(it.schema_id, it.schema_version, it.payload)]

    def balances(self) -> list[int]:
        """Return the balances in these outputs."""
        return [msgspec.msgpack.decode(one, type=Balance).cents for one in self.outputs()]

    def epochs(self) -> list[tuple[int, int, bool]]:
        """Return epoch and output sequence of each output frame in the log, and whether it ends its epoch."""
        kinds = (FrameKind.OUTPUT, FrameKind.OUTPUT_END)
        frames = [it for it in self.log.frames() if it.kind in kinds]
        return [(it.epoch, it.source_sequence, it.kind == FrameKind.OUTPUT_END) for it in frames]
