"""Delivers messages from the log to the clients that are logged in.

1. A client that logs in while this gateway is not active has to wait. The gateway sends it the address of the active
   gateway, and repeats this whenever the address changes.
2. An active gateway welcomes the waiting clients one after another: it sends the current state, then the missed
   executions, then all new ones. The event loop runs between two steps. So the gateway keeps reading the log and
   sending heartbeats, however many clients there are, and however many executions they have missed.
3. When the gateway stops being active, the welcomed clients wait, and later continue without a gap. Usually the gateway
   becomes active again soon, for example after a change of the cluster's leader. If another gateway is active, or is
   about to be, the clients are disconnected.
"""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator
from typing import Final

from sequencer.gateway import GatewayState, Link

from exchange.ws.commands import Commands
from exchange.ws.config import WsConfig
from exchange.ws.connection import Connection, frame_of
from exchange.ws.followers import Followers, in_parts
from exchange.ws.protocol import (
    VERSION,
    CloseCode,
    Execution,
    Heartbeat,
    InstrumentInfo,
    Level,
    Limits,
    Problem,
    Standby,
    Subscribe,
    Trade,
    Welcome,
)
from exchange.ws.view import View

PIECE: Final = 200
"""Maximum number of executions sent in one step, which takes about a millisecond."""


