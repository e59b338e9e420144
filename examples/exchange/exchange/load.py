"""Generates load on a running exchange: `python -m exchange.load --dir .sequencer`.

The commands come from `orderflow`, or with `--itch FILE` from a recorded day (see `itch_commands`). A recorded day has
its own instrument numbers, so it needs an exchange without open instruments. If the file is truncated, all complete
records are sent.

With `--window`, the load is closed: it keeps this number of commands in flight, and sends the next command when one is
answered. With `--rate`, the load is open: a Poisson process determines when commands are due, independently of the
answers. A round trip begins when the command is due, and ends when the client reads the answer from the committed log.
By then, the command has passed through the log, risk, the log, matching, the log and two connections.

Every command is published through a session, so it is in the log exactly once, whatever fails. `--acknowledged FILE`
records the positions of all commands and answers for `exchange.audit`.
"""

import argparse
import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Container, Iterator, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any, Final

import msgspec
from sequencer.cli import protect_streams
from sequencer.client import Client, Session
from sequencer.errors import SequencerError
from sequencer.service import service_id
from sequencer.types import FrameKind, Position

from exchange.answers import Answers, Key, Seen, key_of, percentiles_us
from exchange.command_sender import LOOK_EVERY_S, Load
from exchange.itch import FormatError, ItchError, ItchReader, SoundPart, TruncatedError, open_itch
from exchange.itch_commands import Converter, read_commands
from exchange.messages import AccountStatus, BookDepth, Command, Statement
from exchange.orderflow import Flow, opening
from exchange.wire import MATCHING, RISK, SCHEMAS, decode, encode, is_too_early, publish

OPEN_WAIT_S: Final = 30.0
PROGRESS_EVERY_S: Final = 0.1
MODEL_S: Final = 5.0
"""Default duration of a load from the model, in s. A file is sent to its end."""


def from_model(flow: Flow, waiting: Container[Key]) -> Iterator[Command]:
    """Yield the commands of a flow except those that would have to wait; the model allows skipping any command."""
    return (command for command in flow if key_of(command) not in waiting)


async def begin(
    client: Client, session: Session, accounts: Sequence[int], commands: Sequence[Command]
) -> tuple[Position, int]:
    """Wait until the exchange answers, and send the commands that must precede all orders.

    A service does not read messages from before its registration. So the load queries matching first: an instrument
    opened before the registration of matching would stay unknown to it.

    Returns:
        A position from which answers can be read, and the highest order number of the accounts.

    Raises:
        SequencerError: The exchange did not start in time.
    """
    first, _ = await ask(client, session, MATCHING, BookDepth(1, 1))
    for command in commands:
        await _until_up(lambda command=command: publish(session, command))  # type: ignore[misc]
    last_number = 0
    for account in accounts:
        first, answer = await ask(client, session, RISK, AccountStatus(account))
        if isinstance(answer, Statement):
            last_number = max(last_number, answer.last_number)
    return first, last_number


async def ask(
    client: Client, session: Session, service: str, query: BookDepth | AccountStatus
) -> tuple[Position, msgspec.Struct | None]:
    """Query a service, and retry while it is starting.

    Returns:
        Position of the query in the log, and the answer.
    """
    at = await _until_up(
        lambda: session.query(
            service_id(service), encode(query), schema_id=SCHEMAS[type(query)], schema_version=1
        )
    )
    async for frame in client.subscribe(at, kinds=[FrameKind.OUTPUT]):
        if frame.cause == at:
            return at, decode(frame.kind, frame.schema_id, frame.payload)
    raise AssertionError("a live subscription does not end")


async def _until_up(publish_once: Callable[[], Awaitable[Position]]) -> Position:
    """Publish a message, and retry while the services are starting."""
    deadline_s = time.monotonic() + OPEN_WAIT_S
    while True:
        try:
            return await publish_once()
        except SequencerError as error:
            if not is_too_early(error) or time.monotonic() > deadline_s:
                raise
        await asyncio.sleep(LOOK_EVERY_S)


async def run(wishes: argparse.Namespace) -> dict[str, Any]:
    """Open the exchange, send commands and measure."""
    accounts = [int(it) for it in wishes.accounts.split(",")]
    with nullcontext() if wishes.itch is None else open_itch(wishes.itch) as file:
        async with (
            Client.from_directory(wishes.dir) as client,
            await client.open_session(wishes.session, window_messages=2 * max(wishes.window, 1)) as session,
        ):
            first, last_number = await begin(
                client, session, accounts, opening(accounts) if file is None else ()
            )
            flow = Flow(wishes.seed, accounts=accounts, first_number=last_number + 1)
            answers = Answers()
            stocks = None if wishes.stocks is None else wishes.stocks.split(",")
            day = Converter(stocks=stocks, accounts=(accounts[0], accounts[-1]), last_number=last_number)
            model = from_model(flow, answers.waiting)
            recorded = None if file is None else SoundPart(ItchReader(file))
            load = Load(
                client,
                session,
                model if recorded is None else read_commands(recorded, day),
                window=wishes.window,
                gaps_s=flow.gaps_s(wishes.rate) if wishes.rate else None,
                count=wishes.commands,
                is_kept=wishes.acknowledged is not None,
                answers=answers,
            )
            found = await _measure(wishes, load, first)
            if recorded is None:
                return found
            if recorded.error is not None:
                is_cut = isinstance(recorded.error, TruncatedError)
                found |= {"not_read": str(recorded.error), "ok": found["ok"] and is_cut}
            return found | {"passed_over": dict(day.passed_over)}


