"""A service that books deposits, in a correct and a faulty version, on a fake leader with an in-memory log."""

import contextlib
import itertools
from collections.abc import Iterator
from pathlib import Path
from types import MappingProxyType
from typing import Any, cast

import msgspec
from sequencer._bodies import ABANDON, divergence_body, promote_body
from sequencer.backup import ArchivedLog
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.service import ServiceSettings
from sequencer.service._host import Host
from sequencer.service._native_kernel import NativeMachine
from sequencer.service._snapshots import ReplicaSnapshots
from sequencer.service.machine_loader import Previous
from sequencer.state_machine import Context, StateMachine, handles, message
from sequencer.types import FrameKind
from support.fakes.leader import FakeLeader
from support.logs.builder import LogBuilder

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
    """The log, its leader, its clients, and the directory for the snapshots of the replicas."""

    def __init__(self, directory: Path) -> None:
        self.log = LogBuilder()
        self.log.registration(SERVICE, "till")
        self.leader = FakeLeader(self.log, SERVICE)
        self.directory = directory
        self._clock = itertools.count()

    @contextlib.contextmanager
    def replica(
        self,
        machine: type[StateMachine] | NativeMachine,
        number: int,
        *,
        version: int,
        previous: Previous = MappingProxyType({}),
        checks_code: bool = False,
        archived: ArchivedLog | None = None,
    ) -> Iterator[Host]:
        """Start a replica, or restart it from its newest snapshot."""
        settings = ServiceSettings(
            cluster="c",
            addresses=("127.0.0.1:1",),
            name="till",
            service=SERVICE,
            version=version,
            state=self.directory / str(number),
            replica=number,
            replicas=2,
            check_code=checks_code,
            snapshot_bytes=4096 if checks_code else 1 << 26,
        )
        with (
            SnapshotDirectory(settings.state) as snapshots,
            contextlib.closing(ReplicaSnapshots(settings, [machine], snapshots, previous=previous)) as keeper,
        ):
            host = Host(
                settings,
                [machine],
                keeper,
                archived=archived,
                clock=lambda: next(self._clock) / 50,
                connect=lambda _: cast(Any, self.leader),
            )
            host.begin()
            yield host

    def deposit(self, cents: int) -> int:
        """Append a deposit to the log, and return its position."""
        payload = msgspec.msgpack.encode(Deposit(cents))
        return self.log.add(FrameKind.MESSAGE, payload, source=5, epoch=1, schema=(401, 1))

    def report(self, replica: int, cause: int) -> None:
        """Append a divergence report of a replica for the output to one input."""
        body = divergence_body(replica=replica, what=0, expected=5, actual=6)
        self.log.add(FrameKind.DIVERGENCE_REPORT, body, source=SERVICE, epoch=1, sequence=1, cause=cause)

    def promote(self, version: int, epoch: int, *, at: int = 0) -> int:
        """Append the promotion of a version, and return its position."""
        return self.log.add(
            FrameKind.PROMOTE, promote_body(version=version, at=at), source=SERVICE, epoch=epoch
        )

    def take_over(self, epoch: int) -> None:
        """Append the frame that abandons an epoch."""
        self.leader.command(FrameKind.OUTPUT_END, b"", epoch=epoch, sequence=ABANDON, cause=0)

    def skip(self, position: int) -> None:
        """Append a skip of the input at a position."""
        self.log.add(FrameKind.SKIP, source=SERVICE, cause=position)

    def turn(self, host: Host, count: int = 600) -> None:
        """Run a replica for much longer than it waits for the previous version."""
        for _ in range(count):
            host.turn()

    def balances(self) -> list[int]:
        """Return the balances from all admitted outputs."""
        return [msgspec.msgpack.decode(one, type=Balance).cents for one in self.leader.outputs]

    def epochs(self) -> list[tuple[int, int, bool]]:
        """Return epoch and output sequence of each output frame in the log, and whether it ends its epoch."""
        kinds = (FrameKind.OUTPUT, FrameKind.OUTPUT_END)
        frames = [it for it in self.log.frames() if it.kind in kinds]
        return [(it.epoch, it.source_sequence, it.kind == FrameKind.OUTPUT_END) for it in frames]
