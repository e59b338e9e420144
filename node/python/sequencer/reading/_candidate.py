"""Checks changed code of a reader before it takes the role: the contract, and the log from its cursor on.

A reader causes effects, so its results cannot be compared with those of the code before it.

Invariant: changed code does not take the role in front of an output whose earlier form it cannot decode.
"""

import asyncio
import contextlib

from sequencer._records._reader_records import reader_group
from sequencer.catalogue.contract import deployed_as, is_unchanged, unread_outputs
from sequencer.catalogue.declaring import edge_part
from sequencer.client import Client
from sequencer.client.declaring import Candidate
from sequencer.errors import RetryableError, SubscriptionEndedError, UndecodableError
from sequencer.gateway._versions import code_of
from sequencer.reader import Reader
from sequencer.reader.calls import results_of
from sequencer.reader.dispatch import handlers_of
from sequencer.state_machine.decoders import Decoders
from sequencer.state_machine.inputs import AT, SCHEMA_ID
from sequencer.types import Position


class ReaderCandidate(Candidate):
    """The code of one instance."""

    def __init__(self, client: Client, name: str, code: type[Reader]) -> None:
        self._classes = handlers_of(code)
        part = edge_part("reader", name, code, self._classes, results_of(code))
        super().__init__(client, part, build=int(code_of(code), 16), group=reader_group(name))

    async def trouble(self) -> str:
        """As for any candidate, but also for a waiting output that this code cannot decode."""
        trouble = await super().trouble()
        part, catalogue = self.part, self.catalogue
        if (
            trouble
            or catalogue is None
            or not deployed_as(part, catalogue).entries
            or is_unchanged(part, catalogue)
        ):
            return trouble
        try:
            await self._decode_backlog(unread_outputs(part, catalogue))
        except UndecodableError as error:
            return (
                f"This code of {part} may not take the role yet, because it would stop at a waiting message: {error} "
                "Run the previous code until it has read past that position."
            )
        except RetryableError as error:
            self.catalogue = None
            return f"This code cannot be checked yet: {error}"
        except SubscriptionEndedError:
            # No code could read this log. The turn says so, with the next steps.
            pass
        return ""

    async def _decode_backlog(self, unread: dict[int, int]) -> None:
        """Decode the waiting outputs of some schemas, up to the last of their positions."""
        if not unread:
            return
        facts, end = await self._client._facts().reader(self.part.name), max(unread.values())
        if not facts.is_known or facts.cursor >= end:
            return
        decoders = Decoders(self._classes)
        async with contextlib.aclosing(self._client._follow(Position(facts.cursor), live=False)) as batches:
            async for batch in batches:
                for item in decoders.select_frames(batch.bytes, batch.position, batch.previous_term):
                    if item[SCHEMA_ID] in unread and item[AT] not in facts.skips:
                        decoders.decode(item)
                if batch.end >= end:
                    return
                await asyncio.sleep(0)
