"""Lifts the fence of a cluster once the stores of this program name no replacement, and puts one up if they do."""

import logging
import math
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from functools import cache, partial
from typing import Any, Final, NamedTuple

import msgspec

from sequencer._backoff import Backoff
from sequencer.backup._fence import SILENCE_S, FenceFacts, fence_if_replaced, fence_report
from sequencer.client._facts import lookup_request
from sequencer.environment import Environment
from sequencer.errors import SequencerError
from sequencer.object_store import ObjectStore

_LOG = logging.getLogger(__name__)
_RETRY_S_MIN: Final = 0.1
_RETRY_S_MAX: Final = 2.0
_REFUSED_S: Final = 30.0
"""Pause after a leader that knows no fence, or an identity that may not ask."""
type Send = Callable[[bytes, Callable[[Mapping[str, Any]], None]], object]
"""Sends a `cluster_version` command, and passes on exactly one reply. A lost one counts as a retryable refusal."""


class FenceAnswer(NamedTuple):
    """What the leader has said about the fence."""

    facts: FenceFacts
    asked_s: float
    """Time of the question, on the wall clock."""


class FenceWatch:
    """Asks the leader for a fence, reads the stores in the background, and reports. One thread calls all methods.

    Args:
        every_s: Time between two questions while there is no fence.
        fences: Whether to look for a replacement of an open cluster. The archiver does that itself, and closes it.

    Attributes:
        answer: The newest one; None until a leader has answered.
    """

    def __init__(
        self,
        send: Send,
        stores: Sequence[ObjectStore],
        cluster: str,
        environment: Environment,
        *,
        every_s: float,
        fences: bool = False,
    ) -> None:
        self._send, self._stores, self._cluster, self._every_s = send, stores, cluster, every_s
        self._clock, self._time = environment.clock.monotonic, environment.clock.time
        self._executor = cache(partial(environment.executor, "fence", 1))
        self._looker = cache(partial(environment.executor, "replacement", 1)) if fences else None
        self._looking: Future[bytes | None] | None = None
        self._pause = Backoff(_RETRY_S_MIN, _RETRY_S_MAX)
        self._due_s = self._clock() + every_s
        self._is_asking = False
        self._reading: Future[bytes] | None = None
        self._told = ""
        self.answer: FenceAnswer | None = None

    @property
    def is_unfenced(self) -> bool:
        """Whether the leader has said that the cluster is open, too recently for a silence to lie between."""
        answer = self.answer
        return answer is not None and answer.facts.is_open and self._time() - answer.asked_s < SILENCE_S

    def wake(self) -> None:
        """Ask at the next turn, for example because there is a new leader."""
        self._due_s = -math.inf

    def turn(self) -> None:
        """Take the next step if it is due, and return at once."""
        if (looking := self._looking) is not None and looking.done():
            self._looking = None
            if (body := looking.result()) is not None:
                _LOG.warning("a store says that another cluster replaces this one, so it is fenced")
                self._send(body, lambda _: None)
        if (reading := self._reading) is not None:
            if reading.done():
                self._reading = None
                self._report(reading)
        elif self._stores and not self._is_asking and self._clock() >= self._due_s:
            self._is_asking, self._due_s = True, math.inf
            self._send(lookup_request("fence", ""), partial(self._on_facts, self._time()))

    def _on_facts(self, asked_s: float, reply: Mapping[str, Any]) -> None:
        self._is_asking = False
        if reply.get("outcome") != "found":
            self._ask_in(self._pause.take() if reply.get("is_retryable") else _REFUSED_S)
            return
        facts = msgspec.convert(reply, FenceFacts)
        self.answer = FenceAnswer(facts, asked_s)
        if facts.fence is None:
            self._pause.reset()
            self._told = ""
            self._ask_in(self._every_s)
            if self._looker and self._looking is None and facts.is_open:
                self._looking = self._looker().submit(fence_if_replaced, facts, self._stores, self._cluster)
        else:
            self._reading = self._executor().submit(fence_report, facts, self._stores, self._cluster)

    def _report(self, reading: Future[bytes]) -> None:
        try:
            body = reading.result()
        except SequencerError as error:
            if self._told != str(error):
                self._told = str(error)
                _LOG.warning("the cluster stays fenced", extra={"facts": {"why": self._told}})
            self._ask_in(self._pause.take())
        else:
            self._is_asking = True
            self._send(body, self._on_reported)

    def _on_reported(self, reply: Mapping[str, Any]) -> None:
        self._is_asking = False
        if reply.get("outcome") == "admitted":
            _LOG.info("no store names a replacement, so the cluster acts again")
        self._ask_in(self._pause.take())

    def _ask_in(self, pause_s: float) -> None:
        self._due_s = min(self._due_s, self._clock() + pause_s)
