"""A fake leader with an in-memory log, seen by a replica's host through the interface of the native client."""

import itertools
import struct
from collections.abc import Iterator
from typing import Any

import msgspec
from sequencer._bodies import ABANDON, ABANDON_IF_REPORTED, NOBODY, divergence_body, read_divergence
from sequencer.state_machine import Record
from sequencer.types import FrameKind
from support.logs.builder import LogBuilder


class FakeLeader:
    """Admits outputs as a leader does, and delivers the committed log.

    Args:
        log: The committed log. Tests append to it only between two polls.
        service: Id of the service whose outputs are admitted.

    Attributes:
        at_once: Number of frames per event. One poll returns all available frames, so this sets the number of events.
        outputs: Payloads of the admitted outputs, in order.
        commands: Kind and body of each command.
        queries: Queries to forward: id, position, timeout in ms, schema id, schema version, payload.
        start: Position at which a trimmed log begins.
        refuses: Whether commands are refused, as by a leader of an old release that does not know them.
        answers: Position and payload, or 0 and the name of the refusal, by query id.
        registered_at: Position of the service's registration, which the answer to a snapshot marker contains.
        halt: Position and reason that the replica has reported last; position 0 while it runs.
        offered: Version in whose name the replica answers queries; None before its offer.
        waited_s: Sum of the times for which the replica was prepared to wait for events.
    """

    def __init__(self, log: LogBuilder, service: int) -> None:
        self.log = log
        self.service = service
        self.at_once = 1
        self.outputs: list[bytes] = []
        self.commands: list[tuple[int, bytes]] = []
        self.queries: list[tuple[int, int, int, int, int, bytes]] = []
        self.answers: dict[int, tuple[int, bytes | str]] = {}
        self.refuses = False
        self.start = 0
        self.output_room = 1 << 20
        self._replies: list[tuple[Any, ...]] = []
        self.registered_at = 0
        self.halt = (0, "")
        self.offered: int | None = None
        self.waited_s = 0.0
        self._read_to: int | None = None
        self._is_asked = False
        self._epoch, self._k = 1, 0

    def open_outputs(self, service: int, *, replica: int, window_bytes: int) -> None:
        """Accept outputs of this service from now on."""
        assert (service, replica >= 0, window_bytes > 0) == (self.service, True, True)
        self._is_asked = False

    def report_halt(self, position: int, reason: str) -> None:
        """Record where the replica has halted."""
        self.halt = (position, reason)

    def open_queries(self, version: int, *, metrics_port: int = 0) -> None:
        """Accept answers to queries from now on."""
        self.offered = version

    def answer_query(
        self,
        query_id: int,
        position: int,
        payload: bytes,
        *,
        applied: int,
        schema_id: int,
        schema_version: int,
    ) -> None:
        """Record an answer."""
        assert position < applied
        assert (schema_id, schema_version) != (0, 0)
        self.answers[query_id] = (position, payload)

    def refuse_query(self, query_id: int, outcome: str, sentence: str) -> None:
        """Record a refusal."""
        assert sentence
        self.answers[query_id] = (0, outcome)

    def subscribe(self, position: int, *, at: str) -> None:
        """Deliver the log from a position on; replaces an earlier subscription."""
        assert at
        self._read_to = position

    def leap(self, position: int) -> None:
        """Deliver the log from a position on without a subscription, which a real node never does."""
        self._read_to = position

    def poll(self, timeout_s: float, *, idle: str) -> list[tuple[Any, ...]]:
        """Return all events since the last poll."""
        assert timeout_s >= 0
        self.waited_s += timeout_s
        assert idle
        events: list[tuple[Any, ...]] = (
            [] if self._is_asked else [("connected", "reader", 1, "a:1"), ("outputs_wanted", 1)]
        )
        self._is_asked = True
        events += [("query_wanted", *query) for query in self.queries]
        events += self._replies
        self.queries, self._replies = [], []
        if self._read_to is None:
            return events
        if self._read_to < self.start:
            self._read_to = None
            return [*events, ("subscription_ended", "trimmed", self.start)]
        frames = self.log.frames(self._read_to)
        self._read_to = self.log.end
        for first in range(0, len(frames), self.at_once):
            part = frames[first : first + self.at_once]
            at, end = part[0].at, part[-1].end
            events.append(("frames", at, int(at > 0), self.log.end, self.log.data[at:end]))
        return events

    def send_outputs(
        self, epoch: int, first_k: int, records: list[Record] | bytes, end_at: int | None = None
    ) -> int:
        """Admit new outputs, and drop those that were admitted before."""
        taken = list(read_records(records)) if isinstance(records, bytes) else records
        for k, (schema_id, version, cause, payload) in enumerate(taken, first_k):
            if self._is_next(epoch, k):
                self.outputs.append(payload)
                self._append(FrameKind.OUTPUT, cause, payload, schema=(schema_id, version))
        if end_at is None:
            return len(taken)
        if self._is_next(epoch, first_k + len(taken)):
            self._append(FrameKind.OUTPUT_END, end_at)
            cancelled = {it.epoch for it in self.log.frames() if it.kind == FrameKind.CANCEL}
            self._epoch, self._k = next(it for it in itertools.count(epoch + 1) if it not in cancelled), 0
        return len(taken) + 1

    def _is_next(self, epoch: int, k: int) -> bool:
        """Return whether an output is new. A new output must directly follow the last one."""
        if (epoch, k) <= (self._epoch, self._k):
            return False
        assert (epoch, k) == (self._epoch, self._k + 1), "a gap"
        return True

    def _append(
        self, kind: FrameKind, cause: int, payload: bytes = b"", *, schema: tuple[int, int] = (0, 0)
    ) -> None:
        self._k += 1
        self.log.add(
            kind,
            payload,
            source=self.service,
            epoch=self._epoch,
            sequence=self._k,
            cause=cause,
            schema=schema,
        )

    def rewind_outputs(self) -> None:
        """Do nothing: the fake has no outputs in flight."""

    def command(self, kind: int, body: bytes, **fields: int) -> int:
        """Record a command. Only snapshot markers and requests to abandon an epoch are answered."""
        self.commands.append((kind, body))
        tag = len(self.commands)
        if kind == FrameKind.OUTPUT_END and fields["sequence"] >= ABANDON:
            self._replies.append(("answer", tag, self._abandon(**fields)))
        if kind == FrameKind.SNAPSHOT_MARKER:
            answer = {"outcome": "already_admitted", "last": self.registered_at}
            self._replies.append(("answer", tag, msgspec.json.encode(answer)))
        return tag

    def _abandon(self, *, epoch: int, sequence: int, cause: int, **_: int) -> bytes:
        """Abandon an epoch, once, by a divergence report in the log. The request may require an earlier report."""
        reports = [
            it for it in self.log.frames() if it.kind == FrameKind.DIVERGENCE_REPORT and it.epoch == epoch
        ]
        replicas = [read_divergence(it.payload)[0] for it in reports]
        if self.refuses or (sequence == ABANDON_IF_REPORTED and not replicas):
            return b'{"refusal": "output_gap", "message": "output 1 is next", "is_retryable": false}'
        if NOBODY not in replicas:
            body = divergence_body(replica=NOBODY, what=0, expected=0, actual=0)
            self.log.add(FrameKind.DIVERGENCE_REPORT, body, source=self.service, epoch=epoch, cause=cause)
        return b'{"outcome": "admitted"}'


def read_records(encoded: bytes) -> Iterator[Record]:
    """Decode records in the layout of docs/reference/client-protocol.md."""
    at = 0
    while at < len(encoded):
        size, schema, version, cause = struct.unpack_from("<IHHQ", encoded, at)
        yield schema, version, cause, encoded[at + 16 : at + 16 + size]
        at += 16 + -(-size // 8) * 8
