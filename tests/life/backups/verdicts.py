"""The steps that judge the operator's verdicts on a backup, and the commands beside a damaged note of a restore."""

import json
import re
from dataclasses import replace
from functools import cache

from life.backups.history import History
from life.backups.player import nanoseconds
from life.backups.restores import Order
from life.story import require
from sequencer_operator.node_answers import backup_facts, node_facts
from sequencer_operator.plan.cluster.backup import backup_claims, backup_state, plan_closing
from sequencer_operator.plan.cluster.deletion import deletes_data
from support.operator.world import settled, spec

_NOTES = {"origin": r"{main}/origin\.json", "reservation": r"/starts/", "replacement": r"{previous}/replaced"}
_DELETION_S = 8.0
"""Time for which a history lets a deletion wait."""


@cache
def _resource():
    world = settled()
    world.spec = spec(backup={"stores": ["s3://store"]}, deletionPolicy="SnapshotThenDelete")
    return world.facts()


class Verdicts(History):
    """Each public method is a step, as in `Operations`."""

    # The operator's planner gets the real answers of the node and of the archiver.

    def _facts(self, facts):
        node, status = node_facts(json.loads(self.main.node.status())), self.main.archiver_status()
        return replace(facts, nodes={node.id: node}, backup=status and backup_facts(status)), status

    def _claim(self, status, who):
        """Return an order for the stores that the archiver calls restorable, unless one has changed since."""
        claims = {
            url: one
            for url, one in zip(self.main.stores, status["stores"], strict=True)
            if one["is_restorable"]
        }
        is_fresh = all(
            not self.stores[url].has_damage
            and (self.stores[url].harmed_s or 0) < nanoseconds(one["checked_at"]) / 1e9
            for url, one in claims.items()
        )
        return Order(self.main, list(claims), claim=who if is_fresh else "", excuse="only a claim counts")

    def ready(self, *_):
        """Restore a drill if the condition BackupReady becomes true within the pause between two checks."""
        for _ in range(5 if self.main.stores else 0):
            facts, status = self._facts(_resource())
            if any(one.type == "BackupReady" and one.holds for one in backup_claims(facts)):
                break
            self.ground.run(0.5)
        else:
            return
        order = self._claim(status, "BackupReady")
        if all(self.stores[url].is_sound for url in self.main.stores):
            order.mode = "drill"
            self.counts["claims of BackupReady"] += bool(order.claim)
            if (cluster := self.restore(order)) is not None:
                cluster.destroy()

    def delete(self, _, dice):
        """Delete the cluster with the policy SnapshotThenDelete while its clients go on. If it is wiped, restore it."""
        main = self.main
        if not main.stores:
            return
        self._retire()
        with self.flowing(main, pause_s=0.1):
            status = self._await_wiping()
            # The members do not end at once.
            self.ground.run(0.2)
        if status is None:
            if main.status().retention.is_replaced:
                self._reopen(main, dice)
            return
        acknowledged = [at for at, _ in main.teller.acknowledged[main.acknowledged_from :]]
        self.check()
        main.destroy()
        self.counts["wiped clusters"] += 1
        for url in main.stores if acknowledged else ():
            position = main.log.missing(self.stores[url].ever, acknowledged[-1], acknowledged[-1] + 1)
            require(position is None, "unstored log stays", f"{main} is wiped, but {url} lacks {position}")
        self.heal()
        order = self._claim(status, "the deletion")
        self._continue_in(self.restore(order), order)
        lost = [at for at in acknowledged if main.log.count_before(at) >= self.main.log.inherited]
        require(
            not lost or not order.claim, "nothing is lost", f"{main} was wiped, and has acknowledged {lost}"
        )

    def _await_wiping(self):
        """Do what the planner says, and return the archiver's status on which it wipes the disks; None if it waits."""
        facts = _resource()
        facts = replace(facts, owner=replace(facts.owner, deleted_at=facts.now))
        for step in range(round(_DELETION_S / 0.1)):
            facts, status = self._facts(facts)
            facts = replace(facts, status=facts.status.model_copy(update={"backup": backup_state(facts)}))
            if deletes_data(facts):
                return status
            if plan_closing(facts):
                serve = self.system.servers[self.main.flags[1]]
                answer = serve("POST", "/v1/backup/close", b"{}", {"content-type": "application/json"})
                require(answer.status == 200, "success is true", f"the cluster is not closed: {answer}")
            if step == 10:
                self.heal()
                self.backup()
            self.ground.run(0.1)
        return None

    # Notes of restores.

    def damage_note(self, what, dice):
        """Change one byte of an `origin`, a `reservation` or the record of a `replacement`, and go on beside it."""
        main, previous = self.main, self.previous
        self.heal()
        if previous is None or not (urls := [url for url in main.stores if url in previous.stores]):
            return
        store, pattern = (
            self.stores[dice.choice(urls)],
            _NOTES[what].format(main=main.uuid, previous=previous.uuid),
        )
        if not (names := [one for one in sorted(store.objects) if re.search(pattern, one)]):
            return
        intact = store.objects[name := names[-1]]
        self.story.tell(f"{store} damages {name}")
        store.objects[name] = _changed(intact[0], dice), intact[1]
        getattr(self, f"_beside_{what}")(store, dice)
        if store.objects.get(name, intact)[1] == intact[1] and name in store.objects:
            self.story.tell("the person puts the earlier version back")
            store.objects[name] = intact
        self.disturb(seconds=35.0)

    def _beside_origin(self, store, dice):
        main, words = self.main, ["backup", "verify", "--cluster", self.main.uuid]
        result = self.command(*words, "--store", store.url)
        require(result.code != 0, "restorable is true", f"the origin is damaged, but: {result.text}")
        order = Order(
            main, [store.url], mode="drill", by_node=dice.random() < 0.3, excuse="its origin is damaged"
        )
        require(self.restore(order) is None, "the point is right", "a restore has used a damaged origin")
        if len(main.stores) > 1 and not (self.is_harmed or store.forbids_deletion):
            result = self.command(*words, "--repair", *main.store_flags)
            require(result.code == 0, "advice works", f"the origin is not repaired: {result.text}")

    def _beside_reservation(self, _, dice):
        self.copy("latest", dice)

    def _beside_replacement(self, store, dice):
        result = self.command("backup", "verify", "--cluster", self.previous.uuid, "--store", store.url)
        require(
            "replaces this one" in result.text,
            "restorable is true",
            f"the record is damaged, but: {result.text}",
        )
        self.replace_again("", dice)
        self.regret("only", dice)


def _changed(data, dice):
    """Change a digit, so that the JSON stays valid, or flip a bit. Encrypted data keeps its header."""
    fields = data.find(b',"check"') % (len(data) + 1)
    places = range(fields) if data.startswith(b"{") else range(len(data) - 16, len(data))
    digits = [at for at in places if data[at : at + 1].isdigit() and at > len('{"format":1')]
    at, bit = (dice.choice(digits), 1) if digits and dice.random() < 0.7 else (dice.choice(places), 0x80)
    return data[:at] + bytes([data[at] ^ bit]) + data[at + 1 :]
