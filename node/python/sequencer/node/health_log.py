"""Polls the status of the event loop once a second, logs changes, and records the last response."""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

import msgspec

from sequencer._problems import Step
from sequencer.errors import UnavailableError
from sequencer.node.evidence import Evidence
from sequencer.node.native import NativeNode, read_status
from sequencer.node.reader_health import judge_readers
from sequencer.node.status import MemberRole, NodeStatus, Role

logger = logging.getLogger(__name__)

LOOK_EVERY_S = 1.0
SILENCE_S_MAX = 10.0
"""Longest time without a response of the event loop before the node counts as dead.

A slow disk may stall the event loop for seconds, and a restart would not help then.
"""


class Change(NamedTuple):
    """One log record."""

    level: int
    message: str
    facts: dict[str, object]


class Watch:
    """Monitors whether the event loop is alive.

    Args:
        evidence: Gets each status, for the verdicts on performance.
        on_status: Gets each status, too.

    Attributes:
        status: Last status of the node; None before the first response.
    """

    def __init__(
        self,
        node: NativeNode,
        *,
        evidence: Evidence | None = None,
        on_status: Callable[[NodeStatus], None] = lambda _status: None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.evidence = evidence
        self._on_status = on_status
        self._node = node
        self._clock = clock
        self._heard_at_s = clock()
        self._is_silent = False
        self.status: NodeStatus | None = None

    def silence_s(self) -> float:
        """Return the seconds since the last response of the event loop."""
        return self._clock() - self._heard_at_s

    def is_alive(self) -> bool:
        """Return whether the event loop has responded recently."""
        return self.silence_s() < SILENCE_S_MAX

    def hear(self) -> None:
        """Record a heartbeat. While the log is being opened, the node cannot respond by itself."""
        self._heard_at_s = self._clock()

    def look(self) -> None:
        """Poll the status once. Takes a second at most."""
        try:
            status = read_status(self._node)
        except (UnavailableError, msgspec.DecodeError) as error:
            if not self._is_silent:
                logger.warning("the event loop does not respond", extra={"facts": {"why": str(error)}})
            self._is_silent = True
            return
        if self._is_silent:
            logger.info(
                "the event loop responds again", extra={"facts": {"silence_s": f"{self.silence_s():.1f}"}}
            )
        self._is_silent = False
        self.hear()
        for change in changes(self.status, status):
            logger.log(change.level, change.message, extra={"facts": change.facts})
        self.status = status
        self._on_status(status)
        if (heir := heir_with_room(status)) is not None:
            logger.warning("this leader hands over to a member with room", extra={"facts": {"member": heir}})
            with contextlib.suppress(UnavailableError):
                self._node.command(msgspec.json.encode({"do": "transfer", "to": heir}), LOOK_EVERY_S)
        if self.evidence is not None:
            self.evidence.add(status)

    def read_status(self) -> NodeStatus:
        """Request the present status, and add the verdicts.

        Raises:
            UnavailableError: The event loop did not respond in time, or has stopped.
        """
        status = read_status(self._node)
        performance = None if self.evidence is None else self.evidence.performance(status)
        status = msgspec.structs.replace(status, performance=performance)
        if performance is None or not status.readers:
            return status
        verdicts = tuple(one.verdict for one in judge_readers(status) if one.verdict is not None)
        performance = msgspec.structs.replace(performance, reader_verdicts=verdicts)
        return msgspec.structs.replace(status, performance=performance)

    async def run(self) -> None:
        """Poll until cancelled."""
        while True:
            await asyncio.to_thread(self.look)
            await asyncio.sleep(LOOK_EVERY_S)


def heir_with_room(status: NodeStatus) -> int | None:
    """Return the voter to which a leader at its reserve hands over. Without a majority with room, that cannot help."""
    voters = [one for one in status.members if one.role is MemberRole.VOTER]
    with_room = [one for one in voters if one.is_alive and not one.is_disk_low]
    is_low = any(one.is_disk_low for one in status.members if one.id == status.node)
    if status.role is not Role.LEADER or not is_low or 2 * len(with_room) <= len(voters):
        return None
    return max(with_room, key=lambda one: one.matched or 0).id


def changes(before: NodeStatus | None, after: NodeStatus) -> Iterator[Change]:
    """Return log records for the relevant changes from `before` to `after`."""
    if before is None or (before.role, before.term, before.leader) != (after.role, after.term, after.leader):
        facts: dict[str, object] = {"role": after.role, "term": after.term, "leader": after.leader or "none"}
        yield Change(logging.INFO, "the leader changed", facts)
    if after.disk.is_low and not (before and before.disk.is_low):
        facts = {"free_bytes": after.disk.free_bytes}
        message = "the disk has reached its reserve: messages are refused until space is freed"
        yield Change(logging.WARNING, message, facts)
    if before and before.disk.is_low and not after.disk.is_low:
        yield Change(
            logging.INFO, "the disk has enough free space again", {"free_bytes": after.disk.free_bytes}
        )
    if after.disk.is_full and not (before and before.disk.is_full):
        facts = {"free_bytes": after.disk.free_bytes}
        message = (
            "the disk is full: this node stores no data until space is freed, and then continues by itself"
        )
        yield Change(logging.ERROR, message, facts)
    if before and before.disk.is_full and not after.disk.is_full:
        yield Change(
            logging.INFO,
            "the disk has free space, and the node stores data again",
            {"free_bytes": after.disk.free_bytes},
        )
    if before and before.unverified and not after.unverified:
        yield Change(logging.INFO, "the whole log is verified", {"end": before.unverified.end})
    if after.disk.is_filling and not (before and before.disk.is_filling):
        holder = after.retention.holder
        facts = {"free_bytes": after.disk.free_bytes, "holder": "nobody"}
        if holder is not None:
            facts |= {"holder": f"{holder.kind} {holder.name or holder.id}", "held_bytes": holder.held_bytes}
        step = Step("trim it, release the oldest hold ({command}), or enlarge the disk", "service delete")
        yield Change(logging.WARNING, f"the log will fill the disk: {step.render()}", facts)
    if after.claim and not (before and before.claim):
        facts = {"term": after.claim.term, "position": after.claim.position, "damaged": after.claim.damaged}
        message = "this node may have lost acknowledged bytes; it cannot lead until it has checked this with its peers"
        yield Change(logging.WARNING, message, facts)
    if before and before.claim and not after.claim:
        yield Change(logging.INFO, "the claim of this node has ended, so it may lead again", {})
    refused = before.tls.refusals if before and before.tls else {}
    for member, why in (after.tls.refusals if after.tls else {}).items():
        # The reason may contain the current time.
        if member not in refused:
            yield Change(
                logging.ERROR,
                "TLS with a member fails: check both certificates",
                {"member": member, "why": why},
            )
    known = {member.id: member.role for member in before.members} if before else None
    members = {member.id: member.role for member in after.members}
    if known is not None and known != members:
        shown = ",".join(f"{number}:{role}" for number, role in members.items())
        yield Change(logging.INFO, "the members changed", {"members": shown})
