"""What a gateway asks the leader: which services answer a command, whether they have halted, and where the log starts.

The answers change with time, and are no function of the log that a gateway has read. So only the active gateway may act
on them, and it must publish what it decides.
"""

import contextlib
import sys
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Any, NamedTuple, Protocol

from sequencer.catalogue.values import Use
from sequencer.client import Client
from sequencer.types import Position, service_id


class Traffic(NamedTuple):
    """Ids of the schemas that the active version of a service handles, and of those that it emits."""

    handles: frozenset[int]
    emits: frozenset[int]


class Services(Protocol):
    """See the module's description. The methods wait while there is no leader, and may raise `SequencerError`."""

    async def traffic(self) -> dict[int, Traffic]:
        """Return the traffic of each service, by its id."""

    async def has_halted(self, service: int) -> bool:
        """Return whether a service is known to have halted."""

    async def log_start(self) -> Position:
        """Return the oldest position that can be read without the stores."""


def traffic_of(entries: Collection[tuple[int, int]]) -> Traffic:
    """Return the traffic of a declaration, from the schema and the `Use` of each entry."""
    handles, emits = (
        frozenset(schema for schema, uses in entries if uses & use and not uses & Use.PAST)
        for use in (Use.HANDLES.value, Use.EMITS.value)
    )
    return Traffic(handles, emits)


def traffic_in(pages: Sequence[Mapping[str, Any]]) -> dict[int, Traffic]:
    """Return the traffic of each service in the pages of a catalogue.

    A service that has declared nothing emits the schemas that it owns, and may handle any message of a client.
    """
    owned: defaultdict[int | None, set[int]] = defaultdict(set)
    for schema, _, owner in pages[-1]["schemas"]:
        owned[owner].add(schema)
    of_clients = frozenset(owned[None])
    found = {
        number: Traffic(of_clients, frozenset(own)) for number, own in owned.items() if number is not None
    }
    ids = {name: number for page in pages for number, name in page["services"]}
    for part in (part for page in pages for part in page["parts"]):
        if part["kind"] == "service" and part["is_current"]:
            number = ids.get(part["name"]) or service_id(part["name"])
            found[number] = traffic_of([(row[0], row[2]) for row in part["entries"]])
    return found


def answering(services: Mapping[int, Traffic], command: int, answers: Collection[int]) -> frozenset[int]:
    """Return the services that answer a command: of those that handle it, the nearest ones to any of the answers.

    A service that emits an answer is nearer than one whose output it handles. If no chain of outputs leads from a
    handler to an answer, all handlers count.
    """
    handlers = frozenset(number for number, one in services.items() if command in one.handles)
    wanted = frozenset(answers)
    while True:
        sources = {number for number, one in services.items() if one.emits & wanted}
        if nearest := handlers & sources:
            return nearest
        before, wanted = wanted, wanted.union(*(services[number].handles for number in sources))
        if wanted == before:
            return handlers


class LeaderServices:
    """The `Services` of a cluster."""

    def __init__(self, client: Client) -> None:
        self._client = client

    async def traffic(self) -> dict[int, Traffic]:
        """Read the catalogue, without its forms: parsing them would delay the gateway's clients."""
        pages = await self._client._facts().catalogue_pages()
        return traffic_in(pages) if pages else {}

    async def has_halted(self, service: int) -> bool:
        """Ask the leader."""
        return await self._client._halt_of(service) is not None

    async def log_start(self) -> Position:
        """Ask the leader for its first batch."""
        async with contextlib.aclosing(self._client._read_kept(sys.maxsize, uses_stores=False)) as batches:
            return (await anext(batches)).position