class Audience:
    """See the module's description."""

    def __init__(self, config: WsConfig, link: Link, view: View, commands: Commands) -> None:
        self._config = config
        self._link = link
        self._view = view
        self._commands = commands
        self._turns = asyncio.Lock()
        self._waiting: dict[Connection, str | None] = {}
        """Waiting clients, with the address sent to each; None before the first `standby`."""
        self._in_line: set[Connection] = set()
        """Waiting clients whose welcome is scheduled."""
        self._welcome: dict[int, Connection] = {}
        """Welcomed clients, by account."""
        self._executions: defaultdict[int, list[Execution]] = defaultdict(list)
        """Executions of the current batch for welcomed clients, by account."""
        self._balances: set[Connection] = set()
        """Clients that want their balance, which the current batch has changed."""
        self._followers = Followers(self.may_speak, link.spawn)
        self._heard_s = 0.0

    def may_speak(self) -> bool:
        """Return whether the gateway may send now. If not, the welcomed clients wait, so that no client has a gap."""
        if self._link.may_speak:
            return True
        self.hold()
        return False

    # Messages from the log.

    def tell_account(self, account: int, execution: Execution) -> None:
        """Keep an execution for the client of its account, until `flush`."""
        if account in self._welcome:
            self._executions[account].append(execution)

    def tell_balance(self, account: int) -> None:
        """Note that the balance of an account has changed, until `flush`."""
        if (connection := self._welcome.get(account)) is not None and connection.wants_balances:
            self._balances.add(connection)

    def tell_market(self, instrument: int, increment: Level | Trade) -> None:
        """Keep an increment for all followers of an instrument, until `flush`."""
        self._followers.tell(instrument, increment)

    def flush(self) -> None:
        """Send the results of a batch, with one write for each client. Clients with executions come first."""
        for account, executions in self._executions.items():
            connection = self._welcome.get(account)
            # A client that still lacks earlier executions gets these after them.
            if (
                connection is not None
                and connection.executions_to + 1 == executions[0].seq
                and self.may_speak()
            ):
                connection.executions_to = executions[-1].seq
                connection.send_frame(b"".join(map(frame_of, executions)) + self._followers.take(connection))
        self._executions.clear()
        while self._balances:
            self._send_balance(self._balances.pop())
        self._followers.flush()

    # Clients that connect and disconnect.

    async def admit(self, connection: Connection) -> None:
        """Admit a client that has logged in: welcome it, or let it wait."""
        self._waiting[connection] = None
        if self._link.may_speak:
            self._in_line.add(connection)
            await self._greet(connection)
        self._have_wait()

    def greet_all(self) -> None:
        """Welcome all waiting clients, since this gateway is active."""
        for connection in self._waiting:
            if connection not in self._in_line:
                self._in_line.add(connection)
                self._link.spawn(self._greet(connection))

    def hold(self) -> None:
        """Let the welcomed clients wait, since this gateway is not active."""
        if not self._welcome:
            return
        for connection in self._welcome.values():
            connection.is_welcome = False
            connection.last_execution = connection.executions_to
            self._waiting[connection] = None
        self._welcome.clear()
        self._followers.clear()

    def send_away(self) -> None:
        """Disconnect the welcomed clients, since another gateway is active or about to be."""
        self.hold()
        connections = [one for one in self._waiting if one.was_welcome]
        for connection in connections:
            del self._waiting[connection]
        if connections:
            self._link.spawn(self._part_with(connections))

    def forget(self, connection: Connection) -> None:
        """Remove a connection."""
        self._waiting.pop(connection, None)
        if self._welcome.get(connection.account) is connection:
            del self._welcome[connection.account]
        connection.is_welcome = False
        for instrument in tuple(connection.subscriptions):
            self._followers.drop(connection, instrument)

    def tick(self) -> bool:
        """Send heartbeats if due, and new addresses to waiting clients; return whether heartbeats were due."""
        self._have_wait()
        now_s = asyncio.get_running_loop().time()
        if now_s - self._heard_s < self._config.heartbeat_s:
            return False
        self._heard_s = now_s
        self._link.spawn(self._let_hear())
        return True

    def standby(self) -> Standby:
        """Build the message for clients of an inactive gateway."""
        use = "" if self._link.state is GatewayState.ACTIVE else self._link.active_address
        return Standby(use=use, others=self._config.others)

    # Market data.

    async def subscribe(self, connection: Connection, said: Subscribe) -> None:
        """Subscribe a client to an instrument."""
        instrument = said.instrument
        if instrument not in self._view.books.books:
            text = f"There is no instrument {instrument}."
            connection.send(Problem(code="unknown_instrument", message=text))
            return
        if instrument in connection.subscriptions:
            return
        if len(connection.subscriptions) >= self._config.subscriptions_max:
            text = f"A client may subscribe to at most {self._config.subscriptions_max} instruments."
            connection.send(Problem(code="subscriptions", message=text))
            return
        async with self._turn():
            if connection.is_welcome and self.may_speak():
                connection.send(*self._view.market(instrument, said.after))
                self._followers.add(connection, instrument, self._view.books.books[instrument].seq)

    def unsubscribe(self, connection: Connection, instrument: int) -> None:
        """End the subscription of a client to an instrument."""
        self._followers.drop(connection, instrument)

    # Work in small steps.

    @contextlib.asynccontextmanager
    async def _turn(self) -> AsyncIterator[None]:
        """Run one step of work for a client, and let the event loop run before the next step."""
        async with self._turns:
            yield
            await asyncio.sleep(0)

    def _have_wait(self) -> None:
        if not self._waiting:
            return
        if self._link.may_speak:
            # A short expiry of the lease may have prevented their welcome.
            self.greet_all()
            return
        if self._link.other_acts:
            self.send_away()
        standby = self.standby()
        asked = [one for one, told in self._waiting.items() if told != standby.use]
        if asked:
            self._waiting.update(dict.fromkeys(asked, standby.use))
            self._link.spawn(self._point_elsewhere(asked, frame_of(standby)))

    async def _point_elsewhere(self, connections: list[Connection], standby: bytes) -> None:
        for some in in_parts(connections):
            for connection in some:
                if connection in self._waiting:
                    connection.send_frame(standby)
            await asyncio.sleep(0)

    async def _let_hear(self) -> None:
        frame = frame_of(Heartbeat(position=self._link.position))
        for some in in_parts(self._welcome.values()):
            if not self.may_speak():
                return
            for connection in some:
                if connection.is_quiet():
                    connection.send_frame(frame)
            await asyncio.sleep(0)

    async def _part_with(self, connections: list[Connection]) -> None:
        """Send the new address and disconnect. This is always allowed, since it reveals nothing of the exchange."""
        standby = frame_of(self.standby())
        for some in in_parts(connections):
            for connection in some:
                connection.send_frame(standby)
                self._link.spawn(connection.end(CloseCode.STANDBY, "this gateway is no longer active"))
            await asyncio.sleep(0)

    async def _greet(self, connection: Connection) -> None:
        """Send a client the current state and its missed executions."""
        async with self._turn():
            self._in_line.discard(connection)
            if connection not in self._waiting or not self.may_speak():
                return
            del self._waiting[connection]
            self._welcome_one(connection)
        while connection.executions_to < self._view.accounts.find(connection.account).seq:
            await connection.drained()
            async with self._turn():
                if not connection.is_welcome or not self.may_speak():
                    return
                self._catch_up(connection)

    def _welcome_one(self, connection: Connection) -> None:
        view, config, number = self._view, self._config, connection.account
        before = self._welcome.get(number)
        if before is not None:
            self.forget(before)
            self._link.spawn(
                before.end(CloseCode.REPLACED, "the account has logged in on a newer connection")
            )
        account, last = view.accounts.find(number), connection.last_execution
        missed = [] if last is None else account.after(last, 1)
        first = missed[0].seq if missed else account.seq + 1
        self._welcome[number] = connection
        connection.is_welcome = connection.was_welcome = True
        connection.executions_to = first - 1
        connection.send(
            Welcome(
                version=VERSION,
                account=number,
                role_epoch=self._link.role_epoch,
                # A new order gets its `clOrdId` as its number.
                last_cl_ord_id=max(self._commands.highest(number), account.last_number),
                executions_from=first,
                executions_to=account.seq,
                open_orders=view.open_orders(number),
                instruments=[InstrumentInfo(key, it.symbol) for key, it in view.books.books.items()],
                limits=Limits(
                    config.message_bytes_max,
                    config.messages_per_s,
                    config.burst,
                    config.in_flight_max,
                    config.subscriptions_max,
                ),
                others=config.others,
            )
        )
        self._send_balance(connection)

    def _send_balance(self, connection: Connection) -> None:
        if connection.wants_balances and connection.is_welcome and self.may_speak():
            connection.send(self._view.accounts.find(connection.account).balance())

    def _catch_up(self, connection: Connection) -> None:
        missed = self._view.accounts.find(connection.account).after(connection.executions_to, PIECE)
        if not missed:
            # The client was welcomed twice, and the other step has sent them.
            return
        if missed[0].seq != connection.executions_to + 1:
            # The next execution is no longer kept, so the client is too slow and is disconnected.
            connection.cut()
            self.forget(connection)
            return
        connection.executions_to = missed[-1].seq
        connection.send(*missed)
