"""The steps of a cluster that moves between two sites, each of which has one of its two stores."""

import json

from life.backups.player import GameOver
from life.backups.restores import OVERRIDE, Order
from life.backups.secondary import RETURN_S, Secondaries
from life.story import require
from sequencer.backup._fence import SILENCE_S
from sequencer.types import FrameKind


class Sites(Secondaries):
    """Each public method is a step, as in `Operations`."""

    def failover(self, what, dice):
        """Lose the cluster with a store, which is `behind` the other one or `ahead`, or comes back `empty`."""
        old = self.main
        if len(old.stores) != 2:
            return
        self._retire()
        self.heal()
        self.backup()
        goal = old.log.end
        self._await_stores()
        had_all = all(
            old.log.missing(self.stores[url].ever, old.log.start, goal) is None for url in old.stores
        )
        lost, kept = (self.stores[url] for url in dice.sample(old.stores, 2))
        self._break(kept if what == "ahead" else lost, "down")
        for _ in range(2):
            self.traffic("", dice)
            self.snapshot("", dice)
        self.check()
        old.destroy()
        self.heal()
        self._break(lost, "down")
        order = Order(old, old.stores, mode="replace", by_node=dice.random() < 0.5)
        order.flags = ["--skip-store", lost.url, OVERRIDE, "--wait", 0]
        if (new := self.restore(order)) is not None:
            new.stores, is_whole = list(old.stores), not self.is_harmed
            self._break(lost, "down")
            new.wipe_replicas()
            new.start_replicas(self.keys)
            require(new.answers(RETURN_S), "a service comes back", f"the services wait for {lost}")
        self._continue_in(new, order)
        self.traffic("", dice)
        if what == "behind":
            self._stand_still_without(lost)
        if what == "empty":
            lost.harm(list(lost.objects), removes=True)
            for one in self.clusters:
                one.erased_in.add(lost.url)
        self.heal()
        if dice.random() < 0.5:
            self.restart_archiver("twice", dice)
        if is_whole:
            self._require_return(old, lost, had_all=had_all)
            self._require_lost_list(old)
        self.counts["failovers"] += 1

    def _stand_still_without(self, lost):
        """Check that a store which the restore has skipped keeps no fence up."""
        status = self.main.status
        if self.ground.run(5.0, lambda: any(one.first < one.end for one in status().retention.stores)):
            self.main.node.kill()
            self.system.jump(SILENCE_S)
            self.restart_node()
            self._pass_fence([lost.url])

    def blackout(self, what, dice):
        """Stop the node for a while. With `all`, either the archiver or the replicas start again behind it."""
        main = self.main
        self._retire()
        self.check()
        had_archiver = main.is_archiving
        main.node.kill()
        if what == "all":
            main.kill_archiver()
        self.system.jump(SILENCE_S * dice.choice((1, 2, 100)))
        self.restart_node()
        if what == "all" and dice.random() < 0.5:
            main.start_replicas(self.keys)
        elif what == "all" and had_archiver:
            self.restart_archiver()
        self.counts["fences"] += main.status().retention.fence is not None
        self._pass_fence()
        self.disturb(seconds=3.0)
        require(main.is_acknowledging(), "a healthy site comes back", f"{main} takes no message")
        if had_archiver:
            self.backup()

    def comeback(self, what, dice):
        """Replace a site that is down, and let it come back. With `cut off`, it reaches no store with the record."""
        old = self.main
        self._retire()
        self.heal()
        self.backup()
        self.wait()
        self.check()
        retention = old.status().retention
        if retention.are_gateways_off or not set(old.stores) <= {one.store for one in retention.stores}:
            return
        old.node.kill()
        old.kill_archiver()
        old.wipe_replicas()
        old.teller.close()
        old.is_alive = False
        order = Order(
            old, old.stores, mode="replace", by_node=dice.random() < 0.5, flags=[OVERRIDE, "--wait", 0]
        )
        if len(old.stores) > 1 and dice.random() < 0.7:
            order.flags += ["--skip-store", dice.choice(old.stores)]
            order.excuse = "a store is skipped"
        if (new := self.restore(order)) is None:
            raise GameOver
        for url in order.used if what == "cut off" else ():
            self._break(self.stores[url], "down")
        self.story.tell(f"{old} comes back")
        old.is_alive = True
        self.system.add_node(old.uuid, old.node)
        self.restart_node()
        old.closed_at = old.status().positions.end
        old.start_replicas(self.keys)
        old.teller.deposit()
        self.ground.run(1.0)
        if what == "cut off":
            self.restart_archiver()
            old.teller.deposit()
            self.ground.run(12.0)
        old.check()
        self.heal()
        self.counts["sites that come back"] += 1
        self._hand_over(order, new, dice)

    def miss_move(self, _, dice):
        """Lose a tail while a store that has it is away, and trim the log behind its end before it returns."""
        main = self.main
        if len(main.stores) != 2 or self.setting.is_locked or self.is_harmed:
            return
        self.heal()
        self.backup()
        self._await_stores()
        away = self.stores[dice.choice(main.stores)]
        self.lose_tail("disks", dice, away)
        self.ground.run(
            RETURN_S, lambda: main.archiver_status()["stores"][main.stores.index(away.url)]["trouble"]
        )
        self._release(away.url)
        self.trim("", dice)
        self.heal()
        if dice.random() < 0.5:
            self.restart_archiver()
        for _ in range(round(RETURN_S / 0.5)):
            main.teller.deposit()
            self.ground.run(0.5)
            if all(main.log.has(one) for one in away.parts if one.folder == main.uuid):
                self.counts["missed moves"] += 1
                return
        require(False, "one meaning", f"{away} keeps lost log in the folder of {main}")

    def _require_return(self, old, store, *, had_all):
        """Check that a returning store alone restores the new cluster, and lets nobody replace the old one again."""
        new = self.main
        has_caught_up = self._await_stores()
        self.ground.run(5.0)
        (other,) = set(new.stores) - {store.url}
        stale = Order(old, [store.url], mode="replace", excuse="it is replaced")
        stale.flags = ["--skip-store", other, OVERRIDE, "--wait", 0]
        require(self.restore(stale) is None, "one cluster acts", f"{old} is replaced a second time")
        require(has_caught_up, "a store returns", f"the archiver says {new.archiver_status()}")
        position = old.log.missing(store.ever, old.log.start, new.log.line[1][1])
        is_exempt = store.harmed or not had_all
        require(
            position is None or is_exempt, "a store returns", f"{store} lacks the log of {old} at {position}"
        )
        if cluster := self.restore(Order(new, [store.url], mode="drill", claim="the archiver")):
            cluster.destroy()

    def _require_lost_list(self, old):
        """Check that `backup lost` lists each stored message that the new cluster lacks, and claims no more."""
        end = max(one.end for url in old.stores for one in self.stores[url].parts if one.folder == old.uuid)
        kinds = (FrameKind.MESSAGE, FrameKind.OUTPUT)
        frames = old.log.frames[self.main.log.inherited :]
        wanted = [one.at for one in frames if one.kind in kinds and one.at < end]
        result = self.command("backup", "lost", "--cluster", self.main.uuid, *old.store_flags, "-o", "json")
        lines = [json.loads(line) for line in result.text.splitlines() if line.startswith("{")]
        listed = [one["position"] for one in lines if "position" in one]
        require(listed == wanted, "losses are listed", f"{wanted} are lost, but: {result.text}")
        require(result.code != 0, "success is true", f"{old} has not closed, but the list counts as complete")
        self.counts["listed losses"] += len(listed)
