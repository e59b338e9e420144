"""Sockets of a gateway's relay: what a server of `asyncio` gets, and what passes between two connections."""

import asyncio
import socket

import pytest
from sequencer.gateway._listening import ChosenConnections, open_port
from sequencer.gateway._pipe import Pipe

WAIT_S = 10.0


@pytest.mark.parametrize("is_chosen", [False, True])
def test_a_server_sends_small_messages_at_once(is_chosen: bool) -> None:
    async def story() -> None:
        listening = open_port("127.0.0.1", 0)
        address = listening.getsockname()
        chosen = ChosenConnections(listening, lambda: None) if is_chosen else None
        served: asyncio.Future[int] = asyncio.get_running_loop().create_future()

        def serve(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            sock = writer.get_extra_info("socket")
            served.set_result(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY))
            writer.close()

        server = await asyncio.start_server(serve, sock=chosen or listening)
        assert server.sockets[0].getsockname() == address
        _, writer = await asyncio.open_connection(*address)
        if chosen is not None:
            connection, peer = await asyncio.to_thread(_accept, listening)
            connection.setblocking(False)
            chosen.pass_on(connection, peer)
        async with asyncio.timeout(WAIT_S):
            assert await served
        writer.close()
        server.close()
        assert listening.fileno() < 0, "the port is closed with the server"

    asyncio.run(story())


def _accept(listening: socket.socket) -> tuple[socket.socket, object]:
    listening.setblocking(True)
    return listening.accept()


def test_bytes_that_wait_for_a_slow_client_are_dropped_when_the_role_has_ended() -> None:
    async def story() -> None:
        may_pass, ended = True, asyncio.Event()
        client, client_end = socket.socketpair()
        server, server_end = socket.socketpair()
        for one in (client, client_end, server, server_end):
            one.setblocking(False)
        pipe = Pipe(client_end, server_end, may_pass=lambda: may_pass, on_end=lambda _: ended.set())
        loop = asyncio.get_running_loop()
        await loop.sock_sendall(client, b"order")
        assert await loop.sock_recv(server, 100) == b"order"
        sending = asyncio.create_task(loop.sock_sendall(server, b"x" * (4 << 20)))
        while not pipe.is_blocked:  # noqa: ASYNC110  # an attribute, not an event
            await asyncio.sleep(0)
        may_pass = False
        # The client reads again, so there is room for the rest. It must not be sent any more.
        async with asyncio.timeout(WAIT_S):
            found = 0
            while data := await _read(client):
                found += len(data)
            await ended.wait()
        assert found < 4 << 20
        with pytest.raises(ConnectionError):
            await sending
        client.close()
        server.close()

    asyncio.run(story())


async def _read(found: socket.socket) -> bytes:
    try:
        return await asyncio.get_running_loop().sock_recv(found, 1 << 16)
    except ConnectionError:
        return b""
