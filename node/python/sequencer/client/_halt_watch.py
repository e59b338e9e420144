"""Ends the calls that wait for a halted service, long before their timeouts.

1. While a session has calls, one task looks at them five times per second. Calls that end sooner cost nothing.
2. For those that were waiting at the last look, it asks the leader whether their services have halted.
3. A call is *blocked* if one of its services has halted at or in front of its message, or the end of its chain.

Invariant: a call ends only if two consecutive looks find it blocked at the same place. A new leader may hear of a
halted replica before it hears of a healthy one, and other services may still continue a chain.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

import msgspec

from sequencer.client._calls import Calls
from sequencer.client.halts import Halt, halt_request, read_halt
from sequencer.types import Position

_LOOK_EVERY_S: Final = 0.2
_AFTER_REFUSAL_S: Final = 10.0
"""Pause after a leader of an earlier release has refused the lookup."""

Command: TypeAlias = Callable[[bytes], Awaitable[bytes | None]]
_Block: TypeAlias = tuple[int, Position, Position]
"""The halted service, the position of its halt, and the front of the call."""


async def watch_halts(calls: Calls, command: Command) -> None:
    """Run until no call waits. `command` sends a request to the leader, and returns None if the reply was lost."""
    blocks: dict[int, _Block] = {}
    while calls.waiting:
        newest = next(reversed(calls.waiting))
        await asyncio.sleep(_LOOK_EVERY_S)
        slow = {number: waiter[1] for number, waiter in calls.waiting.items() if number <= newest}
        services = {service for route in set(slow.values()) for service in route.names}
        halts = await _fetch_halts(services, command)
        before, blocks = blocks, {}
        for number, route in slow.items() if halts else ():
            if (front := calls.front(number)) is None:
                continue
            if blocking := [one for one in route.names if one in halts and halts[one].position <= front]:
                service = min(blocking, key=lambda one: halts[one].position)
                blocks[number] = service, halts[service].position, front
                if blocks[number] == before.get(number):
                    calls.on_halted(number, service, halts[service])


async def _fetch_halts(services: set[int], command: Command) -> dict[int, Halt]:
    halts = {}
    for service in services:
        reply = msgspec.json.decode(await command(halt_request(service)) or b"{}")
        if reply.get("is_retryable") is False:
            await asyncio.sleep(_AFTER_REFUSAL_S)
            return {}
        if (halt := read_halt(reply)) is not None:
            halts[service] = halt
    return halts
