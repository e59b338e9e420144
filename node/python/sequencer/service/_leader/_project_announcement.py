"""Announces the services and readers of a project, before the first of its replicas registers a service.

Only replicas register schemas, so no message of a project enters the log before that.

1. If the log knows the name of this service, its announcer has chosen the names: `sequencer dev`, the operator, an
   administrator, or another replica. Nothing is added.
2. Otherwise the replica announces the readers, then the services, and its own service in the last record.

Invariant: a replica registers its service only when the log knows all names. Its own name comes last, so a replica that
follows a crashed one repeats the announcement.
"""

import math
from typing import Final

from sequencer._problems import Problem, Step
from sequencer._records._starts import announcements
from sequencer.client._facts import lookup_request
from sequencer.errors import RejectedError
from sequencer.service._leader._leader import Leader, Reply, Request
from sequencer.service._settings import ServiceSettings
from sequencer.types import service_id

_ASK_AGAIN_S: Final = 0.5
_NAMES_PER_RECORD: Final = 15
"""A name has at most 64 bytes, and a record has room for 1,024."""
_FINALIZE: Final = (
    Step("Upgrade all members, and run {command}.", "finalize"),
    Step("If the other programs have all run before, add `startsWith = {}` to this service's table instead."),
)
_PERMIT: Final = (
    Step("Upgrade all members, and give this replica the role operator or the permission `run`."),
    Step("Or let an administrator announce the names", "service expect"),
)
_STEPS: Final = {"not_finalized": _FINALIZE, "not_permitted": _PERMIT, "reserved_kind": _PERMIT}
_RENAME: Final = (Step("Correct the names in pyproject.toml, or announce the right ones", "service expect"),)


class ProjectAnnouncement:
    """The announcement of one replica. Times are in seconds of a monotonic clock."""

    def __init__(self, leader: Leader, settings: ServiceSettings) -> None:
        self._request = Request(leader, self._on_reply)
        self._name = settings.name
        self._lookup = 0, lookup_request("service", str(service_id(settings.name)))
        self._due_s = -math.inf
        others = [name for name in settings.with_services if name != settings.name]
        self._waiting: list[tuple[int, bytes]] = []
        """Source id and body of the commands that the leader has not answered."""
        if others or settings.with_readers:
            names = [*others, settings.name]
            groups = (names[at : at + _NAMES_PER_RECORD] for at in range(0, len(names), _NAMES_PER_RECORD))
            self._waiting.append(self._lookup)
            self._waiting += announcements((), settings.with_readers) if settings.with_readers else ()
            self._waiting += (record for group in groups for record in announcements(group, ()))
        self._is_looked_up = self._was_refused = False

    @property
    def is_settled(self) -> bool:
        """Whether the replica may register its service."""
        return not self._waiting

    def ask(self, now_s: float) -> None:
        """Send the next command, unless an answer is awaited."""
        if now_s >= self._due_s:
            self._due_s = math.inf
            source, body = self._waiting[0]
            self._request.send(body, source_id=source)

    def _on_reply(self, reply: Reply, now_s: float) -> None:
        """Process a reply.

        Raises:
            RejectedError: The cluster refuses the announcement, so a program that starts later could miss outputs.
        """
        if reply.get("is_retryable"):
            self._due_s = now_s + _ASK_AGAIN_S
            return
        # A leader of an earlier release lacks the topic of the lookup.
        kind = reply.get("refusal") if self._is_looked_up else None
        self._is_looked_up, self._due_s = True, now_s
        if kind is None:
            self._waiting = [] if reply.get("is_known") else self._waiting[1:]
        elif kind in ("not_permitted", "reserved_kind") and not self._was_refused:
            # Another replica may have registered the service meanwhile, which ends the permission.
            self._waiting.insert(0, self._lookup)
            self._is_looked_up, self._was_refused, self._due_s = False, True, now_s + _ASK_AGAIN_S
        else:
            text = f"Service {self._name} was not registered: its project cannot be announced: {reply['message']}."
            raise Problem("not_announced", text, {"service": self._name}, _STEPS.get(kind, _RENAME)).error(
                RejectedError, kind=kind
            )
        if self._waiting:
            self.ask(now_s)
