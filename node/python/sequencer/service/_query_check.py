"""Compares the answers of a new build to recent queries with those of a running replica. The log has neither.

1. The build requests samples. A running replica exports its recent queries, each with a digest of its answer in front
   of the request.
2. The build has passed that position by then. So it requests samples again, and answers the queries that it knows in
   front of the new request. A running replica keeps its sample for a while, so the second export has the same queries.
3. It repeats that until it has answered all queries of one export at that export's position.

Invariant: two answers are compared only if they come from the same position. An attempt without a result passes
nothing: `_code_acceptance` then finds out whether the other replica still runs. Only a release or a cluster that cannot
export answers ends the check without a comparison.
"""

import logging
import math
from collections.abc import Callable, Iterable
from typing import Final

from sequencer._problems import Problem
from sequencer._records._switch_records import ExportPurpose, ExportWanted, read_records
from sequencer.errors import SequencerError
from sequencer.hosting.exports import ExportReader, LoggedExport
from sequencer.service._divergence import DivergenceError
from sequencer.service._leader._leader import Leader, Reply, Request
from sequencer.service._leader._record_sender import send_record
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._settings import ServiceSettings
from sequencer.state_machine import Kernel
from sequencer.state_machine.exports import Query, SampledQuery, read_export, sample_queries, short_hash
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_PATIENCE_S: Final = 4.0
_PATIENCE_S_MAX: Final = 16.0
"""The patience doubles with each failed attempt, because the next one costs all replicas a snapshot."""
_OLD_CLUSTER: Final = ("not_finalized", "reserved_kind")
_SILENT: Final = "none has answered them in time"
_AGAIN_S: Final = 0.05
_REPEATED_S: Final = 0.5
_ROUNDS_MAX: Final = 12
"""Each running replica has a sample of its own, and one that lags answers at another position."""


def digest_answers(kernel: Kernel | NativeKernel, queries: Iterable[Query]) -> list[SampledQuery]:
    """Answer queries, with a digest in place of each payload."""
    return [
        one if one.answer is None else SampledQuery(one.query, (*one.answer[:2], _digest(one.answer[2])))
        for one in sample_queries(kernel.answer, queries)
    ]


def _digest(payload: bytes) -> bytes:
    return short_hash(payload).to_bytes(8, "little")


