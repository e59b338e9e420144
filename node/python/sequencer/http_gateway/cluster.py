"""The gateway's side towards the cluster: its declaration, its session, and the meaning of each failure.

Invariants:
1. No command is published before the code has passed the contract of releases, nor in a copy or a drill.
2. Once a command may be in the log, a caller gets its answer, or is told to repeat it with the same key.
"""

import asyncio
import contextlib
import itertools
import logging
import secrets
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection
from typing import Final

from msgspec import Struct

from sequencer._problems import problem_of
from sequencer._records._reader_records import reader_group
from sequencer.catalogue.contract import deployed_as
from sequencer.catalogue.values import CATALOGUE_CLUSTER_VERSION, Catalogue, Part, declaration_digest
from sequencer.client import Client, Session
from sequencer.client._facts import ReaderFacts
from sequencer.client._keyed_calls import await_reply, publish_unless_behind
from sequencer.client._queries import RawAnswer
from sequencer.client._replaced import wait_while_replaced
from sequencer.client.declaring import Candidate
from sequencer.client.messages import encode_message
from sequencer.errors import RejectedError, RetryableError, SequencerError, SkippedError, TooLargeError
from sequencer.http_gateway.bursts import Bursts
from sequencer.http_gateway.queries import Queries
from sequencer.http_gateway.refusals import KeyReused, Refusal, invalid
from sequencer.state_machine.messages import schema_of
from sequencer.state_machine.notices import Content
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_LOOK_EVERY_S: Final = 1.0
_START_EVERY_S: Final = 0.25
_QUIET_LOOKS: Final = 60
"""A service that starts together with the gateway has registered its commands by then."""
_CHECK_LOOKS: Final = 10
_DECLARE_LOOKS: Final = 60
"""After an abandoned rollout, the catalogue names the code that still runs within so many looks."""
_DECLARING_S: Final = 20.0
_LOG_EVERY_S: Final = 10.0
_INACTIVE: Final = "This site is not active. Repeat the request unchanged, later or at the active site."
_REPLIES: Final = {
    "in_progress": "The request has begun, and has no answer yet. Repeat it with the same Idempotency-Key.",
    "too_many_keys": "This caller has used too many keys. Repeat the request later, with the same Idempotency-Key.",
}


