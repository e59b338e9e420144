"""The steps between the restores: what clients, the person and bad luck do to a cluster and its stores."""

import contextlib
import re

from life import shell
from life.backups import stamps
from life.backups.family import parts_among
from life.backups.ground import MERGED_BYTES, OPEN_PARTS
from life.backups.player import DAY_S, MARGIN_S, GameOver
from life.backups.restores import Restores
from life.log_facts import NAME, SERVICE
from life.story import require
from sequencer._records._anchors import Anchor
from sequencer.backup import SnapshotFacts, SnapshotStore
from sequencer.errors import SequencerError
from sequencer.object_store import ObjectStore, new_key
from sequencer.verdict.consents import accept_words
from support.stepped.cluster import SMALL_LIMITS

_SNAPSHOT = re.compile(r"clusters/([^/]+)/services/(\d+)/snapshots/(\d+)")
_OBJECTS = {
    "part": ".frames",
    "state": ".state",
    "snapshot": ".data",
    "manifest": ".json",
    "link": ".data",
    "snapshots": "",
}


class Operations(Restores):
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
        old = {url: set(self.stores[url].parts) for url in self.main.stores}
        jumps = dice.randint(3, 5)
        for _ in range(jumps):
            self.system.jump(dice.uniform(1, 2) * span_s)
            self.disturb(seconds=2.0)
            self.ground.run(0.3)
            self._pass_fence()
            if dice.random() < 0.4:
                self.main.is_acknowledging()
        if self.main.is_archiving and self.setting.latency_s < 0.005 and not self.is_harmed:
            for url, parts in old.items():
                self._check_size(self.stores[url], parts)

    def _pass_fence(self, skipped=()):
        """Check that a healthy site lifts its fence at once. Otherwise the person gives up the stores that are away."""
        main = self.main

        def is_open():
            return main.status().retention.fence is None

        held = [one.store for one in main.status().retention.stores]
        mark = f"clusters/{main.uuid}/upkeep/mark/whole"
        emptied = [url for url, one in self.stores.items() if mark in one.harmed and mark not in one.objects]
        away = [
            url for url in held if url not in main.stores or not self.stores[url].is_sound or url in emptied
        ]
        if main.is_archiving and set(away) <= set(skipped):
            require(self.ground.run(2.0, is_open), "a healthy site comes back", f"{main} stays fenced")
        elif not self.ground.run(4.0, is_open):
            # A store that has just returned may have nothing of the cluster. The command then advises to skip it.
            own = f"clusters/{main.uuid}/"
            new = [
                url for url in main.stores if not any(it.startswith(own) for it in self.stores[url].objects)
            ]
            away = list(dict.fromkeys((*away, *new)))
            given = [word for url in main.stores if url not in away for word in ("--store", url)]
            given += [word for url in away for word in ("--skip-store", url)]
            result = self.command("backup", "activate", *given, *main.flags)
            require(is_open(), "advice works", f"{main} stays fenced: {result.text}")
            self.counts["fences that a person has lifted"] += 1

    def _check_size(self, store, old):
        """Check that few of the parts from before a quiet time are left."""
        hour_ago_s = self.system.time() - 3600
        # The sources of a merged part stay for an hour.
        young = parts_among(name for name, (_, at) in store.objects.items() if at.timestamp() > hour_ago_s)
        left = [one for one in store.parts if one in old and one.folder == self.main.uuid]
        left = [one for one in left if not any(it.first <= one.first < it.end for it in young)]
        most = 2 * OPEN_PARTS + 3 * sum(one.end - one.first for one in left) // MERGED_BYTES
        is_small = len(left) <= most or store.forbids_deletion or not store.is_sound
        require(is_small, "the archive stays small", f"{store} still has {len(left)} old parts")

    # Services.

    def new_service(self, *_):
        """Start the second service."""
        if 0 not in self.main.replicas:
            self._require_answers()
            if self.main.status().positions.start > 0:
                # Behind a trim, a replica without state ends if it cannot ask its stores for a snapshot.
                self.heal()
            self.main.start_replica(0, self.keys)
            text = "a new service does not register"
            is_sound = all(self.stores[url].is_sound for url in self.main.stores)
            # It first asks each store for a snapshot, and a silent one costs it the timeouts of these requests.
            has_registered = self.ground.run(2.0 if is_sound else 6.0, lambda: self.main.has_stamps)
            require(has_registered, "a service comes back", text)
            # It needs no stored log.
            require(
                self.main.answers() or not is_sound, "a service comes back", "a new service does not answer"
            )

    def snapshot(self, what, dice):
        """Ask for a stored snapshot of one service, or of `all`."""
        names = [NAME, *[stamps.NAME] * (0 in self.main.replicas)]
        for name in names if what == "all" else [dice.choice(names)]:
            self.command("service", "snapshot", name, "--wait", 2, *self.main.store_flags, *self.main.flags)
        if what == "all" and self.has_gateway:
            self.gateway()

    def gateway(self, *_):
        """Store a snapshot as a gateway does whose group has the name of the bank. No gateway can run here."""
        main, path = self.main, self.ground.directory / "gateway"
        main.is_acknowledging()
        last = main.log.frames[-1]
        facts = SnapshotFacts(NAME, 1, last.end, digest=0, replica=0)
        path.write_text("the state of a gateway")

        def save():
            for url in main.stores:
                place = SnapshotStore(ObjectStore(url), cluster=main.uuid, service=SERVICE, is_gateway=True)
                with contextlib.suppress(SequencerError):
                    place.save(path, facts, anchor=Anchor(last.at, last.end, last.timestamp_ns))

        self.has_gateway = True
        self.ground.wait_for(self.system.start("gateway", save, self.keys))

    def promote(self, *_):
        """Promote the next release of the bank, and stop the one before. Histories of versions judge a refusal."""
        main = self.main
        version = main.facts.books().release.version + 1
        if version > len(main.releases) or main.facts.pending is not None:
            return
        main.start_replica(version, self.keys)
        consents = []
        for _ in range(4):
            for _ in range(4):
                self.ground.run(0.11)
                main.teller.deposit()
            words = ["--version", version, "--min-messages", 2, "--min-seconds", 0, "--wait", 4, *consents]
            result = self.command("service", "promote", NAME, *words, *main.flags)
            if result.code == 0:
                self.counts["promotions"] += 1
                break
            consents += accept_words(shell.advised_consents(result.text, consents))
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
        """Fill a segment, and trim as much as the cluster allows: at once, or after a wait for the archiver."""
        main = self.main
        self._fill()
        if what != "now":
            self.wait()
        status = main.status()
        floor = min(
            status.positions.snapshot, getattr(status.retention.holder, "position", status.positions.end)
        )
        self.check()
        if (
            floor > status.retention.floor
            and self.command("trim", floor, "--unchecked", *main.flags).code == 0
        ):
            self.ground.run(0.1)
            self.counts["trims"] += main.status().positions.start > status.positions.start

    def rot(self, what, dice):
        """Harm reported parts that the node still has, and then shrink its disk, so that it trims by itself."""
        main = self.main
        if not main.stores:
            return
        self._fill()
        self._fill()
        self.wait()
        claims = (main.archiver_status() or {}).get("stores", ())
        if any(one["replay_from"] is None for claim in claims for one in claim["services"]):
            # No log is trimmed while a store lacks the state of a service. The status names this step.
            self.snapshot("all", dice)
            self.ground.run(3.0)
        status, stores = main.status(), [self.stores[url] for url in main.stores]
        start, floor = max(status.positions.start, main.log.start), status.retention.floor
        held = [self.stores[one.store] for one in status.retention.stores if one.store in main.stores]
        is_healthy = main.is_archiving and not self.is_harmed and all(one.is_sound for one in stores)
        for store in stores:
            names = sorted(one for one in store.objects if one.startswith(f"clusters/{main.uuid}/log/"))
            names = [one for one in names if start <= parts_among([one])[0].first < status.positions.snapshot]
            for name in dice.sample(names[:-1], min(2, len(names[:-1]))):
                self.story.tell(f"{store} {what}s {name}")
                store.harm([name], removes=what == "lose")
        main.node.set_free_bytes(SMALL_LIMITS.reserve_bytes + SMALL_LIMITS.segment_bytes // 2)
        has_trimmed = self.ground.run(10.0, lambda: main.status().retention.floor > floor)
        main.node.set_free_bytes(None)
        self.ground.run(0.1)
        self.counts["automatic trims"] += has_trimmed
        is_free = is_healthy and status.retention.holder.kind == "archive" and len(held) == len(stores)
        require(
            has_trimmed or not is_free,
            "the log levels off",
            f"{main} trims nothing: {main.status().retention}",
        )
        for store in held if has_trimmed else ():
            intact = parts_among(store.objects.keys() - store.damaged)
            cuts = (int(name[-20:]) for name in store.objects if f"{main.uuid}/upkeep/cuts/" in name)
            position = main.log.missing(intact, max([start, *cuts]), main.status().retention.floor)
            text = f"{main} has trimmed the frame at {position}, of which {store} has no intact copy"
            require(position is None, "a good copy stays", text)

    def scrub(self, *_):
        """Let an hour pass. The archiver must have repaired each damaged part by then, or name it."""
        main = self.main
        stores = [self.stores[url] for url in main.stores]
        if not main.is_archiving or self.is_risky or not all(one.is_sound for one in stores):
            return
        self._retire()
        self.ground.run(3.0)
        self.system.jump(3700)
        self.disturb(seconds=2.0)
        self.ground.run(0.3)
        self._pass_fence()

        def unknown():
            claims = zip(stores, main.archiver_status()["stores"], strict=True)
            return [
                part
                for store, claim in claims
                for part in parts_among(store.damaged & store.objects.keys())
                if part.folder == main.uuid
                and not (store.forbids_deletion or store.cuts)
                and f"log-{part.first}-{part.end}" not in claim["damaged"]
            ]

        self.ground.run(10.0, lambda: not unknown())
        require(not unknown(), "damage is found", f"the archiver says nothing of {unknown()}")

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

    def lose_tail(self, what, dice, away=None):
        """Put an image of the node's disk back, and write on. Nobody deletes a snapshot of the lost log.

        The replicas are `running` meanwhile, or were stopped and keep their `disks`, or else start from the stores.
        The store `away` goes down with the lost log.
        """
        main, is_same_term, had_archiver = self.main, dice.random() < 0.5, self.main.is_archiving
        self._retire()
        self.ground.run(0.1)
        image = main.image()
        if is_same_term:
            self.restart_node()
        self.traffic("", dice)
        if dice.random() < 0.5 or not what:
            self.snapshot("", dice)
        self.wait()
        self.check()
        main.kill_archiver()
        if what == "disks":
            for process in main.replicas.values():
                self.ground.stop(process)
        elif what != "running":
            main.wipe_replicas()
        main.teller.close()
        main.acknowledged_from = len(main.teller.acknowledged)
        self.story.tell("the node starts from the image")
        main.start(image, main.log)
        self._pass_fence()
        if away is not None:
            self._break(away, "down")
        lost = main.stores if self.setting.is_locked else []
        # Such a store cannot move the lost log away, and the archiver advises another one.
        main.stores = [self.new_store()] if lost else main.stores
        self.is_risky |= bool(lost)
        # In half of the histories, the new log has passed the lost one when the replicas start.
        deposits = [dice.choice((0, 0, 40)), dice.choice((0, 8, 8))]
        self._deposit(deposits[0])
        if what == "running":
            has_ended = self.ground.run(
                5.0, lambda: not any(one.is_running for one in main.replicas.values())
            )
            require(has_ended, "one meaning", "a replica that has read the lost log runs on")
        main.start_replicas(self.keys)
        self._deposit(deposits[1])
        if had_archiver or lost:
            self.restart_archiver()
            # A client gives a node with a shorter log two seconds to catch up, and the archiver then compares again.
            self.disturb(seconds=5.0)
        for url in lost:
            self._release(url)
        self.counts["lost tails"] += 1
        self._require_answers()
        self.is_risky = True

    def _deposit(self, count):
        for _ in range(count):
            self.main.teller.deposit("cy", 33)
        self.ground.run(0.1)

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
        self.command("backup", "release-hold", url, *self.main.flags)
        names = [one.store for one in self.main.status().retention.stores]
        require(url not in names, "success is true", f"{url} still holds the log")

    def new_key(self, *_):
        """Encrypt with a new key from now on, and keep the old ones."""
        self._retire()
        self.keys = f"{new_key()} {self.keys}".strip()
        if self.main.stores:
            self._restart_all()

    def encrypt(self, *_):
        """Encrypt all objects with the newest key, and throw the older ones away."""
        if " " in self.keys and not self.is_harmed and all(one.is_sound for one in self.stores.values()):
            self._retire()
            result = self.command(
                "backup", "encrypt", *(word for url in self.stores for word in ("--store", url))
            )
            require(result.code == 0, "advice works", f"the stores keep an old key: {result.text}")
            self.keys = self.keys.split()[0]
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
        """Take one store `down`, or the `first` one, or make one `flaky`, until a later step heals it."""
        if self.main.stores:
            store = self.stores[dice.choice(self.main.stores[: 1 if what == "first" else None])]
            self._break(store, "down" if what == "first" else what)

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
        """Remove one object of a kind, all `snapshots`, or the `oldest` parts of the log."""
        self._harm(what, dice, removes=True)

    def tidy(self, *_):
        """Delete the damaged snapshots, as `verify` advises."""
        for store in self.stores.values():
            for name in sorted(store.damaged) if store.is_sound and not store.forbids_deletion else ():
                # An interrupted upload leaves data without a manifest, which is no snapshot.
                manifest = name if name.endswith(".json") else f"{name.rpartition('/')[0]}.json"
                if store.objects.keys() >= {name, manifest} and (found := _SNAPSHOT.match(name)):
                    words = [found[2], int(found[3]), "--cluster", found[1], "--store", store.url]
                    result = self.command("backup", "delete", *words)
                    require(name not in store.objects, "advice works", f"{name} stays: {result.text}")
                    store.harmed_s = self.system.time()

    def repair(self, *_):
        """Repair the stores. That must work if only parts of the log were harmed, and the node has the whole log."""
        main = self.main
        if not main.stores or not all(self.stores[url].is_sound for url in main.stores):
            return
        stores = [self.stores[url] for url in main.stores]
        has_only_parts = all(name.endswith(".frames") for one in stores for name in one.harmed)
        # The archiver, and no repair, stores the end of a log again.
        has_end = all(
            one.parts and max(it.end for it in one.parts) == max(it.end for it in one.ever) for one in stores
        )
        result = self.command("backup", "verify", "--repair", *main.store_flags, *main.flags)
        if main.status().positions.start == 0 and has_only_parts and has_end and not self.is_risky:
            require(result.code == 0, "advice works", f"the stores are not repaired: {result.text}")
            for store in stores:
                require(not store.has_damage, "success is true", f"{store} still has a damaged object")

    def _harm(self, what, dice, *, removes):
        if not self.main.stores:
            return
        store, suffix = self.stores[dice.choice(self.main.stores)], _OBJECTS.get(what, ".frames")
        names = [one for one in sorted(store.objects) if one.endswith(suffix)]
        names = [one for one in names if what != "manifest" or "/snapshots/" in one]
        names = [one for one in names if what != "link" or "/links/" in one]
        if what == "snapshots":
            names = [one for one in names if "/snapshots/" in one]
        elif what == "oldest":
            # A locked store also keeps the temporary copies of `backup encrypt`.
            names = [one for one in names if parts_among([one])]
            names = sorted(names, key=lambda one: parts_among([one])[0].first)[: dice.randint(1, 3)]
        elif what == "middle":
            names = names[len(names) // 2 :][:1]
        elif names:
            names = [dice.choice(names)]
        if names:
            self.story.tell(f"{store} {'loses' if removes else 'damages'} {', '.join(names)}")
            store.harm(names, removes=removes)
            self.counts["harmed objects"] += len(names)
