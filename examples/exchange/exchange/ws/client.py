"""Client for the WebSocket gateways: switches between them, repeats undecided commands, and misses no message.

1. The client connects to one of the addresses, logs in with the number of the last execution that it has seen, and
   waits for `welcome`. It leaves an inactive gateway for the active one as soon as the address is known. Gateways learn
   about each other from the log, which lags behind. So the client returns to a gateway only after a delay.
2. Each command is kept until it is decided, or refused by the gateway. After a reconnection, the client sends the kept
   commands again, in order and with the same numbers. If another client of the account has used such a number
   meanwhile, the command is not taken.
3. Executions and increments must have consecutive numbers. The client raises an error if a gateway violates this.
4. If a gateway sends nothing for `silence_s`, the client considers it dead and switches to the next one.
"""

import asyncio
import contextlib
import secrets
from collections.abc import Callable, Sequence
from typing import Final, Self, TypeVar

import msgspec
from sequencer.errors import RejectedError, SequencerError
from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed, InvalidHandshake

from exchange.ws.protocol import (
    CLIENT_MAX,
    Balance,
    Cancel,
    CloseCode,
    Execution,
    FromGateway,
    Heartbeat,
    Level,
    Login,
    New,
    Problem,
    Repeat,
    Replace,
    Snapshot,
    Standby,
    Subscribe,
    Trade,
    Welcome,
    decode_from_gateway,
    encode,
)

Order = New | Cancel | Replace
Heard = Callable[[FromGateway], None]
_Outcome = TypeVar("_Outcome", Execution, Problem)
_RETRY_S: Final = 0.02
_GRACE_S: Final = 0.1
"""Minimum time before the client returns to a gateway that was inactive, in s."""
_OPEN_TIMEOUT_S: Final = 2.0
_FINAL: Final = frozenset({CloseCode.BAD_TOKEN, CloseCode.REPLACED, CloseCode.BAD_MESSAGES, CloseCode.FLOOD})


class ProtocolFaultError(SequencerError):
    """A gateway violated the protocol: a number is missing or duplicate, or a command was decided twice."""


class NotTakenError(RejectedError):
    """The gateway has refused a command; `kind` is the code.

    The command will never have an effect. The kind `forgotten` is an exception: the gateway no longer knows
    the outcome, which only the log contains.
    """


class Market:
    """Book of one instrument, built from a snapshot and increments.

    Attributes:
        seq: Number of the newest increment.
        bids: Lots by price.
        asks: Lots by price.
        trades: Number of received trades.
    """

    def __init__(self) -> None:
        self.seq: int | None = None
        self.bids: dict[int, int] = {}
        self.asks: dict[int, int] = {}
        self.trades = 0

    def take(self, it: Snapshot | Level | Trade) -> None:
        """Process the next message.

        Raises:
            ProtocolFaultError: The message does not follow the previous one.
        """
        if isinstance(it, Snapshot):
            self.bids, self.asks = dict(it.bids), dict(it.asks)
        else:
            if self.seq is None or it.seq != self.seq + 1:
                raise ProtocolFaultError(
                    f"Increment {it.seq} of instrument {it.instrument} came after {self.seq}."
                )
            if isinstance(it, Trade):
                self.trades += 1
            else:
                side = self.bids if it.side == "buy" else self.asks
                if it.quantity:
                    side[it.price] = it.quantity
                else:
                    side.pop(it.price, None)
        self.seq = it.seq


