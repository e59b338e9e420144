"""Sends the declaration of a service to the catalogue.

Invariant: only a replica of the active version declares, and only when its epoch, its code or its known outputs have
changed. While the declaration of another build is in force, it declares nothing, until the leader has known no replica
of that build for `_ORPHANED_S`: the catalogue must describe the code that runs.
"""

import logging
import math
from collections.abc import Mapping
from typing import Any, Final

from sequencer import _native
from sequencer._records._switch_records import Whereabouts
from sequencer.catalogue.declaring import entries_of, service_part
from sequencer.catalogue.values import Use, declaration_body, declaration_digest, read_declaration
from sequencer.service._contract_checks import ContractChecks, ask_catalogue
from sequencer.service._handler_check import HandlerCheck
from sequencer.service._leader._leader import Leader, Reply, Request, busy_backoff
from sequencer.service._other_build import OtherBuild
from sequencer.service._settings import ServiceSettings
from sequencer.service.machine_loader import Machines, Previous, python_machines
from sequencer.state_machine import Kernel
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_FINALIZED_S: Final = 10.0
"""Pause after the refusal of a cluster that is not finalized yet."""
_ORPHANED_S: Final = 30.0
_LOOK_S: Final = 2.0
_OF_OLD_LEADERS: Final = frozenset({"reserved_kind", "not_permitted", "malformed", "epoch_over"})


class Declaration:
    """The declaration of one replica. Times are in seconds of a monotonic clock.

    Attributes:
        parts, digests: Declarations of its code, and their digests, by version.
        contract: Whether its code could become active beside the other programs.
        other: Messages that the declared build reads differently.
    """

    def __init__(
        self,
        leader: Leader,
        settings: ServiceSettings,
        machines: Machines,
        previous: Previous,
    ) -> None:
        self._settings = settings
        codes = {**previous, settings.version: python_machines(machines)}
        # Code in Rust has no classes. An empty declaration would claim that it handles and emits nothing.
        self.parts = {
            version: service_part(settings.name, code, settings.client_schemas)
            for version, code in codes.items()
            if code
        }
        self.digests = {version: declaration_digest(part) for version, part in self.parts.items()}
        self._sent: tuple[int, int, int] | None = None
        self._request, self._look = Request(leader, self._on_reply), Request(leader, self._on_look)
        leader.at_change.append(self._on_new_leader)
        self._again_s = self._look_s = math.inf
        self._orphaned_s = math.inf
        """Time from which the declaration of another build counts as left behind; infinite while none is in force."""
        self._declared_at = 0
        """Position of the newest declaration that this replica has read."""
        self._pause = busy_backoff()
        self._has_declared = self._is_refused = False
        self._check = HandlerCheck(settings, self.parts)
        self.other = OtherBuild(settings)
        self.contract = ContractChecks(leader, settings.service, self.parts)

    def check(self, frames: bytes, at: Position, found: Whereabouts | None, now_s: float) -> None:
        """Compare the code with the declarations in a part of the log, before the kernel gets it.

        Raises:
            FailedError: The code lacks a handler, or cannot read a message that another build answers.
        """
        begin: int = at
        for start, _, name, fields in _native.find_records(frames, at=at, service=self._settings.service):
            if name == "declared" and fields["part"] == "service":
                self._read(frames[begin - at : start - at], begin)
                begin = start
                if not self._has_declared:
                    self._check.note(fields, found)
                self._on_declared(fields, start, now_s)
        self._read(frames[begin - at :], begin)

    def _read(self, frames: bytes, at: int) -> None:
        if not self._has_declared:
            self._check.read(frames, at)
        self.other.read(frames, at)

    def meet_catalogue(self, version: int) -> bool:
        """Let changed code learn which handlers it lacks, since that declaration may lie in front of its snapshot.

        Returns:
            Whether it must read the log again, to look for their messages.
        """
        if self.contract.declared is None or version not in self.parts:
            return False
        declared, since = self.contract.declared
        is_outdated = since < self._declared_at
        return not is_outdated and self.other.note_handlers(declared, self.parts[version], since)

    def gained_handlers(self, version: int) -> frozenset[int]:
        """Return the schemas that this code handles, and the declared build passes."""
        if self.contract.declared is None or version not in self.parts:
            return frozenset()
        own, declared = (
            frozenset(one.schema for one in part.current(Use.HANDLES))
            for part in (self.parts[version], self.contract.declared[0])
        )
        return own - declared

    def _on_declared(self, fields: Mapping[str, Any], at: int, now_s: float) -> None:
        self.other.forget(before=at)
        # A replica may read a part of the log again.
        is_news, self._declared_at = at > self._declared_at, max(at, self._declared_at)
        if self._sent is None or not is_news:
            return
        (epoch, version, _), self._orphaned_s = self._sent, math.inf
        if fields["epoch"] == epoch and fields["digest"] != self.digests[version]:
            self._orphaned_s, self._look_s = now_s + _ORPHANED_S, now_s + _LOOK_S
            self.other.note(read_declaration(fields), self.parts[version], at)

    def is_orphaned(self, now_s: float) -> bool:
        """Return whether the declaration in force is that of a build which runs no more.

        A replica that has paused asks the leader first.
        """
        return self._orphaned_s <= now_s < self._look_s and not self._look.is_open

    def turn(self, kernel: Kernel, now_s: float) -> None:
        """Declare, if there is news. The kernel must be that of the active version, whose epoch is open."""
        emitted = kernel.emitted_schemas
        state = kernel.epoch, kernel.acting.version, len(emitted)
        is_new_epoch = self._sent is None or state[:2] != self._sent[:2]
        if is_new_epoch or self.is_orphaned(now_s):
            self._sent, self._orphaned_s = None, math.inf
        elif self._orphaned_s < math.inf:
            if not self._look.is_open and now_s >= self._look_s:
                ask_catalogue(self._look)
            return
        if (state == self._sent and now_s < self._again_s) or kernel.acting.version not in self.parts:
            return
        if state != self._sent:
            self._pause.reset()
        part = self.parts[kernel.acting.version]
        known = {(one.schema, one.version) for one in part.current(Use.EMITS | Use.REPLIES)}
        additions = [one for key in emitted.keys() - known for one in entries_of(emitted[key], Use.EMITS)]
        body = declaration_body(part, epoch=kernel.epoch, additions=additions)
        self._sent, self._again_s = state, math.inf
        self._has_declared = True
        self._request.send(body, source_id=self._settings.service)

    def _on_new_leader(self) -> None:
        if self._is_refused:
            self._sent, self._is_refused = None, False

    def _on_look(self, reply: Reply, now_s: float) -> None:
        self._look_s = now_s + _LOOK_S
        if self._settings.service in reply.get("confirmed", ()):
            self._orphaned_s = max(self._orphaned_s, now_s + _ORPHANED_S)

    def _on_reply(self, reply: Reply, now_s: float) -> None:
        """No refusal stops the service."""
        if reply.get("refusal") == "not_finalized":
            self._again_s = now_s + _FINALIZED_S
        elif reply.get("is_retryable"):
            self._again_s = now_s + self._pause.take()
        elif "refusal" in reply:
            self._is_refused = True
            level = logging.DEBUG if reply["refusal"] in _OF_OLD_LEADERS else logging.WARNING
            facts = {"why": reply.get("message")}
            _LOG.log(level, "the catalogue lacks the messages of this service", extra={"facts": facts})
