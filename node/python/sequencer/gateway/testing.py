"""Runs a pair of gateways on a `MemoryLog`, without a cluster or processes. The test decides when the role changes."""

import asyncio
import contextlib
import decimal
from collections.abc import Callable
from typing import Self

import msgspec

from sequencer._decimals import exact_decimals
from sequencer.errors import SessionClosedError
from sequencer.gateway._gateway import Gateway
from sequencer.gateway._memory_link import MemoryLink, append
from sequencer.gateway._states import DemoteReason, GatewayState
from sequencer.state_machine.state_differences import state_differences
from sequencer.testing import MemoryLog, ReplayMismatchError
from sequencer.types import Position

__all__ = ["MemoryGateways"]


class MemoryGateways[G: Gateway]:
    """An active and a warm gateway. Use them with `async with`, whose end runs `check`.

    An error in a gateway or a state machine ends the block at once, and is raised there.

    Args:
        log: The log, with the services that the gateways need.
        make: Creates a gateway, such as `lambda: Lines(Config(port=0))`.
    """

    def __init__(self, log: MemoryLog, make: Callable[[], G]) -> None:
        self.log, self._create = log, make
        self._decimals, self._own_precision = contextlib.ExitStack(), decimal.getcontext().prec
        self._members: list[tuple[G, MemoryLink]] = []
        self._pending: list[tuple[msgspec.Struct, int, asyncio.Future[Position]]] = []
        self._clients: list[tuple[int, asyncio.StreamWriter]] = []
        self._is_held, self._epoch = False, 0
        self._submitted = asyncio.Event()
        self._error: BaseException | None = None
        self._test: asyncio.Task[object] | None = None

    async def __aenter__(self) -> Self:
        with contextlib.ExitStack() as decimals:
            decimals.enter_context(exact_decimals())
            for _ in range(2):
                await self._start()
            self._promote()
            self._decimals = decimals.pop_all()
        self._test = asyncio.current_task()
        self.log.readers.append(self._wake)
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *rest: object) -> None:
        test, self._test = self._test, None
        self.log.readers.remove(self._wake)
        try:
            if self._error is not None and test is not None:
                test.uncancel()
                raise self._error
            if kind is None:
                await self.check()
        finally:
            with self._decimals:
                for _, link in self._members:
                    await self._stop(link)

    @property
    def active(self) -> G:
        """The gateway that holds the role."""
        return self._members[0][0]

    @property
    def warm(self) -> G:
        """The other gateway."""
        return self._members[1][0]

    def port(self, gateway: G | None = None) -> int:
        """Return the port on 127.0.0.1 that a gateway has opened with `link.listen`; by default the active one."""
        return next(link.port for one, link in self._members if gateway is None or one is gateway)

    async def connect(self, gateway: G | None = None) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect a client to that port. The connection ends with the gateway."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port(gateway))
        self._clients.append((self.port(gateway), writer))
        return reader, writer

    def tick(self) -> None:
        """Call `on_tick` of both gateways."""
        for gateway, _ in self._members:
            gateway.on_tick()

    def hand_over(self) -> None:
        """Commit what the active gateway has published, and let the gateways change roles."""
        self._is_held = False
        self._settle()
        self._members.reverse()
        self._demote(self._members[1], GatewayState.WARM, DemoteReason.HANDED_OVER)
        self._promote()

    def expire_lease(self) -> None:
        """Silence the active gateway, as when it is cut off from the cluster. `hand_over` or `crash` continues."""
        self._demote(self._members[0], GatewayState.SILENT, DemoteReason.SILENT)

    async def hold(self) -> None:
        """Wait until the active gateway publishes. Its messages stay in flight until `hand_over` or `crash`."""
        self._is_held = True
        while not self._pending:
            self._submitted.clear()
            await self._submitted.wait()

    async def crash(self, *, commit: bool = False) -> None:
        """End the active gateway without `on_demote`. The warm one takes over, and a new one follows the log.

        Args:
            commit: Whether messages in flight enter the log. Their clients get no answer in either case.
        """
        (_, link), pending, self._pending = self._members.pop(0), self._pending, []
        link.state = GatewayState.LEAVING
        for message, cause, future in pending:
            if commit:
                append(self.log, message, cause)
            if not future.done():
                future.set_exception(SessionClosedError("The gateway has crashed."))
                # A gateway need not look at the result.
                future.exception()
        self._is_held = False
        await self._stop(link)
        self._promote()
        await self._start()

    async def check(self) -> None:
        """Check that routes and snapshots depend only on the log, in an active, a warm and a restored gateway.

        Raises:
            ReplayMismatchError: Two of them differ.
        """
        self._settle()
        active, warm = (set(link.routes) for _, link in self._members)
        if unequal := sorted(active ^ warm):
            position, recipient, number = unequal[0]
            raise ReplayMismatchError(
                f"only one of the gateways has recorded number {number} for {recipient}; call `record_route` in "
                "on_log_message, whether the gateway is active or not",
                position=position,
            )
        if (expected := self.warm.snapshot()) is None:
            return
        before, restored = self._make(), self._make()
        first, second = MemoryLink(self, before), MemoryLink(self, restored)
        await before.on_start()
        first.follow(len(self.log.inputs) // 2)
        restored.restore(before.snapshot() or b"")
        await first.stop()
        await restored.on_start()
        second.read, second.position = first.read, first.position
        second.follow()
        states = {"active": self.active.snapshot(), "restored": restored.snapshot()}
        await second.stop()
        for which, state in states.items():
            if found := state_differences({"state": state or b""}, {"state": expected}):
                raise ReplayMismatchError(
                    f"the {which} gateway differs from the warm one: {'; '.join(found)}; change the state only in "
                    "on_log_message, and restore all of it",
                    position=self.log.end,
                )

    def _make(self) -> G:
        """Create a gateway as its process does, before it knows the log."""
        with decimal.localcontext(prec=self._own_precision):
            return self._create()

    async def _start(self) -> None:
        gateway = self._make()
        link = MemoryLink(self, gateway)
        await gateway.on_start()
        self._members.append((gateway, link))
        link.follow()
        link.state = GatewayState.WARM

    async def _stop(self, link: MemoryLink) -> None:
        for port, writer in self._clients:
            if port == link.port:
                writer.transport.abort()
        await link.stop()

    def _promote(self) -> None:
        gateway, link = self._members[0]
        link.follow()
        self._epoch += 1
        link.state, link.role_epoch = GatewayState.ACTIVE, self._epoch
        gateway.on_promote(self._epoch)

    def _demote(self, member: tuple[G, MemoryLink], state: GatewayState, reason: DemoteReason) -> None:
        gateway, link = member
        was_active, link.state = link.may_speak, state
        if state is GatewayState.WARM:
            link.role_epoch = 0
        if was_active:
            gateway.on_demote(reason)

    def _submit(self, message: msgspec.Struct, cause: int) -> asyncio.Future[Position]:
        future: asyncio.Future[Position] = asyncio.get_running_loop().create_future()
        self._pending.append((message, cause, future))
        self._submitted.set()
        self._wake()
        return future

    def _wake(self, *_: object) -> None:
        def turn() -> None:
            try:
                if self._test is not None and self._error is None:
                    self._settle()
            except Exception as error:  # noqa: BLE001  # the block raises it
                self._fail(error)

        asyncio.get_running_loop().call_soon(turn)

    def _settle(self) -> None:
        while self._pending and not self._is_held:
            message, cause, future = self._pending.pop(0)
            position = append(self.log, message, cause)
            if not future.done():
                future.set_result(position)
        for _, link in self._members:
            link.follow()

    def _fail(self, error: BaseException) -> None:
        if self._error is None and self._test is not None:
            self._error = error
            self._test.cancel()
