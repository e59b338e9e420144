"""Compares the code of a replica with the catalogue, as long as some of it could become active.

Once a second, the replica asks the leader for the catalogue without its declarations. It fetches these only if that
answer has changed, or from time to time while it has a conflict. A replica whose only code is active and checked asks
nothing.
"""

import logging
import math
from collections.abc import Collection, Mapping
from typing import Any, Final

from sequencer._problems import as_sentences
from sequencer.catalogue.contract import (
    conflicts,
    is_unchanged,
    lost_fields,
    lost_handlers,
    unread_outputs,
)
from sequencer.catalogue.values import CATALOGUE_CLUSTER_VERSION, Catalogue, Part, read_pages
from sequencer.client._facts import lookup_request
from sequencer.service._leader._leader import Leader, Reply, Request
from sequencer.verdict._values import ContractCheck

_LOG = logging.getLogger(__name__)
_EVERY_S: Final = 1.0
_WHOLE_EVERY_S: Final = 3.0
_AGAIN_S: Final = 0.1
_BEHIND_ALL_PARTS: Final = 2**64 - 1
_LISTED_MAX: Final = 32
"""Number of conflicts in a report, whose size is limited."""
_OTHER_WAY: Final = "Or promote it as a higher version, for which you can accept the conflict."


class ContractChecks:
    """The checks of one replica. `parts` are its own declarations, by the version of the code.

    Attributes:
        found: The newest checks; None if there is no catalogue, or the code declares nothing.
        trouble: Why changed code of the active version waits, with the next step; empty if it does not.
        unread: Schemas of which the log may hold outputs that this code cannot read; None until the first answer.
        declared: The service's declaration in its present epoch, and its position; None if there is none.
    """

    def __init__(self, leader: Leader, service: int, parts: Mapping[int, Part]) -> None:
        self._service, self._parts = service, parts
        self._active: int | None = None
        self.found: tuple[ContractCheck, ...] | None = () if parts else None
        self.trouble = ""
        self.declared: tuple[Part, int] | None = None
        self.unread: Collection[int] | None = None if parts else ()
        self._versions: Collection[int] = ()
        self._head: dict[str, Any] | None = None
        self._pages: list[Reply] | None = None
        """The pages so far; None while only the head is asked for."""
        self._request = Request(leader, self._on_page)
        self._due_s = self._whole_s = -math.inf

    def turn(self, now_s: float, *, active: int | None, is_new: bool) -> None:
        """Keep the checks up to date. The code of the `active` version needs one only while it is new."""
        versions = self._parts.keys() - {None if is_new else active}
        if (versions, active) != (self._versions, self._active):
            self._versions, self._active, self._head, self._due_s = versions, active, None, -math.inf
            self.found = () if self._parts else None
        if versions and not self._request.is_open and now_s >= self._due_s:
            if now_s >= self._whole_s and any(one.conflicts for one in self.found or ()):
                # The head does not show that a program was removed from the catalogue.
                self._head, self._whole_s = None, now_s + _WHOLE_EVERY_S
            self._pages = [] if self._head is None else None
            ask_catalogue(self._request, 0 if self._head is None else _BEHIND_ALL_PARTS)

    def of(self, version: int) -> ContractCheck | None:
        """Return the newest check of a version; None without one."""
        return next((one for one in self.found or () if one.version == version), None)

    def hurry(self) -> None:
        """Ask at once, because the catalogue is known to have changed."""
        self._due_s = -math.inf

    def permits(self, version: int) -> bool:
        """Return whether the code of a version is known to add no conflict, or cannot be checked; log why not."""
        if self.found is None or version not in self._versions:
            return self.found is None or version not in self._parts
        check = self.of(version)
        trouble = ""
        if check is not None and check.conflicts:
            first = check.conflicts[0]
            trouble = (
                f"This code may not answer yet, because {first.text}. {as_sentences(first.steps_for_build)}"
            )
            trouble += "" if first.is_dropped else f" {_OTHER_WAY}"
        return self._note(trouble) and check is not None

    def permits_first(self, version: int) -> bool:
        """Return whether a new service may register. Only keys that another service keeps prevent that.

        Other conflicts of a first deployment halt a service, or give a notice. This one would run repeats in silence.
        """
        part = self._parts.get(version)
        if self.found is None or part is None or not any(one.form.once_ns for one in part.entries):
            return True
        if (check := self.of(version)) is None:
            return False
        shared = next((one for one in check.conflicts if one.is_about_keys), None)
        return self._note(
            f"This service may not begin, because {shared.text}. {shared.advice}" if shared else ""
        )

    def _note(self, trouble: str) -> bool:
        if trouble not in ("", self.trouble):
            _LOG.warning("%s", trouble)
        self.trouble = trouble
        return not trouble

    def _on_page(self, page: Reply, now_s: float) -> None:
        self._due_s = now_s + (_AGAIN_S if page.get("is_retryable") else _EVERY_S)
        if page.get("is_retryable"):
            self._head = None
        elif page.get("outcome") != "found" or page["cluster_version"] < CATALOGUE_CLUSTER_VERSION:
            self.found, self.unread = None, ()
        elif self._pages is None:
            if _head_of(page) != self._head:
                self._pages = []
                ask_catalogue(self._request, 0)
        else:
            self._pages.append(page)
            if page["next"] is not None:
                ask_catalogue(self._request, page["next"])
            else:
                self._head = _head_of(self._pages[0])
                is_confirmed = self._service in self._head.get("confirmed", ())
                self._check(read_pages(self._pages), is_confirmed=is_confirmed)

    def _check(self, catalogue: Catalogue, *, is_confirmed: bool) -> None:
        def check(version: int) -> ContractCheck:
            found = conflicts(self._parts[version], catalogue) + lost_fields(self._parts[version], catalogue)
            if version == self._active and is_confirmed:
                # This code would answer beside replicas that handle more.
                found += lost_handlers(self._parts[version], catalogue)
            return ContractCheck(
                version=version,
                catalogue_at=catalogue.position,
                is_unchanged=is_unchanged(self._parts[version], catalogue),
                conflicts=tuple(found[:_LISTED_MAX]),
                more=len(found[_LISTED_MAX:]),
            )

        names = set(map(str, self._parts.values()))
        current = (one for one in catalogue.parts if str(one) in names and one.is_current)
        self.declared = next(((one, catalogue.declared_at[str(one)]) for one in current), None)
        self.found = tuple(map(check, sorted(self._versions)))
        self.unread = {one for part in self._parts.values() for one in unread_outputs(part, catalogue)}


def ask_catalogue(request: Request, start: int = _BEHIND_ALL_PARTS) -> None:
    """Ask for a page of the catalogue, by default one without declarations."""
    request.send(lookup_request("catalogue", str(start)))


def _head_of(page: Reply) -> dict[str, Any]:
    return {key: value for key, value in page.items() if key not in ("parts", "next")}
