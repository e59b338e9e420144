"""Opens the exchange for trading, with one instrument and funded accounts. Repeated runs change nothing.

`python -m exchange.opening --connect HOST:PORT --cluster ID`, or SEQUENCER_ADDRESSES and SEQUENCER_CLUSTER in the
environment.
"""

import argparse
import asyncio
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec
from sequencer.cli import protect_streams
from sequencer.client import Client
from sequencer.errors import RetryableError, SequencerError

from exchange.fix.messages import ListSymbol
from exchange.load import ask
from exchange.messages import CASH, AccountStatus, BookDepth, Deposit, OpenInstrument
from exchange.wire import MATCHING, RISK, publish

ACCOUNTS: Final = (1, 2, 3, 4)
COMMANDS: Final[tuple[msgspec.Struct, ...]] = (
    OpenInstrument(1, "ABC", 100),
    *(
        Deposit(account, asset, amount)
        for account in ACCOUNTS
        for asset, amount in ((CASH, 10_000_000), (1, 100_000))
    ),
    ListSymbol(1, "ABC"),
)
RETRY_S: Final = 1.0


async def open_for_trade(client: Client) -> int:
    """Publish the missing part of `COMMANDS` once both services answer, and return the number of new commands."""
    async with await client.open_session("prober") as session:
        # A service does not see commands from before its registration, so both services are queried first.
        await ask(client, session, MATCHING, BookDepth(1, 1))
        await ask(client, session, RISK, AccountStatus(1))
    # The last sequence of the session tells how many commands an earlier process has published. So the session is never
    # closed: the cluster would forget the sequence, and another run would fund the accounts again.
    session = await client.open_session("opener")
    left = COMMANDS[session.last_sequence :]
    for command in left:
        await publish(session, command)
    session.abandon()
    return len(left)


async def run(wishes: argparse.Namespace) -> int:
    """Connect as soon as a node answers, and open the exchange."""
    secret = None if wishes.secret_file is None else wishes.secret_file.read_bytes().strip()
    async with asyncio.timeout(wishes.wait):
        while True:
            try:
                async with Client(
                    wishes.connect.split(","), cluster=wishes.cluster, identity=wishes.identity, secret=secret
                ) as client:
                    return await open_for_trade(client)
            except RetryableError as error:
                sys.stderr.write(f"{error}\n")
            await asyncio.sleep(RETRY_S)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the program with the options of the command line."""
    parser = argparse.ArgumentParser(
        prog="exchange.opening", description="Open the exchange for trading; repeated runs change nothing."
    )
    parser.add_argument(
        "--connect",
        default=os.environ.get("SEQUENCER_ADDRESSES"),
        help="addresses of the members, separated by commas",
    )
    parser.add_argument("--cluster", default=os.environ.get("SEQUENCER_CLUSTER"), help="id of the cluster")
    parser.add_argument("--identity", default="", help="name of the credentials")
    parser.add_argument("--secret-file", type=Path, help="file with the secret of the credentials")
    parser.add_argument("--wait", type=float, default=300.0, help="timeout in seconds")
    wishes = parser.parse_args(arguments)
    if not wishes.connect or not wishes.cluster:
        parser.error("--connect and --cluster are required")
    try:
        count = asyncio.run(run(wishes))
    except (SequencerError, TimeoutError) as error:
        sys.stderr.write(
            f"The exchange could not be opened: {str(error) or 'no answer before the timeout'}\n"
        )
        return 1
    sys.stdout.write(f"The exchange is open; {count} of {len(COMMANDS)} commands were new.\n")
    return 0


if __name__ == "__main__":
    protect_streams()
    sys.exit(main())
