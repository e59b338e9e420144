"""Versions of a till that switch by records, with real replicas that run by themselves on a stepped cluster."""

import contextlib
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
from sequencer._records._bodies import service_body
from sequencer._records._switch_records import (
    Converted,
    ExportPurpose,
    ExportWanted,
    Record,
    SwitchKind,
    SwitchMethod,
    SwitchRecord,
    Void,
    encode,
    find_base_request,
    read_frame,
    read_whereabouts,
)
from sequencer.service import Host, Mode, open_replica
from sequencer.service._readiness import ReadyState
from sequencer.state_machine import Context, Moment, StateMachine, answers, handles, message, migrates
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, Balance, Bank, Deposit
from support.stepped.cluster import SteppedCluster
from support.stepped.program import Program

POISON = 13


@message(schema=403)
class GetBalance(msgspec.Struct, frozen=True):
    """The query for the balance."""


class FreeTill(StateMachine, name="Till"):
    """Version 1 charges nothing."""

    def __init__(self) -> None:
        self.cents = 0
        self.ballast = b""

    def fee(self, cents: int) -> int:
        """Return the fee for a deposit."""
        return 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book the deposit; a million cents or more make the state that large."""
        self.cents += deposit.cents
        self.cents -= self.fee(deposit.cents)
        if deposit.cents >= 10**6:
            self.ballast = bytes(deposit.cents)
        ctx.emit(Balance(self.cents))

    @answers(GetBalance)
    def balance(self, _: GetBalance, moment: Moment) -> Balance:
        """Return the balance."""
        return Balance(self.cents)


class FeeTill(FreeTill, name="Till"):
    """All higher versions charge one cent."""

    def fee(self, cents: int) -> int:
        """Return the fee for a deposit."""
        return 1


class HaltingTill(FreeTill, name="Till"):
    """Charges one cent, and fails at a deposit of 13 cents, after booking it."""

    def fee(self, cents: int) -> int:
        """Return the fee for a deposit."""
        return 1 // (cents != POISON)


class CountingTill(FeeTill, name="Till"):
    """Has an attribute that version 1 lacks."""

    def __init__(self) -> None:
        super().__init__()
        self.fees = 0

    def fee(self, cents: int) -> int:
        """Count the fee, and return it."""
        self.fees += 1
        return 1


class UnconvertibleTill(FeeTill, name="Till"):
    """Cannot continue version 1."""

    @migrates(from_version=1)
    def convert(self, before: FreeTill) -> None:
        """Fail."""
        raise ZeroDivisionError


class OtherwiseTill(FeeTill, name="Till"):
    """Converts version 1 with another result than `FeeTill`."""

    @migrates(from_version=1)
    def convert(self, before: FreeTill) -> None:
        """Invent a cent."""
        self.cents += 1


@dataclass
class Replica:
    """A running replica."""

    host: Host
    program: Program
    resources: contextlib.ExitStack
    arguments: dict[str, Any]


class SwitchingBank(Bank):
    """A cluster with replicas of the till. Replicas of version V have the numbers 10 V, 10 V + 1, and so on."""

    def __init__(
        self, directory: Path, *, seed: int = 0, agree: int = 1, hold_bytes: int = 1, **cluster: Any
    ) -> None:
        super().__init__(directory, SteppedCluster(seed, **cluster), is_registered=False)
        body = service_body(name="till", version=1, hold_bytes=hold_bytes, tick_ns=0, agree=agree)
        self.requester.command(FrameKind.SERVICE_REGISTRATION, body, source_id=SERVICE)
        self.frames_per_event = None
        self.replicas: dict[int, Replica] = {}
        self.options: dict[str, Any] = {}
        self._newest, self._active = 1, 1

    def start(self, machine: Any, number: int, *, may_fail: bool = False, **options: Any) -> Host:
        """Start a replica. Options are those of `open_replica`, and settings."""
        arguments = {"machine": machine, "may_fail": may_fail, **options}
        options = self.options | options
        code = {name: options.pop(name) for name in ("previous", "standby", "recomputes") if name in options}
        settings = self.settings(number, version=number // 10, **options)
        program, resources = self.cluster.program(), contextlib.ExitStack()
        program.frames_per_event = self.frames_per_event
        host = resources.enter_context(
            open_replica(settings, [machine], environment=program.environment, **code)
        )
        host.begin()
        program.run(host.turn, may_fail=may_fail)
        self.replicas[number] = Replica(host, program, resources, arguments)
        return host

    def start_version(self, machine: Any, version: int, **options: Any) -> list[Host]:
        """Start two replicas, and wait until they are ready."""
        hosts = [self.start(machine, 10 * version + index, **options) for index in range(2)]
        self.cluster.run_until(lambda: all(host.ready_state is ReadyState.READY for host in hosts))
        return hosts

    def kill(self, *numbers: int, loses_disk: bool = False) -> None:
        """End replicas as `kill -9` does; by default all."""
        for number in numbers or list(self.replicas):
            replica = self.replicas.pop(number)
            replica.program.kill()
            replica.resources.close()
            if loses_disk:
                shutil.rmtree(replica.host.settings.state)

    def restart(self, number: int, *, loses_disk: bool = False) -> Host:
        """Kill a replica, and start it in the same way."""
        arguments = self.replicas[number].arguments
        self.kill(number, loses_disk=loses_disk)
        return self.start(number=number, **arguments)

    def pause(self, *numbers: int, is_paused: bool = True) -> None:
        """Stop or continue replicas."""
        for number in numbers:
            self.replicas[number].program.is_paused = is_paused

    def append(self, record: Record) -> int:
        """Append a record, and return its position."""
        return self.requester.command(FrameKind.CLUSTER_VERSION, encode(record), source_id=SERVICE)

    def begin_switch(self, version: int, *, runner: int | None = None, **fields: Any) -> int:
        """Append a switch; by default a transfer that needs two votes."""
        kind = SwitchKind.PROMOTION if version > self._active else SwitchKind.ROLLBACK
        number = LogVersion(version, runner or version).number
        fields = {"method": SwitchMethod.TRANSFER, "votes": 2, "timeout_ns": 20 * 10**9} | fields
        at = self.append(
            SwitchRecord(seen=self._newest, version=number, continues=self._active, kind=kind, **fields)
        )
        self._newest += 1
        return at

    def decision(self, at: int) -> Converted | Void:
        """Wait for the decision on a switch."""
        self.cluster.run_until(lambda: self.cluster.status().services[0].switch is None)
        (found,) = (one for _, one in self.records(Converted | Void, at) if one.request == at)
        if isinstance(found, Converted):
            self._active = LogVersion.read(found.version).version
        return found

    def switch(self, version: int, **fields: Any) -> Converted | Void:
        """Switch to a version, and return the decision."""
        return self.decision(self.begin_switch(version, **fields))

    def switch_by_frame(self, version: int, *, is_rewind: bool = False) -> int:
        """Promote a version that computes its own state, or return to the one before."""
        self._newest, self._active = self._newest + 1, version
        return self.rewind() if is_rewind else self.promote(version)

    def rehearse(self, version: int) -> int:
        """Ask for an export in the shape of a version."""
        return self.append(ExportWanted(purpose=ExportPurpose.REHEARSAL, version=version))

    def whereabouts(self) -> Any:
        """Return what the leader tells a replica that starts."""
        answer = self.requester.ask(FrameKind.CLUSTER_VERSION, find_base_request(), source_id=SERVICE)
        return read_whereabouts(answer)

    def records(self, kind: Any, start: int = 0) -> list[tuple[int, Any]]:
        """Return the records of a type, with their positions."""
        found = ((one.at, read_frame(one)) for one in self.log.frames(start, FrameKind.CLUSTER_VERSION))
        return [(at, record) for at, record in found if isinstance(record, kind)]

    def modes(self) -> dict[int, Mode]:
        """Return the modes of the replicas, by number."""
        return {number: replica.host.mode for number, replica in self.replicas.items()}

    def check_books(self) -> None:
        """Wait until each deposit has an answer, and compare the answers with the rules of each deposit's epoch."""
        deposits = [one for one in self.log.frames(kind=FrameKind.MESSAGE) if one.schema_id == 401]
        self.cluster.run_until(lambda: len(self.outputs()) >= len(deposits))
        epochs, cents, expected = [one for _, one in self.records(Converted)], 0, []
        for deposit in deposits:
            versions = [LogVersion.read(one.version).version for one in epochs if one.start <= deposit.at]
            cents += msgspec.msgpack.decode(deposit.payload, type=Deposit).cents - ([1, *versions][-1] > 1)
            expected.append((deposit.at, cents))
        causes = [one.cause for one in self.log.frames(kind=FrameKind.OUTPUT)]
        assert list(zip(causes, self.balances(), strict=True)) == expected
        assert not self.log.frames(kind=FrameKind.DIVERGENCE_REPORT)