async def _measure(wishes: argparse.Namespace, load: Load, first: Position) -> dict[str, Any]:
    """Send commands, wait for their answers, and return the results."""
    listening = asyncio.create_task(load.listen(first))
    _say(wishes, {"event": "begun", "session": load.session.id})
    began_s = time.time()
    sending = asyncio.create_task(load.run())
    await _until_over(wishes, load, {sending, listening})
    seconds = time.time() - began_s
    answered = len(load.answers.trips_s)
    await sending
    await load.finish()
    listening.cancel()
    if wishes.acknowledged is not None:
        wishes.acknowledged.write_bytes(msgspec.json.encode(Seen(load.session.id, first, load.commands)))
    answers = load.answers
    return {
        "load": f"{wishes.rate:,.0f}/s" if wishes.rate else f"window {load.window:,}",
        "commands": load.sent,
        "answered": len(answers.trips_s),
        "unanswered": len(answers.waiting),
        # Only answers that arrived while commands were being sent.
        "per_second": round(answered / seconds),
        "traded_at_once": answers.trades,
        "rejected": answers.rejected,
        "too_late": answers.too_late,
        "rtt_us": percentiles_us(answers.trips_s),
        "gaps": [(end_s, round(length_s * 1000, 1)) for end_s, length_s in answers.gaps],
        "ok": not answers.waiting,
    }


async def _until_over(wishes: argparse.Namespace, load: Load, tasks: "set[asyncio.Task[None]]") -> None:
    """Wait until all commands are answered, the time is over, standard input ends, or a task fails.

    Reports the progress in the meantime.
    """
    seconds = wishes.seconds
    if seconds is None:
        seconds = 0.0 if wishes.commands or wishes.itch else MODEL_S
    deadline_s = time.monotonic() + (seconds or float("inf"))
    ended = asyncio.Event()
    if wishes.stop_with_stdin:
        asyncio.get_running_loop().add_reader(sys.stdin.fileno(), ended.set)
    while time.monotonic() < deadline_s and not ended.is_set():
        done, under_way = await asyncio.wait(
            tasks, timeout=PROGRESS_EVERY_S, return_when=asyncio.FIRST_COMPLETED
        )
        for task in done:
            task.result()
        tasks = under_way
        if load.is_over and not load.answers.waiting:
            break
        if wishes.progress:
            _say(wishes, {"event": "progress", "answered": len(load.answers.trips_s)})
    if wishes.stop_with_stdin:
        asyncio.get_running_loop().remove_reader(sys.stdin.fileno())
    load.is_over = True


def _say(wishes: argparse.Namespace, event: dict[str, Any]) -> None:
    if wishes.progress:
        sys.stdout.buffer.write(msgspec.json.encode(event) + b"\n")
        sys.stdout.buffer.flush()


def _text(found: dict[str, Any]) -> str:
    trips = "  ".join(f"{name} {trip:,.0f}" for name, trip in found["rtt_us"].items())
    passed_over = sum(found.get("passed_over", {}).values())
    day = f", {passed_over:,} messages of the file skipped" if passed_over else ""
    return (
        f"{found['load']}: {found['per_second']:,} commands/s; time from order to report in us: {trips}; "
        f"{found['commands']:,} sent, {found['rejected']:,} rejected, {found['too_late']:,} too late, "
        f"{found['unanswered']:,} unanswered{day}"
    )


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the load with the options of the command line."""
    parser = argparse.ArgumentParser(prog="exchange.load", description="Generate load on a running exchange.")
    parser.add_argument("--dir", type=Path, default=Path(".sequencer"), help="directory of `sequencer dev`")
    parser.add_argument("--rate", type=float, default=0.0, help="commands per second; 0 for a closed load")
    parser.add_argument("--window", type=int, default=256, help="maximum number of commands in flight")
    parser.add_argument(
        "--seconds",
        type=float,
        help="duration in seconds, 0 for no limit; default: 5, or no limit with --commands or --itch",
    )
    parser.add_argument("--commands", type=int, default=0, help="number of commands to send; 0 for no limit")
    parser.add_argument(
        "--itch",
        type=Path,
        metavar="FILE",
        help="send the orders of a recorded day (Nasdaq TotalView-ITCH 5.0)",
    )
    parser.add_argument("--stocks", metavar="A,B", help="stocks of the recorded day to send; default: all")
    parser.add_argument("--seed", type=int, default=1, help="seed of the order flow")
    parser.add_argument(
        "--accounts", default="1,2,3,4", help="accounts of the orders; no other client may use them meanwhile"
    )
    parser.add_argument("--session", default="load", help="name of the session; no other client may use it")
    parser.add_argument("--acknowledged", type=Path, help="file for the sent commands and their answers")
    parser.add_argument("--progress", action="store_true", help="print the progress as lines of JSON")
    parser.add_argument("--stop-with-stdin", action="store_true", help="stop when standard input ends")
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    wishes = parser.parse_args(arguments)
    if wishes.itch is not None and wishes.accounts.count(",") == 0:
        parser.error(
            "--itch needs two --accounts: one for resting orders, and one for the orders that trade with them"
        )
    try:
        found = asyncio.run(run(wishes))
    except (SequencerError, FormatError, ItchError, OSError) as error:
        sys.stderr.write(f"{error}\n")
        return 1
    line = _text(found) if wishes.output == "text" else msgspec.json.encode(found).decode()
    sys.stdout.write(f"{line}\n")
    if "not_read" in found:
        sys.stderr.write(f"{wishes.itch} was sent up to {found['not_read']}.\n")
    return 0 if found["ok"] else 1


if __name__ == "__main__":
    protect_streams()
    sys.exit(main())
