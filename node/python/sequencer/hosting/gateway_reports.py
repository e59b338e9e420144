"""Reports to the leader that a gateway runs, and whether it has halted or cannot save its state, for `doctor`."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

from sequencer import _native
from sequencer._problems import Problem
from sequencer._records._switch_records import fitting_text
from sequencer.client import Client
from sequencer.errors import SequencerError

_EVERY_S: Final = 1.0
"""The leader forgets a trouble after five seconds, and `doctor` then takes the gateway for stopped."""
_STARTING_S: Final = 0.1
_REFUSED_S: Final = 30.0
"""Pause after a refusal, as by a leader of an earlier release."""


async def keep_reporting(
    client: Client,
    group: str,
    name: str,
    look: Callable[[], tuple[Problem | None, str] | None] = lambda: (None, ""),
) -> None:
    """Report from the event loop that serves the clients.

    Args:
        look: Returns the halt, and why saves fail; None while the gateway starts, which may fail each time.
    """
    while True:
        if (found := look()) is None:
            await asyncio.sleep(_STARTING_S)
            continue
        halt, save_failure = found
        facts = {} if halt is None else halt.facts
        _, _, body = _native.encode_request(
            "report_gateway",
            halted_at=facts.get("position", 0),
            schema_id=facts.get("schema_id", 0),
            group=group,
            name=name,
            halt=fitting_text(facts.get("why", "")),
            save_failure=fitting_text(save_failure),
        )
        with contextlib.suppress(SequencerError):
            if "refusal" in await client._facts().command(body):
                await asyncio.sleep(_REFUSED_S)
        await asyncio.sleep(_EVERY_S)
