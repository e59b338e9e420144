"""Restores: how the person orders one, and what each outcome must look like."""

import re
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import UUID, uuid4

from life.backups.cluster import ANSWER_S, Cluster, make_config
from life.backups.player import DAY_S, Player, nanoseconds
from life.story import Violation, require
from msgspec.structs import replace
from sequencer.backup import read_origin
from sequencer.node.config_file import config_to_toml, read_config
from sequencer.object_store import ObjectStore
from support.stepped.cluster import ADDRESS

OVERRIDE = "--assume-dead"
START_S = 2.0
"""Time within which the services of a restored cluster answer, besides the latency of their requests to stores."""


@dataclass
class Order:
    """A restore that the person wants.

    Attributes:
        urls: The stores that the command names.
        mode: `copy`, `drill` or `replace`.
        by_node: Whether `sequencer node --restore` does it, instead of `sequencer backup restore`.
        claim: Who has called the point restorable; empty if nobody has.
        cuts: The cuts that retention had announced before that; by default, before the restore.
        flags: The consents that its refusals have advised.
        excuse: Why it may be refused, if only the step knows that.
        uuid: With `by_node`, the UUID of the new cluster.
        node: The stepped node of a lost cluster, if the new one gets its address.
        floor: `latest` must lie here or later.
        has_begun: Whether an attempt may have changed a store.
        met_flaky_store: Whether a store was flaky when the last attempt began.
    """

    source: Cluster
    urls: list
    point: str = "latest"
    mode: str = "copy"
    by_node: bool = False
    keys: str | None = None
    claim: str = ""
    cuts: frozenset | None = None
    flags: list = field(default_factory=list)
    excuse: str = ""
    uuid: UUID = field(default_factory=uuid4)
    node: Any = None
    name: str = ""
    has_begun: bool = False
    met_flaky_store: bool = False
    began_s: float = 0.0
    floor: int = 0
    process: Any = None

    @property
    def used(self):
        """The stores that it does not skip."""
        return [url for url in self.urls if url not in self.flags]


