"""Gets the classes of a service's outputs from the catalogue, for a canary whose own code may lack some of them.

The leader has the declarations from before the replica's start, and the log brings all later ones.

Invariant: a missing class hides nothing. Its outputs have no name, so only their schema id can declare a difference.
"""

from collections.abc import Iterable

import msgspec

from sequencer import _native
from sequencer.catalogue.classes import build_class
from sequencer.catalogue.values import WRITES, Part, read_declaration, read_pages
from sequencer.service._leader._leader_requests import LeaderRequests
from sequencer.service._settings import ServiceSettings
from sequencer.types import Position


class DeclaredOutputs:
    """Outputs that any version of the service has declared.

    Attributes:
        classes: Classes that are built from their forms, by schema id and version. It grows in place.
    """

    def __init__(self, settings: ServiceSettings, requests: LeaderRequests, now_s: float) -> None:
        self._settings, self._requests = settings, requests
        self.classes: dict[tuple[int, int], type[msgspec.Struct]] = {}
        self._next_page: int | None = 0
        self.turn(now_s)

    def read(self, frames: bytes, at: Position, now_s: float) -> None:
        """Take the leader's answers, and a part of the log that is about to be compared."""
        self.turn(now_s)
        records = _native.find_records(frames, at=at, service=self._settings.service)
        self._learn(read_declaration(fields) for *_, name, fields in records if name == "declared")

    def turn(self, now_s: float) -> None:
        """Continue to fetch the catalogue, until it is complete."""
        while self._next_page is not None:
            if (page := self._requests.find_catalogue(self._next_page, now_s)) is None:
                return
            self._next_page = page.get("next")
            self._learn(read_pages([page] if page else []).parts)

    def _learn(self, parts: Iterable[Part]) -> None:
        own = (part for part in parts if (part.kind, part.name) == ("service", self._settings.name))
        for part in own:
            # The newest form of a version comes first, and counts.
            for entry in reversed(part.entries):
                if entry.uses & WRITES and (found := build_class(entry.form)) is not None:
                    self.classes[entry.schema, entry.version] = found
