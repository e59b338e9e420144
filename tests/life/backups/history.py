"""The steps of a history of backups: what clients, the person and bad luck do, and what each of them may expect."""

import json

from life.backups import stamps
from life.backups.cluster import RELEASES
from life.backups.family import overlap, parts_among
from life.backups.player import DAY_S, MARGIN_S, GameOver, nanoseconds
from life.backups.restores import OVERRIDE, Order, Restores, time_text
from life.log_facts import NAME
from life.story import require
from sequencer.object_store import new_key
from sequencer.types import FrameKind
from support.stepped.cluster import SMALL_LIMITS

RECOVERY_S = 60.0
"""Time within which a backup is restorable again, once nothing is in its way."""
_OBJECTS = {"part": ".frames", "state": ".state", "snapshot": ".data", "manifest": ".json"}


class History(Restores):
    """Each public method is a step. It takes the argument of the step, and a generator for its choices.

    A step that does not apply to the present state does nothing.
    """

    # Clients and time.

    def traffic(self, what, dice):
        """Send some messages, or with `busy` so many that the archiver stores dozens of parts."""
        teller = self.main.teller
        if what == "busy":
            with self.flowing(self.main, pause_s=0.1):
                self.ground.run(4.0)
        for _ in range(dice.randint(1, 3)):
            if dice.random() < 0.2:
                teller.hold("cy", dice.randint(1, 9), dice.choice((1, 3600)))
            teller.deposit(dice.choice(("ann", "bob", "cy")), dice.randint(20, 60))
        self.ground.run(dice.choice((0.0, 0.01, 0.1)))

    def wait(self, *_):
        """Let the time pass within which the archiver stores all messages."""
        self.ground.run(self.setting.delay_s + MARGIN_S + 0.1)

    def quiet(self, what, dice):
        """Let hours, days or years pass in some jumps, with a rare deposit."""
        self._retire()
        span_s = {"hours": 3700, "days": 2 * DAY_S, "years": 200 * DAY_S}[what]
        for _ in range(dice.randint(2, 5)):
            self.system.jump(dice.uniform(1, 2) * span_s)
            self.disturb(seconds=2.0)
            self.ground.run(0.3)
            if dice.random() < 0.4:
                self.main.is_acknowledging()

    # Services.

    def new_service(self, *_):
        """Start the second service."""
        if 0 not in self.main.replicas:
            self.main.start_replica(0, self.keys)
            text = "a new service does not register"
            require(self.ground.run(2.0, lambda: self.main.has_stamps), "a service comes back", text)
            self._require_answers()

    def snapshot(self, what, dice):
        """Ask for a stored snapshot of one service, or of `all`."""
        names = [NAME, *[stamps.NAME] * (0 in self.main.replicas)]
        for name in names if what == "all" else [dice.choice(names)]:
            self.command("service", "snapshot", name, "--wait", 2, *self.main.store_flags, *self.main.flags)

    def promote(self, *_):
        """Promote the next release of the bank, and stop the one before. Histories of versions judge a refusal."""
        main = self.main
        version = main.facts.books().release.version + 1
        if version > len(RELEASES) or main.facts.pending is not None:
            return
        main.start_replica(version, self.keys)
        for _ in range(3):
            for _ in range(4):
                self.ground.run(0.11)
                main.teller.deposit()
            words = ["--version", version, "--min-messages", 2, "--wait", 4, "--may-lose", "--no-way-back"]
            if self.command("service", "canary", "promote", NAME, *words, *main.flags).code == 0:
                self.counts["promotions"] += 1
                break
        if main.facts.read().pending is None:
            main.wipe_replicas(version - (main.facts.books().release.version == version))

    def lose_disk(self, *_):
        """Lose the disks of all replicas. They must come back from the stores and the node."""
        if not self.is_harmed and all(self.stores[url].is_sound for url in self.main.stores):
            self.main.wipe_replicas()
            self.main.start_replicas(self.keys)
            self._require_answers()

    def _require_answers(self):
        if not self.main.answers():
            is_sound = all(self.stores[url].is_sound for url in self.main.stores)
            require(self.is_harmed or not is_sound, "a service comes back", "the services do not answer")
            raise GameOver

    # The node.

    def trim(self, what, _):
        """Fill a segment, and trim as much as the cluster allows: at once, or after the archiver had its time."""
        main = self.main
        self._fill()
        if what != "now":
            self.wait()
        status = main.status()
        floor = min(
            status.positions.snapshot, getattr(status.retention.holder, "position", status.positions.end)
        )
        self.check()
        if floor > status.retention.floor and self.command("trim", floor, *main.flags).code == 0:
            self.ground.run(0.1)
            self.counts["trims"] += main.status().positions.start > status.positions.start

    def _fill(self):
        """Write more than a segment, and wait until the node has saved a snapshot of its core."""
        main = self.main
        main.is_acknowledging()
        for _ in range(SMALL_LIMITS.segment_bytes // SMALL_LIMITS.payload_bytes + 1):
            main.teller.publish(bytes(SMALL_LIMITS.payload_bytes))
            self.ground.run(0.05)

    def restart_node(self, *_):
        """Kill the node, and start it again."""
        self.main.node.start()
        self.main.wait_for_leader()
        self.disturb(seconds=2.0)

    def cut(self, *_):
        """Cut all connections to the node."""
        self.main.node.cut_connections()
        self.disturb(seconds=2.0)

    def lose_tail(self, _, dice):
        """Put an image of the node's disk back, and write on beyond the end of the stored log."""
        main, is_same_term, had_archiver = self.main, dice.random() < 0.5, self.main.is_archiving
        self._retire()
        self.ground.run(0.1)
        image = main.image()
        if is_same_term:
            self.restart_node()
        self.traffic("", dice)
        if dice.random() < 0.3:
            self.snapshot("", dice)
        self.wait()
        self.check()
        main.kill_archiver()
        main.wipe_replicas()
        main.teller.close()
        main.acknowledged_from, self.is_risky = len(main.teller.acknowledged), True
        self.story.tell("the node starts from the image")
        main.start(image, main.log)
        main.start_replicas(self.keys)
        for _ in range(dice.choice((0, 8, 8))):
            main.teller.deposit("cy", 33)
        self.ground.run(0.1)
        if had_archiver:
            self.restart_archiver()
        self.counts["lost tails"] += 1
        self._require_answers()

    # The archiver, its stores and its keys.

    def backup(self, *_):
        """Give the cluster its stores, unless it has some, and start its archiver."""
        main = self.main
        if not main.stores:
            main.stores = [self.new_store() for _ in range(self.setting.stores)]
            self._restart_all()
        elif not main.is_archiving:
            self.restart_archiver()

    def _restart_all(self):
        main = self.main
        main.kill_archiver()
        main.start_replicas(self.keys)
        self.restart_archiver()

    def stop_archiver(self, *_):
        """Stop the archiver in an orderly way."""
        if self.main.archiver is not None:
            self.ground.stop(self.main.archiver)
            self.main.archiver = None

    def restart_archiver(self, what="", dice=None):
        """Kill the archiver, and start it again. With `twice`, a first one is killed at one of its requests."""
        main = self.main
        if what == "twice" and main.stores:
            process = main.start_archiver(self.keys)
            process.ambush = (*self._moment(dice), lambda: self.system.kill(process))
            self.traffic("", dice)
            self.ground.run(self.setting.delay_s + 0.3, lambda: not process.is_running)
        if main.stores:
            main.start_archiver(self.keys)
            self.disturb(seconds=2.0)
            self.ground.run(0.1)

    @staticmethod
    def _moment(dice):
        return dice.choice((("request", dice.randint(1, 40)), *[("change", dice.randint(1, 6))] * 2))

    def second_copy(self, what, dice):
        """Run another archiver for a while: to the `same` stores, or to a new one while the first archiver is down."""
        main = self.main
        if not main.stores:
            return
        if what != "same":
            self.stop_archiver()
        urls = main.stores if what == "same" else [self.new_store()]
        process = main.start_archiver(self.keys, urls)
        self.traffic("", dice)
        self.trim("", dice)
        self.ground.stop(process)
        if what != "same":
            self._release(urls[0])
        self.backup()

    def change_stores(self, what, dice):
        """`add` a store, `remove` one, or `move` to a new one."""
        main = self.main
        if not main.stores or (what == "remove" and len(main.stores) == 1):
            return
        self._retire()
        removed = [] if what == "add" else [dice.choice(main.stores)]
        added = [] if what == "remove" else [self.new_store()]
        main.stores = [url for url in main.stores if url not in removed][-2:] + added
        self.is_risky |= bool(removed)
        self._restart_all()
        if dice.random() < 0.7:
            self.snapshot("all", dice)
        for url in removed:
            self._release(url)

    def _release(self, url):
        self.check()
        self.holds.get(self.main, set()).discard(url)

    def new_key(self, *_):
        """Encrypt with a new key from now on, and keep the old ones."""
        self._retire()
        self.keys = f"{new_key()} {self.keys}".strip()
        if self.main.stores:
            self._restart_all()

    def plain_replica(self, _, dice):
        """Run the bank without the key for a while, and ask for a snapshot."""
        main = self.main
        if self.keys and main.stores and all(self.stores[url].is_sealed for url in main.stores):
            main.start_replica(main.facts.books().release.version, "")
            self.ground.run(0.2)
            self.command("service", "snapshot", NAME, "--wait", 1, *main.flags)
            self.ground.run(0.3)
            main.start_replicas(self.keys)

    # Faults of stores.

    def outage(self, what, dice):
        """Take one store `down`, or make it `flaky`, until a later step heals it."""
        if self.main.stores:
            store = self.stores[dice.choice(self.main.stores[: dice.choice((1, None))])]
            self._break(store, what)

    def _break(self, store, what):
        if store.is_sound:
            store.failed_s = self.system.time()
        store.is_down, store.failing, store.unanswered = (
            (True, 0, 0) if what == "down" else (False, 0.05, 0.4)
        )
        self.story.tell(f"{store} is {what}")

    def damage(self, what, dice):
        """Flip a bit in one object of a kind."""
        self._harm(what, dice, removes=False)

    def expire(self, what, dice):
        """Remove one object of a kind, or the `oldest` parts of the log."""
        self._harm(what, dice, removes=True)

    def _harm(self, what, dice, *, removes):
        if not self.main.stores:
            return
        store, suffix = self.stores[dice.choice(self.main.stores)], _OBJECTS.get(what, ".frames")
        names = [one for one in sorted(store.objects) if one.endswith(suffix)]
        names = [one for one in names if what != "manifest" or "/snapshots/" in one]
        if what == "oldest":
            names = sorted(names, key=lambda one: parts_among([one])[0].first)[: dice.randint(1, 3)]
        elif names:
            names = [dice.choice(names)]
        if names:
            self.story.tell(f"{store} {'loses' if removes else 'damages'} {', '.join(names)}")
            store.harm(names, removes=removes)
            self.counts["harmed objects"] += len(names)

    # Checks and restores.

    def probe(self, what, dice):
        """Ask `status`, `verify` or the `archiver` what can be restored, and restore exactly that."""
        source = self.main if what == "archiver" else self._source(dice)
        if not source.stores:
            return
        store = self.stores[dice.choice(source.stores)]
        keys = (
            self.keys.split()[0] if " " in self.keys and what != "archiver" and dice.random() < 0.5 else None
        )
        order = Order(source, [store.url], by_node=dice.random() < 0.3, keys=keys, claim=what)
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
                time_text(dice.choice(frames).timestamp_ns),
            ]
        return dice.choice(points)

    def _ask_verify(self, order, store, _):
        excuse = self._excuse(order)
        result = self.command(
            "backup", "verify", "--store", store.url, "--cluster", order.source.uuid, keys=order.keys
        )
        require(
            excuse or result.code == 0, "a whole backup restores", f"nothing is missing, but: {result.text}"
        )
        return "latest" if result.code == 0 else None

    def _ask_archiver(self, order, store, _):
        if (status := order.source.archiver_status()) is None:
            return None
        claim = status["stores"][order.source.stores.index(store.url)]
        if not claim["is_restorable"] or store.has_damage:
            return None
        is_stale = store.harmed_s is not None and store.harmed_s >= nanoseconds(claim["checked_at"]) / 1e9
        return None if is_stale else claim["position"]

    def _source(self, dice):
        stored = {part.folder for store in self.stores.values() for part in store.ever}
        return dice.choice([self.main, self.main, *(one for one in self.clusters if one.uuid in stored)])

    def _order(self, source, where, dice, mode):
        log = source.log
        first = next(index for index, one in enumerate(log.frames) if one.kind == FrameKind.OUTPUT)
        frames = log.frames[first : log.inherited if where == "inherited" and log.inherited > first else None]
        frame = dice.choice(frames)
        points = {
            "latest": ["latest"],
            "wrong": [time_text(log.frames[0].timestamp_ns - 10**9), frame.end - 8, log.end + (1 << 20)],
        }.get(where, [frame.end, time_text(frame.timestamp_ns)])
        urls = dice.choice((source.stores, source.stores, source.stores[::-1], source.stores[:1]))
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
            order = self._order(source, what, dice, "copy")
            if dice.random() < 0.3:
                self._interrupt(order, dice)
            if (cluster := self.restore(order)) is not None:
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
        """Replace the cluster while its clients go on; interrupt some of these restores, and withdraw some of those."""
        main = self.main
        if not main.stores:
            return
        self._retire()
        order = self._order(main, what, dice, "replace")
        with self.flowing(main, pause_s=0.1):
            if dice.random() < 0.4:
                self._interrupt(order, dice)
                if dice.random() < 0.3 and getattr(self.ground.wait_for(order.process), "code", 1) != 0:
                    self._reopen(main, dice)
                    return
            cluster = self.restore(order)
        if cluster is None:
            if main.status().retention.is_replaced or order.flags:
                self._reopen(main, dice)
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
        self._adopt(cluster)

    def disaster(self, what, dice):
        """Lose the cluster, and restore it: as a replacement, or as a copy that the person activates."""
        main = self.main
        if not main.stores:
            return
        self._retire()
        self.check()
        main.destroy()
        order = self._order(main, what, dice, dice.choice(("copy", "replace")))
        if dice.random() < 0.3:
            self._interrupt(order, dice)
        cluster = self.restore(order)
        if cluster is None and what != "latest":
            self.heal()
            order = self._order(main, "latest", dice, order.mode)
            cluster = self.restore(order)
        if cluster is None:
            raise GameOver
        self._adopt(cluster)
        if order.mode == "copy":
            self._activate(cluster, order)

    def _adopt(self, cluster):
        self.main = cluster
        self.restart_archiver()

    def _activate(self, cluster, order):
        skipped = [word for word in order.flags if word != OVERRIDE]
        result = self.command("backup", "activate", *cluster.store_flags, *skipped, *cluster.flags)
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

    def regret(self, _, dice):
        """Delete the replacement, and open the cluster that it has replaced."""
        if self.previous is not None:
            self.check()
            self.main.destroy()
            self.main, self.previous = self.previous, None
            self._reopen(self.main, dice)

    def _reopen(self, cluster, dice):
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
            require(
                result.code == 0 or not is_closed, "advice works", f"{cluster} stays closed: {result.text}"
            )
        if dice.random() < 0.7:
            self.restart_archiver()
        self.ground.run(2.5)
        require(cluster.is_acknowledging(), "success is true", f"{cluster} was opened, and takes no message")
        self.counts["clusters opened again"] += 1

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

        def is_restorable():
            stores = main.archiver_status()["stores"]
            return all(
                claim["is_restorable"]
                and claim["position"] >= goal
                and nanoseconds(claim["checked_at"]) / 1e9 > (self.stores[url].harmed_s or 0)
                for url, claim in zip(main.stores, stores, strict=True)
            )

        for attempt in range(1000):
            main.teller.deposit()
            self.ground.run(0.5)
            self.check()
            if is_restorable():
                break
            if attempt % 20 == 5:
                self._fill()
                self.snapshot("all", None)
            require(
                self.system.time() < end_s, "a backup recovers", f"the archiver says {main.archiver_status()}"
            )
        main.destroy()
        has_damage = any(self.stores[url].has_damage for url in main.stores)
        cluster = self.restore(Order(main, main.stores, claim="" if has_damage else "the archiver"))
        if cluster is not None:
            count, wanted = cluster.log.inherited, main.log.count_before(goal)
            is_whole = cluster.log.line[1][0] is main.log and count >= wanted
            require(is_whole, "nothing is lost", f"{cluster} lacks the log of {main} in front of {goal}")