class WsClient:
    """See the module's description. Used as `async with WsClient(...) as client`.

    Args:
        urls: URLs of the gateways, as `ws://host:port/ws`. One is enough, since each gateway names the others.
        token: Token of the account.
        on_message: Called with each received message.
        silence_s: Maximum time without a message, in seconds.
        kept: Minimum number of commands whose outcomes are kept.

    Attributes:
        last_execution: Number of the newest received execution.
        decisions: Decisions on the newest commands.
        refused: Refusals of the gateway for the newest commands.
        markets: Books, by instrument.
        welcomes: Number of received `welcome` messages.
        role_epoch: Role epoch from the last `welcome`.
    """

    def __init__(
        self,
        urls: Sequence[str],
        token: str,
        *,
        on_message: Heard = lambda _: None,
        silence_s: float = 1.0,
        kept: int = 100_000,
    ) -> None:
        self._urls = list(urls)
        self._token = token
        self._client = 1 + secrets.randbelow(CLIENT_MAX)
        self._on_message = on_message
        self._silence_s = silence_s
        self._kept = kept
        self._socket: ClientConnection | None = None
        self._undecided: dict[int, tuple[Order, asyncio.Future[Execution]]] = {}
        self._runner: asyncio.Task[None] | None = None
        self._next = 1
        self._welcome = asyncio.Event()
        self._asked: set[int] = set()
        self._not_before_s: dict[str, float] = {}
        self.last_execution: int | None = None
        self.decisions: dict[int, Execution] = {}
        self.refused: dict[int, Problem] = {}
        self.markets: dict[int, Market] = {}
        self.welcomes = 0
        self.role_epoch = 0

    async def __aenter__(self) -> Self:
        self._runner = asyncio.create_task(self._run())
        welcome = asyncio.create_task(self._welcome.wait())
        await asyncio.wait([self._runner, welcome], return_when=asyncio.FIRST_COMPLETED)
        if self._runner.done():
            welcome.cancel()
            self._runner.result()
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._runner is not None:
            self._runner.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._runner

    @property
    def undecided(self) -> int:
        """Number of commands that are neither decided nor refused."""
        return len(self._undecided)

    def check(self) -> None:
        """Check that the client is running.

        Raises:
            SequencerError: The client has ended with this error.
        """
        if self._runner is not None and self._runner.done() and not self._runner.cancelled():
            self._runner.result()

    async def new(
        self, instrument: int, side: str, quantity: int, price: int, *, kind: str = "limit"
    ) -> Execution:
        """Send an order, and wait for its decision.

        Raises:
            NotTakenError: The gateway has refused the order.
            SequencerError: The client has ended.
        """
        made = {"instrument": instrument, "side": side, "kind": kind, "quantity": quantity, "price": price}
        return await self.send(lambda key: msgspec.convert({"type": "new", "clOrdId": key, **made}, New))

    async def cancel(self, order: int) -> Execution:
        """Cancel an order, and wait for the decision; errors are those of `new`."""
        return await self.send(lambda key: Cancel(cl_ord_id=key, orig_cl_ord_id=order))

    async def replace(self, order: int, quantity: int, price: int) -> Execution:
        """Replace an order, and wait for the decision; errors are those of `new`."""
        return await self.send(
            lambda key: Replace(cl_ord_id=key, orig_cl_ord_id=order, quantity=quantity, price=price)
        )

    async def send(self, make: Callable[[int], Order]) -> Execution:
        """Send a command with the next number, and wait for its decision."""
        self.check()
        key, self._next = self._next, self._next + 1
        future: asyncio.Future[Execution] = asyncio.get_running_loop().create_future()
        command = make(key)
        self._undecided[key] = command, future
        if self._welcome.is_set():
            await self._say(command)
        return await future

    async def subscribe(self, instrument: int) -> None:
        """Subscribe to an instrument. The subscription is renewed after each reconnection."""
        self._asked.add(instrument)
        self.markets.setdefault(instrument, Market())
        if self._welcome.is_set():
            await self._say(Subscribe(instrument=instrument, after=self.markets[instrument].seq))

    async def drop(self) -> None:
        """Abort the connection, like a network failure."""
        if self._socket is not None:
            self._socket.transport.abort()

    async def _run(self) -> None:
        try:
            url = self._urls[0]
            while True:
                # Prefer the address of the active gateway, if known, to the next one in the list.
                welcomes = self.welcomes
                use = await self._visit(url)
                if not use and self.welcomes == welcomes:
                    await asyncio.sleep(_RETRY_S)
                url = use or self._after(url)
        except BaseException as error:
            for _, future in self._undecided.values():
                if not future.done():
                    future.set_exception(error) if isinstance(error, Exception) else future.cancel()
            raise

    async def _visit(self, url: str) -> str:
        """Stay connected to one gateway as long as possible, and return the URL of the next one, if known."""
        try:
            async with connect(
                url,
                compression=None,
                open_timeout=_OPEN_TIMEOUT_S,
                ping_interval=None,
                close_timeout=0.1,
                max_size=1 << 20,
                proxy=None,
            ) as socket:
                self._socket = socket
                login = Login(token=self._token, last_execution=self.last_execution, client=self._client)
                await socket.send(encode(login).decode())
                try:
                    return await self._listen(socket, url)
                except TimeoutError:
                    # An orderly close would wait until the dead gateway has taken all pending bytes.
                    socket.transport.abort()
                    raise
        except (OSError, TimeoutError, InvalidHandshake):
            self._shun(url, self._silence_s)
            return ""
        except ConnectionClosed as error:
            code = 0 if error.rcvd is None else error.rcvd.code
            if code in _FINAL:
                reason = "" if error.rcvd is None else error.rcvd.reason
                raise RejectedError(f"{url} closed the connection: {reason} ({code}).") from error
            if code == CloseCode.STANDBY:
                # This gateway closes the connection only if another one becomes active.
                self._shun(url, _GRACE_S)
                return self._after(url)
            self._shun(url, self._silence_s)
            return ""
        finally:
            # A cancellation may have interrupted the orderly close.
            await self.drop()
            self._welcome.clear()
            self._socket = None

    async def _listen(self, socket: ClientConnection, url: str) -> str:
        """Process messages until the gateway names another active one, and return the URL of that one.

        Raises:
            TimeoutError: The gateway sends no messages any more.
        """
        loop = asyncio.get_running_loop()
        use = ""
        while True:
            silent_at_s = loop.time() + self._silence_s
            leave_at_s = self._not_before_s.get(use, 0.0) if use else silent_at_s
            try:
                async with asyncio.timeout_at(min(leave_at_s, silent_at_s)):
                    text = await socket.recv()
            except TimeoutError:
                if leave_at_s >= silent_at_s:
                    raise
                self._shun(url, _GRACE_S)
                return use
            message = decode_from_gateway(text if isinstance(text, str) else text.decode())
            if isinstance(message, Welcome | Standby):
                self._urls += [one for one in message.others if one not in self._urls]
                use = message.use if isinstance(message, Standby) and message.use != url else ""
            await self._take(message)

    def _after(self, url: str) -> str:
        """Return the next URL in the list."""
        here = self._urls.index(url) if url in self._urls else -1
        return self._urls[(here + 1) % len(self._urls)]

    def _shun(self, url: str, seconds: float) -> None:
        """For a while, ignore other gateways that name this URL as active."""
        self._not_before_s[url] = asyncio.get_running_loop().time() + seconds

    async def _take(self, message: FromGateway) -> None:
        match message:
            case Welcome():
                await self._on_welcome(message)
            case Execution():
                self._on_execution(message)
            case Repeat():
                self._decide(message.cl_ord_id, message.execution, is_repeat=True)
            case Problem():
                self._on_problem(message)
            case Snapshot() | Level() | Trade():
                self.markets.setdefault(message.instrument, Market()).take(message)
            case Standby():
                self._welcome.clear()
            case Balance() | Heartbeat():
                pass
        self._on_message(message)

    async def _on_welcome(self, welcome: Welcome) -> None:
        if welcome.role_epoch < self.role_epoch:
            raise ProtocolFaultError(
                f"Welcome in role epoch {welcome.role_epoch}, after {self.role_epoch}: two gateways are active."
            )
        self.role_epoch = welcome.role_epoch
        self.welcomes += 1
        if self.last_execution is None:
            self.last_execution = welcome.executions_to
        elif welcome.executions_from > self.last_execution + 1:
            raise ProtocolFaultError(
                f"The gateway lacks execution {self.last_execution + 1}; its oldest one is {welcome.executions_from}."
            )
        self._next = max(self._next, welcome.last_cl_ord_id + 1)
        self._welcome.set()
        for instrument in self._asked:
            await self._say(Subscribe(instrument=instrument, after=self.markets[instrument].seq))
        for command, _ in tuple(self._undecided.values()):
            async with asyncio.timeout(self._silence_s):
                await self._say(command)

    def _on_execution(self, execution: Execution) -> None:
        if self.last_execution is None or execution.seq != self.last_execution + 1:
            raise ProtocolFaultError(f"Execution {execution.seq} came after {self.last_execution}.")
        self.last_execution = execution.seq
        if execution.event in ("accepted", "rejected") and execution.cl_ord_id:
            self._decide(execution.cl_ord_id, execution, is_repeat=False)

    def _decide(self, key: int, execution: Execution, *, is_repeat: bool) -> None:
        known = self._keep(self.decisions, key, execution)
        if known != execution or (not is_repeat and known is not execution):
            raise ProtocolFaultError(f"Command {key} was decided twice: {known}, {execution}.")
        if execution.client != self._client:
            if (found := self._undecided.pop(key, None)) is not None and not found[1].done():
                text = f"Another client of the account has used clOrdId {key}. Send the command again."
                found[1].set_exception(NotTakenError(text, kind="stale"))
            return
        if key in self.refused:
            raise ProtocolFaultError(
                f"Command {key} was refused by the gateway, but is decided: {execution}."
            )
        found = self._undecided.pop(key, None)
        if found is not None and not found[1].done():
            found[1].set_result(execution)

    def _on_problem(self, problem: Problem) -> None:
        found = self._undecided.pop(problem.cl_ord_id, None)
        if found is not None:
            if problem.code != "forgotten":
                self._keep(self.refused, problem.cl_ord_id, problem)
            if not found[1].done():
                found[1].set_exception(NotTakenError(problem.message, kind=problem.code))

    def _keep(self, known: dict[int, _Outcome], key: int, outcome: _Outcome) -> _Outcome:
        """Record the first outcome of a command, and return it. The oldest half is dropped from time to time."""
        if len(known) >= 2 * self._kept:
            for old in list(known)[: -self._kept]:
                del known[old]
        return known.setdefault(key, outcome)

    async def _say(self, message: msgspec.Struct) -> None:
        socket = self._socket
        if socket is not None:
            # Messages that are lost here are sent again after the next `welcome`.
            with contextlib.suppress(ConnectionClosed):
                await socket.send(encode(message).decode())