class Cluster:
    """The connection of one process. All its requests share one session.

    Attributes:
        is_off: Whether the cluster is a copy or a drill, is fenced, or was replaced.
        has_conflict: Whether it waits because its messages do not fit those of the services.
        is_shut: Whether it is fenced or replaced, so that callers belong at another site.
        on_shut: Called whenever a look at the cluster finds that.
    """

    def __init__(self, client: Client, part: Part, timeout_s: float) -> None:
        self.client, self._name, self._timeout_s = client, part.name, timeout_s
        self._bursts = Bursts(timeout_s)
        self._group = reader_group(part.name)
        self._candidate = Candidate(
            client, part, build=declaration_digest(part), group=self._group, may_force=False
        )
        self._session: Session | None = None
        self._opening = asyncio.Lock()
        self._queries: defaultdict[str, Queries] = defaultdict(lambda: Queries(timeout_s))
        self._logged_s: dict[str, float] = {}
        self._waits_for, self.is_off, self.is_shut = "The cluster has not answered yet.", True, False
        self.has_conflict = False
        self.on_shut: Callable[[], None] = lambda: None

    @property
    def waits_for(self) -> str:
        """Why the gateway is not ready; empty if it is."""
        return self._waits_for or ("The cluster is fenced, or was replaced." if self.is_shut else "")

    async def begin(self, commands: Collection[type[Struct]]) -> None:
        """Return once this code may serve, and clients may send its commands."""

        async def tell(trouble: str) -> None:
            self._waits_for, self.has_conflict = trouble, bool(trouble)

        await wait_while_replaced(
            self.client, lambda why: setattr(self, "_waits_for", why or self._waits_for)
        )
        for look in itertools.count(1):
            await self._candidate.wait(tell)
            if why := self._unregistered(commands):
                await tell(why)
                if look == _QUIET_LOOKS:
                    _LOG.warning("%s", why)
            elif await self._declare():
                break
            await asyncio.sleep(_START_EVERY_S)
        await tell("")

    def _unregistered(self, commands: Collection[type[Struct]]) -> str:
        catalogue = self._candidate.catalogue
        if catalogue is None or not catalogue.cluster_version:
            return ""
        for command in commands:
            name, own = command.__qualname__, schema_of(command, "")
            schema = own.schema_id
            if (owner := catalogue.owners.get(schema)) is None or owner.service is not None:
                return (
                    f"The gateway is not ready, because clients may not send {name}. Start the service that handles "
                    f"it, with {schema} in its clientSchemas."
                )
            if owner.version < own.version:
                return (
                    f"The gateway is not ready, because clients may not send version {own.version} of {name}. "
                    "Promote the version of the service that reads it."
                )
        return ""

    async def keep(self, commands: Collection[type[Struct]]) -> None:
        """Watch the cluster for ever. After a rollback, clients may no longer send the gateway's commands.

        Raises:
            RejectedError: It refuses this process, for example because it is another cluster after a restore.
        """
        for look in itertools.count(1):
            await asyncio.sleep(_LOOK_EVERY_S)
            await self.facts()
            if self._session is not None:
                # This process does not read the log, so any look may follow a switch.
                self._session._watch_classes(has_changed=True)
            if not look % _CHECK_LOOKS:
                trouble = await self._candidate.trouble()
                if self._candidate.catalogue is not None:
                    self._waits_for = self._unregistered(commands)
                    self.has_conflict = bool(self._waits_for)
                if not (trouble or look % _DECLARE_LOOKS):
                    await self._declare()

    async def close(self) -> None:
        """Close the session, whose name no other process will use."""
        with contextlib.suppress(TimeoutError, SequencerError):
            async with asyncio.timeout(2.0):
                if self._session is not None:
                    await self._session.close()

    async def facts(self) -> ReaderFacts:
        """Ask the leader about the cluster, and about the role in the gateway's group."""
        facts = await self.client._facts().reader(self._name)
        self.is_off, self.is_shut = facts.is_off, facts.is_shut
        if self.is_shut:
            self.on_shut()
        return facts

    async def _declare(self) -> bool:
        """Enter the code into the catalogue. For that moment, the process holds the role of its group."""
        facts, part = await self.facts(), self._candidate.part
        known = deployed_as(part, self._candidate.catalogue or Catalogue())
        if facts.is_off or facts.cluster_version < CATALOGUE_CLUSTER_VERSION or _forms(known) == _forms(part):
            return True
        with contextlib.suppress(TimeoutError, RetryableError):
            async with asyncio.timeout(_DECLARING_S):
                async with await self.client.open_session(self._new_name(), group=self._group) as session:
                    while (facts := await self.facts()).holder != session.id:  # noqa: ASYNC110  # only the leader knows
                        await asyncio.sleep(0.05)
                    if has_passed := await self._candidate.begin(facts.role_epoch):
                        await self._candidate.declare(facts.role_epoch)
                return has_passed
        return False

    def _new_name(self) -> str:
        # Processes with the same name would fence each other.
        return f"{self._name}/{secrets.token_hex(8)}"

    async def _open_session(self, timeout_s: float) -> Session:
        async with asyncio.timeout(timeout_s), self._opening:
            if self._session is None or self._session.end is not None:
                self.client._classes.ask_at_next_open()
                self._session = await self.client.open_session(self._new_name())
            return self._session

    async def command(
        self, service: str, message: Struct, caller: str, *, has_key: bool
    ) -> tuple[Content | None, Position]:
        """Publish a command, and return its answer or its notice, and its position. Without a key, it has no answer.

        Raises:
            Refusal: It has no answer.
        """
        if self.is_off:
            raise Refusal("inactive", _INACTIVE)
        now = asyncio.get_running_loop().time
        until_s, bursts, has_entered = now() + self._timeout_s, self._bursts, False

        def leave(*, is_reached: bool = True) -> None:
            nonlocal has_entered
            if has_entered:
                has_entered = False
                bursts.leave(caller, is_reached=is_reached)

        try:
            if not bursts.enter(caller):
                await bursts.wait(caller, until_s)
            has_entered = True
            while True:
                if (session := self._session) is None or session.end is not None:
                    session = await self._open_session(until_s - now())
                # The leader has refused another caller's message, and so dropped this one.
                with contextlib.suppress(SkippedError):
                    if has_key:
                        reply, position = await await_reply(
                            session, service, message, max(until_s - now(), 0.001), leave
                        )
                        leave()
                        break
                    async with asyncio.timeout_at(until_s):
                        position, is_reached = await publish_unless_behind(
                            session, service, message, caller, self._timeout_s
                        )
                    has_entered = False
                    bursts.leave_when(caller, is_reached, until_s)
                    return None, position
                if now() >= until_s:
                    raise TimeoutError
        except (SequencerError, TimeoutError) as error:
            advice = "Repeat the request" + " with the same Idempotency-Key" * has_key
            if getattr(error, "kind", "") == "overloaded":
                raise self._refusal(
                    error, "overloaded", f"The service is behind. {advice}, later."
                ) from error
            raise self._refusal(error, "unknown_result", f"The result is unknown. {advice}.") from error
        finally:
            leave(is_reached=False)
        if reply.answer is None:
            if reply.state == "key_reused":
                raise KeyReused(reply.first, position)
            raise Refusal(reply.state, _REPLIES[reply.state], wait_s=reply.wait_s or 1, position=position)
        return reply.answer, position

    async def query(self, service: str, message: Struct, caller: str) -> tuple[Content, Position]:
        """Return the answer to a query and the position of its state, which includes each command that was answered.

        Raises:
            Refusal: It has no answer.
        """

        def ask(at_least: Position | None, timeout_s: float) -> Awaitable[RawAnswer]:
            return self.client.query_raw(
                service, encode_message(message), at_least=at_least, timeout_s=timeout_s
            )

        if self.is_shut:
            raise Refusal("inactive", _INACTIVE)
        try:
            found = await self._queries[service].ask(ask, caller)
        except (SequencerError, TimeoutError) as error:
            if isinstance(error, RejectedError) and error.kind in ("query_failed", "answer_too_large"):
                raise self._refusal(error, "not_handled", "The query has failed.") from error
            raise self._refusal(error, "unavailable", "The query has had no answer. Repeat it.") from error
        if self.is_shut:
            # Another site may have changed this state.
            raise Refusal("inactive", _INACTIVE)
        return (found.schema_id, found.schema_version, found.payload), found.position

    def _refusal(self, error: Exception, code: str, detail: str) -> Refusal:
        if isinstance(error, TooLargeError):
            return Refusal("body_too_large", "The request is too large for a message.")
        problem, now_s = problem_of(error), asyncio.get_running_loop().time()
        if now_s >= self._logged_s.get(problem.code, -_LOG_EVERY_S) + _LOG_EVERY_S:
            self._logged_s[problem.code] = now_s
            facts = {"why": problem.render() or "The time is over.", "code": problem.code}
            _LOG.warning("a request has had no answer", extra={"facts": facts})
        if problem.code == "value_dropped":
            return invalid(f"The service does not read this value of `{problem.facts['field']}`.")
        if isinstance(error, RejectedError) and error.kind == "invalid_message":
            return invalid("A value is out of the range that this request admits.")
        return Refusal(code, detail)


def _forms(part: Part) -> set[tuple[int, int, int, str]]:
    return {(one.schema, one.version, one.uses, one.form.to_text()) for one in part.entries}
