"""The WebSocket gateway publishes commands of clients to the log, and sends clients the results from the log.

`View` holds all state, which depends only on the log. All messages to clients are derived from it, except refusals of
this gateway. `Audience` delivers messages to clients, and `Commands` publishes commands. This module checks which
messages a client may send, and when.
"""

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import Final, cast

import msgspec
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from sequencer.gateway import DemoteReason, Gateway, LogMessage
from websockets.asyncio.server import Server, ServerConnection, serve
from websockets.exceptions import ConnectionClosed

from exchange.messages import CancelOrder, Deposited, ExecutionReport, NewOrder, ReplaceOrder
from exchange.ws.audience import Audience
from exchange.ws.commands import Commands, Order
from exchange.ws.config import WsConfig, token_hash
from exchange.ws.connection import CLOSE_S, Connection, Socket
from exchange.ws.files import answer
from exchange.ws.protocol import (
    CloseCode,
    Execution,
    Level,
    Login,
    Problem,
    Subscribe,
    Trade,
    decode_from_client,
)
from exchange.ws.view import MESSAGES, View, new_view

_LOG = logging.getLogger(__name__)
_LIBRARY_LOG = logging.getLogger(f"{__name__}.sockets")
# The library would log each connection that opens or closes, and thousands may do so within a moment.
_LIBRARY_LOG.setLevel(logging.WARNING)
_MALFORMED: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)


