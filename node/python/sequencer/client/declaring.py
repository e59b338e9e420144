"""Sends the declaration of a reader or gateway to the catalogue."""

import asyncio
import logging
from typing import Final

from sequencer.catalogue.values import Part, declaration_body
from sequencer.client._client import Client
from sequencer.errors import SequencerError

_LOG = logging.getLogger(__name__)
_AGAIN_S: Final = 10.0


async def declare(client: Client, part: Part, *, group: int, role_epoch: int) -> None:
    """Declare as the holder of a role. Run this as a task: it waits for the finalization of an older cluster.

    A failure only leaves the part out of the catalogue, so this raises no error.
    """
    body = declaration_body(part, epoch=role_epoch)
    while True:
        try:
            reply = await client._facts().command(body, source_id=group)
        except SequencerError as error:
            reply = {"refusal": "no_answer", "message": str(error)}
        if reply.get("refusal") not in ("not_finalized", "log_full"):
            break
        await asyncio.sleep(_AGAIN_S)
    if "refusal" in reply:
        _LOG.debug("the catalogue lacks the messages of %s", part, extra={"facts": {"why": reply["message"]}})
