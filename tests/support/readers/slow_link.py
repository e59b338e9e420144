"""A link with delay and unlimited bandwidth, as between two regions."""

import asyncio
import contextlib
import subprocess
import sys
from collections.abc import Iterator


@contextlib.contextmanager
def slow_link(server_port: int, delay_s: float) -> Iterator[int]:
    """Provide a port that leads to another one of the loopback interface, and adds a delay to each round trip.

    It runs in a process of its own, so that a busy interpreter does not lengthen the delay.
    """
    command = [sys.executable, "-P", __file__, str(server_port), str(delay_s)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield int(process.stdout.readline())


async def _carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay_s: float) -> None:
    now, travelling = asyncio.get_running_loop().time, asyncio.Queue()

    async def deliver() -> None:
        while not writer.is_closing():
            due_s, data = await travelling.get()
            await asyncio.sleep(due_s - now())
            writer.write(data) if data else writer.close()

    delivering = asyncio.create_task(deliver())
    with contextlib.suppress(OSError):
        while data := await reader.read(1 << 20):
            travelling.put_nowait((now() + delay_s, data))
    travelling.put_nowait((now() + delay_s, b""))
    await delivering


async def _serve(server_port: int, delay_s: float) -> None:
    async def connect(requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(client):
            answers, server = await asyncio.open_connection("127.0.0.1", server_port)
            await asyncio.gather(_carry(requests, server, delay_s / 2), _carry(answers, client, delay_s / 2))

    listener = await asyncio.start_server(connect, "127.0.0.1", 0)
    print(listener.sockets[0].getsockname()[1], flush=True)  # noqa: T201
    await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(_serve(int(sys.argv[1]), float(sys.argv[2])))
