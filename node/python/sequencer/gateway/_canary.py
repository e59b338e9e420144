"""Compares a new version of a gateway with the active one, before it may wait for the role.

1. A gateway whose version the log does not admit is a *canary*. It has no session in the group.
2. The canary publishes a `Question`. Each gateway reads it at the same position, so all have read the same log there.
3. The holder of the role publishes its `Evidence` for that position. The canary computes its own, and compares the two.
4. After a difference, or after enough equal messages, the canary publishes a `CodeFinding`. It acts on that finding
   when it reads it in the log, as every later process of its version does.

If no holder answers, a snapshot of the admitted code takes the place of its evidence; see _snapshots.py. Without
`check_code`, only a difference stops a canary: it goes on after `_TRIAL_S` and its first comparison, or as soon as
no gateway is active. If the holder goes before that comparison, it gets `_TRIAL_S` to come back. Code that continues
a snapshot of other code without a reference always waits for that comparison.

This module keeps invariant 8 of docs/internals/gateways.md.
"""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final

import msgspec

from sequencer._records._starts import STRICT_CLUSTER_VERSION
from sequencer.errors import RetryableError, SequencerError, SessionClosedError
from sequencer.gateway._evidence import (
    Evidence,
    Question,
    Routes,
    encode_check,
    read_check,
    route_difference,
    state_difference,
    state_digests,
)
from sequencer.gateway._gateway import Gateway
from sequencer.gateway._member import Member, RoleSession
from sequencer.gateway._role import RoleView
from sequencer.gateway._settings import GatewaySettings, group_id
from sequencer.gateway._snapshots import Reference
from sequencer.gateway._states import GatewayState
from sequencer.gateway._versions import RELEASED, CodeFinding

_LOG = logging.getLogger(__name__)
_LOOK_S: Final = 0.02
_SEND_EVERY_S: Final = 0.25
_REST_FACTOR: Final = 10
"""After an answer, the holder ignores questions for this many times as long as encoding its state took.

It also ignores them for as long as the digests took, which rest by themselves.
"""
_PENDING_MAX: Final = 16
_TELL_EVERY_S: Final = 5.0
_TRIAL_S: Final = 5.0


class ChangedStateError(SequencerError):
    """A new version of a gateway computes other numbers, routes or state than the version before."""


