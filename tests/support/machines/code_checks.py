"""State machines and steps for tests of the code check on a `SwitchingBank`."""

from sequencer._problems import problem_of
from sequencer.backup import SnapshotStore
from sequencer.object_store import ObjectStore
from sequencer.service import Mode
from sequencer.service._divergence import DivergenceError
from sequencer.service._readiness import ReadyState
from sequencer.state_machine import Context, StateMachine, handles, migrates
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, Deposit
from support.machines.switching_bank import POISON, FeeTill, FreeTill


class SameTill(FreeTill, name="Till"):
    """Another build with the same behaviour."""


class SameFeeTill(FeeTill, name="Till"):
    """Another build with the same behaviour."""


class InventingTill(FeeTill, name="Till"):
    """Another conversion."""

    @migrates(from_version=2)
    def convert(self, before: FeeTill) -> None:
        """Invent a cent."""
        self.cents += 1


class Points(StateMachine):
    """Has no outputs, so only a digest shows what it has computed."""

    factor = staticmethod(lambda: 1)

    def __init__(self) -> None:
        self.points = 0

    @handles(Deposit)
    def add(self, deposit: Deposit, ctx: Context) -> None:
        """Add points, or fail at the poison."""
        self.points += self.factor() * deposit.cents // (deposit.cents != POISON)


class SamePoints(Points, name="Points"):
    """Another build with the same behaviour."""


class DoublePoints(Points, name="Points"):
    """Another rule."""

    factor = staticmethod(lambda: 2)


def outcome(bank, machine, number=11, **options):
    """Start a replica, and return its error; None if it passes. It must not be ready before that."""
    host = bank.start(machine, number, may_fail=True, **options)
    program = bank.replicas[number].program

    def is_decided():
        assert host.ready_state is not ReadyState.READY or host.mode is Mode.RUNNING
        return program.error or host.mode in (Mode.RUNNING, Mode.STOPPED)

    bank.cluster.run_until(is_decided)
    assert not bank.log.frames(kind=FrameKind.DIVERGENCE_REPORT)
    if program.error:
        bank.kill(number)
    return program.error


def is_refused(error):
    """Return whether the check has found a difference."""
    return isinstance(error, DivergenceError) and problem_of(error).code == "code_differs"


def with_store(bank, machine=FreeTill, name="store"):
    """Run replica 10 with a store, and return a function that stores a snapshot."""
    url = str(bank.directory / name)
    bank.options["stores"] = (url,)
    assert outcome(bank, machine, 10) is None
    store = SnapshotStore(ObjectStore(url), cluster=bank.cluster.connection.cluster, service=SERVICE)

    def store_snapshot():
        bank.cluster.run(0.1)
        at = bank.mark()
        bank.cluster.run_until(lambda: any(one.position > at for one in store.newest()))

    return store_snapshot