def time_text(time_ns):
    """Return the first time in microseconds that is not before a time of the log."""
    return (datetime.fromtimestamp(0, UTC) + timedelta(microseconds=-(-time_ns // 1000))).isoformat()


class Restores(Player):
    """Runs restores, and judges them."""

    def launch(self, order):
        """Start the command of a restore, or repeat it, and return its process."""
        is_new, order.name = not order.name, order.name or self.new_name()
        directory = self.ground.directory / order.name
        if order.by_node and is_new:
            directory.mkdir()
            config = make_config(order.uuid, uuid4(), directory / "node-1")
            (directory / "node-1.toml").write_text(config_to_toml(config))
        words = ["backup", "restore", "--into", directory, "--nodes", 1, "--at", order.point, "--cluster"]
        if order.by_node:
            words = ["node", "--config", directory / "node-1.toml", "--init", "--restore", order.point]
            words.append("--restore-cluster")
        words += [order.source.uuid, *(word for url in order.used for word in ("--store", url)), *order.flags]
        words += [] if order.mode == "copy" else [f"--{order.mode}"]
        if is_new:
            log = order.source.log
            listed = [one for url in order.used for one in self.stores[url].parts if log.has(one)]
            ends = [one.end for one in listed if one.folder == order.source.uuid]
            order.floor = order.floor or max(ends or self._ends(order), default=0)
        keys = self.keys if order.keys is None else order.keys
        stores = [self.stores[url] for url in order.used]
        order.met_flaky_store = any(not (one.is_sound or one.is_down) for one in stores)
        order.process = self.ground.start(f"restore of {order.name}", words, keys)
        return order.process

    def restore(self, order):
        """Repeat a restore with the consents that it advises; return the new cluster, or None after a refusal."""
        cuts = self._cuts(order) if order.cuts is None else order.cuts
        for _ in range(5):
            excuse = order.excuse or self._excuse(order)
            if order.process is None:
                self.launch(order)
            process, order.process = order.process, None
            result = self.ground.wait_for(process)
            order.has_begun |= hasattr(process, "changes")
            if result is not None and result.code == 0:
                return self.begin(order)
            if result is None or order.met_flaky_store or getattr(process, "ambush", None):
                self.counts["interrupted restores"] += 1
                self.heal()
                continue
            is_waiting = order.mode == "replace" and OVERRIDE in result.text and OVERRIDE not in order.flags
            changes = getattr(process, "changes", ())
            require(is_waiting or not changes, "a refusal changes nothing", f"it has changed {changes}")
            if self._follow_advice(order, result.text, is_waiting=is_waiting):
                continue
            self.counts["refused restores"] += 1
            # Since the check, retention may have cut the store, or the archiver may have found a lost tail.
            is_cut = self._cuts(order) - cuts
            text = f"{order.claim} calls {order.point} restorable, but: {result.text}"
            require(not order.claim or is_cut, "restorable is true", text)
            require(excuse, "a whole backup restores", f"nothing is missing, but: {result.text}")
            return None
        raise Violation("advice works", "a restore fails five times")

    def _cuts(self, order):
        return frozenset().union(*(self.stores[url].cuts for url in order.urls))

    def _follow_advice(self, order, text, *, is_waiting):
        source = order.source
        if is_waiting:
            is_calm = any(
                self.calm_since_s(url) < order.began_s for url in order.used if url in source.stores
            )
            text = f"{source} and its archiver run, but the restore has not seen it close"
            require(not (source.is_archiving and is_calm), "nothing is lost", text)
            order.flags.append(OVERRIDE)
            return True
        skipped = [
            url for url in re.findall(r"--skip-store (s3://store-\d+)", text) if url not in order.flags
        ]
        if "--skip-store." in text:
            skipped += [url for url in order.used if self.stores[url].is_down]
        if not set(order.used) - set(skipped):
            return False
        order.flags += [word for url in dict.fromkeys(skipped) for word in ("--skip-store", url)]
        return bool(skipped)

    def _excuse(self, order):
        """Return why a restore may be refused; empty if one of its stores has all log up to its point."""
        source, stores = order.source, [self.stores[url] for url in order.used]
        log, order.began_s = source.log, self.system.time()
        if order.keys is not None or any(one.harmed_s is not None or not one.is_sound for one in stores):
            return "a key or an object may be missing"
        if any(len(one.logs) > 1 for one in self.clusters):
            return "a tail was lost"
        count = self._count_at(order, log)
        if not 0 < count <= len(log.frames):
            return "the point is not in the log"
        frame, window_s = log.frames[count - 1], self.setting.window_days * DAY_S
        if order.point.isdigit() and int(order.point) != frame.end:
            return "no frame ends there"
        if window_s and order.point != "latest" and frame.timestamp_ns / 1e9 < order.began_s - window_s + 60:
            return "the point is older than the window"
        # Only the next frame shows that a time has passed.
        end = frame.end + (order.point != "latest" and not order.point.isdigit())
        known = [one for one in stores if source.reserved_in is None or one.url in source.reserved_in]
        is_whole = end <= log.end and all(
            any(part.folder == source.uuid for part in one.ever) and log.missing(one.ever, 0, end) is None
            for one in stores
        )
        return "" if is_whole and known == stores else "log is missing"

    def _count_at(self, order, log):
        """Return the number of frames in front of the point of an order; for `latest`, the least one."""
        if order.point == "latest":
            return log.count_before(order.floor)
        if order.point.isdigit():
            return log.count_before(int(order.point))
        return log.count_until(nanoseconds(order.point))

    def _ends(self, order):
        return [
            one.end for url in order.used for one in self.stores[url].parts if one.folder == order.source.uuid
        ]

    def begin(self, order):
        """Start the cluster that a restore has written, and check that it continues the right log."""
        config = replace(
            read_config(self.ground.directory / order.name / "node-1.toml"), listen=ADDRESS, peers=()
        )
        source, keys = order.source, self.keys if order.keys is None else order.keys
        store = order.used[0]
        reader = self.system.start(
            "the test", lambda: read_origin(ObjectStore(store), str(config.cluster)), keys
        )
        self.heal()
        origin = self.ground.wait_for(reader)
        position, what = (
            origin.position,
            f"the restore of {source} to {order.point} ends at {origin.position}",
        )
        source.read()
        logs = [one for one in source.logs if one.is_point(position, origin.time_ns)]
        require(logs, "the point is right", f"{what}, where no frame of that time ends")
        log = logs[-1]
        count, wanted = log.count_before(position), self._count_at(order, log)
        is_right = count >= wanted if order.point == "latest" else count == wanted
        require(is_right, "the point is right", f"{what}, behind {count} frames instead of {wanted}")
        if order.point.isdigit():
            require(position == int(order.point), "the point is right", what)
        cluster = self.add_cluster(order.name, config, order.used, order.node)
        cluster.is_drill, cluster.reserved_in = order.mode == "drill", set(order.used)
        cluster.start(self.files_of(order), log, position)
        require(
            cluster.log.start > source.log.end, "one meaning", f"{cluster} begins within the log of {source}"
        )
        cluster.is_copy = is_off = cluster.status().retention.are_gateways_off
        require(
            is_off == (order.mode != "replace") or (is_off and source.is_copy),
            "one cluster acts",
            f"the gateways of {cluster} are off: {is_off}",
        )
        self.counts[f"restores: {order.mode}"] += 1
        if order.mode == "replace":
            self._check_replacement(order, position)
        self._start_services(order, cluster, keys)
        return cluster

    def files_of(self, order):
        """Return the files of the log that a restore has written."""
        folder = self.ground.directory / order.name / "node-1" / "log"
        return {one.name: one.read_bytes() for one in sorted(folder.iterdir())}

    def _check_replacement(self, order, position):
        source = order.source
        if OVERRIDE in order.flags or not source.is_alive:
            self.counts["replacements on the word of a person"] += 1
            return
        text = f"{source} still takes messages, although nobody has overridden the wait"
        require(source.status().retention.is_replaced, "one cluster acts", text)
        source.closed_at = source.closed_at or source.log.end
        lost = [at for at, _ in source.teller.acknowledged[source.acknowledged_from :] if at >= position]
        require(order.point != "latest" or not lost, "nothing is lost", f"{source} has acknowledged {lost}")

    def _start_services(self, order, cluster, keys):
        began_s = self.system.monotonic()
        cluster.start_replicas(keys)
        if not cluster.answers(ANSWER_S):
            text = f"the restore of {cluster} has succeeded, but its services do not answer"
            raise Violation("restorable is true", text)
        requests = sum(getattr(one, "counts", {}).get("request", 0) for one in cluster.replicas.values())
        took_s = self.system.monotonic() - began_s
        is_fast = took_s < START_S + 2 * self.setting.latency_s * requests or cluster.log.inherited == 0
        text = f"the services of {cluster} need {took_s:.1f} s for {requests} requests to the stores"
        require(is_fast, "stored log is read fast", text)

    def heal(self, *_):
        """End the outages of all stores."""
        for url, store in self.stores.items():
            if not store.is_sound:
                store.heal()
                # The pauses between the attempts of an archiver double.
                self.disturb(url, min(31.0, 2.0 + 2 * (self.system.time() - store.failed_s)))
