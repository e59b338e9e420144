"""Sends the declaration of a service to the catalogue.

Invariant: only a replica of the active version declares, and only when its epoch, its code or its known outputs have
changed, or `_RECLAIM_S` after a replica with other messages has. That one may be gone by then, and the catalogue must
describe the code that runs. The build that has begun last declares again at once, so its declaration stands
while it runs.
"""

import logging
import math
from collections.abc import Mapping
from typing import Any, Final

from sequencer import _native
from sequencer._switch_records import Whereabouts
from sequencer.catalogue.declaring import entries_of, service_part
from sequencer.catalogue.values import Use, declaration_body, declaration_digest, read_declaration
from sequencer.service._contract_checks import ContractChecks
from sequencer.service._handler_check import HandlerCheck
from sequencer.service._record_sender import busy_pause_s, read_answer
from sequencer.service._settings import ServiceSettings
from sequencer.service._wider_build import WiderBuild
from sequencer.service.machine_loader import Machines, Previous, python_machines
from sequencer.state_machine import Kernel
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)
_FINALIZED_S: Final = 10.0
"""Pause after the refusal of a cluster that is not finalized yet."""
_RECLAIM_S: Final = 30.0
_OF_OLD_LEADERS: Final = frozenset({"reserved_kind", "not_permitted", "malformed", "epoch_over"})


class Declaration:
    """The declaration of one replica. Times are in seconds of a monotonic clock.

    Attributes:
        parts, digests: Declarations of its code, and their digests, by version.
        contract: Whether its code could become active beside the other programs.
        wider: Messages that only other builds of its version read.
    """

    def __init__(
        self,
        native: _native.Client,
        settings: ServiceSettings,
        machines: Machines,
        previous: Previous,
        build: int,
    ) -> None:
        self._native, self._settings, self._build = native, settings, build
        self._last_build: int | None = None
        """The build that the log has named last, once this replica has read that."""
        self._calm_s = -math.inf
        codes = {**previous, settings.version: python_machines(machines)}
        # Code in Rust has no classes. An empty declaration would claim that it handles and emits nothing.
        self.parts = {
            version: service_part(settings.name, code, settings.client_schemas)
            for version, code in codes.items()
            if code
        }
        self.digests = {version: declaration_digest(part) for version, part in self.parts.items()}
        self._sent: tuple[int, int, int] | None = None
        self._tag: int | None = None
        self._again_s = self._reclaim_s = self._alone_s = math.inf
        self._repeats = 0
        self._is_refused = False
        self._check = HandlerCheck(settings, self.parts)
        self.wider = WiderBuild(settings)
        self.contract = ContractChecks(native, self.parts)

    def check(self, frames: bytes, at: Position, found: Whereabouts | None, now_s: float) -> None:
        """Compare the code with the declarations in a part of the log, before the kernel gets it.

        Raises:
            ProblemError: The code lacks a handler, or cannot read a message that another build answers.
        """
        if self._last_build is None and found is not None and found.builds:
            self._last_build = found.builds[-1].build
        begin: int = at
        for start, _, name, fields in _native.find_records(frames, at=at, service=self._settings.service):
            if name == "build" and fields["part"] == "service":
                self._last_build = fields["build"]
            elif name == "declared" and fields["part"] == "service":
                self._read(frames[begin - at : start - at], begin)
                begin = start
                if self._sent is not None:
                    self._on_declared(fields, self._sent, now_s)
                elif self._tag is None:
                    self._check.note(fields, found)
        self._read(frames[begin - at :], begin)

    def _read(self, frames: bytes, at: int) -> None:
        if self._tag is None:
            self._check.read(frames, at)
        self.wider.read(frames, at)

    def meet_catalogue(self, version: int) -> bool:
        """Let changed code learn which handlers it lacks, since that declaration may lie in front of its snapshot.

        Returns:
            Whether it must read the log again, to look for their messages.
        """
        if self.contract.declared is None or version not in self.parts:
            return False
        other, since = self.contract.declared
        return self.wider.note_handlers(other, self.parts[version], since)

    def _on_declared(self, fields: Mapping[str, Any], sent: tuple[int, int, int], now_s: float) -> None:
        epoch, version, _ = sent
        if fields["digest"] == self.digests[version]:
            # A replica of another build would reclaim the declaration in that time.
            self._reclaim_s, self._alone_s = math.inf, now_s + 2 * _RECLAIM_S
            return
        self._reclaim_s, self._alone_s = min(self._reclaim_s, now_s + _RECLAIM_S), math.inf
        if fields["epoch"] == epoch:
            self.wider.note(read_declaration(fields), self.parts[version])
        else:
            self.wider.forget()

    def turn(self, kernel: Kernel, now_s: float) -> None:
        """Declare, if there is news. The kernel must be that of the active version, whose epoch is open."""
        if now_s >= self._alone_s:
            self.wider.forget()
        emitted = kernel.emitted_schemas
        state = kernel.epoch, kernel.acting.version, len(emitted)
        if self._reclaim_s < math.inf and self._last_build == self._build and now_s >= self._calm_s:
            # Replicas of one build differ if their options do, so this must not repeat quickly.
            self._reclaim_s, self._calm_s = now_s, now_s + _RECLAIM_S / 2
        is_due = state != self._sent or now_s >= min(self._again_s, self._reclaim_s)
        if not is_due or kernel.acting.version not in self.parts:
            return
        self._repeats = self._repeats if state == self._sent else 0
        part = self.parts[kernel.acting.version]
        known = {(one.schema, one.version) for one in part.current(Use.EMITS | Use.REPLIES)}
        additions = [one for key in emitted.keys() - known for one in entries_of(emitted[key], Use.EMITS)]
        body = declaration_body(part, epoch=kernel.epoch, additions=additions)
        if self._sent is None:
            self._alone_s = now_s + 2 * _RECLAIM_S
        self._sent, self._again_s, self._reclaim_s = state, math.inf, math.inf
        self._tag = self._native.command(FrameKind.CLUSTER_VERSION, body, source_id=self._settings.service)

    def on_leader(self) -> None:
        """Try again at a new leader, which may be of a newer release."""
        if self._is_refused:
            self._sent, self._is_refused = None, False

    def on_answer(self, tag: int, answer: bytes | None, now_s: float) -> None:
        """Process an answer; None if it was lost. No refusal stops the service."""
        self.contract.on_answer(tag, answer, now_s)
        if tag != self._tag:
            return
        reply = {"is_retryable": True} if answer is None else read_answer(answer)
        if reply.get("refusal") == "not_finalized":
            self._again_s = now_s + _FINALIZED_S
        elif reply.get("is_retryable"):
            self._again_s = now_s + busy_pause_s(self._repeats)
            self._repeats += 1
        elif "refusal" in reply:
            self._is_refused = True
            level = logging.DEBUG if reply["refusal"] in _OF_OLD_LEADERS else logging.WARNING
            facts = {"why": reply.get("message")}
            _LOG.log(level, "the catalogue lacks the messages of this service", extra={"facts": facts})