class GatewayCanary:
    """Both sides of the comparison: each gateway answers as the holder of the role, and asks as a canary.

    Args:
        role: Role and versions according to the log; the caller updates it.
        messages: Returns the number of messages that the gateway has received since its start.
        spawn: Runs a coroutine as a background task.
        clock: Returns seconds.

    Attributes:
        routes: Routes that the gateway records.
        needs_holder: Whether the state comes from a snapshot of other code, and only a holder can check this version.
    """

    def __init__(
        self,
        settings: GatewaySettings,
        gateway: Gateway,
        role: RoleView,
        member: Member,
        *,
        messages: Callable[[], int],
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
        clock: Callable[[], float],
    ) -> None:
        self._settings = settings
        self._gateway = gateway
        self._role = role
        self._member = member
        self._spawn = spawn
        self._clock = clock
        self._group = group_id(settings.group)
        self._code = member.code
        self.routes = Routes()
        self.needs_holder = False
        self._messages = messages
        self._is_busy = False
        self._asked_at = self._read_question_at = 0
        self._rest_until_s = self._send_at_s = float("-inf")
        self._own: dict[int, tuple[Evidence, int]] = {}
        """Evidence of this canary, and `messages` at that point, by position."""
        self._answers: dict[int, Evidence] = {}
        self._last: tuple[Evidence, int] | None = None
        """Newest answer that was compared, and `messages` at its position."""
        self._covered = 0
        self._is_stateless = False
        self._by_snapshot: CodeFinding | None = None
        self._failure: CodeFinding | None = None
        self._ends_s = float("inf")
        self._holder_seen_s = float("-inf")
        """When a gateway was last active while this one still needed its first comparison."""

    @property
    def is_admitted(self) -> bool:
        """Whether this version may wait for the role, as far as the log was read."""
        settings, role, versions = self._settings, self._role, self._role.versions
        if not settings.is_compared(self._code, role.cluster_version):
            return True
        if self._failure is not None or self._code in versions.differing:
            return False
        if self._code in versions.equal or (versions.holder is None and role.grant is None):
            return True
        if settings.check_code or self._lacks_comparison:
            return False
        if role.grant is None:
            return self._clock() >= self._holder_seen_s + _TRIAL_S
        return self._clock() >= self._ends_s and (self._last is not None or versions.holder == RELEASED)

    @property
    def _lacks_comparison(self) -> bool:
        return self.needs_holder and self._last is None and self._role.versions.holder != RELEASED

    @property
    def is_unprovable(self) -> bool:
        """Whether further messages would not prove this version, so that it needs a person."""
        if self._role.grant is not None and self._role.versions.holder == RELEASED:
            return self._by_snapshot is None
        if self._last is None or self._is_stateless:
            return False
        answer, messages = self._last
        return (
            answer.routes is None
            and not self._has_same_form(answer)
            and messages >= self._settings.check_messages
        )

    @property
    def waits_for(self) -> str:
        """What this canary still needs, and how to go on without it."""
        needed = self._settings.check_messages
        if self._role.grant is None:
            why = "no gateway is active, and no snapshot of the last version proves the same behaviour; start one of "
            why += "that version"
        elif self._role.versions.holder == RELEASED:
            why = "the active gateway is of release 0.2.0 or older, and no snapshot of it proves the same behaviour"
        elif self._last is None:
            why = "the active gateway has not answered yet"
        elif self._last[0].routes is not None:
            why = f"{self._covered} of {needed} routes were compared"
        elif self._has_same_form(self._last[0]) or self._is_stateless:
            why = f"{self._covered} of {needed} messages were compared"
        else:
            why = "the active gateway has recorded no route, and has no state of this `state_version` to compare"
        if not (self._settings.check_code or self._lacks_comparison):
            why += ". Without --check-code, it goes on after one comparison, or if no gateway is active"
        return f"Version {self._code} of the gateway is not proved: {why}. {self._consent('To go on without a proof')}"

    def read(self, position: int, payload: bytes, *, is_of_holder: bool) -> None:
        """Process a message without a schema, when the gateway has received all messages in front of it."""
        message = read_check(payload)
        if message is None or message.group != self._group:
            return
        if isinstance(message, CodeFinding):
            self._role.versions.on_finding(message)
        elif isinstance(message, Question):
            self._on_question(position)
        elif is_of_holder and self._member.state is GatewayState.CANARY:
            _keep(self._answers, message.position, message)

    async def compare_with(self, reference: Reference) -> None:
        """Compare the state with a snapshot of other code. The gateway must have read the log up to its position."""
        messages, own = self._messages(), await self._digests(self._gateway.snapshot() or b"")
        difference = state_difference(own, await self._digests(reference.state), reference.position)
        finding = CodeFinding(self._group, self._code, reference.code, difference)
        if difference:
            self._failure = finding
        elif messages >= self._settings.check_messages and not reference.has_routes:
            self._by_snapshot = finding

    async def prove(self, open_session: Callable[[], Awaitable[RoleSession]]) -> None:
        """Return when the log admits this version. The caller goes on reading the log meanwhile.

        Args:
            open_session: Opens a session outside of the group.

        Raises:
            ChangedStateError: This version differs.
            RejectedError: The cluster refuses the session or its messages.
        """
        session: RoleSession | None = None
        told, tell_at_s = "", self._clock() + _TELL_EVERY_S
        self._ends_s = self._clock() + _TRIAL_S
        try:
            while not self.is_admitted:
                if (difference := self._role.versions.differing.get(self._code)) is not None:
                    raise self._error(difference)
                message = self._next_message()
                if self._role.grant is not None:
                    self._holder_seen_s = self._clock() if self._last is None else float("-inf")
                if message is not None:
                    self._send_at_s = self._clock() + _SEND_EVERY_S
                    with contextlib.suppress(RetryableError, SessionClosedError):
                        if session is None or session.end is not None:
                            session = await open_session()
                        position = await session.publish_nowait(encode_check(message))
                        if isinstance(message, Question):
                            self._asked_at = position
                        if message is self._failure:
                            raise self._error(message.difference)
                if self._clock() >= tell_at_s and told != self.waits_for:
                    told, tell_at_s = self.waits_for, self._clock() + _TELL_EVERY_S
                    _LOG.warning("%s", told)
                await asyncio.sleep(_LOOK_S)
            _LOG.info("this version may take the role", extra={"facts": {"code": self._code}})
        finally:
            if session is not None:
                with contextlib.suppress(TimeoutError, SequencerError):
                    async with asyncio.timeout(self._settings.timeout_s):
                        await session.close()

    def _next_message(self) -> Question | CodeFinding | None:
        """Compare the evidence that both sides have, and return what is to be published now."""
        for position in sorted(self._own.keys() & self._answers.keys()):
            self._compare(*self._own.pop(position), self._answers.pop(position))
        versions = self._role.versions
        if self._clock() < self._send_at_s:
            return None
        if self._failure is not None:
            return self._failure
        last = self._last if self._last is not None and self._last[0].code in versions.equal else None
        if last is not None and self._covered >= self._settings.check_messages:
            return CodeFinding(self._group, self._code, last[0].code, "")
        if self._role.grant is not None and versions.holder != RELEASED:
            has_rested = not self._is_busy and self._clock() >= self._rest_until_s
            # With several questions under way, each side could rest at those that the other one answers.
            has_rested &= self._read_question_at >= self._asked_at
            has_news = last is None or self._messages() > last[1]
            return Question(self._group) if has_rested and has_news else None
        found = self._by_snapshot
        return found if found is not None and found.reference in versions.equal else None

    def _compare(self, own: Evidence, messages: int, answer: Evidence) -> None:
        if self._last is None or (self._last[0].code, self._last[0].routes is None) != (
            answer.code,
            answer.routes is None,
        ):
            self._covered = 0
        self._last, difference = (answer, messages), ""
        if answer.routes is not None and own.since == answer.since:
            difference = route_difference(own.routes or [], answer.routes)
            self._covered += len(answer.routes)
        is_strict = self._role.cluster_version >= STRICT_CLUSTER_VERSION
        self._is_stateless = is_strict and all(
            one.state is None and one.routes is None for one in (own, answer)
        )
        if self._is_stateless:
            # Neither code keeps or numbers anything that could differ. Only a message would show a first route.
            self._covered = messages if self._gateway.messages else self._settings.check_messages
        if answer.state is not None and self._has_same_form(answer):
            difference = difference or state_difference(own.state or {}, answer.state, own.position)
            if answer.routes is None:
                self._covered = messages
        if difference and self._failure is None:
            self._failure = CodeFinding(self._group, self._code, answer.code, difference)

    def _has_same_form(self, answer: Evidence) -> bool:
        return answer.state is not None and answer.state_version == self._gateway.state_version

    def _on_question(self, position: int) -> None:
        self._read_question_at = position
        since, routes = self.routes.take(position)
        began_s, is_canary = self._clock(), self._member.state is GatewayState.CANARY
        if self._is_busy or not (is_canary or (self._member.may_speak and began_s >= self._rest_until_s)):
            return
        try:
            state = self._gateway.snapshot()
        except Exception:
            if is_canary:
                raise
            # The question of a canary must not end the active gateway. The canary gets no answer, and does not pass.
            _LOG.exception("the state cannot be encoded for a canary")
            self._rest_until_s = began_s + _TELL_EVERY_S
            return
        evidence = Evidence(
            self._group, self._code, position, self._gateway.state_version, None, since, routes
        )
        self._is_busy = True
        self._spawn(self._complete(evidence, state, self._messages(), began_s))

    async def _complete(self, evidence: Evidence, state: bytes | None, messages: int, began_s: float) -> None:
        """Add the digests of the state to the evidence; keep it as a canary, or publish it as the holder."""
        encoded_s = self._clock()
        if state is not None:
            evidence = msgspec.structs.replace(evidence, state=await self._digests(state))
        now_s = self._clock()
        encoding_s, digesting_s = encoded_s - began_s, now_s - encoded_s
        self._is_busy, self._rest_until_s = False, now_s + digesting_s + _REST_FACTOR * encoding_s
        if self._member.state is GatewayState.CANARY:
            _keep(self._own, evidence.position, (evidence, messages))
        else:
            self._member.announce(encode_check(evidence))

    async def _digests(self, state: bytes) -> dict[str, int]:
        skipped = {f"state.{name}" for name in self._gateway._uncompared}
        return {name: digest for name, digest in (await state_digests(state)).items() if name not in skipped}

    def _error(self, difference: str) -> ChangedStateError:
        return ChangedStateError(
            f"Version {self._code} of the gateway differs, and has not taken the role: {difference}. "
            f"{self._consent('If that is intended')} If the state changes, first raise `state_version`, or the new "
            "code continues the old state."
        )

    def _consent(self, condition: str) -> str:
        return f"{condition}, set SEQUENCER_ACCEPT_CODE or --accept-code to {self._code}."


def _keep(kept: dict[int, Any], position: int, value: object) -> None:
    kept[position] = value
    if len(kept) > _PENDING_MAX:
        del kept[min(kept)]
