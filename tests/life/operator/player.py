"""Runs Kubernetes and the operator in rounds, and checks the properties after each one."""

from collections import Counter

from life.operator.ground import whose
from life.operator.properties import (
    UNHEALTHY,
    conditions_of,
    falsehoods,
    open_requests,
    read_truth,
    require_reasons,
)
from life.operator.secondary import is_secondary
from life.operator.shipped import KIND, Operator, containing_bad_images, keeping_majorities
from life.story import require
from sequencer_operator.plan.names import members_name

TICK_S = 5
_PAUSES_S = (TICK_S, 70, 700)
"""Ticks without any change after which the operator is at rest. The long ones outlast all its time limits."""
_TICKS_MAX = 120


class Player:
    """Lets the time of a history pass."""

    def __init__(self, ground, run):
        self.ground, self.counts, self._run = ground, Counter(), run
        self._setting, self._tell = ground.setting, ground.story.tell
        self._operator, self._is_away = Operator(ground), False
        self._false, self._told, self._draining, self._processes = Counter(), {}, [], {}

    def settle(self):
        """Wait until nothing changes any more. An operator must then have explained all that it has not done."""
        quiet = 0
        for _ in range(_TICKS_MAX):
            quiet = 0 if self._tick(_PAUSES_S[quiet]) else quiet + 1
            if quiet == len(_PAUSES_S) or (quiet and not self._is_anything_open()):
                break
        else:
            require(False, "the operator comes to rest", f"something still changes after {_TICKS_MAX} rounds")
        for resource in () if self._is_away else self.ground.all(KIND):
            if is_secondary(resource):
                self.ground.secondary.check_rest(resource)
                continue
            require_reasons(self.ground, resource)
            self.ground.zones.check_rest(resource)

    def _restart_operator(self):
        self._operator = Operator(self.ground)
        self._false.clear()

    def _is_anything_open(self):
        return self.ground.application.is_deleting or any(
            open_requests(self.ground, one)
            or "operation" in one.get("status", {})
            or self.ground.zones.awaits_leader(one)
            for one in self.ground.all(KIND)
        )

    def _tick(self, seconds):
        """Run Kubernetes, a round of the operator, and the drains. Return whether anything has changed."""
        ground = self.ground
        writes = ground.writes + ground.application.writes
        is_busy = ground.tick(seconds)
        has_looked = not self._is_away and self._round()
        for pod in (one for machine in self._draining for one in ground.pods(on=machine)):
            if "deletionTimestamp" not in pod["metadata"] and ground.may_evict(pod):
                self._evict(pod, has_looked)
        return is_busy or ground.writes + ground.application.writes != writes

    def _evict(self, pod, has_looked):
        name = pod["metadata"]["name"]
        self._tell(f"pod {name} is evicted")
        self.counts["evictions"] += 1
        # Kubernetes counts the pod of a deleted node as ready for a while. Only the operator can make up for that.
        nodes = {one["spec"].get("nodeName") for one in self.ground.pods(whose(pod)[0])}
        is_counted_right = has_looked or nodes <= {None, *self.ground.machines}
        if is_counted_right and ("PodDisruptionBudget", whose(pod)[0]) in self.ground.stored:
            with keeping_majorities(self.ground, f"the eviction of {name}"):
                self.ground.remove("Pod", name)
        else:
            self.ground.remove("Pod", name)

    def _round(self):
        """Run a round of the operator, and check the status. Return whether the operator has lived to its end."""
        ground, names = self.ground, list(self.ground.clusters)
        before = {
            name: (ground.stored[KIND, name].get("status", {}), read_truth(ground, name)) for name in names
        }
        for name in names:
            for member, process in ground.clusters[name].running.items():
                if self._processes.get((name, member)) is not process:
                    # Each process must be compared anew.
                    self._processes[name, member] = process
                    del self._false[name, UNHEALTHY.format(member)]
        with containing_bad_images(ground):
            self._run(self._operator.run(names))
        self.counts["rounds"] += 1
        for name, members in ground.clusters.items():
            record = ground.stored.get(("ConfigMap", members_name(name)), {}).get("data", {})
            if record and name == "main" and ground.retained:
                require(record["cluster"] == ground.retained, "retained data continues", "main begins again")
            members.sealed |= {one for one in members.disks if record.get(f"init-{one}") == "false"}
        if self._operator.writes_left == 0:
            self._tell("the operator is killed")
            self.counts["operators killed"] += 1
            self._restart_operator()
            return False
        ground.application.check_status()
        found = {}
        for name in names:
            resource = ground.stored[KIND, name]
            self._tell_status(resource, before[name][0])
            ground.zones.check_status(ground.clusters[name])
            wrong = (
                ground.secondary.falsehoods(resource)
                if is_secondary(resource)
                else falsehoods(resource, *before[name])
            )
            found |= {(name, text): rounds for text, rounds in wrong}
        self._false = Counter({key: self._false[key] + 1 for key in found})
        for (name, text), rounds in found.items():
            require(
                self._false[name, text] <= rounds,
                f"the status is true ({text})",
                f"{name} has {before[name][1]}",
            )
        return True

    def _tell_status(self, resource, before):
        name, status = resource["metadata"]["name"], resource["status"]
        for kind, one in conditions_of(resource).items():
            said = f"{kind} is {one['status']}, {one['reason']}"
            if self._told.get((name, kind)) != (said, one["message"]):
                self._told[name, kind] = said, one["message"]
                self._tell(f"{name}: {said}: {one['message']}", depth=2)
        if status["history"][:1] != before.get("history", [])[:1]:
            ended = status["history"][0]
            self._tell(f"{name}: {ended['type']} has {ended['result']}: {ended['message']}", depth=2)
            self.counts[f"{ended['type']} {ended['result']}"] += 1
