"""Judges the free space of the nodes, the growth of the log, and the speed of syncs."""

from collections.abc import Iterator
from typing import Final

from sequencer._problems import Step
from sequencer._text._units import size_text, span_text
from sequencer.admin._gateway_holds import gateway_hold_steps
from sequencer.admin._verdicts import node_verdicts
from sequencer.monitoring.doctor._findings import Finding, Verdict, advised, nodes_text
from sequencer.monitoring.doctor._observations import Observations
from sequencer.node.config import Durability
from sequencer.node.status import Holder, MemberRole, NodeStatus, Role
from sequencer.performance.values import VerdictKind

# The plugin for kubectl replaces these steps, because the operator manages the settings and the archiver.
SET_LIMIT: Final = Step(
    "Set up a backup, or set `limits.retain_bytes`, so that the leader trims the log that nobody holds."
)
CHECK_ARCHIVER: Final = Step("Check that {command} runs.", "backup archiver")
CHECK_STORE: Final = Step("Check that {command} runs, and reaches this store.", "backup archiver")
START_ARCHIVER: Final = Step(
    "To let the archive keep this log instead, run {command}, and give its --store to the replicas too.",
    "backup archiver",
)

_SPACE = {
    "is_full": Finding(
        Verdict.FAILED, "disk_full", "The disk is full on {}. Nothing is stored there until there is space."
    ),
    "is_low": Finding(
        Verdict.FAILED,
        "disk_low",
        "The disk has reached its reserve on {}. The cluster refuses messages while this holds for the leader or a "
        "majority.",
    ),
}
"""Flags in the status of a disk, the worst first, with their findings."""


def judge_disks(seen: Observations) -> Iterator[Finding]:
    """Return the findings of the check `disks`."""
    yield from seen.unchecked()
    if (newest := seen.newest) is None:
        return
    rest = seen.nodes
    for flag, kind in _SPACE.items():
        if found := [one for one in rest if getattr(one.disk, flag)]:
            where = f"{nodes_text(one.node for one in found)} ({_least_free(found)} free)"
            text, lines = kind.text.format(where), _space_advice(seen, newest)
            yield advised(kind.verdict, kind.code, text, *lines, options=seen.options)
            rest = [one for one in rest if one not in found]
    filling = {
        one.node: found
        for one in rest
        for found in node_verdicts(one)
        if found.kind == VerdictKind.DISK_FILLING
    }
    if filling:
        # A verdict whose cause is the log leaves its steps to this command.
        lines = [
            line
            for one in filling.values()
            for line in (_space_advice(seen, newest) if one.is_log_the_cause else [one.steps])
        ]
        text = " ".join(one.text for one in filling.values())
        yield advised(Verdict.WARNING, "disk_filling", text, *dict.fromkeys(lines), options=seen.options)
    if rest := [one for one in rest if one.node not in filling]:
        text = f"At least {_least_free(rest)} are free on {nodes_text(one.node for one in rest)}."
        yield Finding(Verdict.OK, "disk_space", text)
    if len(rest) == len(seen.nodes):
        yield from _growth(seen, newest)
    yield from _syncs(seen)


def _least_free(nodes: list[NodeStatus]) -> str:
    return size_text(min(one.disk.free_bytes for one in nodes))


def _space_advice(seen: Observations, newest: NodeStatus) -> list[tuple[Step, ...]]:
    lines: list[tuple[Step, ...]] = [
        (Step("Free space on the disk, or enlarge it; the nodes notice that by themselves."),)
    ]
    with_space = [one.node for one in seen.nodes if one.is_voter and one.is_caught_up and not one.disk.is_low]
    voters = sum(one.role is MemberRole.VOTER for one in seen.members)
    if seen.leader is not None and seen.leader.disk.is_low and 2 * len(with_space) > voters:
        refuses = Step(f"Node {seen.leader.node} is the leader, so the cluster refuses messages now.")
        transfer = Step("It accepts them again after {command}.", "leader transfer", (str(with_space[0]),))
        lines.append((refuses, transfer))
    if (holder := newest.retention.holder) is not None:
        lines.append((Step(_holds(holder)), *_release_steps(holder)))
    if not _limit(newest):
        lines.append((SET_LIMIT,))
    return lines