class QueryCheck:
    """The comparison of one replica. Times are in seconds of a monotonic clock.

    Args:
        kernel: Returns the present kernel.

    Attributes:
        failures: Number of attempts that have had no result.
        trouble: Why the last one had none, with the next step; empty before that, and after the comparison.
    """

    def __init__(
        self, leader: Leader, settings: ServiceSettings, kernel: Callable[[], Kernel | NativeKernel]
    ) -> None:
        self._settings, self._kernel = settings, kernel
        self._request = Request(leader, self._on_reply)
        self._exports = ExportReader()
        self._wanted: ExportWanted | None = None
        self._known: dict[Query, None] = {}
        self._requests: set[Position] = set()
        """Positions of requests that the kernel has yet to reach."""
        self._own: dict[int, dict[Query, SampledQuery]] = {}
        """Answers of this build, by position."""
        self._arrived: list[LoggedExport] = []
        self._rounds = 0
        self._ask_s, self._give_up_s = -math.inf, math.inf
        self._is_done = False
        self._patience_s, self._why = _PATIENCE_S, _SILENT
        self.failures, self.trouble = 0, ""

    def read(self, frames: bytes, at: Position) -> None:
        """Take a part of the log, before the kernel gets it."""
        if self._wanted is None or self._is_done:
            return
        records = read_records(frames, at, service=self._settings.service)
        self._requests |= {start for start, _, record in records if record == self._wanted}
        self._arrived += (one for one in self._exports.read(records) if one.request == self._wanted)
        self.on_applied()

    def on_applied(self) -> None:
        """Answer the known queries if the kernel stands in front of a request."""
        if self._requests and (kernel := self._kernel()).position in self._requests:
            self._requests.remove(kernel.position)
            self._own[kernel.position] = {one.query: one for one in digest_answers(kernel, self._known)}

    def is_pending(self, now_s: float, term: int) -> bool:
        """Take the next step, and return whether the build must wait. Call it only if another replica runs.

        Raises:
            DivergenceError: An answer differs.
        """
        kernel = self._kernel()
        if isinstance(kernel, Kernel) and not any(one._spec.answers for one in kernel.machines):
            return False
        while self._arrived and not self._is_done:
            self._compare(self._arrived.pop(0))
            self._ask_s, self._give_up_s = now_s, now_s + self._patience_s
        if self._is_done:
            self.trouble = ""
            return False
        if term == 0:
            # An election loses requests, and silences all replicas.
            self._rounds, self._ask_s, self._give_up_s = 0, now_s, math.inf
        elif now_s >= self._give_up_s:
            self._fail()
        elif now_s >= self._ask_s and self._rounds < _ROUNDS_MAX:
            version = LogVersion.read(kernel.epoch_version).version
            self._wanted = ExportWanted(purpose=ExportPurpose.SAMPLES, version=version)
            self._rounds, self._ask_s, self._give_up_s = self._rounds + 1, math.inf, now_s + self._patience_s
            send_record(self._request, self._settings, self._wanted)
        return True

    def _on_reply(self, reply: Reply, now_s: float) -> None:
        if reply.get("is_retryable"):
            self._rounds, self._ask_s, self._give_up_s = self._rounds - 1, now_s + _AGAIN_S, math.inf
        elif reply.get("refusal") in _OLD_CLUSTER:
            self._end(reply["message"])
        elif "refusal" in reply:
            self._why = reply["message"]
        elif reply.get("outcome") != "admitted":
            # The request of another build stands for this one, and may lie in log that was read before.
            self._ask_s = now_s + _REPEATED_S

    def _compare(self, export: LoggedExport) -> None:
        try:
            samples = read_export(export.load()).queries
        except SequencerError as error:
            self._why = str(error)
            return
        if samples and not any(one.answer or one.rejection for one in samples):
            self._end("the running replica has an earlier release")
            return
        self._known |= dict.fromkeys(one.query for one in samples)
        own = self._own.get(export.record.position, {})
        # The new build may answer what the running one refuses.
        answered = [one for one in samples if one.answer is not None]
        for one in answered:
            if one.query in own and own[one.query].answer != one.answer:
                raise self._error(own[one.query], one, Position(export.record.position))
        self._is_done = all(one.query in own for one in answered)

    def _fail(self) -> None:
        self.failures += 1
        self.trouble = (
            f"This code waits until it has compared recent queries with a running replica: {self._why.rstrip('.')}. "
            "Look at the log and the lag of that replica, or promote this code as a higher version."
        )
        _LOG.warning("%s", self.trouble)
        self._known, self._own, self._why = {}, {}, _SILENT
        self._rounds, self._ask_s, self._give_up_s = 0, -math.inf, math.inf
        self._patience_s = min(2 * self._patience_s, _PATIENCE_S_MAX)

    def _end(self, why: str) -> None:
        self._is_done = True
        _LOG.warning("the check of the changed code compares no queries", extra={"facts": {"why": why}})

    def _error(self, own: SampledQuery, logged: SampledQuery, position: Position) -> DivergenceError:
        replica, schema = self._settings.replica, logged.query[0]
        text = (
            f"The code of this replica ({replica}) has changed, and answers a query of schema {schema} at position "
            f"{position} differently from a running replica. It has sent nothing. To change the answers, give this "
            "code a higher version, and promote it."
        )
        expected, actual = (
            int.from_bytes(one.answer[2], "little") if one.answer else 0 for one in (own, logged)
        )
        return Problem("code_differs", text, {"query": schema}).error(
            DivergenceError, position=position, replica=replica, expected=expected, actual=actual
        )