class WsGateway(Gateway):
    """See the module's description."""

    messages = MESSAGES
    state_version = 4
    config_type = WsConfig

    def __init__(self, config: msgspec.Struct | None = None) -> None:
        super().__init__(config)
        assert isinstance(config, WsConfig)  # noqa: S101  # the host has read it as that
        self._config = config
        self._view: View = new_view(config.kept)
        self._connections: set[Connection] = set()
        self._counts: Counter[str] = Counter()

    # Callbacks of the gateway host.

    async def on_start(self) -> None:
        """Start listening."""
        config = self._config
        self._commands = Commands(config, self.link, self._view, self._counts)
        self._audience = Audience(config, self.link, self._view, self._commands)
        self._server: Server = await serve(
            self._serve,
            sock=self.link.listen(config.host, config.port),
            process_request=lambda _, request: answer(request, self.link),
            create_connection=Socket,
            compression=None,
            max_size=config.message_bytes_max,
            max_queue=16,
            open_timeout=config.login_timeout_s,
            ping_interval=config.ping_interval_s,
            ping_timeout=config.ping_timeout_s,
            close_timeout=CLOSE_S,
            server_header=None,
            logger=_LIBRARY_LOG,
        )
        port = self._server.sockets[0].getsockname()[1]
        _LOG.info("listening", extra={"facts": {"address": f"{config.host}:{port}"}})

    def on_log_message(self, message: LogMessage) -> None:
        """Apply a message to the view. An active gateway also gathers the results for the affected clients."""
        value = message.value
        self._view.apply(message, self._tell_account, self._tell_market)
        if isinstance(value, NewOrder | CancelOrder | ReplaceOrder) and value.key:
            self._commands.arrived(value.account, value.key)
        elif (type(value) is ExecutionReport and value.last_quantity) or type(value) is Deposited:
            self._audience.tell_balance(value.account)

    def on_batch_end(self) -> None:
        """Send the gathered results."""
        self._audience.flush()

    def _tell_account(self, account: int, execution: Execution) -> None:
        self.link.record_route(account, execution.seq, execution)
        self._audience.tell_account(account, execution)

    def _tell_market(self, instrument: int, increment: Level | Trade) -> None:
        self.link.record_route(f"instrument {instrument}", increment.seq, increment)
        self._audience.tell_market(instrument, increment)

    def on_promote(self, role_epoch: int) -> None:
        """Welcome the waiting clients."""
        self._commands.begin(role_epoch)
        self._audience.greet_all()

    def on_demote(self, reason: DemoteReason) -> None:
        """Let the welcomed clients wait, or disconnect them if another gateway takes over."""
        if reason is DemoteReason.HANDED_OVER or self.link.other_acts:
            self._audience.send_away()
        else:
            self._audience.hold()

    def on_tick(self) -> None:
        """Send heartbeats, and disconnect clients that do not read."""
        if self._audience.tick():
            for connection in tuple(self._connections):
                connection.check()

    async def on_stop(self) -> None:
        """Close all connections, and abort those of clients that do not answer in time."""
        self._server.close()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CLOSE_S):
                await self._server.wait_closed()
        for socket in tuple(self._server.all_connections):
            socket.transport.abort()
        await self._server.wait_closed()

    def snapshot(self) -> bytes | None:
        """Encode the view."""
        return msgspec.msgpack.encode(self._view)

    def restore(self, state: bytes) -> None:
        """Restore a view. The current configuration determines how much is kept."""
        self._view = msgspec.msgpack.decode(state, type=View)
        self._view.accounts.kept = self._config.kept

    def metrics(self) -> Iterable[Metric]:
        """Return the metrics of the protocol."""
        gauge = GaugeMetricFamily("exchange_ws_connections", "Open connections.")
        gauge.add_metric([], float(len(self._connections)))
        yield gauge
        mismatches = CounterMetricFamily(
            "exchange_ws_book_mismatches",
            "Differences between the gateway's books and the best prices of matching.",
        )
        mismatches.add_metric([], self._view.books.mismatches)
        yield mismatches
        events = CounterMetricFamily("exchange_ws_events", "Protocol events, by type.", labels=["event"])
        for word, count in dict(self._counts).items():
            events.add_metric([word], count)
        yield events

    # Messages from clients.

    async def _serve(self, accepted: ServerConnection) -> None:
        socket = cast(Socket, accepted)
        connection = Connection(socket, self._config)
        if len(self._connections) >= self._config.connections_max:
            await connection.end(CloseCode.FULL, f"too many connections: {len(self._connections)}")
            return
        self._connections.add(connection)
        try:
            await self._log_in(connection, socket)
            socket.shortcut = partial(self._take_order, connection)
            # Keep reading while the connection closes: the client's answer to the close message comes last.
            while True:
                text = await socket.read()
                if connection.is_open:
                    await self._take(connection, text)
        except ConnectionClosed:
            pass
        finally:
            socket.shortcut = None
            self._connections.discard(connection)
            self._audience.forget(connection)

    async def _log_in(self, connection: Connection, socket: Socket) -> None:
        """Wait for the login. Afterwards, the connection is logged in or closes."""
        try:
            async with asyncio.timeout(self._config.login_timeout_s):
                while not connection.account and connection.is_open:
                    await self._take(connection, await socket.read())
        except TimeoutError:
            self._end(connection, CloseCode.IDLE, f"no login within {self._config.login_timeout_s:g} s")
        if connection.is_open:
            await self._audience.admit(connection)

    async def _take(self, connection: Connection, text: str | bytes) -> None:
        """Process a message of a client."""
        is_within = connection.takes()
        if self._ends_flood(connection):
            return
        if isinstance(text, bytes):
            self._end(connection, CloseCode.BAD_MESSAGES, "messages must be text frames")
            return
        try:
            said = decode_from_client(text)
        except _MALFORMED as error:
            self._counts["malformed"] += 1
            connection.send(Problem(code="malformed", message=str(error)))
            if connection.is_bad():
                self._end(connection, CloseCode.BAD_MESSAGES, "too many invalid messages")
            return
        if isinstance(said, Login):
            self._on_login(connection, said)
        elif isinstance(said, Order):
            self._on_order(connection, said, is_within=is_within)
        elif self._admits(connection, 0, is_within=is_within):
            if isinstance(said, Subscribe):
                await self._audience.subscribe(connection, said)
            else:
                self._audience.unsubscribe(connection, said.instrument)

    def _take_order(self, connection: Connection, data: bytes) -> bool:
        """Process a message like `_take` if it is a valid command, which never waits. Return whether it was one."""
        try:
            said = decode_from_client(data.decode())
        except _MALFORMED:
            return False
        if not isinstance(said, Order) or not connection.is_open:
            return False
        is_within = connection.takes()
        if not self._ends_flood(connection):
            self._on_order(connection, said, is_within=is_within)
        return True

    def _ends_flood(self, connection: Connection) -> bool:
        if is_flooded := connection.is_flooded:
            self._counts["floods"] += 1
            self._end(
                connection, CloseCode.FLOOD, "the client has sent far more messages than the limits allow"
            )
        return is_flooded

    def _admits(self, connection: Connection, key: int, *, is_within: bool) -> bool:
        """Return whether a request may be executed now; if not, answer it. `key` is 0 unless it is a command."""
        if not connection.account:
            # The answer does not refer to the command, since its account and its earlier outcome are unknown.
            connection.send(Problem(code="not_logged_in", message="Log in first."))
        elif not connection.is_welcome:
            # An inactive gateway does not publish the command. The client sends it again to another gateway.
            connection.send(self._audience.standby())
        elif not is_within and (not key or key > self._commands.highest(connection.account)):
            # A command that may already be in the log is not refused here, since the refusal might be wrong.
            self._counts["rate_limited"] += 1
            why = f"At most {self._config.messages_per_s:g} messages per second are accepted."
            connection.refuse(Problem(code="rate_limited", message=why, cl_ord_id=key))
        else:
            return self._audience.may_speak()
        return False

    def _on_order(self, connection: Connection, said: Order, *, is_within: bool) -> None:
        if self._admits(connection, said.cl_ord_id, is_within=is_within):
            self._commands.take(connection, said)
            # If the command was refused because this gateway is no longer active, this puts the client on hold.
            self._audience.may_speak()

    def _on_login(self, connection: Connection, login: Login) -> None:
        if connection.account:
            connection.send(Problem(code="logged_in", message="This connection is already logged in."))
            return
        account = self._config.tokens.get(token_hash(login.token))
        if account is None:
            self._counts["bad_tokens"] += 1
            self._end(connection, CloseCode.BAD_TOKEN, "the token is not known")
            return
        connection.account, connection.last_execution = account, login.last_execution
        connection.wants_balances, connection.client = login.balances, login.client

    def _end(self, connection: Connection, code: CloseCode, why: str) -> None:
        self.link.spawn(connection.end(code, why))
