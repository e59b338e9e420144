"""Compares the log with gateway clients: each command must have one outcome, the one that its client received.

A client of the cluster reads the log from its start. `exchange.audit` additionally replays it through the state
machines.
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from typing import Final

import msgspec
from sequencer.client import Client, Frame
from sequencer.service import service_id
from sequencer.state_machine.notices import Notice, read_notice
from sequencer.types import FrameKind

from exchange.ledger import Ledger
from exchange.messages import Command, Rejected, Repeated
from exchange.wire import MATCHING, RISK, decode
from exchange.ws.client import WsClient

ANSWERS_S: Final = 30.0
"""Maximum time for the services to answer the last commands in the log, in s."""
_LOOK_AGAIN_S: Final = 0.05
Key = tuple[int, int]
"""An account, and the `clOrdId` of one of its commands."""
Outcome = tuple[str, int]
"""`accepted` or `rejected`, and the position of this decision."""


class Proof(msgspec.Struct, frozen=True, kw_only=True):
    """Result of the comparison.

    Attributes:
        commands: Number of commands from gateway clients in the log.
        repeats: Number of duplicates of these commands in the log, which risk has skipped.
        trades: Number of trades in the whole log.
        faults: Failed checks, as sentences; empty if all checks pass.
    """

    commands: int
    repeats: int
    trades: int
    faults: list[str]


async def prove(client: Client, clients: Mapping[int, WsClient]) -> Proof:
    """Read the log, and compare it with the outcomes that clients have received.

    Risk decides a client's last command before matching reports its result. So the log is read until the services have
    answered all commands in it.

    Args:
        clients: Clients by account. Each must have been the only client of its account since its start, and have no
            pending commands.

    Raises:
        SequencerError: The log cannot be read, or a client has ended.
    """
    ledger = Ledger()
    faults: list[str] = []
    decided: dict[Key, Outcome] = {}
    keys: dict[int, Key] = {}
    role_epoch = 0
    takers = {service_id(RISK): ledger.take_risk, service_id(MATCHING): ledger.take_matching}
    async for frame in _read(client, ledger):
        event = decode(frame.kind, frame.schema_id, frame.payload)
        if frame.kind == FrameKind.MESSAGE and isinstance(event, Command):
            ledger.take_command(frame.at, frame.source_id, event)
            if key := getattr(event, "key", 0):
                keys[frame.at] = getattr(event, "account", 0), key
                if frame.epoch < role_epoch:
                    faults.append(
                        f"A gateway published at {frame.at} in role epoch {frame.epoch}, after epoch {role_epoch}."
                    )
                role_epoch = max(role_epoch, frame.epoch)
        elif frame.kind == FrameKind.OUTPUT and frame.source_id in takers:
            takers[frame.source_id](frame.at, frame.cause, event)
            notice = read_notice(frame.schema_id, frame.schema_version, frame.payload)
            if (
                isinstance(notice, Notice)
                and frame.source_id == service_id(RISK)
                and frame.cause in ledger.commands
            ):
                ledger.take_notice(frame.at, frame.cause)
                event = notice
            found = keys.get(frame.cause)
            if found is not None and not isinstance(event, Repeated | None):
                if found in decided:
                    faults.append(
                        f"Command {found[1]} of account {found[0]} is decided a second time at {frame.at}."
                    )
                decided[found] = (
                    "rejected" if isinstance(event, Rejected | Notice) else "accepted",
                    frame.at,
                )
    ledger.close()
    faults += ledger.faults
    for account, one in clients.items():
        one.check()
        faults += _compare(account, one, decided)
    return Proof(commands=len(decided), repeats=ledger.repeated, trades=ledger.trades, faults=faults)


async def _read(client: Client, ledger: Ledger) -> AsyncIterator[Frame]:
    """Read the log until the ledger, which processes each frame, lacks no answer."""
    loop = asyncio.get_running_loop()
    give_up_s, position = 0.0, 0
    while True:
        async for frame in client.subscribe(position, live=False):
            yield frame
            position = frame.end
        give_up_s = give_up_s or loop.time() + ANSWERS_S
        if ledger.is_settled or loop.time() > give_up_s:
            return
        await asyncio.sleep(_LOOK_AGAIN_S)


def _compare(account: int, client: WsClient, decided: Mapping[Key, Outcome]) -> list[str]:
    """Compare the outcomes that one client has received with the log, and return the faults."""
    learned = {key: (it.event, it.position) for key, it in client.decisions.items()}
    # The client forgets old decisions sooner than old refusals.
    first = min(learned or client.refused, default=0)
    logged = {key: outcome for (owner, key), outcome in decided.items() if owner == account and key >= first}
    faults = [f"Account {account} waits for {client.undecided} decisions."] if client.undecided else []
    faults += [
        f"Command {key} of account {account} was refused by the gateway, but is in the log."
        for key in client.refused
        if (account, key) in decided
    ]
    faults += [
        f"Command {key} of account {account}: its client received {learned.get(key)}, the log has {logged.get(key)}."
        for key in sorted(logged.keys() | learned.keys())
        if logged.get(key) != learned.get(key)
    ]
    return faults
