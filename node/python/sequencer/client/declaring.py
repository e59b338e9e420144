"""Compares the messages of a reader or gateway with the catalogue, and sends its declaration there."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any, Final

from sequencer.catalogue.contract import conflicts, deployed_as
from sequencer.catalogue.values import Part, declaration_body, read_pages
from sequencer.client._client import Client
from sequencer.errors import RejectedError, SequencerError

_LOG = logging.getLogger(__name__)
_AGAIN_S: Final = 10.0
_CHECK_EVERY_S: Final = 1.0
NO_ANSWER: Final = "This code cannot be checked yet, because the cluster does not answer"


async def catalogue_pages(client: Client) -> list[dict[str, Any]]:
    """Return the leader's answers with the whole catalogue; none from a release without one."""
    pages: list[dict[str, Any]] = []
    while not pages or pages[-1]["next"] is not None:
        page = await client._facts().lookup("catalogue", str(pages[-1]["next"] if pages else 0))
        if page is None:
            return []
        pages.append(page)
    return pages


async def contract_trouble(client: Client, part: Part) -> str:
    """Return why changed code may not replace the code in the catalogue now, and the next step; empty if it may.

    A new program replaces nothing that works, so it passes. So does each one to which the leader refuses the catalogue.
    """
    try:
        async with asyncio.timeout(_AGAIN_S):
            catalogue = read_pages(await catalogue_pages(client))
    except TimeoutError:
        return f"{NO_ANSWER} ({client._facts().describe()})."
    except RejectedError:
        return ""
    if not deployed_as(part, catalogue).entries:
        return ""
    # Nobody could tell such a program that a service without a declaration is ready.
    found = [one for one in conflicts(part, catalogue) if one.is_switching or not one.is_assumed]
    if not found:
        return ""
    return (
        f"This code of {part} may not take the role yet, because {found[0].text}. {found[0].advice} "
        f"To let it start nevertheless, run `sequencer schema forget {part.name}`."
    )


async def wait_for_contract(client: Client, part: Part, tell: Callable[[str], Awaitable[None]]) -> None:
    """Return once `contract_trouble` finds none. `tell` gets the trouble after each check."""
    told = ""
    while trouble := await contract_trouble(client, part):
        if trouble != told:
            _LOG.warning("%s", told := trouble)
        await tell(trouble)
        await asyncio.sleep(_CHECK_EVERY_S)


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
