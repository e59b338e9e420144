"""Each kind of program that follows the log, on a stepped cluster and behind one interface."""

import asyncio
import contextlib

import msgspec
from sequencer.archiving import Archiver
from sequencer.backup import LogArchive
from sequencer.client import Client
from sequencer.errors import SequencerError
from sequencer.gateway import Gateway, GatewayHost, GatewaySettings
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.object_store import ObjectStore
from sequencer.reader import Reader
from sequencer.reading import ReaderSettings
from sequencer.reading._host import ReaderHost
from sequencer.replay import ClusterLog
from sequencer.service import open_replica
from sequencer.state_machine import StateMachine, handles, schema_of
from support.machines.bank import Deposit
from support.stepped.loop import SteppedLoop

DEPOSIT = schema_of(Deposit, "Deposit").schema_id


class Follower:
    """A program that notes the deposits in the log of a `Bank`.

    Attributes:
        cents: The deposits that it has got, in order.
    """

    cents: list[int]

    def __init__(self, bank, backup, stores=()):
        self.bank, self.connection = bank, backup.connection(*stores)
        self.program, self.stack = bank.cluster.program(), contextlib.ExitStack()
        self.stack.callback(self.program.kill)
        self._start()

    def _start(self):
        """Begin to follow the log."""
        raise NotImplementedError

    @property
    def error(self):
        """The exception that has stopped it; None while it follows."""
        return self.program.error


class Book(StateMachine):
    """Lists the deposits."""

    cents: list[int]

    def __init__(self):
        self.cents = []

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx):
        """Note a deposit."""
        self.cents.append(deposit.cents)


class Replica(Follower):
    """A replica."""

    def _start(self):
        settings = self.bank.settings(1, stores=tuple(self.connection.stores))
        self.host = self.stack.enter_context(
            open_replica(settings, [Book], environment=self.program.environment)
        )
        self.host.begin()
        self.program.run(self.host.turn, may_fail=True)

    @property
    def cents(self):
        """Those in its state."""
        return self.host.kernel.machines[0].cents


class _InLoop(Follower):
    def _start(self):
        self.cents, self.loop = [], SteppedLoop(self.program)
        self.stack.callback(self.loop.kill)
        self.place = {"cluster": self.connection.cluster, "addresses": tuple(self.connection.addresses)}
        self.place["stores"] = tuple(self.connection.stores)
        self.client = Client(**self.place, environment=self.program.environment)
        self.task = self.loop.create_task(self._run())

    @property
    def error(self):
        return self.task.exception() if self.task.done() else None


class Door(_InLoop):
    """A gateway. Its test must give the host the cluster's clock.

    Attributes:
        restores: The restores that it has read.
    """

    needs_history, name = True, "a"

    async def _run(self):
        cents, restores = self.cents, []

        class Teller(Gateway):
            messages, needs_history = (Deposit,), self.needs_history

            def on_log_message(self, message):
                cents.append(message.value.cents)

            def on_cluster_restored(self, restore):
                restores.append(restore)

        settings, gateway = GatewaySettings(**self.place, group="doors", name=self.name), Teller()
        snapshots = GatewaySnapshots(settings, gateway, None, environment=self.program.environment)
        self.host, self.restores = GatewayHost(settings, gateway, snapshots, self.client), restores
        await self.host.run(asyncio.Event())


class Receipts(_InLoop):
    """A reader. It outlives a failed attempt, whose error counts as its own."""

    failure = None

    async def _run(self):
        cents = self.cents

        class Printer(Reader):
            start = "beginning"

            @handles(Deposit)
            async def deposit(self, deposit, delivery):
                cents.append(deposit.cents)

        self.host = ReaderHost(
            ReaderSettings(**self.place, name="receipts", instance="a"), Printer(None), self.client
        )
        attempt = self.host._attempt

        async def watched(turn):
            try:
                await attempt(turn)
            except Exception as error:
                self.failure = self.failure or error.__cause__ or error
                raise

        self.host._attempt = watched
        await self.host.run(asyncio.Event())

    @property
    def error(self):
        """That of its first failed attempt, or of its host."""
        return self.failure or super().error


class Copy(Follower):
    """An archiver, which continues the given store or fills a new one."""

    def _start(self):
        connection, environment = self.connection, self.program.environment
        (url,) = connection.stores or [str(self.bank.directory / "copy")]
        archive = LogArchive(ObjectStore(url), cluster=connection.cluster)
        client = environment.transport.connect(connection.cluster, connection.addresses, role="operator")
        self.archiver = Archiver(client, connection.addresses, archive, delay_s=0.1, environment=environment)
        self.program.run(self.archiver.turn, may_fail=True)

    @property
    def cents(self):
        """The deposits that a reader of the store gets."""
        cents = []
        with contextlib.suppress(SequencerError):
            for piece in self.archiver.archive.pieces(0, self.archiver.position):
                cents += deposits_in(piece)
        return cents


class Replay(Follower):
    """The log of a replay. It reads only on request, and each time in a new pass."""

    error = None

    def _start(self):
        self.log, self._cents = ClusterLog(self.connection, self.program.environment), []

    @property
    def cents(self):
        """Those of the last pass that has succeeded."""
        try:
            self._cents = [cents for piece in self.log.stream(0) for cents in deposits_in(piece)]
        except SequencerError as error:
            self.error = error
        return self._cents


def deposits_in(piece):
    """Return the cents of the deposits in a piece of the log."""
    frames = [frame for frame in piece.decode() if frame.schema_id == DEPOSIT]
    return [msgspec.msgpack.decode(frame.payload, type=Deposit).cents for frame in frames]
