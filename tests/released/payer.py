"""A client program as users of the first release wrote it. Processes of all builds run this file unchanged.

`python -m released.payer NAME CLUSTER ADDRESS,... DIRECTORY PAUSE_S` publishes payments into the account NAME, a few
after each pause, until a line arrives on standard input. Meanwhile it reads the log and queries the balance. It
continues to read until standard input ends. It writes two files:

- `NAME.told`: a JSON line for each event, with the payment's number and position, or the reply to a query;
- `NAME.log`: the log as received.
"""

import asyncio
import json
import os
import sys
from pathlib import Path
from typing import Any, TextIO

import msgspec
from released.bank import PAY, Balance, HowMuch, Pay
from sequencer.client import Client, Session
from sequencer.errors import RejectedError, RetryableError, TimedOutError, UnavailableError, WindowFullError
from sequencer.types import Position

SERVICE = "bank"
BURST = 4
ASK_EVERY = 20
REGISTERED_AFTER_S = 0.05
PATIENCE_S = 120.0


class Payer:
    """Publishes payments, and records their outcomes."""

    def __init__(self, name: str, told: TextIO, pause_s: float) -> None:
        self._name = name
        self._pause_s = pause_s
        self._told = told
        self._number = 0
        self._newest = Position(0)

    def _tell(self, what: str, **facts: Any) -> None:  # any JSON value
        self._told.write(json.dumps({"what": what, **facts}) + "\n")

    async def pay(self, client: Client, stopping: asyncio.Event) -> None:
        """Publish until `stopping` is set, then wait for all pending acknowledgements."""
        session = await client.open_session(self._name, timeout_s=PATIENCE_S)
        await self._begin(session)
        turn = 0
        while not stopping.is_set():
            turn += 1
            for _ in range(BURST):
                self._publish(session)
            if turn % ASK_EVERY == 0:
                await self._ask(client, session)
            await asyncio.sleep(self._pause_s)
        await session.flush()
        self._tell("finished", published=self._number)

    async def _begin(self, session: Session) -> None:
        """Publish the first payment, once the service has registered its schema."""
        while not self._number:
            try:
                position = await session.publish(self._payload(1), schema_id=PAY, schema_version=1)
            except RejectedError as error:
                if error.kind != "unknown_schema":
                    raise
                await asyncio.sleep(REGISTERED_AFTER_S)
            else:
                self._number = 1
                self._tell("paid", number=1, position=position)

    def _publish(self, session: Session) -> None:
        number = self._number + 1
        try:
            future = session.publish_nowait(self._payload(number), schema_id=PAY, schema_version=1)
        except WindowFullError:
            return
        self._number = number
        future.add_done_callback(lambda done: self._on_published(number, done))

    def _payload(self, number: int) -> bytes:
        # Every hundredth payment is zero, and the service refuses it.
        return msgspec.msgpack.encode(Pay(self._name, number, number % 100 * 7))

    def _on_published(self, number: int, done: "asyncio.Future[Position]") -> None:
        error = done.exception()
        if error is None:
            self._newest = max(self._newest, done.result())
            self._tell("paid", number=number, position=done.result())
        elif isinstance(error, RetryableError):
            self._tell("refused", number=number, why=str(error))
        else:
            self._tell("failed", why=f"{type(error).__name__}: {error}")

    async def _ask(self, client: Client, session: Session) -> None:
        """Query the balance in each of the three supported ways."""
        question = HowMuch(self._name)
        try:
            written = await client.query(
                SERVICE, question, Balance, at_least=self._newest, timeout_s=PATIENCE_S
            )
            latest = await client.query(SERVICE, question, Balance, latest=True, timeout_s=PATIENCE_S)
            sequenced = await session.ask(SERVICE, question, Balance, timeout_s=PATIENCE_S)
        except (TimedOutError, UnavailableError) as error:
            self._tell("unanswered", why=str(error))
            return
        for way, answer in (("written", written), ("latest", latest), ("sequenced", sequenced)):
            value = answer.value
            self._tell(
                "balance", way=way, position=answer.position, cents=value.cents, payments=value.payments
            )


async def read_log(client: Client, path: Path) -> None:
    """Write the log to a file as it arrives."""
    with path.open("wb", buffering=0) as file:
        async for batch in client.subscribe_batches(0):
            assert batch.position == file.tell(), "a gap, or a repeat"
            file.write(batch.bytes)


async def run(name: str, cluster: str, addresses: list[str], directory: Path, pause_s: float) -> None:
    """Run the program that the module describes."""
    loop = asyncio.get_running_loop()
    stopping = asyncio.Event()
    client = Client(addresses, cluster=cluster)
    await client.connect(timeout_s=PATIENCE_S)
    with (directory / f"{name}.told").open("w", buffering=1, encoding="utf-8") as told:
        async with client, asyncio.TaskGroup() as group:
            reading = group.create_task(read_log(client, directory / f"{name}.log"))
            paying = group.create_task(Payer(name, told, pause_s).pay(client, stopping))
            while await loop.run_in_executor(None, os.read, sys.stdin.fileno(), 100):
                stopping.set()
            await paying
            reading.cancel()


if __name__ == "__main__":
    name, cluster, addresses, directory, pause = sys.argv[1:]
    asyncio.run(run(name, cluster, addresses.split(","), Path(directory), float(pause)))
