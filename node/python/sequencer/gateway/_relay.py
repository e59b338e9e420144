"""Relays clients from a warm gateway to the active one, so that they can connect to any gateway of the group.

1. Each gateway with a relay opens a port for the other gateways, and announces it in the log while it is active.
2. A warm gateway keeps a connection to that port, and asks again and again how long the active one may still speak. The
   answer counts from the moment at which the question was sent, by the clock of the warm gateway. So its lease never
   ends later than that of the active one.
3. Bytes of a client's connection pass only while that lease holds. Otherwise, bytes of the previous gateway could
   arrive after the next one has spoken. They wait if the same process may become active again, as after an election in
   the cluster. The connection is reset when another one gets the role, or after two timeouts without a lease.
4. While no gateway is known to be active, new connections wait, for one timeout at most. The server of this gateway
   gets connections only while it is active, so no client stays with a gateway that never was.
5. Without a relay, a port that is `active_only` listens from the grant of the role until the gateway leaves, another
   one has the role, or two timeouts have passed without a lease. So it stays open during an election in the cluster.
6. The warm gateway names the client's address, with a key from the announcement. So only a reader of the log can claim
   an address.
"""

import asyncio
import contextlib
import logging
import secrets
import socket
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final, NamedTuple

from sequencer._backoff import Backoff
from sequencer.errors import StartError
from sequencer.gateway import _relay_wire as wire
from sequencer.gateway._listening import ChosenConnections, Port, open_port
from sequencer.gateway._member import SIGNS_PER_TIMEOUT, Member
from sequencer.gateway._pipe import Pipe
from sequencer.gateway._role import RoleView
from sequencer.gateway._settings import GatewaySettings
from sequencer.gateway._states import GatewayState

_LOG = logging.getLogger(__name__)
_AGAIN_S: Final = 0.005
"""Time until the next question to a gateway that is not active yet."""
_AGAIN_S_MAX: Final = 0.1
"""Longest time between two attempts to reach a gateway."""
_WAITING_MAX: Final = 1024
_PEER_WAIT_S: Final = 5.0


class _Client(NamedTuple):
    """New connection of a client."""

    began_s: float
    door: int
    """Number of the port that it has reached, in the order in which the gateway has opened them."""
    socket: socket.socket
    address: tuple[Any, ...]


class _Active(NamedTuple):
    """The holder of the role, as it has announced itself."""

    role_epoch: int
    session: int
    address: str
    key: bytes

    def continues(self, before: _Active) -> bool:
        """Return whether this is the same process. One of release 0.2.0 has no key that would prove it."""
        return self == before or (bool(self.key) and self.key == before.key)


