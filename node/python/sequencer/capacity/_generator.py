"""The load generator of a sweep: keeps a number of messages in flight, and times them.

A message is in flight until the service is known to have processed it. A service processes its inputs in the order of
the log, so there are two proofs:

1. An output whose cause lies at or behind the message. Further outputs, and the class of an output, do not matter.
2. The reply to a probe: an empty query that waits for the position of the message. The replica refuses it as unknown
   after it has applied that position. Probes cost the replica time, and their replies overtake outputs. So unless many
   messages have no output, a probe is sent after a silence, and its reply counts after a second one.

The loop must outrun the service, so it times batches, not single messages.
"""

import time
from array import array
from bisect import bisect_left, bisect_right
from collections import Counter, deque
from collections.abc import Callable, Sequence
from itertools import accumulate, chain, cycle, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Final, NamedTuple

from sequencer import _native
from sequencer.capacity._messages import Encoded
from sequencer.capacity._plan import Stretch
from sequencer.errors import FailedError, WindowFullError
from sequencer.state_machine.notices import ORIGIN_PREFIX
from sequencer.types import FrameKind

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent

_QUIET_S: Final = 0.005
"""Least time without an event that counts as a silence. On a slow disk, it is that of three commits."""
_CHECK_EVERY_S: Final = 0.5
_STALL_S_MAX: Final = 60.0
_PROBES_MAX: Final = 32
_OUTPUT: Final = int(FrameKind.OUTPUT)
_SCHEMA: Final = itemgetter(7)
_CAUSE: Final = itemgetter(9)


class Timing(NamedTuple):
    """Result of one slice, with the CPU time of the generator. The other fields are as in `Measured`."""

    messages: int
    seconds: float
    cpu_s: float
    round_trips: list[tuple[float, int]]


