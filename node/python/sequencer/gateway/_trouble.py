"""Tells the leader that a gateway has halted or cannot save its state, so that `status` and `doctor` say so."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

from sequencer import _native
from sequencer._problems import Problem
from sequencer._records._switch_records import fitting_text
from sequencer.client import Client
from sequencer.errors import SequencerError
from sequencer.gateway._settings import GatewaySettings

_EVERY_S: Final = 1.0
"""The leader forgets a report after five seconds."""
_REFUSED_S: Final = 30.0
"""Pause after a refusal, as by a leader of an earlier release."""


async def keep_reporting(
    client: Client, settings: GatewaySettings, look: Callable[[], tuple[Problem | None, str]]
) -> None:
    """Report while there is trouble, and once when it ends. `look` returns the halt, and why saves fail."""
    had_trouble = False
    while True:
        await asyncio.sleep(_EVERY_S)
        halt, save_failure = look()
        has_trouble = halt is not None or bool(save_failure)
        if has_trouble or had_trouble:
            facts = {} if halt is None else halt.facts
            _, _, body = _native.encode_request(
                "report_gateway",
                halted_at=facts.get("position", 0),
                schema_id=facts.get("schema_id", 0),
                group=settings.group,
                name=settings.name,
                halt=fitting_text(facts.get("why", "")),
                save_failure=fitting_text(save_failure),
            )
            with contextlib.suppress(SequencerError):
                if "refusal" in await client._facts().command(body):
                    await asyncio.sleep(_REFUSED_S)
        had_trouble = has_trouble