def _limit(node: NodeStatus) -> int:
    return node.retention.keep_bytes or (0 if node.process is None else node.process.retain_bytes)


def _growth(seen: Observations, newest: NodeStatus) -> Iterator[Finding]:
    """Compare the size of the log with its limit."""
    if newest.process is None:
        return
    limit, holder = _limit(newest), newest.retention.holder
    stored = f"The log takes {size_text(newest.positions.end - newest.positions.start)}"
    held = "" if holder is None else f" {_holds(holder)}"
    if limit == 0:
        yield Finding(
            Verdict.NOTE,
            "no_log_limit",
            f"{stored}, and grows without a limit.{held}",
            SET_LIMIT.purpose,
        )
    elif holder is not None and holder.held_bytes > 2 * limit:
        # A hold moves in steps, so it may exceed the limit a little in normal operation.
        text = f"{stored}, although its limit is {size_text(limit)}.{held}"
        yield advised(Verdict.WARNING, "trim_held", text, _release_steps(holder), options=seen.options)
    else:
        yield Finding(Verdict.OK, "log_limit", f"{stored}, and is trimmed to {size_text(limit)}.{held}")


def _holds(holder: Holder) -> str:
    return f"{holder.title} holds {size_text(holder.held_bytes)}, from position {holder.position} on."


def _release_steps(holder: Holder) -> tuple[Step, ...]:
    if holder.kind == "archive" and holder.name is not None:
        return (
            CHECK_STORE,
            Step("If the store is lost or no longer used", "backup release-hold", (holder.name,)),
        )
    if holder.kind == "archive":
        return (
            CHECK_ARCHIVER,
            Step("If you want no backup any more", "backup release-hold"),
        )
    if holder.kind == "service":
        name = holder.name or str(holder.id)
        return (
            START_ARCHIVER,
            Step(
                "If the service is no longer needed, stop its replicas, and run {command}.",
                "service delete",
                (name,),
            ),
        )
    if holder.kind == "gateway":
        return gateway_hold_steps(holder.name or "")
    if holder.kind == "reader":
        name = holder.name or ""
        return (
            Step("{command} shows why its cursor does not move.", "reader status", (name,)),
            Step("If the reader is no longer needed, stop it, and run {command}.", "reader delete", (name,)),
        )
    return (Step("The program that has set this pin must move or release it."),)


def _syncs(seen: Observations) -> Iterator[Finding]:
    limits, fast = seen.thresholds, {}
    for one in seen.nodes:
        syncs = one.disk.syncs
        if one.role is Role.HALTED:
            yield Finding(
                Verdict.FAILED,
                "storage_failed",
                f"Node {one.node} has halted, because a write or a sync has failed.",
                "Read the reason in its log, and check the disk before you restart the node. If the disk is faulty, "
                "replace the member; see docs/guides/disasters.md.",
            )
        elif syncs is None or one.durability is not Durability.FSYNC:
            # With `memory` durability, no acknowledgement waits for a sync.
            continue
        elif syncs.longest_s > limits.sync_longest_s or syncs.total_s > limits.sync_mean_s * syncs.count:
            mean = f"{span_text(syncs.total_s / syncs.count)} on average, and " if syncs.count else ""
            yield Finding(
                Verdict.WARNING,
                "slow_syncs",
                f"In the last minute, syncs on node {one.node} took {mean}up to {span_text(syncs.longest_s)}. Each "
                "message waits for the syncs of a majority.",
                "Give the log a faster disk, or one that it does not share.",
            )
        elif syncs.count:
            fast[one.node] = syncs.longest_s
        else:
            yield Finding(
                Verdict.NOTE, "no_syncs", f"Node {one.node} had nothing to sync in the last minute."
            )
    if fast:
        text = f"In the last minute, no sync on {nodes_text(fast)} took more than {span_text(max(fast.values()))}."
        yield Finding(Verdict.OK, "syncs", text)
