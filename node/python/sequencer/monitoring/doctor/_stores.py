"""Judges whether the object stores have the log of this cluster, and how far they lag behind it."""

from collections.abc import Iterator
from typing import Final

from sequencer._problems import Step
from sequencer._text._units import size_text, span_text
from sequencer.monitoring.doctor._bases import judge_bases
from sequencer.monitoring.doctor._findings import Finding, Verdict, advised, listed
from sequencer.monitoring.doctor._observations import NO_LEADER_STATUS, NO_STATUS, Observations, StoreProbe
from sequencer.node.status import NodeStatus

_HOLD_LAG_BYTES: Final = 512 << 20
"""A hold moves in steps: of 16 MiB by default, and of 256 MiB while the archiver verifies older log."""


def judge_stores(seen: Observations) -> Iterator[Finding]:
    """Return the findings of the check `stores`."""
    newest = seen.newest
    is_archived = newest is not None and newest.retention.archived is not None
    stores = [one for one in seen.stores if not one.is_default or one.runs or one.error]
    for store in stores:
        yield from _judge_store(seen, store)
    yield from judge_bases(seen)
    if newest is None:
        yield NO_STATUS
    elif not stores and is_archived:
        text = "The cluster's log is archived, but no store with it is known here."
        yield Finding(Verdict.UNKNOWN, "no_store_named", text, "Name the stores with --store.")
    elif not stores:
        yield advised(
            Verdict.NOTE,
            "no_backup",
            "The log is not archived, so the cluster cannot be restored after the loss of a majority.",
            [
                Step(
                    "For a backup, run {command}; see docs/guides/backup-and-restore.md.",
                    "backup archiver",
                    ("--store", "URL"),
                )
            ],
            options=seen.options,
        )
    else:
        given = [one.name for one in stores]
        others = [one.store for one in newest.retention.stores if one.store not in given]
        # A store that could not be read has no name, and may be one of the others.
        if others and all(given):
            text = f"The cluster also has {listed(others)}, whose log and records of a replacement were not checked."
            yield Finding(Verdict.NOTE, "store_not_named", text, "Name all stores with --store.")


def _judge_store(seen: Observations, store: StoreProbe) -> Iterator[Finding]:
    where, newest = store.location, seen.newest
    if store.is_silent:
        advice = "Check the store's address and the network. A large store may need a longer --timeout."
        yield Finding(Verdict.UNKNOWN, "store_silent", f"{where} was not checked: {store.error}.", advice)
    elif store.error:
        advice = "Check the URL, this host's credentials for the store, and SEQUENCER_STORE_KEY if it is encrypted."
        yield Finding(Verdict.FAILED, "store_unreadable", store.error, advice)
    elif not store.runs:
        if seen.cluster:
            others = f", only that of {listed(store.other_clusters)}" if store.other_clusters else ""
            yield advised(
                Verdict.FAILED if others else Verdict.WARNING,
                "store_of_other_cluster" if others else "store_empty",
                f"{where} has no log of cluster {seen.cluster}{others}.",
                [
                    Step("Check the URL."),
                    Step(
                        "If it is right: start {command}, and read its log if it runs already.",
                        "backup archiver",
                    ),
                ],
                options=seen.options,
            )
    else:
        if store.damaged:
            oldest, *later = store.damaged
            yield advised(
                Verdict.FAILED,
                "store_damaged",
                f"{where} has damaged objects: {listed(store.damaged)}.",
                [Step("Run {command} with all stores.", "backup verify", ("--repair",))],
                [
                    Step(
                        "If no copy is left, run {command} for each service.", "service snapshot", ("NAME",)
                    ),
                    Step(
                        "Then give up the points that need these objects, with {command}.",
                        "backup verify",
                        ("--accept", oldest, *(word for name in later for word in ("--accept", name))),
                    ),
                ],
                options=seen.options,
            )
        if store.has_check_crashed:
            yield advised(
                Verdict.UNKNOWN,
                "store_check_crashed",
                f"The archiver's last check of {where} has crashed, so it does not know whether a restore would work.",
                [
                    Step("Read the error in the archiver's log."),
                    Step("{command} checks the store meanwhile.", "backup verify"),
                ],
                options=seen.options,
            )
        if (lack := store.lack) is not None and store.is_restorable:
            yield advised(
                Verdict.WARNING, "store_cold_for_reader", lack.text, lack.steps, options=seen.options
            )
        if lack is not None and lack.steps and not store.is_restorable:
            text = f"The present cluster cannot be restored from {where}. {lack.text}"
            yield advised(Verdict.FAILED, "store_not_restorable", text, lack.steps, options=seen.options)
        elif not store.is_restorable:
            yield advised(
                Verdict.FAILED,
                "store_not_restorable",
                f"{where} has the log without a gap only from {store.runs[-1][0]} on, and lacks a snapshot from "
                "there on, so the present cluster cannot be restored from it.",
                [
                    Step(
                        "Run {command} for each service, while its replicas use this store.",
                        "service snapshot",
                        ("NAME",),
                    ),
                    Step("{command} names the missing snapshots.", "backup verify"),
                ],
                options=seen.options,
            )
        elif len(store.runs) > 1:
            yield advised(
                Verdict.WARNING,
                "store_gap",
                f"{where} lacks the log from {store.runs[-2][1]} to {store.runs[-1][0]}.",
                [Step("{command} says which points can still be restored.", "backup verify")],
                options=seen.options,
            )
        if seen.leader is not None:
            yield from _judge_replacement(seen, store, seen.leader)
            yield _judge_lag(seen, store, seen.leader)
            yield from _judge_hold(store, seen.leader)
        elif newest is not None:
            yield NO_LEADER_STATUS


