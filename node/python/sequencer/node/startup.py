"""Prepares and opens the log of a node in a thread, while the admin endpoint already answers.

1. `Opening` is a proxy for the native node. Until the node runs, it refuses all calls and reports the current step.
2. If the disk is full or too many files are open, opening fails without any change and is retried.
"""

import asyncio
import logging
from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from sequencer._problems import Problem
from sequencer._records._secondary_status import SecondaryStatus
from sequencer.errors import UnavailableError
from sequencer.node.health_log import Watch
from sequencer.node.native import NativeNode

logger = logging.getLogger(__name__)

RETRY_S = 1.0
"""Delay between two attempts to open the log while disk space or file descriptors are exhausted."""
_OPENING = Problem("opening_log", "the node is opening its log")


class Opening:
    """Proxy for a node that may not run yet. Once the node runs, all calls go to it."""

    def __init__(self) -> None:
        self._node: NativeNode | None = None
        self._doing = _OPENING

    async def prepare(self, work: Callable[[Callable[[Problem], None]], None], watch: Watch) -> None:
        """Initialise or restore the directory. The liveness check passes meanwhile, however long that takes.

        Args:
            work: Gets a function that takes its current step. Its errors are not retried.
        """

        def describe(doing: Problem) -> None:
            self._doing = doing

        await _heard(partial(work, describe), watch)
        self._doing = _OPENING

    @property
    def secondary(self) -> SecondaryStatus | None:
        """Status of a member that waits at a secondary site; None for any other."""
        return self._doing.facts["status"] if self._doing.code == "secondary" else None

    @property
    def address(self) -> str:
        """Address on which the node listens, with the actual port."""
        return self._running().address

    def status(self) -> bytes:
        """Return the status of the node as JSON, within about a second."""
        return self._running().status()

    def command(self, command: bytes, timeout_s: float) -> bytes:
        """Execute a command and return its result, both as JSON."""
        return self._running().command(command, timeout_s)

    def wait(self, timeout_s: float) -> str | None:
        """Wait until the node stops. Return None while it runs, "" after a clean stop, otherwise the reason."""
        return self._running().wait(timeout_s)

    def stop(self, hand_over: bool) -> None:
        """Request the node to stop. With `hand_over`, a leader first transfers its leadership."""
        self._running().stop(hand_over)

    async def open(self, start: Callable[[], NativeNode], watch: Watch) -> NativeNode:
        """Start the node. The liveness check passes while the log is being opened, however long that takes.

        Raises:
            SequencerError: Any error of `start`, except temporary ones, after which the start is retried.
        """
        while True:
            try:
                node = await _heard(start, watch)
            except UnavailableError as error:
                if self._doing.text != str(error):
                    logger.warning("the log cannot be opened yet", extra={"facts": {"why": str(error)}})
                self._doing = Problem("opening_log", str(error))
                await asyncio.sleep(RETRY_S)
                continue
            self._node = node
            return node

    def _running(self) -> NativeNode:
        if self._node is None:
            problem = replace(self._doing, text=f"The node is not ready: {self._doing.text}.")
            raise problem.error(UnavailableError, retry_after_s=RETRY_S)
        return self._node


async def _heard[T](work: Callable[[], T], watch: Watch) -> T:
    """Run a function in a thread, and keep the liveness check passing."""
    task = asyncio.ensure_future(asyncio.to_thread(work))
    while not task.done():
        watch.hear()
        await asyncio.wait({task}, timeout=RETRY_S)
    watch.hear()
    return task.result()
