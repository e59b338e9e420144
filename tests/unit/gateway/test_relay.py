"""Sockets of a gateway's relay: what a server of `asyncio` gets, and what passes between two connections."""

import asyncio
import socket

import pytest
from sequencer.gateway._listening import ChosenConnections, Port, open_port
from sequencer.gateway._pipe import Pipe

WAIT_S = 10.0


@pytest.mark.parametrize("is_chosen", [False, True])
def test_a_server_sends_small_messages_at_once(is_chosen: bool) -> None:
    async def story() -> None:
        listening = _chosen() if is_chosen else open_port("127.0.0.1", 0)
        address = listening.getsockname()
        served: asyncio.Future[int] = asyncio.get_running_loop().create_future()

        def serve(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            sock = writer.get_extra_info("socket")
            served.set_result(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY))
            writer.close()

        server = await asyncio.start_server(serve, sock=listening)
        assert server.sockets[0].getsockname() == address
        _, writer = await asyncio.open_connection(*address)
        async with asyncio.timeout(WAIT_S):
            assert await served
        writer.close()
        server.close()
        open_port(*address).close()

    asyncio.run(story())


def _chosen():
    chosen = ChosenConnections(Port("127.0.0.1", 0, lambda *client: chosen.pass_on(*client)))
    return chosen


def test_a_server_gets_all_of_many_connections_that_have_waited():
    async def story():
        with _chosen() as chosen:
            chosen.setblocking(False)
            for number in range(2000):
                chosen.pass_on(None, number)
            assert [chosen.accept()[1] for _ in range(2000)] == list(range(2000))
            with pytest.raises(BlockingIOError):
                chosen.accept()

    asyncio.run(story())


def test_a_port_that_refuses_connections_stays_reserved_and_keeps_those_that_it_has():
    async def story():
        taken = asyncio.Queue()
        port = Port("127.0.0.1", 0, lambda connection, _: taken.put_nowait(connection))
        for _ in range(2):
            port.listen(is_wanted=True)
            with socket.create_connection(port.address) as client, await taken.get() as served:
                port.listen(is_wanted=False)
                with pytest.raises(ConnectionRefusedError):
                    socket.create_connection(port.address)
                with pytest.raises(OSError, match="in use"):
                    open_port(*port.address)
                assert served.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
                served.send(b"still here")
                assert client.recv(100) == b"still here"
        port.close()

    asyncio.run(story())


def test_a_shared_port_belongs_to_the_one_that_listens():
    async def story():
        first = Port("127.0.0.1", 0, print, is_shared=True)
        second = Port(*first.address, print, is_shared=True)
        for one, other in ((first, second), (second, first)):
            one.listen(is_wanted=True)
            with pytest.raises(OSError, match="in use"):
                other.listen(is_wanted=True)
            one.listen(is_wanted=False)
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection(one.address)

    asyncio.run(story())


def test_bytes_that_wait_for_a_slow_client_are_dropped_when_the_role_has_ended() -> None:
    async def story() -> None:
        may_pass, ended = True, asyncio.Event()
        client, client_end = socket.socketpair()
        server, server_end = socket.socketpair()
        for one in (client, client_end, server, server_end):
            one.setblocking(False)
        pipe = Pipe(
            client_end,
            server_end,
            may_pass=lambda: may_pass,
            on_hold=lambda pipe: pipe.end(is_reset=True),
            on_end=lambda _: ended.set(),
        )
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


def test_bytes_wait_in_both_directions_until_they_may_pass_again():
    async def story():
        may_pass, held = False, asyncio.Queue()
        (client, client_end), (server, server_end) = socket.socketpair(), socket.socketpair()
        for one in (client, client_end, server, server_end):
            one.setblocking(False)
        pipe = Pipe(client_end, server_end, may_pass=lambda: may_pass, on_hold=held.put_nowait, on_end=id)
        with client, server:
            for one in (client, server):
                one.send(b"first")
                await held.get()
                one.send(b" second")
                one.shutdown(socket.SHUT_WR)
            for one in (client, server):
                with pytest.raises(BlockingIOError):
                    one.recv(1)
            may_pass = True
            pipe.resume()
            for one in (client, server):
                found = b""
                while data := await _read(one):
                    found += data
                assert found == b"first second"

    asyncio.run(asyncio.wait_for(story(), WAIT_S))


async def _read(found: socket.socket) -> bytes:
    try:
        return await asyncio.get_running_loop().sock_recv(found, 1 << 16)
    except ConnectionError:
        return b""
