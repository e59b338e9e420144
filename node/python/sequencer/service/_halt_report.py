"""Tells the leader where and why a replica has halted: as a sentence for people, and as a value for programs."""

from typing import Final

from sequencer import _native
from sequencer.node.service_status import Halt, HaltCode

_CAUSE_MAX: Final = 1000


class HaltReport:
    """The halt of one replica.

    Attributes:
        halt: The value, which `_replica_reports` sends in the same turn as the sentence; None without a halt.
    """

    def __init__(self, native: _native.Client) -> None:
        self._native = native
        self.halt: Halt | None = None

    def tell(self, position: int, code: HaltCode, *, cause: str, reason: str) -> None:
        """Report a halt. Released programs know only `reason`, and decide by its first words."""
        # The error of a handler may quote text that is not Unicode.
        cause = cause[:_CAUSE_MAX].encode(errors="replace").decode()
        self.halt = Halt(position=position, code=code, cause=cause)
        self._native.report_halt(position, reason)

    def withdraw(self) -> None:
        """Report that the replica runs again."""
        self.halt = None
        self._native.report_halt(0, "")
