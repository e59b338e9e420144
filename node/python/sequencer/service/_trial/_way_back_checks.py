"""Tries a rollback on the current state when somebody asks, in a copy of the process: the replica keeps answering.

The trial is repeated for a while, so that a caller who polls finds a recent one, however long it takes. In an
environment without forks, the trial runs in this process, on a copy of the kernel.
"""

import logging
import math
import traceback
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from sequencer._problems import Step
from sequencer._records._bodies import SchemaOwner
from sequencer._text._quotes import quoted
from sequencer.canary import WayBack
from sequencer.canary.way_back import Findings, try_messages, try_state
from sequencer.environment import Environment
from sequencer.hosting.process_copies import CopyOutcome, ProcessCopies
from sequencer.service._settings import ServiceSettings
from sequencer.service.machine_loader import Previous
from sequencer.state_machine import Kernel, StateMachine

_LOG = logging.getLogger(__name__)
_WANTED_S: Final = 30.0
"""Time after a request during which the trial is repeated."""
_PAUSE_S: Final = 2.0
_ANY_VERSION: Final = 2**16


class WayBackChecks:
    """Trials of a rollback in one replica. Times are in seconds of a monotonic clock.

    Args:
        machines: State machines of the replica's version.
        previous: State machines of previous versions, by version.

    Attributes:
        newest: Newest trial; None unless one was requested shortly before.
    """

    def __init__(
        self,
        settings: ServiceSettings,
        machines: Sequence[type[StateMachine]],
        previous: Previous,
        environment: Environment,
    ) -> None:
        self._settings = settings
        self._machines = machines
        self._previous = previous
        self._environment = environment
        self._copies = ProcessCopies()
        self._running: WayBack | None = None
        self._is_asked = False
        self._wanted_s = self._next_s = -math.inf
        self.newest: WayBack | None = None

    def ask(self) -> None:
        """Request a trial."""
        self._is_asked = True

    def turn(
        self, kernel: Kernel, schemas: Mapping[int, SchemaOwner], now_s: float, *, is_active: bool
    ) -> None:
        """Begin a trial if one is wanted, and take its result.

        Args:
            schemas: Schemas that the log registers.
            is_active: Whether this version answers, and the kernel has caught up with the log.
        """
        if self._is_asked:
            self._is_asked, self._wanted_s, self._next_s = False, now_s + _WANTED_S, -math.inf
        if self._running is not None:
            for outcome in self._copies.turn():
                self._finish(self._running, outcome)
                self._next_s = min(self._next_s, now_s + _PAUSE_S)
        elif now_s > self._wanted_s:
            self.newest = None
        elif is_active and now_s >= self._next_s:
            self._running = self._begin(kernel, schemas)
            self._next_s = now_s + _PAUSE_S if self._running is None else math.inf

    def close(self) -> None:
        """Wait for a trial that is still running."""
        self._copies.wait()

    def _begin(self, kernel: Kernel, schemas: Mapping[int, SchemaOwner]) -> WayBack | None:
        """Begin a trial; return None unless it continues in a copy of the process."""
        version = kernel.continued_version() if self._previous else 0
        begun = WayBack(
            version=version,
            epoch=kernel.epoch,
            position=kernel.position,
            copied_at=self._environment.clock.time(),
            of_messages=[],
        )

        forks = self._environment.forks

        def work(outcome: CopyOutcome) -> None:
            admitted = {schema_id: owner.version for schema_id, owner in schemas.items()}
            # The replica registers these itself, also after a rollback.
            admitted |= dict.fromkeys(self._settings.client_schemas, _ANY_VERSION)
            messages = try_messages(self._machines, self._previous[version], version, admitted)
            state = try_state(kernel if forks else kernel.copy(), self._previous[version], version)
            outcome.result = msgspec.json.encode((state, messages)).decode()

        if version not in self._previous:
            self.newest = msgspec.structs.replace(begun, obstacles=[self._without_code(version)])
            return None
        if forks:
            return begun if self._copies.run(kernel.position, work) else None
        outcome = CopyOutcome(position=kernel.position)
        try:
            work(outcome)
        except Exception:  # noqa: BLE001  # the replica must go on, as after a failure in a copy
            outcome.error = traceback.format_exc()
        self._finish(begun, outcome)
        return None

    def _without_code(self, version: int) -> str:
        name, own = self._settings.name, self._settings.version
        if not self._previous:
            step = Step("return to that state with {command}", "service rewind", (name,))
            return f"version {own} has a state of its own, and so has the one before; {step.render()}"
        if 0 < version < own:
            return f"it lacks the code of version {version}; restart it with --previous {version}=DIRECTORY"
        return f"the epoch before the current one does not belong to a version below {own}"

    def _finish(self, begun: WayBack, outcome: CopyOutcome) -> None:
        if outcome.result:
            state, messages = msgspec.json.decode(outcome.result, type=tuple[Findings, Findings])
        else:
            why = (outcome.error or outcome.refused).strip()
            _LOG.error("the trial of a rollback has failed", extra={"facts": {"why": why}})
            state = Findings(["the trial of the rollback has failed: " + quoted(why.rpartition("\n")[2])], [])
            messages = Findings([], [])
        seconds = self._environment.clock.time() - begun.copied_at
        self._running = None
        self.newest = msgspec.structs.replace(
            begun,
            seconds=seconds,
            obstacles=state.obstacles + messages.obstacles,
            lost=state.lost + messages.lost,
            of_messages=messages.obstacles + messages.lost,
        )