class LoadGenerator:
    """Sends messages from the first one on, and begins again after the last one.

    Args:
        client: A client without a session.
        service: Id of the service.
        probes_always: Whether a probe follows each acknowledgement at once, and its reply counts at once.
        check: Called while nothing moves. It raises if the service has halted, or a process has ended.

    Attributes:
        sent: Number of messages so far.
        outputs: Number of outputs so far, by schema id.
    """

    def __init__(
        self,
        client: _native.Client,
        service: int,
        messages: Sequence[Encoded],
        *,
        window: int,
        probes_always: bool,
        check: Callable[[LoadGenerator], None],
    ) -> None:
        self._client, self._service, self._check = client, service, check
        self._messages, self._probes_always = messages, probes_always
        self._positions = array("Q")
        """Of the acknowledged messages."""
        self._causes = array("Q")
        self._passed = 0
        """The service has processed the messages up to this position."""
        self._probes: dict[int, int] = {}
        self._probed = self._replied = self._read = 0
        self.sent = 0
        self.outputs = Counter[int]()
        client.open_session("sweep", timeout_s=_STALL_S_MAX, window_messages=window, window_bytes=64 << 20)
        client.subscribe(0, at="leader", verify=False)

    def count_unanswered(self, end: int) -> int:
        """Read the outputs up to the end of the log, and return the number of messages without one."""
        deadline_s = time.monotonic() + _STALL_S_MAX
        while self._read < end and time.monotonic() < deadline_s:
            for event in self._client.poll(_QUIET_S):
                self._take(event)
        return len(set(self._positions).difference(self._causes))

    def run(self, stretch: Stretch) -> Timing:
        """Send the messages of a stretch, and wait until they are processed.

        Raises:
            FailedError: The service has halted or hangs, the cluster refuses a message, or a process has ended.
        """
        in_flight, seconds, least, most = stretch
        first = done = self.sent
        at = first % len(self._messages)
        upcoming = chain(self._messages[at : at + most], cycle(self._messages))
        publish, poll, clock = self._client.publish, self._client.poll, time.perf_counter
        batches = deque[tuple[int, float]]()
        """Number behind the last message of each batch in flight, and the time of its sending."""
        round_trips: list[tuple[float, int]] = []
        unsent: list[Encoded] = []
        cpu_s, quiet_s = time.thread_time(), _QUIET_S
        began_s = now_s = moved_s = checked_s = clock()
        while True:
            end = first + (most if now_s < began_s + seconds else least)
            if (room := min(done + in_flight, end) - self.sent - len(unsent)) > 0:
                unsent += islice(upcoming, room)
            if unsent:
                count = 0
                try:
                    for schema, version, payload in unsent:
                        publish(payload, schema_id=schema, schema_version=version)
                        count += 1
                except WindowFullError:
                    pass
                del unsent[:count]
                self.sent += count
                batches.append((self.sent, now_s))
            elif done == self.sent:
                cpu_s = time.thread_time() - cpu_s
                return Timing(done - first, now_s - began_s, cpu_s, round_trips)
            events, was_acknowledged = poll(quiet_s), len(self._positions) == self.sent
            for event in events:
                self._take(event)
            if self._probes_always or not events:
                self._passed = max(self._passed, self._replied)
            now_s, reached = clock(), bisect_right(self._positions, self._passed, done)
            if not was_acknowledged and len(self._positions) == self.sent:
                quiet_s = max(_QUIET_S, 3 * (now_s - batches[-1][1]))
            while done < reached:
                behind, sent_s = batches[0]
                if behind <= reached:
                    batches.popleft()
                round_trips.append((now_s - sent_s, min(behind, reached) - done))
                done, moved_s = min(behind, reached), now_s
            if done < len(self._positions) and (self._probes_always or not events):
                self._probe()
            if now_s > max(moved_s, checked_s) + _CHECK_EVERY_S:
                checked_s = now_s
                self._check(self)
                if now_s > moved_s + _STALL_S_MAX:
                    raise FailedError(
                        f"The service has not processed message {done + 1:,} within {_STALL_S_MAX:.0f} s. Check "
                        "whether its handler returns."
                    )

    def _probe(self) -> None:
        if (newest := self._positions[-1]) > self._probed and len(self._probes) < _PROBES_MAX:
            tag = self._client.query_service(self._service, b"", timeout_s=_STALL_S_MAX, at_least=newest)
            self._probes[tag] = self._probed = newest

    def _take(self, event: NativeEvent) -> None:
        if event[0] == "frames":
            self._read = event[1] + len(event[4])
            inputs, _ = _native.decode_inputs(
                event[4], at=event[1], previous_term=event[2], kinds=1 << _OUTPUT, schemas=frozenset()
            )
            if outputs := [
                one
                for one in inputs
                if one[3] == _OUTPUT and (one[7] or not one[10].startswith(ORIGIN_PREFIX))
            ]:
                self.outputs.update(map(_SCHEMA, outputs))
                self._causes.extend(map(_CAUSE, outputs))
                self._passed = max(self._passed, self._causes[-1])
        elif event[0] == "admitted":
            self._positions.frombytes(event[3])
            if not any(event[3][:8]):
                # A new leader does not tell the positions of messages that it had already. They pass with earlier ones.
                self._positions = array("Q", accumulate(self._positions, max))
        elif event[0] == "query_refused" and event[2][0] == "unknown_query":
            self._replied = max(self._replied, self._probes.pop(event[1]))
        elif event[0] in ("query_refused", "query_timed_out"):
            del self._probes[event[1]]
            self._probed = 0
        elif event[0] == "refused":
            raise FailedError(f"The cluster refuses message {event[1]:,}: {event[3][1]}.")
        elif event[0] in ("open_refused", "session_lost", "subscription_ended"):
            raise FailedError(f"The load generator has lost the scratch cluster: {event}.")

    def number_at(self, position: int) -> int:
        """Return the number of the message at a position, or of the next one; the first is 1."""
        return bisect_left(self._positions, position) % len(self._messages) + 1
