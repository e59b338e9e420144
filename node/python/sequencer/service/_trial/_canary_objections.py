"""Puts the findings of a canary into the log, so that they outlive every replica of its code.

Invariant: an objection contains names and positions, but no data of users.
"""

import math
from typing import Final

from sequencer._backoff import Backoff
from sequencer._records._switch_records import Objection
from sequencer.canary import CanaryReport
from sequencer.canary._findings import broken_in

UNACCEPTABLE: Final = 2**32 - 1
"""Count of a finding that no gate accepts."""
_AGAIN_S: Final = 5.0
_AGAIN_S_MAX: Final = 600.0


# fault: restart-erases-differences
def objection_of(report: CanaryReport, code: str) -> Objection | None:
    """Return the objection to the code of a report; None if it has found nothing for which the code is to blame."""
    # Behind a wrong copy of the active version's state, good code differs too.
    if report.control or report.awaits_digest:
        return None
    if report.mismatches:
        count, cause, text = UNACCEPTABLE, report.mismatches[0].position, str(report.mismatches[0])
    elif broken := list(broken_in(report)):
        count, cause, text = UNACCEPTABLE, report.position, f"it violates the invariant {broken[0]}"
    elif report.differences:
        names = ", ".join(one.name for one in report.messages.values() if one.differing)
        count, cause = report.differing, report.differences[0].cause
        text = f"messages of type {names} get other answers than in the log"
    else:
        return None
    return Objection(
        version=report.version, epoch=report.epoch, code=code, count=count, cause=cause, text=text
    )


class Objections:
    """Decides when a replica sends its objection. Times are in seconds of a monotonic clock."""

    def __init__(self, version: int, code: str) -> None:
        self._version, self._code = version, code
        self._logged = self._sent = (0, 0)
        """Epoch and count of the newest objection to this code: in the log, and sent by this replica."""
        self._next_s, self._again = -math.inf, Backoff(_AGAIN_S, _AGAIN_S_MAX)

    def read(self, logged: Objection) -> None:
        """Note an objection in the log."""
        if (logged.version, logged.code) == (self._version, self._code):
            self._logged = max(self._logged, (logged.epoch, logged.count))

    def due(self, report: CanaryReport, now_s: float) -> Objection | None:
        """Return the objection to send now, if the log lacks it. Repetitions get rarer: the log may take no records."""
        found = objection_of(report, self._code)
        if found is None or (news := (found.epoch, found.count)) <= self._logged:
            return None
        if news > self._sent:
            self._again.reset()
        elif now_s < self._next_s:
            return None
        self._sent, self._next_s = news, now_s + self._again.take()
        return found
