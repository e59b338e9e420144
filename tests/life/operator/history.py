"""The steps of a history: requests, faults, and the repairs at its end."""

import itertools
import json
import random
import re

from life.operator.ground import SUBSCRIBERS, pinned_to, whose
from life.operator.members import BAD_IMAGES, DIVERGING, Members
from life.operator.player import TICK_S, Player
from life.operator.properties import conditions_of, open_requests, read_truth
from life.operator.secondary import PRIMARY, is_secondary, restore_of
from life.operator.shipped import KIND
from life.operator.zones import LEADER_ZONE
from life.story import require
from sequencer_operator.plan.names import (
    CLUSTER_LABEL,
    PART_LABEL,
    REPLACE_ANNOTATION,
    credentials_name,
    members_name,
)


class History(Player):
    """Each public method, except `play` and `take`, is a step. A step that is impossible now does nothing."""

    def __init__(self, ground, run):
        super().__init__(ground, run)
        self._dice, self._numbers = None, itertools.count(2)

    def play(self, steps):
        """Create the first cluster, play the steps, and repair everything."""
        self._create("main")
        for step in steps:
            self.take(step)
        self._tell("the end: all faults are repaired", depth=0)
        self._end()

    def take(self, step):
        """Play one step."""
        self._tell(step, depth=0)
        self._dice = random.Random(step.dice)  # noqa: S311  # a test must be repeatable
        getattr(self, step.kind)(*[step.what] * bool(step.what))

    # Time and the operator.

    def wait(self, what="some"):
        """Wait `one` tick, `some` while anything changes, a `minute`, `minutes`, or `long` without the operator."""
        seconds = {"minute": 70, "minutes": 310, "long": 700 if self._is_away else TICK_S}.get(what, TICK_S)
        for _ in range(self._dice.randint(2, 7) if what == "some" else 1):
            if not self._tick(seconds):
                break

    def until(self, state):
        """Wait for an operation to reach a state."""
        for _ in range(12):
            if self._operation().get("state") == state or not self._tick(TICK_S):
                return

    def operator(self, what):
        """The operator is `away`, comes `back`, or is `killed` after some of its next writes."""
        if what == "killed":
            self._operator.writes_left = self._dice.choice((1, 1, 2, 2, 3, 4, 6, 9))
        elif self._is_away != (what == "away"):
            self._is_away = what == "away"
            self._restart_operator()

    # Requests.

    def second(self):
        """Apply a second cluster with the same ports."""
        if "second" not in self.ground.clusters:
            self._create("second")

    def upgrade(self, what="good"):
        """Set a `good` image, or a bad one."""
        image = f"node:{next(self._numbers) if what == 'good' else what}"
        resource = self._resource()
        # Only members that work can show that an image is bad, and only several can show that its state differs.
        members = self.ground.clusters[resource["metadata"]["name"]]
        if what == "good" or (
            members.works and members.voters <= members.sealed and self._is_large(resource)
        ):
            self._patch(resource, spec={"image": image})

    def restart(self):
        """Ask for a restart of all members."""
        self._patch(self._resource(), spec={"restart": str(next(self._numbers))})

    def scale(self, count):
        """Set the number of members."""
        resource = self._resource()
        if count != "1" or not self._has_bad_image(resource):
            self._patch(resource, spec={"replicas": int(count)})

    def replace(self, what="any"):
        """Ask for the replacement of `any` member, or of one that is `unwell`."""
        resource = self._resource()
        members = self.ground.clusters[resource["metadata"]["name"]]
        if ids := sorted(members.ids - (members.well if what == "unwell" else set())):
            self._patch(resource, metadata={"annotations": {REPLACE_ANNOTATION: str(self._dice.choice(ids))}})

    def learners(self, what):
        """Ask for a learner on one `more` Kubernetes node, for one `fewer`, or for `none`."""
        resource = self.ground.stored[KIND, "main"]
        if what == "fewer":
            self.ground.change(self._machine("learner"), has_subscribers=False)
        elif what == "none":
            self._patch(resource, spec={"learners": None})
        elif not self._setting.has_volumes:
            self.ground.change(self.ground.add_machine(), has_subscribers=True)
            self._patch(resource, spec={"learners": {"nodeSelector": SUBSCRIBERS}})

    def application(self, what):
        """`deploy` a service and a reader together, `upgrade` the reader or give it a `bad` image, or `retire` it."""
        getattr(self.ground.application, what)()

    def finalize(self):
        """Ask for the finalization without the usual delay."""
        self._patch(self.ground.stored[KIND, "main"], spec={"upgrade": {"finalizeAfterSeconds": 0}})

    def decide(self, what):
        """Follow the advice for a backup that was found: `restore` it, or `ignore` it. Or `revert` the decision."""
        resource = self.ground.stored[KIND, "main"]
        if what == "revert":
            self._patch(resource, spec={"bootstrap": None})
        else:
            self._decide(resource, what)

    def secondary(self, what="new"):
        """Make `main` a secondary site: a `new` one, or `back` at a site that has the record of an earlier cluster."""
        ground = self.ground
        record = ground.stored.get(("ConfigMap", members_name("main")))
        ground.lose_cluster("main")
        if what == "back" and record is not None:
            ground.put(record)
        self._create("main", bootstrap={"restore": {"cluster": PRIMARY, "prepareOnly": True}})
        ground.secondary.is_set_up, ground.secondary.may_close = True, False
        self.counts["secondary sites"] += 1

    def take_over(self, what=""):
        """Ask the secondary for a switchover, or with `dead` for a failover."""
        resource = self.ground.stored[KIND, "main"]
        if restore_of(resource).get("prepareOnly") or (what and is_secondary(resource)):
            # A site that has never had its members is an ordinary restore.
            self.ground.secondary.is_set_up &= is_secondary(resource)
            restore = {"prepareOnly": None, "replace": True, "assumeDead": bool(what)}
            self._patch(resource, spec={"bootstrap": {"restore": restore}})

    def renew_node(self):
        """Replace a Kubernetes node of a secondary site, whose members have no data."""
        if is_secondary(self.ground.stored[KIND, "main"]) and len(self.ground.clusters) == 1:
            self.add_node()
            self.ground.delete_machine(self._machine("member"))

    # Faults.

    def lose_namespace(self):
        """Destroy every trace of `main` but its backup, and apply its manifest again, which names no restore."""
        resource = self.ground.stored[KIND, "main"]
        ignored = resource["spec"].get("bootstrap", {}).get("ignoreClusters")
        self.ground.lose_cluster("main")
        self._create("main", **({"bootstrap": {"ignoreClusters": ignored}} if ignored else {}))
        self.counts["namespaces lost"] += 1

    def delete_namespace(self):
        """Delete `main` with its record and its Secret, leave the disks, and apply the manifest again."""
        ground = self.ground
        resource, record = ground.stored[KIND, "main"], ground.stored.get(("ConfigMap", members_name("main")))
        members = ground.clusters["main"]
        # The operator retains a volume when it first sees it.
        is_seen = not self._setting.moves or members.disks.keys() <= members.sealed
        if record and members.sealed and is_seen and not self._has_bad_image(resource):
            ground.remove(KIND, "main")
            ground.volumes.delete_claims("main")
            ground.remove("ConfigMap", members_name("main"))
            ground.remove("Secret", credentials_name("main"))
            ground.put({"kind": KIND, "metadata": {"name": "main"}, "spec": resource["spec"]})
            ground.retained = record["data"]["cluster"]
            self.counts["namespaces deleted"] += 1

    def store(self, what):
        """The object store is `down` or `up`."""
        self.ground.store.is_up = what == "up"

    def delete(self, what):
        """Delete an object of a cluster. The `resource` is applied again."""
        resource = self._resource()
        name = resource["metadata"]["name"]
        has_record = ("ConfigMap", members_name(name)) in self.ground.stored
        if what == "resource":
            # Only the record and the status hold a cluster's identity, so a history never deletes both.
            if has_record and not self._has_bad_image(resource):
                self.ground.remove(KIND, name)
                self.ground.put({"kind": KIND, "metadata": {"name": name}, "spec": resource["spec"]})
            return
        kind, part = {"record": ("ConfigMap", "members"), "config": ("ConfigMap", "config")}.get(
            what, (what, "")
        )
        names = [
            one["metadata"]["name"]
            for one in self.ground.all(kind)
            if one["metadata"]["labels"].get(CLUSTER_LABEL) == name
            and part in ("", one["metadata"]["labels"].get(PART_LABEL))
        ]
        if names and (what != "record" or "status" in resource):
            chosen = self._dice.choice(names)
            self._tell(f"{kind} {chosen} is deleted")
            self.ground.remove(kind, chosen)

    def crash(self, what="once"):
        """End the process of a member `once`, or so often (`again`) that the kubelet backs off."""
        if pods := self.ground.pods():
            self.ground.back_off(self._dice.choice(pods), 40 if what == "again" else 0)

    def fail(self, what="any"):
        """Switch a Kubernetes node off."""
        self.ground.change(self._machine(what), is_up=False)

    def drain(self, what="any"):
        """Cordon a Kubernetes node, and evict its pods as soon as their budgets allow it."""
        machine = self._machine(what)
        self.ground.change(machine, is_cordoned=True)
        self._draining.append(machine)

    def fail_zone(self):
        """Switch off all Kubernetes nodes of a zone."""
        self.ground.zones.change(self._machine("member").zone, is_up=False)

    def cordon_zone(self):
        """Cordon the Kubernetes nodes of the leader's preferred zone."""
        self.ground.zones.change(LEADER_ZONE, is_cordoned=True)

    def relabel(self, what=""):
        """Give the Kubernetes nodes of one zone their label, or `none`."""
        self.ground.zones.change("zone-1", has_label=not what)

    def elect(self):
        """Let a member outside of the preferred zone win an election."""
        self.ground.zones.elect_elsewhere(self.ground.clusters["main"])

    def heal(self):
        """Switch on all Kubernetes nodes and the store, and end all drains."""
        self.store("up")
        self._draining.clear()
        for machine in self.ground.machines.values():
            if machine.is_cordoned or not machine.is_up:
                self.ground.change(machine, is_up=True, is_cordoned=False)

    def add_node(self):
        """Add a Kubernetes node."""
        self._tell(f"{self.ground.add_machine().name} is added")

    def lose_node(self, what="any"):
        """Destroy a Kubernetes node without a drain, if all clusters can survive that."""
        self._destroy(self._machine(what))

    def readdress(self, what="one"):
        """Restart `one` Kubernetes node with another address, or `all`."""
        for machine in list(self.ground.machines.values()) if what == "all" else [self._machine("any")]:
            self.ground.change(machine, is_up=False)
            self.ground.change(machine, is_up=True, address=f"10.1.0.{next(self._numbers)}")

    def renew_nodes(self):
        """Replace Kubernetes nodes as a cloud does: add one, drain an old one, delete it, and go on at once."""
        for machine in list(self.ground.machines.values())[: self._dice.randint(2, 4)]:
            self.add_node()
            self._tell(f"{machine.name} is drained")
            self.ground.change(machine, is_cordoned=True)
            self._draining.append(machine)
            for _ in range(20):
                if not self._tick(TICK_S) or not self.ground.pods(on=machine):
                    break
            if self.ground.pods(on=machine) or not self._destroy(machine):
                return

    def lose_disk(self, what="one"):
        """Destroy the data of `one` member if its cluster can survive that, or of `most` members."""
        name = self._resource()["metadata"]["name"]
        members = self.ground.clusters[name]
        ids = sorted(members.sealed & members.disks.keys() & members.roster.keys())
        lost = self._dice.sample(ids, min(len(ids), 1 if what == "one" else len(ids) // 2 + 1))
        for member in lost if what == "most" or members.survives(lost) else ():
            self._tell(f"{name}: member {member} loses its data")
            self.ground.wipe(name, member)

    # Helpers of the steps.

    def _create(self, name, **more):
        setting = self._setting
        spec = {
            "image": "node:1",
            "replicas": setting.replicas,
            "tls": {"mode": "Disabled"},
            "upgrade": {"memberTimeoutSeconds": setting.member_timeout_s},
            "placement": {
                "replaceLost": setting.replaces_lost,
                "replaceAfterSeconds": setting.replace_after_s,
            },
        }
        if setting.sites:
            spec["placement"] |= {"zoneRedundant": setting.sites > 2, "leaderZone": LEADER_ZONE}
        if not setting.has_volumes:
            spec["storage"] = {"type": "Host"}
        elif not setting.moves:
            spec |= {"network": {"mode": "Pod"}, "storage": {"type": "Claim", "size": "1Gi"}}
        if setting.has_backup:
            spec["backup"], spec["upgrade"]["needsBackup"] = {"stores": ["s3://shared"]}, False
        self.ground.clusters[name] = Members(name, self._tell)
        self.ground.put({"kind": KIND, "metadata": {"name": name}, "spec": spec | more})

    def _decide(self, resource, what):
        ready = conditions_of(resource).get("Ready", {})
        if ready.get("reason") != "BackupFound":
            return False
        restore, found = map(json.loads, re.search(r"(\{.*\}).*(\[.*\])", ready["message"]).groups())
        if what == "ignore":
            self.ground.store.given_up |= set(found)
            found += resource["spec"].get("bootstrap", {}).get("ignoreClusters", [])
        self._patch(resource, spec={"bootstrap": restore if what == "restore" else {"ignoreClusters": found}})
        self.counts[f"backups {what}d"] += 1
        return True

    def _resource(self):
        return self.ground.stored[KIND, self._dice.choice(["main", *self.ground.clusters])]

    def _operation(self):
        return self.ground.stored[KIND, "main"].get("status", {}).get("operation", {})

    def _patch(self, resource, **body):
        self._tell(f"{resource['metadata']['name']}: {body}")
        self.ground.patch(KIND, resource["metadata"]["name"], body)

    def _is_large(self, resource):
        voters = self.ground.clusters[resource["metadata"]["name"]].voters
        return (
            min(len(voters), resource["spec"]["replicas"], resource.get("status", {}).get("replicas", 0)) >= 3
        )

    def _has_bad_image(self, resource):
        images = {
            resource["spec"]["image"],
            *(one for _, one in self.ground.images(resource["metadata"]["name"])),
        }
        return not images.isdisjoint(BAD_IMAGES)

    def _machine(self, what):
        """Choose `any` Kubernetes node, mostly one with a member, or that of a `member`, `learner` or `busy` member."""
        pods = self.ground.pods()
        pods = [one for one in pods if one["metadata"]["labels"][PART_LABEL] == what] or pods
        busy = [
            one for one in pods if what == "busy" and whose(one) == ("main", self._operation().get("member"))
        ]
        names = [one["spec"].get("nodeName") or pinned_to(one) for one in busy or pods]
        names = [one for one in names if one in self.ground.machines]
        machine = self.ground.machines[self._dice.choice(names or list(self.ground.machines))]
        self._tell(f"it is {machine.name}")
        return machine

    def _destroy(self, machine):
        ground = self.ground
        for name, members in ground.clusters.items():
            lost = {member for its, member in ground.data_on(machine) if its == name}
            is_new = not members.roster or not lost <= members.sealed
            if is_new or not members.survives(lost) or len(ground.machines) == 1:
                return False
        self._tell(f"{machine.name} is deleted with its disk")
        ground.delete_machine(machine)
        self._draining = [one for one in self._draining if one is not machine]
        self.counts["nodes deleted"] += 1
        return True

    def _end(self):
        """Do what an administrator would: switch nodes on, correct the image, add nodes, and replace lost members."""
        ground = self.ground
        self.operator("back")
        self.heal()
        self.take_over()
        for resource in ground.all(KIND):
            if resource["spec"]["image"] in BAD_IMAGES:
                self._patch(resource, spec={"image": f"node:{next(self._numbers)}"})
        for _ in range(12):
            self.settle()
            waiting = {
                name: list(requests)
                for name, members in ground.clusters.items()
                if (requests := open_requests(ground, ground.stored[KIND, name]))
                and read_truth(ground, name).survives
            }
            if not any(map(self._follow_advice, waiting)):
                break
        require(not waiting, "every request ends", f"still missing: {waiting}")
        ground.application.check_end()

    def _follow_advice(self, name):
        """Follow the advice in a cluster's conditions; return whether they contain any."""
        resource = self.ground.stored[KIND, name]
        said = " ".join(one["message"] for one in conditions_of(resource).values())
        asked = resource["metadata"].get("annotations", {}).get(REPLACE_ANNOTATION)
        truth = read_truth(self.ground, name)
        cut_off = (truth.images.keys() & truth.roster) - truth.well if "former address" in said else set()
        lost = [str(one) for one in sorted(truth.without_data | truth.misplaced | cut_off)]
        crowded = conditions_of(resource).get("ZoneRedundant", {}).get("facts", {}).get("member")
        # Only a member that the majority still needs is left to a person.
        if (step := re.search(r"delete statefulset ([\w-]+)`", said)) and DIVERGING in truth.images.values():
            self._tell(f"StatefulSet {step[1]} is deleted")
            self.ground.remove("StatefulSet", step[1])
        elif any(part in said for part in ("Add a node", "Add one", "Add nodes", "anti-affinity")):
            for _ in range(self._setting.sites or 1):
                self.add_node()
        elif self._setting.sites and self._setting.has_volumes and "affinity/selector" in said:
            self.add_node()
        elif lost and asked not in lost and "kubectl sequencer replace" in said:
            self._patch(resource, metadata={"annotations": {REPLACE_ANNOTATION: lost[0]}})
        elif crowded and str(crowded) != asked:
            self._patch(resource, metadata={"annotations": {REPLACE_ANNOTATION: str(crowded)}})
        elif "change spec.restart" in said and (name, resource["spec"]["image"]) in self.ground.crash_loops:
            self._patch(resource, spec={"restart": f"again-{next(self._numbers)}"})
        elif "apply it again to get free ports" in said:
            self.ground.remove(KIND, name)
            self.ground.put({"kind": KIND, "metadata": {"name": name}, "spec": resource["spec"]})
        else:
            return self._decide(resource, "restore" if name == "main" else "ignore")
        return True
