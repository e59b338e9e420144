"""Compares the messages of a reader or gateway with the catalogue, and names its messages and its build in the log."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any, Final

from sequencer._problems import Step, as_sentences
from sequencer.catalogue.contract import conflicts, deployed_as, is_unchanged
from sequencer.catalogue.values import (
    Catalogue,
    Part,
    build_body,
    declaration_body,
    is_outdated_check,
    read_pages,
)
from sequencer.client._client import Client
from sequencer.errors import RejectedError, SequencerError

_LOG = logging.getLogger(__name__)
_AGAIN_S: Final = 10.0
_CHECK_EVERY_S: Final = 1.0
_FULL_S: Final = 0.1
"""Pause at a full log. Once it has room, a sender may switch, and its check sees only what is declared."""


class Candidate:
    """The code of a reader or gateway on its way to the role of its group.

    Args:
        may_force: Whether to offer a start despite a conflict. Without a role to wait for, the code would only fail.

    Attributes:
        part: Its declaration.
        catalogue: The catalogue of the last check; None if the cluster has not answered that one.
    """

    def __init__(self, client: Client, part: Part, *, build: int, group: int, may_force: bool = True) -> None:
        self._client, self._build, self._group, self._may_force = client, build, group, may_force
        self.part = part
        self.catalogue: Catalogue | None = None

    @property
    def reason(self) -> str:
        """The kind of the last trouble: `conflict`, or `comparing` if the check had no result."""
        return "comparing" if self.catalogue is None else "conflict"

    async def trouble(self) -> str:
        """Return why this code may not replace the code in the catalogue now, and the next step; empty if it may.

        A new program replaces nothing that works, so it passes. So does one to which the leader refuses the catalogue.
        """
        client, part = self._client, self.part
        try:
            async with asyncio.timeout(_AGAIN_S):
                catalogue = read_pages(await client._facts().catalogue_pages())
        except TimeoutError:
            self.catalogue = None
            why = client._facts().describe()
            return f"This code cannot be checked yet, because the cluster does not answer ({why})."
        except RejectedError:
            catalogue = Catalogue()
        self.catalogue = catalogue
        if not deployed_as(part, catalogue).entries:
            return ""
        # Nobody could tell such a program that a service without a declaration is ready.
        found = [one for one in conflicts(part, catalogue) if one.is_switching or not one.is_assumed]
        if not found:
            return ""
        steps = found[0].steps
        if self._may_force:
            steps = *steps, Step("To let it start nevertheless", "schema forget", (part.name,))
        return (
            f"This code of {part} may not take the role yet, because {found[0].text}. {as_sentences(steps)}"
        )

    async def wait(self, tell: Callable[[str], Awaitable[None]]) -> None:
        """Return once `trouble` finds none. `tell` gets the trouble after each check."""
        told = ""
        while trouble := await self.trouble():
            if trouble != told:
                _LOG.warning("%s", told := trouble)
            await tell(trouble)
            await asyncio.sleep(_CHECK_EVERY_S)

    async def begin(self, role_epoch: int) -> bool:
        """Check again as the holder of the role, and let the log order that check; return whether it has passed."""
        while not await self.trouble() and (catalogue := self.catalogue) is not None:
            checked = 0 if is_unchanged(self.part, catalogue) else catalogue.position
            body = build_body(self.part, epoch=role_epoch, build=self._build, catalogue_at=checked)
            if not is_outdated_check(await self._send(body)):
                return True
        return False

    async def declare(self, role_epoch: int) -> None:
        """Declare as the holder of the role. Run this as a task: it waits for the finalization of an older cluster.

        A failure only leaves the program out of the catalogue, so this raises no error.
        """
        body = declaration_body(self.part, epoch=role_epoch)
        while (reply := await self._send(body)).get("refusal") in ("not_finalized", "log_full"):  # noqa: ASYNC110  # only the leader knows
            await asyncio.sleep(_FULL_S if reply["refusal"] == "log_full" else _AGAIN_S)
        if "refusal" in reply:
            facts = {"why": reply["message"]}
            _LOG.debug("the catalogue lacks the messages of %s", self.part, extra={"facts": facts})
        await self._send(
            build_body(Part(self.part.kind, self.part.name), epoch=role_epoch, build=self._build)
        )

    async def _send(self, body: bytes) -> dict[str, Any]:
        try:
            return await self._client._facts().command(body, source_id=self._group)
        except SequencerError as error:
            return {"refusal": "no_answer", "message": str(error)}