class Relay:
    """See the module's description.

    Args:
        settings: `relay_host` is the address at which other gateways reach this one.
        role: Role of the group according to the log.
        member: Membership of this gateway.
        spawn: Runs a coroutine as a background task.
        clock: Returns seconds, which also advance while the process is stopped.
    """

    def __init__(
        self,
        settings: GatewaySettings,
        role: RoleView,
        member: Member,
        *,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
        clock: Callable[[], float],
    ) -> None:
        self._settings = settings
        self._role = role
        self._member = member
        self._spawn = spawn
        self._clock = clock
        self._doors: dict[int, ChosenConnections] = {}
        self._peers: Port | None = None
        self._peer_connections: set[socket.socket] = set()
        self._pipes: set[Pipe] = set()
        self._waiting: list[_Client] = []
        self._found: _Active | None = None
        self._piped_to: _Active | None = None
        self._held: set[Pipe] = set()
        self._guarded: set[int] = set()
        self._changed = asyncio.Event()
        self._until_s = float("-inf")
        self._useful_s = float("-inf")
        self._taken_since_s = 0.0
        self._listens_until_s = float("-inf")

    @property
    def is_open(self) -> bool:
        """Whether the gateway accepts clients while it is warm."""
        return bool(self._doors and self._settings.relay_host)

    @property
    def relayed(self) -> int:
        """Number of clients that are relayed to the active gateway now."""
        return len(self._pipes)

    @property
    def serves(self) -> bool:
        """Whether clients may be routed here: this gateway is active, or has reached the active one recently.

        So a takeover takes no clients from a gateway.
        """
        return self.is_open and self._clock() - self._useful_s < 2 * self._settings.timeout_s

    def listen(self, host: str, port: int, *, active_only: bool = False) -> socket.socket:
        """Open a port for clients; see `Link.listen`."""
        if not (self._settings.relay_host or self._settings.shares_port or active_only):
            return open_port(host, port)
        if self._settings.relay_host and self._peers is None:
            self._open_for_peers()
        door = max(self._doors, default=-1) + 1
        opened = Port(host, port, partial(self._welcome, door), is_shared=self._settings.shares_port)
        self._doors[door] = ChosenConnections(opened, partial(self._close, door))
        if active_only:
            self._guarded.add(door)
        self._follow_role()
        return self._doors[door]

    def look(self) -> None:
        """Act on changes of the role, of the lease and of the clock. Must be called after `Member.look`."""
        if not self._doors:
            return
        grant, own = self._role.grant, self._member.role_epoch
        found = None
        if (
            grant is not None
            and self.is_open
            and not own
            and self._role.relay
            and self._member.problem is None
        ):
            found = _Active(grant.role_epoch, grant.session, self._role.relay, self._role.key)
        if found != self._found:
            self._found, self._until_s = found, float("-inf")
            self._changed.set()
        self._tend_pipes()
        if own or self._lease_holds():
            self._useful_s = self._clock()
        self._follow_role()
        waiting, self._waiting = self._waiting, []
        for client in waiting:
            self._place(client)

    def close(self) -> None:
        """Close all connections of this relay, and refuse new ones. The server keeps its own."""
        self._found = None
        for number, door in tuple(self._doors.items()):
            door.port.close()
            self._close(number)
        for pipe in tuple(self._pipes):
            pipe.end()
        if self._peers is not None:
            self._peers.close()
            self._peers = None
        for one in tuple(self._peer_connections):
            one.close()

    # Clients.

    def _tend_pipes(self) -> None:
        """Reset the relayed connections if their gateway cannot continue them, or let bytes pass that have waited."""
        grant, before = self._role.grant, self._piped_to
        if before is None:
            return
        is_replaced = (grant is not None and grant.session != before.session) or (
            self._found is not None and not self._found.continues(before)
        )
        if is_replaced or not (self._lease_holds() or self.serves):
            self._piped_to = None
            for pipe in tuple(self._pipes):
                pipe.end(is_reset=True)
        elif self._held and self._lease_holds():
            for pipe in tuple(self._held):
                self._held.discard(pipe)
                pipe.resume()

    def _forget(self, pipe: Pipe) -> None:
        self._pipes.discard(pipe)
        self._held.discard(pipe)

    def _follow_role(self) -> None:
        """Without a relay, listen only while this gateway is active or may be so in a moment."""
        if self._settings.relay_host:
            return
        member, now_s = self._member, self._clock()
        if member.state in (GatewayState.LEAVING, GatewayState.HALTED) or member.other_acts:
            self._listens_until_s = float("-inf")
        elif member.state is GatewayState.GRANTED or member.may_speak:
            self._listens_until_s = now_s + 2 * self._settings.timeout_s
        for door in self._doors.values():
            try:
                door.port.listen(is_wanted=now_s < self._listens_until_s)
            except OSError as error:
                # The previous gateway on this host may not have read yet that its role has ended.
                self._taken_since_s = self._taken_since_s or now_s
                if now_s - self._taken_since_s <= self._settings.timeout_s:
                    return
                raise StartError(
                    f"Gateway {self._settings.session} cannot listen at port {door.port.address[1]}: {error.strerror}."
                ) from error
        self._taken_since_s = 0.0

    def _close(self, door: int) -> None:
        self._doors.pop(door, None)
        self._guarded.discard(door)
        for client in self._waiting:
            if client.door == door:
                client.socket.close()
        self._waiting = [one for one in self._waiting if one.door != door]

    def _welcome(self, door: int, connection: socket.socket, address: tuple[Any, ...]) -> None:
        self._follow_role()
        self._place(_Client(self._clock(), door, connection, address))

    def _place(self, client: _Client) -> None:
        """Serve a client here, or relay it, or let it wait until one of the two is possible."""
        chosen = self._doors.get(client.door)
        if chosen is not None and self._member.may_speak:
            chosen.pass_on(client.socket, client.address)
        elif chosen is not None and self._found is not None and self._lease_holds():
            self._spawn(self._relay(self._found, client))
        elif (
            chosen is not None
            and self._clock() - client.began_s < self._settings.timeout_s
            and len(self._waiting) < _WAITING_MAX
            and (self.is_open or self._clock() < self._listens_until_s)
        ):
            self._waiting.append(client)
        else:
            client.socket.close()

    async def _relay(self, found: _Active, client: _Client) -> None:
        """Connect a client with the active gateway."""
        hello = wire.client_hello(client.door, found.role_epoch, found.key, client.address)
        try:
            # The host of a gateway that was lost does not answer at all, and another one may be active soon.
            server = await wire.connect(
                found.address, hello, self._settings.timeout_s / 2 / SIGNS_PER_TIMEOUT
            )
        except OSError as error:
            _LOG.info("the active gateway cannot be reached", extra={"facts": {"why": str(error)}})
            # Its next answer about the lease shows whether it is there again.
            self._until_s = float("-inf")
            self._place(client)
            return
        except asyncio.CancelledError:
            client.socket.close()
            raise
        if self._found != found:
            # Another gateway has become active in the meantime.
            server.close()
            self._place(client)
            return
        self._piped_to = found
        self._pipes.add(
            Pipe(
                client.socket,
                server,
                may_pass=self._lease_holds,
                on_hold=self._held.add,
                on_end=self._forget,
            )
        )

    # The lease of the active gateway, as seen from here.

    def _lease_holds(self) -> bool:
        grant = self._role.grant
        is_current = (
            self._found is not None and grant is not None and grant.role_epoch == self._found.role_epoch
        )
        return is_current and self._clock() < self._until_s

    async def _keep_asking(self) -> None:
        backoff = Backoff(_AGAIN_S, _AGAIN_S_MAX)
        while True:
            self._changed.clear()
            found = self._found
            if found is None:
                await self._changed.wait()
                continue
            try:
                await self._ask(found)
                backoff.reset()
            except OSError:
                await self._wait(backoff.take())

    async def _wait(self, seconds: float) -> None:
        """Wait, but not after another gateway has become active."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._changed.wait()

    async def _ask(self, found: _Active) -> None:
        """Ask the active gateway for its lease until another one is active."""
        epoch, address = found.role_epoch, found.address
        half_s = self._settings.timeout_s / 2
        loop = asyncio.get_running_loop()
        connection = await wire.connect(address, wire.HELLO.pack(wire.MAGIC, wire.LEASE, 0, epoch), half_s)
        number = 0
        with connection:
            while self._found == found:
                number += 1
                sent_s = self._clock()
                async with asyncio.timeout(half_s):
                    await loop.sock_sendall(connection, wire.QUESTION.pack(number))
                    answer = await wire.read(connection, wire.ANSWER.size)
                answered, its_epoch, left_ns = wire.ANSWER.unpack(answer)
                if (answered, its_epoch) == (number, epoch) and left_ns and self._found == found:
                    self._until_s = max(self._until_s, sent_s + left_ns / 1e9)
                    self.look()
                await self._wait(half_s / SIGNS_PER_TIMEOUT if left_ns else _AGAIN_S)

    # Other gateways that relay to this one.

    def _open_for_peers(self) -> None:
        self._peers = Port(self._settings.relay_host, 0, self._accept_peer)
        host, port = self._peers.address[:2]
        self._member.relay = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        self._member.relay_key = secrets.token_bytes(wire.KEY_BYTES)
        self._spawn(self._keep_asking())

    def _accept_peer(self, connection: socket.socket, address: tuple[Any, ...]) -> None:
        self._peer_connections.add(connection)
        self._spawn(self._serve_peer(connection, address))

    async def _serve_peer(self, connection: socket.socket, address: tuple[Any, ...]) -> None:
        try:
            async with asyncio.timeout(_PEER_WAIT_S):
                magic, purpose, door, epoch = wire.HELLO.unpack(await wire.read(connection, wire.HELLO.size))
                if magic != wire.MAGIC:
                    return
                is_client = purpose == wire.CLIENT and door not in self._guarded
                if purpose == wire.NAMED_CLIENT:
                    address, is_client = await wire.read_client(connection, self._member.relay_key), True
            if purpose == wire.LEASE:
                await self._answer(connection)
            elif (
                is_client
                and door in self._doors
                and epoch == self._member.role_epoch
                and self._member.may_speak
            ):
                self._doors[door].pass_on(wire.RelayedConnection(connection, address), address)
        except OSError:
            return
        finally:
            self._peer_connections.discard(connection)
            # This does nothing to a socket that was taken over.
            connection.close()

    async def _answer(self, connection: socket.socket) -> None:
        """Tell another gateway again and again how long this one may still speak."""
        loop = asyncio.get_running_loop()
        while True:
            async with asyncio.timeout(_PEER_WAIT_S + self._settings.timeout_s):
                (number,) = wire.QUESTION.unpack(await wire.read(connection, wire.QUESTION.size))
            left_s = self._member.lease_s if self._member.may_speak else 0.0
            left_ns = max(0, round(left_s * 1e9))
            await loop.sock_sendall(connection, wire.ANSWER.pack(number, self._member.role_epoch, left_ns))
