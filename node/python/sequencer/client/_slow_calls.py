"""Asks the leader about the services of slow calls: whether they have halted, and how far behind they are.

1. While a session has calls, one task looks at them five times per second. Calls that end sooner cost nothing.
2. For those that were waiting at the last look, it asks the leader about their services.
3. A call is *blocked* if one of its services has halted at or in front of its message, or the end of its chain.
4. `_overload.py` takes the progress of all these services.

Invariant: a call ends only if two consecutive looks find it blocked at the same place. A new leader may hear of a
halted replica before it hears of a healthy one, and other services may still continue a chain.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final

import msgspec

from sequencer.client._calls import Calls
from sequencer.client._overload import LOOK_EVERY_S
from sequencer.client._pending_acks import Pending
from sequencer.client.halts import halt_request, read_halt
from sequencer.types import Position

_AFTER_REFUSAL_S: Final = 10.0
"""Pause after a leader of an earlier release has refused the lookup."""

type Command = Callable[[bytes], Awaitable[bytes | None]]
type _Block = tuple[int, Position, Position]
"""The halted service, the position of its halt, and the front of the call."""


async def watch_calls(calls: Calls, pending: Pending, command: Command) -> None:
    """Run until no call waits, and no service is behind.

    Args:
        command: Sends a request to the leader, and returns None if the reply was lost.
    """
    blocks: dict[int, _Block] = {}
    while calls.waiting or calls.backlogs:
        newest = next(reversed(calls.waiting), 0)
        await asyncio.sleep(LOOK_EVERY_S)
        slow = {number: waiter[1] for number, waiter in calls.waiting.items() if number <= newest}
        for service in {service for route in set(slow.values()) for service in route.names}:
            calls.backlog_of(service)
        replies = await _ask(set(calls.backlogs), command)
        now_s = asyncio.get_running_loop().time()
        for service in calls.backlogs.keys() & replies.keys():
            # A leader of release 0.4.0 does not tell the progress.
            reached = replies[service].get("reached")
            if reached is None or not calls.backlogs[service].look(reached, pending.first, now_s):
                del calls.backlogs[service]
        halts = {service: halt for service, reply in replies.items() if (halt := read_halt(reply))}
        before, blocks = blocks, {}
        for number, route in slow.items() if halts else ():
            if (front := calls.front(number)) is None:
                continue
            if blocking := [one for one in route.names if one in halts and halts[one].position <= front]:
                service = min(blocking, key=lambda one: halts[one].position)
                blocks[number] = service, halts[service].position, front
                if blocks[number] == before.get(number):
                    calls.on_halted(number, service, halts[service])


async def _ask(services: set[int], command: Command) -> dict[int, dict[str, Any]]:
    """Return the leader's replies, without those that an election has cost."""
    replies = {}
    for service in services:
        reply = msgspec.json.decode(await command(halt_request(service)) or b"{}")
        if reply.get("is_retryable") is False:
            await asyncio.sleep(_AFTER_REFUSAL_S)
            return {one: {} for one in services}
        if "halt" in reply:
            replies[service] = reply
    return replies