def _judge_replacement(seen: Observations, store: StoreProbe, leader: NodeStatus) -> Iterator[Finding]:
    if store.replaced_by is not None and not leader.retention.is_replaced:
        yield advised(
            Verdict.FAILED,
            "replaced_but_open",
            f"{store.location} says that cluster {store.replaced_by} replaces this one, which is not closed.",
            [
                Step("To close this cluster, run {command} with that store.", "backup archiver"),
                Step("If that restore has not finished, {command} withdraws it.", "backup activate"),
            ],
            options=seen.options,
        )


def _judge_hold(store: StoreProbe, leader: NodeStatus) -> Iterator[Finding]:
    hold = next((one for one in leader.retention.stores if one.store == store.name), None)
    # The store was listed after the leader had answered.
    end = min(store.runs[-1][1], leader.positions.commit)
    if hold is not None and hold.end >= store.runs[-1][0] and end - hold.end > _HOLD_LAG_BYTES:
        yield Finding(
            Verdict.WARNING,
            "store_hold_stuck",
            f"{store.location} has the log up to {end}, but its hold keeps the log on the nodes from {hold.end} on.",
            "Read the archiver's log. After a restart, the archiver first verifies this part; a large --report-mib "
            "delays the hold too.",
        )


def _judge_lag(seen: Observations, store: StoreProbe, leader: NodeStatus) -> Finding:
    where, (first, end) = store.location, store.runs[-1]
    has = f"{where} has the log from {first} to {end}"
    if end >= leader.positions.commit:
        return Finding(Verdict.OK, "store_current", f"{has}, which is all that is committed.")
    behind = size_text(leader.positions.commit - end)
    if end < leader.positions.start:
        return Finding(
            Verdict.FAILED,
            "store_left_behind",
            f"{has}, but the nodes have it only from {leader.positions.start} on. They cannot fill this gap.",
            "Copy the missing objects from another store of this cluster. Otherwise begin a new backup in an empty "
            "store, and take a snapshot of each service.",
        )
    if end < (leader.retention.archived or 0):
        return advised(
            Verdict.FAILED,
            "store_not_written",
            f"{has}, but the cluster counts it as archived up to {leader.retention.archived}, and may trim it.",
            [Step("Add this store to the --store options of the running {command}.", "backup archiver")],
            options="",
        )
    if store.waiting_since_s is None:
        return Finding(
            Verdict.UNKNOWN,
            "store_lag_unknown",
            f"{has}, and lacks {behind}. It is unknown for how long. {store.waiting_error}".rstrip(),
            "Repeat this check with credentials that may read the log.",
        )
    # Frames carry the time of the log, which may differ from the clocks of this host and of the leader.
    wall_s = seen.now.timestamp() if leader.process is None else leader.process.time_s
    log_s = wall_s + (leader.clock.ahead_ns - leader.clock.held_back_ns) / 1e9
    lag_s = max(0.0, log_s - store.waiting_since_s)
    text = f"{has}, and lags by {span_text(lag_s)} ({behind})."
    if lag_s > seen.thresholds.store_lag_s:
        start = Step("Start {command}, and read its log if it runs already.", "backup archiver")
        return advised(Verdict.WARNING, "store_lags", text, [start], options=seen.options)
    return Finding(Verdict.OK, "store_current", text)
