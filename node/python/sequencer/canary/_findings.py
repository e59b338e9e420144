"""What a trial has found in all its rounds."""

from collections.abc import Mapping
from typing import Final

import msgspec

from sequencer._wordings import Wording
from sequencer.canary._comparison import DIFFERENCES_KEPT, Comparison
from sequencer.canary._report import CanaryReport, MessageCount, invariant_of
from sequencer.canary._round import Result
from sequencer.canary.differences import Mismatch

BROKEN: Final = " (after inputs that the new code has handled)"
"""End of the sentence about an invariant that the new code has broken by its own work."""


def broken_in(report: CanaryReport) -> dict[str, str]:
    """Return the violations for which the new code is to blame, by the names of their invariants."""
    if report.broken is None:
        return {invariant_of(one): one for one in report.violations if Wording.BROKEN_BY_NEW_CODE.is_in(one)}
    return {name: one for one in report.violations if (name := invariant_of(one)) in report.broken}


class Findings(Comparison):
    """Sum of the results of rounds.

    Invariant: a finding is dropped only if it is declared, or if the code or the active version changes.

    Attributes:
        mismatches: The first mismatch of each attribute and query, by name.
        broken: Invariants that the new code has broken by its own work, by name.
    """

    mismatches: dict[str, Mismatch]
    broken: dict[str, str]

    def resume(self, report: CanaryReport) -> None:
        """Keep what the same code has found before a restart, unless it is declared by now."""
        super().resume(report)
        self._withdraw(self.messages)
        declared = {one.name for one in self._expectations}
        self.mismatches = {
            one.name: one
            for one in report.mismatches
            if one.name not in declared and not (one.computed and self._explains(one.computed, one.active))
        }
        self.broken = broken_in(report)

    def _forget(self) -> None:
        super()._forget()
        self.mismatches, self.broken = {}, {}

    def _add(self, result: Result, of_round: dict[int, MessageCount]) -> None:
        """Add a result to the findings, and to the counts of its round."""
        for counts in (self.messages, of_round):
            for schema_id, one in result.messages.items():
                known = counts.get(schema_id) or MessageCount(name=one.name)
                counts[schema_id] = MessageCount(
                    name=one.name,
                    compared=known.compared + one.compared,
                    differing=known.differing + one.differing,
                    expected=known.expected + one.expected,
                    unchecked=known.unchecked + one.compared - one.differing,
                )
        self.differences += result.differences[: DIFFERENCES_KEPT - len(self.differences)]
        self.newer |= {one.schema_id: one for one in result.newer}
        for mismatch in result.mismatches:
            self.mismatches.setdefault(mismatch.name, mismatch)

    def _confirm(self, of_round: Mapping[int, MessageCount]) -> None:
        """Count the messages of a round that has ended."""
        for schema_id, one in of_round.items():
            known = self.messages[schema_id]
            self.messages[schema_id] = msgspec.structs.replace(
                known, unchecked=known.unchecked - one.unchecked
            )

    def _withdraw(self, of_round: Mapping[int, MessageCount]) -> None:
        """Forget the messages of a round that will not end, except those with unexpected differences."""
        messages = dict(self.messages)
        for schema_id, one in of_round.items():
            known = messages.pop(schema_id)
            if compared := known.compared - one.unchecked:
                messages[schema_id] = msgspec.structs.replace(
                    known,
                    compared=compared,
                    expected=known.expected - min(one.expected, one.unchecked),
                    unchecked=known.unchecked - one.unchecked,
                )
        self.messages = messages
