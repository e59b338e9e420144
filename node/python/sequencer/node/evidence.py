"""Collects the evidence for verdicts on performance from the native node, and judges it on request."""

import logging
import math
import threading
import time
from collections.abc import Callable
from typing import Final

import msgspec

from sequencer.errors import UnavailableError
from sequencer.node.native import NativeNode
from sequencer.node.status import NodeStatus, ServiceStatus
from sequencer.performance import Performance, PerformanceVerdict, judge
from sequencer.performance.history import with_look
from sequencer.performance.samples import Arrival, DiskLook, Look, ReplicaSample, ServiceLook
from sequencer.performance.values import VerdictIdentity

logger = logging.getLogger(__name__)

_TAKE: Final = b'{"do": "take_samples"}'
_REPLICAS_MAX: Final = 16
_GONE_S: Final = 10.0
"""Time after which a replica without samples and without a connection is forgotten, unless it was the last one."""
_STALE_S: Final = 5.0
"""Age of the last look at which there are no verdicts."""
_LOG_EVERY_S: Final = 10.0
_SAMPLE: Final = msgspec.json.Decoder(ReplicaSample)


class _Sent(msgspec.Struct):
    service: int
    data: str
    age_s: float
    time_ns: int
    commit: int


class _Taken(msgspec.Struct):
    """Result of `take_samples`. `inputs` has the id of each schema, its count, and its last position."""

    samples: list[_Sent]
    inputs: list[tuple[int, int, int]]
    log_may_grow_bytes: int


_TAKEN: Final = msgspec.json.Decoder(_Taken)


class Evidence:
    """History of one node. One thread adds looks; any thread may read.

    Attributes:
        history: The looks, oldest first.
    """

    def __init__(
        self, node: NativeNode, *, reserve_bytes: int, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._node = node
        self._reserve_bytes = reserve_bytes
        self._clock = clock
        self._lock = threading.Lock()
        self._judged: tuple[tuple[Look, ...], Performance | None] = ((), None)
        self._logged: tuple[float, set[VerdictIdentity]] = (-math.inf, set())
        self.history: tuple[Look, ...] = ()

    def add(self, status: NodeStatus) -> None:
        """Add a look, with the samples that have arrived. Log the verdicts that have begun or ended, now and then."""
        try:
            self._add(status)
        except UnavailableError:
            pass
        except Exception:
            # The caller also keeps the node's liveness check passing.
            logger.exception("the evidence for verdicts cannot be collected")

    def _add(self, status: NodeStatus) -> None:
        taken = _TAKEN.decode(self._node.command(_TAKE, 1.0))
        now_s, term = self._clock(), status.term if status.admits else 0
        before = self.history[-1].services if self.history and self.history[-1].term == term else {}
        inputs = {schema: (count, last) for schema, count, last in taken.inputs}
        commit = status.positions.commit
        services = {
            one.id: _look_at(one, before.get(one.id), _arrivals(one.id, taken, now_s), inputs, commit, now_s)
            for one in status.services
            if term and one.is_in_use
        }
        look = _look(status, now_s, self._reserve_bytes, taken.log_may_grow_bytes)
        self.history = with_look(self.history, msgspec.structs.replace(look, term=term, services=services))
        if now_s - self._logged[0] >= _LOG_EVERY_S:
            self._log(now_s)

    def performance(self, status: NodeStatus) -> Performance | None:
        """Return the verdicts; None if the history does not describe a node with this status."""
        history = self.history
        if not history or self._clock() - history[-1].at_s > _STALE_S:
            return None
        if history[-1].term != (status.term if status.admits else 0):
            # The role has changed since the last look.
            history = (
                *history[:-1],
                msgspec.structs.replace(history[-1], term=0, services={}, clock_ahead_s=0.0),
            )
        return self._judge(history)

    def _judge(self, history: tuple[Look, ...]) -> Performance | None:
        with self._lock:
            if self._judged[0] is not history:
                try:
                    self._judged = history, judge(history)
                except Exception:
                    # The operator and all commands need the status, also if the verdicts have a bug.
                    logger.exception("the verdicts cannot be made")
                    self._judged = history, None
            return self._judged[1]

    def _log(self, now_s: float) -> None:
        found = self._judge(self.history)
        verdicts = {one.identity: one for one in (found.verdicts if found else ())}
        for key in verdicts.keys() - self._logged[1]:
            logger.warning(
                "a verdict begins",
                extra={"facts": {"text": verdicts[key].text, "advice": verdicts[key].advice}},
            )
        for kind, service, *_ in self._logged[1] - verdicts.keys():
            logger.info("a verdict ends", extra={"facts": {"kind": kind, "service": service or "none"}})
        self._logged = now_s, set(verdicts)


def judge_status(status: NodeStatus) -> tuple[PerformanceVerdict, ...]:
    """Return the verdicts that need no history, for a node that serves none: those on its disk and on the clock."""
    return judge([_look(status, 0.0, 0, 0)]).verdicts


def _look(status: NodeStatus, now_s: float, reserve_bytes: int, log_may_grow_bytes: int) -> Look:
    disk, positions, holder = status.disk, status.positions, status.retention.holder
    return Look(
        at_s=now_s,
        node=status.node,
        commit=positions.commit,
        clock_ahead_s=(status.clock.ahead_ns - status.clock.held_back_ns) / 1e9,
        disk=DiskLook(
            room_bytes=max(0, disk.free_bytes - reserve_bytes),
            log_bytes=positions.end - positions.start,
            log_may_grow_bytes=log_may_grow_bytes,
            holder="" if holder is None else holder.title,
            is_filling=disk.is_filling,
            is_low=disk.is_low,
            is_full=disk.is_full,
        ),
    )


def _arrivals(service: int, taken: _Taken, now_s: float) -> list[Arrival]:
    found = []
    for one in taken.samples:
        if one.service == service:
            try:
                sample = _SAMPLE.decode(one.data)
            except msgspec.DecodeError, RecursionError:
                continue
            found.append(
                Arrival(at_s=now_s - one.age_s, time_ns=one.time_ns, commit=one.commit, sample=sample)
            )
    return found


def _look_at(
    service: ServiceStatus,
    before: ServiceLook | None,
    new: list[Arrival],
    inputs: dict[int, tuple[int, int]],
    commit: int,
    now_s: float,
) -> ServiceLook:
    connected = {one.replica for one in service.connected or () if one.is_active} - set(service.diverged)
    old = before.arrivals.values() if before is not None and before.epoch == service.epoch else ()
    arrivals = {
        one.sample.replica: one
        for one in sorted([*old, *new], key=lambda one: one.at_s)
        if one.sample.version == (service.run_by or service.version)
        and one.sample.replica not in service.diverged
    }
    newest = sorted(arrivals.values(), key=lambda one: -one.at_s)[:_REPLICAS_MAX]
    kept = [
        one
        for rank, one in enumerate(newest)
        if rank < service.agree or now_s - one.at_s < _GONE_S or one.sample.replica in connected
    ]
    counted = [inputs[schema] for schema in (newest[0].sample.schemas if newest else ()) if schema in inputs]
    is_due = service.until is not None and service.until <= commit
    return ServiceLook(
        name=service.name,
        epoch=service.epoch,
        agree=service.agree,
        is_switching=service.switch is not None or is_due,
        # Progress in the log comes from one replica.
        answered=max(service.applied if service.agree == 1 else 0, service.last_cause + 1),
        inputs=sum(count for count, _ in counted),
        last_input=max((last for _, last in counted), default=-1),
        connected=tuple(sorted(connected)),
        arrivals={one.sample.replica: one for one in kept},
    )
