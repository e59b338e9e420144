"""The steps that check a backup or restore it, and the end of each history."""

import json
import re

from life.backups.family import overlap
from life.backups.operations import Operations
from life.backups.player import GameOver, nanoseconds
from life.backups.restores import OVERRIDE, Order, time_text
from life.log_facts import NAME
from life.story import require
from sequencer.cli.exits import ExitCode
from sequencer.types import FrameKind

RECOVERY_S = 60.0
"""Time within which a backup is restorable again, once nothing is in its way."""
NEXT_CHECK_S = 45.0
"""Time within which the archiver checks a store again. A harmed store counts only after such a check."""


class History(Operations):
    """Each public method is a step, as in `Operations`."""

    def probe(self, what, dice):
        """Ask `status`, `verify` or the `archiver` what can be restored, and restore exactly that."""
        what, _, only_new = what.partition(" with the ")
        source = self.main if what == "archiver" else self._source(dice)
        if not source.stores:
            return
        store = self.stores[dice.choice(source.stores)]
        keys = self.keys.split()[0] if only_new and " " in self.keys else None
        order = Order(source, [store.url], by_node=dice.random() < 0.3, keys=keys, claim=what)
        order.cuts = store.cuts
        order.mode = dice.choice(("copy", "drill"))
        if store.is_sound and (point := getattr(self, f"_ask_{what}")(order, store, dice)) is not None:
            order.point = str(point)
            self.counts[f"claims of {what}"] += 1
            if (cluster := self.restore(order)) is not None:
                cluster.destroy()

    def _ask_status(self, order, store, dice):
        words = ["backup", "status", "--store", store.url, "--cluster", order.source.uuid, "--output", "json"]
        result = self.command(*words, keys=order.keys)
        found = json.loads(result.text.splitlines()[0]) if result.code == 0 and result.text[0] == "[" else []
        ranges = [one for summary in found for one in summary["ranges"]]
        # A listing cannot show damage.
        if not ranges or store.has_damage:
            return None
        one, log = dice.choice(ranges), order.source.log
        points = [one["start"], one["end"], one["first"], one["last"]]
        frames = [it for it in log.frames if one["start"] <= it.end < one["end"]]
        if frames and len(order.source.logs) == 1:
            points += [
                dice.choice(frames).end,
                dice.choice(frames).end,
                # The first state may come from a node, whose time can be later than that of its last frame.
                time_text(max(dice.choice(frames).timestamp_ns, nanoseconds(one["first"]))),
            ]
        return dice.choice(points)

    def _ask_verify(self, order, store, _):
        excuse = self._excuse(order)
        end, stored_once = (
            max((one.end for one in parts if one.folder == order.source.uuid), default=0)
            for parts in (store.parts, store.ever)
        )
        result = self.command(
            "backup", "verify", "--store", store.url, "--cluster", order.source.uuid, keys=order.keys
        )
        require(
            excuse or result.code == 0, "a whole backup restores", f"nothing is missing, but: {result.text}"
        )
        if result.code != 0:
            return None
        # The loss of the newest part is no gap yet. It becomes one with the archiver's next part.
        return end if 0 < end < stored_once else "latest"

    def _ask_archiver(self, order, store, _):
        if (status := order.source.archiver_status()) is None:
            return None
        claim = status["stores"][order.source.stores.index(store.url)]
        if not claim["is_restorable"] or store.has_damage:
            return None
        is_stale = store.harmed_s is not None and store.harmed_s >= nanoseconds(claim["checked_at"]) / 1e9
        return None if is_stale else claim["position"]

    def drill(self, _, dice):
        """Test the backup of the bank with its code."""
        main, release = self.main, self.main.facts.books().release
        if not main.stores:
            return
        self.wait()
        order = Order(main, [dice.choice(main.stores)])
        words = ["backup", "drill", "bank:Bank", "--service", NAME, "--version", release.version]
        words += ["--store", *order.urls, "--cluster", main.uuid, "--scratch", self.ground.directory]
        is_excused = (
            self._excuse(order)
            or not main.is_archiving
            or self.calm_since_s(order.urls[0]) > order.began_s - 2
        )
        result = self.ground.wait_for(self.ground.start("drill", words, self.keys, release))
        require(result.code != ExitCode.DIFFERENT, "books are right", f"the drill differs: {result.text}")
        require(
            is_excused or result.code == 0,
            "a whole backup restores",
            f"nothing is missing, but: {result.text}",
        )
        self.counts["drills that pass"] += result.code == 0

    def _source(self, dice):
        stored = {part.folder for store in self.stores.values() for part in store.ever}
        return dice.choice([self.main, self.main, *(one for one in self.clusters if one.uuid in stored)])

    def _order(self, source, where, dice, mode):
        log = source.log
        first = next(index for index, one in enumerate(log.frames) if one.kind == FrameKind.OUTPUT)
        frames = log.frames[first : log.inherited if where == "inherited" and log.inherited > first else None]
        frame = dice.choice(frames)
        points = {
            **{one: ["latest"] for one in ("latest", "killed", "all stores", "same address")},
            "oldest": [log.frames[first].end],
            "too early": [time_text(log.frames[0].timestamp_ns - 10**9)],
            "wrong": [frame.end - 8, log.end + (1 << 20)],
        }.get(where, [frame.end, time_text(frame.timestamp_ns)])
        urls = dice.choice((source.stores, source.stores, source.stores[::-1], source.stores[:1]))
        urls = source.stores if where == "all stores" else urls
        return Order(source, list(urls), str(dice.choice(points)), mode, by_node=dice.random() < 0.4)

    def _interrupt(self, order, dice):
        """Start a restore, which is killed or loses a store at one of its requests."""
        process, store = self.launch(order), self.stores[dice.choice(order.urls)]
        faults = [lambda: self.system.kill(process)] * 2
        faults += [lambda: self._break(store, "down"), lambda: self._break(store, "flaky")]
        process.ambush = (*self._moment(dice), dice.choice(faults))

    def copy(self, what, dice):
        """Restore a copy of any cluster, look at it, and delete it."""
        source = self._source(dice)
        if source.stores:
            order = self._order(source, what, dice, dice.choice(("copy", "copy", "drill")))
            if dice.random() < 0.3:
                self._interrupt(order, dice)
            if (cluster := self.restore(order)) is not None:
                if cluster.is_drill:
                    self.command("backup", "activate", *cluster.store_flags, *cluster.flags)
                    is_off = cluster.status().retention.are_gateways_off
                    require(is_off, "one cluster acts", f"the drill {cluster} was activated")
                cluster.destroy()

    def race(self, _, dice):
        """Restore two copies at the same time."""
        if self.main.stores:
            orders = [self._order(self.main, "latest", dice, "copy") for _ in range(2)]
            for order in orders:
                self.launch(order)
            for cluster in filter(None, map(self.restore, orders)):
                cluster.destroy()

    def replace(self, what, dice):
        """Replace the cluster under traffic. The person may interrupt the restore, and then withdraw it."""
        main = self.main
        if not main.stores:
            return
        self._retire()
        order = self._order(main, what, dice, "replace")
        with self.flowing(main, pause_s=0.1):
            if what == "killed":
                process = self.launch(order)
                process.ambush = ("change", len(order.urls) + 1, lambda: self.system.kill(process))
                self.ground.wait_for(process)
                order = Order(main, order.urls, mode="replace", has_begun=True)
            elif what != "all stores" and dice.random() < 0.4:
                self._interrupt(order, dice)
                if dice.random() < 0.3 and getattr(self.ground.wait_for(order.process), "code", 1) != 0:
                    if self._reopen(main, dice):
                        return
                    order.process, order.has_begun = None, True
            cluster = self.restore(order)
        self._hand_over(order, cluster, dice)

    def contest(self, what, dice):
        """Suspend a replacement at one of its requests, for a `rival`, a second `founder`, or a `withdrawal`."""
        main = self.main
        if not main.stores:
            return
        self._retire()
        order = self._order(main, "latest", dice, "replace")
        order.by_node |= what == "founder"
        process, second, cluster = self.launch(order), None, None
        process.ambush = (*self._moment(dice), lambda: self.system.suspend(process))
        self.ground.run(20.0, lambda: process.is_paused or not process.is_running)
        self.traffic("", dice)
        if what == "withdrawal":
            self.command("backup", "activate", *main.store_flags, *main.flags)
            self.traffic("", dice)
        else:
            second = Order(main, order.urls[::-1], mode="replace", by_node=order.by_node, excuse="a rival")
            if what == "founder":
                # The founders of a cluster share the point that the first of them has chosen.
                second.uuid, second.floor = order.uuid, order.floor
            cluster = self.restore(second)
        process.is_paused = False
        has_succeeded = self.ground.wait_for(process).code == 0
        if has_succeeded and cluster is not None:
            require(what == "founder", "one cluster acts", f"two clusters replace {main}")
            states = [
                sorted(name for name in self.files_of(one) if name[0].isdigit()) for one in (order, second)
            ]
            require(states[0] == states[1], "one meaning", f"the founders begin with the files {states}")
        elif has_succeeded:
            cluster, second = self.begin(order), order
        order.has_begun = True
        self._hand_over(order if cluster is None else second, cluster, dice)

    def _hand_over(self, order, cluster, dice):
        """Go on with the replacement, or without one with the old cluster."""
        main = self.main
        if cluster is None:
            if main.status().retention.is_replaced or order.has_begun:
                require(
                    self._reopen(main, dice), "advice works", f"{main} has no successor, and stays closed"
                )
            return
        if OVERRIDE in order.flags or not main.status().retention.is_replaced:
            self.restart_archiver()
            is_closed = self.ground.run(10.0, lambda: main.status().retention.is_replaced)
            require(
                is_closed, "one cluster acts", f"the archiver of {main} runs again, and does not close it"
            )
            main.closed_at = main.log.end
        require(not main.is_acknowledging(0.2), "one cluster acts", f"{main} acknowledges a message")
        self.previous = main
        self._adopt(cluster, order)

    def replace_again(self, _, dice):
        """Try to replace the cluster that `main` has replaced."""
        if self.previous is not None:
            order = self._order(self.previous, "latest", dice, "replace")
            order.excuse = "it is replaced"
            has_met = set(order.urls) & self.main.reserved_in
            if (cluster := self.restore(order)) is not None:
                require(order.flags and not has_met, "one cluster acts", f"{cluster} acts beside {self.main}")
                cluster.destroy()

    def disaster(self, what, dice):
        """Lose the cluster, and restore it: as a replacement, or as a copy that the person activates."""
        main = self.main
        if not main.stores:
            return
        self._retire()
        self.check()
        main.destroy()
        order = self._order(main, what, dice, dice.choice(("copy", "replace")))
        order.node = main.node if what == "same address" else None
        if dice.random() < 0.3:
            self._interrupt(order, dice)
        cluster = self.restore(order)
        if cluster is not None and order.node is not None:
            main.teller.deposit()
            is_told = self.ground.run(3.0, lambda: "restored" in main.teller.refusals)
            require(is_told, "clients are told", f"a client of {main} only sees {main.teller.refusals}")
            main.teller.close()
        if cluster is None and what != "latest":
            self.heal()
            order = self._order(main, "latest", dice, order.mode)
            cluster = self.restore(order)
        self._continue_in(cluster, order)

    def _continue_in(self, cluster, order):
        if cluster is None:
            raise GameOver
        self._adopt(cluster, order)

    def _adopt(self, cluster, order):
        self.main = cluster
        self.restart_archiver()
        if cluster.status().retention.are_gateways_off:
            self._activate(cluster, order)

    def _activate(self, cluster, order):
        skipped = [word for word in order.flags if word not in (OVERRIDE, "--wait", 0)]
        words = ["backup", "activate", *cluster.store_flags, *skipped, *cluster.flags]
        result = self.command(*words)
        for advice in (r"--skip-store s3://store-\d+", r"--instead-of [-\w]+"):
            if result.code != 0 and (found := re.findall(advice, result.text)):
                words += " ".join(found).split()
                result = self.command(*words)
        rivals = [
            one
            for one in self.clusters
            if one is not cluster and not one.is_drill and overlap(one.logs[0], cluster.log) is not None
        ]
        is_off = cluster.status().retention.are_gateways_off
        require(
            is_off == (result.code != 0), "success is true", f"the gateways of {cluster} are off: {is_off}"
        )
        require(rivals or not is_off, "advice works", f"{cluster} cannot be activated: {result.text}")
        is_named = is_off or "--instead-of" in words or order.mode == "replace"
        require(is_named, "one cluster acts", f"the copy {cluster} acts, and replaces no cluster")

    def regret(self, what, dice):
        """Try to open the cluster that `main` has replaced. Unless `what` is `only`, maybe go back as advised."""
        if (old := self.previous) is None:
            return
        self.heal()
        process = self.ground.start(
            "command", ["backup", "activate", *old.store_flags, *old.flags], self.keys
        )
        result, changes = self.ground.wait_for(process), getattr(process, "changes", ())
        require(result.code != 0, "one cluster acts", f"{old} is opened beside {self.main}")
        require(not changes, "a refusal changes nothing", f"it has changed {changes}")
        require(self.main.uuid in result.text, "advice works", f"no successor is named: {result.text}")
        self.counts["refused activations"] += 1
        if not what and dice.random() < 0.5:
            self.replace("all stores", dice)

    def withdraw(self, what, dice):
        """Kill a replacement behind its records, and open the cluster; with `skipping`, first without a store."""
        main = self.main
        if not main.stores:
            return
        self._retire()
        self.heal()
        self.backup()
        process = self.launch(Order(main, main.stores, mode="replace"))
        process.ambush = ("change", 2 * len(main.stores), lambda: self.system.kill(process))
        if self.ground.wait_for(process) is None:
            self.ground.run(2.5)
            if what == "skipping":
                self._reopen_without(main.stores[-1:])
            require(self._reopen(main, dice), "advice works", f"{main} has no successor, and stays closed")

    def _reopen_without(self, skipped):
        """The archiver must close the cluster again, because a skipped store still names the replacement."""
        main = self.main
        if not skipped or len(main.stores) < 2:
            return
        self.heal()
        self.restart_archiver()
        self.ground.run(2.5)
        main.check()
        main.closed_at = None
        self.command("backup", "activate", *main.store_flags, "--skip-store", *skipped, *main.flags)
        is_closed = self.ground.run(10.0, lambda: main.status().retention.is_replaced)
        require(is_closed, "one cluster acts", f"{main} stays open, and {skipped[0]} names its replacement")
        self.counts["clusters opened without a store"] += 1

    def _reopen(self, cluster, dice):
        """Open a cluster again; return False if the command says that its replacement has finished."""
        self.heal()
        cluster.check()
        cluster.closed_at = None
        is_closed = cluster.status().retention.is_replaced
        if (
            not is_closed
            or dice.random() < 0.5
            or self.command("backup", "activate", *cluster.flags).code != 0
        ):
            result = self.command("backup", "activate", *cluster.store_flags, *cluster.flags)
            if "may have acted" in result.text:
                return False
            require(
                result.code == 0 or not is_closed, "advice works", f"{cluster} stays closed: {result.text}"
            )
        if dice.random() < 0.7:
            self.restart_archiver()
        self.ground.run(2.5)
        require(cluster.is_acknowledging(), "success is true", f"{cluster} was opened, and takes no message")
        self.counts["clusters opened again"] += 1
        return True

    def _retire(self):
        if self.previous is not None:
            self.check()
            self.previous.destroy()
            self.previous = None

    # The end.

    def finish(self):
        """Do what the guide says until the archiver calls every store restorable. Then lose the cluster."""
        main = self.main
        self._retire()
        self.heal()
        self.backup()
        if any(not one.is_running for one in main.replicas.values()):
            main.start_replicas(self.keys)
        self._require_answers()
        end_s, goal = self.system.time() + RECOVERY_S, main.log.end

        stored_s = {}

        def counts(url, claim):
            if claim["position"] < goal:
                return False
            # An object may be lost before the store has the log that needs it.
            since_s = self.stores[url].harmed_s and stored_s.setdefault(url, self.system.time())
            return claim["is_restorable"] and nanoseconds(claim["checked_at"]) / 1e9 > (since_s or 0)

        def is_restorable():
            claims = zip(main.stores, main.archiver_status()["stores"], strict=True)
            return all([counts(url, claim) for url, claim in claims])  # noqa: C419  # each notes its time

        for attempt in range(1000):
            main.teller.deposit()
            self.ground.run(0.5)
            self.check()
            if is_restorable():
                break
            if attempt % 20 == 5:
                self._fill()
                self.snapshot("all", None)
            late_s = max([end_s, *(one + NEXT_CHECK_S for one in stored_s.values() if one < end_s)])
            require(
                self.system.time() < late_s,
                "a backup recovers",
                f"the archiver says {main.archiver_status()}",
            )
        main.destroy()
        has_damage = any(self.stores[url].has_damage for url in main.stores)
        cluster = self.restore(Order(main, main.stores, claim="" if has_damage else "the archiver"))
        if cluster is not None:
            count, wanted = cluster.log.inherited, main.log.count_before(goal)
            is_whole = cluster.log.line[1][0] is main.log and count >= wanted
            require(is_whole, "nothing is lost", f"{cluster} lacks the log of {main} in front of {goal}")
