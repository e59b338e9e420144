"""Knows which commands would wait for a halted service, so that the active gateway rejects their orders at once.

The leader is asked in the background, so an order never waits for it. An order that is published before the answer
arrives runs when the service continues, or gets a notice.
"""

import asyncio
import contextlib
import logging
from typing import TYPE_CHECKING, Final

from sequencer._problems import Step
from sequencer.errors import SequencerError
from sequencer.gateway._services import Traffic, answering

if TYPE_CHECKING:
    from sequencer.fix._acceptor import Acceptor

_LOG = logging.getLogger(__name__)
_ASK_EVERY_NS: Final = 200_000_000
_TRAFFIC_EVERY_NS: Final = 10 * 10**9
_UNKNOWN_EVERY_NS: Final = 10**9
"""The same while no service has declared one of the commands."""


class Halts:
    """See the module's description.

    Attributes:
        blocked: Version of the mapping and schema id of each command that a halted service answers.
        has_orders: Set by a connection for each order. Its service may have started since the last question.
    """

    def __init__(self, acceptor: Acceptor) -> None:
        self._acceptor = acceptor
        self.blocked: frozenset[tuple[int, int]] = frozenset()
        self._answerers: dict[tuple[int, int], frozenset[int]] = {}
        self.has_orders = False
        self._ask_ns = self._traffic_ns = 0
        self._asking: asyncio.Task[None] | None = None

    def forget(self) -> None:
        """Drop the last answer, because the gateway has not been active since then."""
        self.blocked, self._ask_ns, self._traffic_ns = frozenset(), 0, 0

    def hurry(self) -> None:
        """Ask at the next tick, if a service counts as halted."""
        if self.blocked:
            self._ask_ns = 0

    # fault: halted-service-gets-orders
    def tick(self, now_ns: int) -> None:
        """Ask again if that is due. While the leader does not answer, its last answer stays."""
        if now_ns >= self._ask_ns and (self._asking is None or self._asking.done()):
            self._ask_ns = now_ns + _ASK_EVERY_NS
            self._asking = self._acceptor.link.spawn(self._ask(now_ns))

    async def _ask(self, now_ns: int) -> None:
        services = self._acceptor.link._services
        with contextlib.suppress(SequencerError):
            has_orders, self.has_orders = self.has_orders, False
            if now_ns >= self._traffic_ns or (has_orders and not all(self._answerers.values())):
                self._traffic_ns = now_ns + _UNKNOWN_EVERY_NS
                self._use(await services.traffic())
                if all(self._answerers.values()):
                    self._traffic_ns = now_ns + _TRAFFIC_EVERY_NS
            asked = sorted(frozenset[int]().union(*self._answerers.values()))
            halted = {one for one in asked if await services.has_halted(one)}
            blocked = frozenset(key for key, answerers in self._answerers.items() if answerers & halted)
            if blocked and not self.blocked:
                step = Step("{command} says why.", "status")
                _LOG.warning("A service has halted, so its FIX orders get a reject. %s", step.render())
            elif self.blocked and not blocked:
                _LOG.info("FIX orders are accepted again, because no service for them is halted.")
            self.blocked = blocked

    def _use(self, traffic: dict[int, Traffic]) -> None:
        self._answerers = {
            (version, command): answering(traffic, command, translator.senders)
            for version, translator in self._acceptor.translators.items()
            for command in translator.commands.values()
        }
