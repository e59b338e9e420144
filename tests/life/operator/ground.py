"""A Kubernetes for the members of clusters: nodes, a scheduler, StatefulSets, kubelets, and evictions.

Everything happens in ticks. A pod is created, scheduled and started in one tick. It starts with what its manifest and
its ConfigMaps say, and with nothing else.
"""

import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from life.kubernetes import NAMESPACE, Objects
from life.operator.application import Application
from life.operator.members import BAD_IMAGES, CRASHING, MISSING, Process
from life.operator.secondary import FLAG, Secondary
from life.operator.store import Store
from life.operator.volumes import ZONE, Volumes
from life.operator.zones import Zones
from life.story import require
from sequencer_operator.observe.cluster import admin_token
from sequencer_operator.plan.names import (
    CLUSTER_LABEL,
    MEMBER_LABEL,
    PART_LABEL,
    credentials_name,
    record_copy_name,
)
from support.operator.sidecars import PROXY

START = datetime(2026, 1, 1, tzinfo=UTC)
_COLLECTED_AFTER = timedelta(seconds=8)
"""Time for which the pods of a deleted Node object stay."""
SUBSCRIBERS = {"subscribers": "many"}
"""Label of the Kubernetes nodes that shall have a learner."""
_NODES = ("member", "learner")
_NO_LOG = "/var/lib/sequencer contains no log. If this node is new, start it once with --init."


@dataclass
class Machine:
    """A Kubernetes node."""

    name: str
    address: str
    zone: str
    changed_at: str
    is_up: bool = True
    is_cordoned: bool = False
    has_subscribers: bool = False
    has_label: bool = True


class Ground(Objects):
    """The API server with the controllers behind it.

    Stored objects are replaced, never changed, so reads need no copies.

    Attributes:
        clusters: Ground truth of each cluster, by name.
        application: Objects and processes of services and readers.
        store: The object store that all clusters share.
        zones: The properties of zones.
        secondary: Those of a secondary site.
        places: Kubernetes node with the data, by cluster and member. A volume is on none.
    """

    def __init__(self, setting, story):
        super().__init__(None)
        self.setting, self.story, self.time_s = setting, story, 0
        story.now_s = lambda: self.time_s
        self.machines, self.clusters, self.places = {}, {}, {}
        self.zones, self.secondary = Zones(self), Secondary(self)
        self.application, self.store = Application(self), Store(self)
        self.volumes = Volumes(self)
        self._added, self._deleted_at, self._runs = 0, {}, {}
        self._backs_off_until = {}
        self.retained = None
        """UUID of the cluster whose data has outlived the namespace of `main`."""
        self.crash_loops = set()
        """Cluster and image of each pod whose process has ended again and again."""
        for _ in range(setting.machines):
            self.add_machine()

    def now(self):  # noqa: D102
        return START + timedelta(seconds=self.time_s)

    def stamp(self):
        """Return the present time as the API writes it."""
        return f"{self.now():%FT%TZ}"

    def all(self, kind):  # noqa: D102
        return [one for key, one in self.stored.items() if key[0] == kind]

    def remove(self, kind, name):
        """Delete an object. A pod stays until its kubelet has stopped it."""
        found = self.stored[kind, name]
        if kind != "Pod" or "nodeName" not in found["spec"]:
            super().remove(kind, name)
        elif "deletionTimestamp" not in found["metadata"]:
            self._update(found, metadata=found["metadata"] | {"deletionTimestamp": self.stamp()})
            self.kill(found)

    def _update(self, found, **fields):
        self.stored[found["kind"], found["metadata"]["name"]] = new = found | fields
        self.writes += 1
        return new

    def token(self, name):
        """Return the token that the admin endpoints of a cluster accept."""
        return admin_token(self.stored.get(("Secret", credentials_name(name))))

    def add_machine(self):
        """Add a Kubernetes node with a new name."""
        self._added = number = self._added + 1
        zone = f"zone-{number % (self.setting.sites or 3)}"
        machine = Machine(f"kube-{number}", f"10.0.0.{number}", zone, self.stamp())
        self.machines[machine.name] = machine
        self.change(machine)
        return machine

    def change(self, machine, **fields):
        """Change a Kubernetes node and its Node object."""
        if fields.get("is_up", machine.is_up) != machine.is_up:
            machine.changed_at = self.stamp()
        vars(machine).update(fields)
        labels = {"kubernetes.io/hostname": machine.name} | (
            {ZONE: machine.zone} if machine.has_label else {}
        )
        labels |= SUBSCRIBERS if machine.has_subscribers else {}
        ready = {"type": "Ready", "status": str(machine.is_up), "lastTransitionTime": machine.changed_at}
        status = {"addresses": [{"type": "InternalIP", "address": machine.address}], "conditions": [ready]}
        node = {"kind": "Node", "metadata": {"name": machine.name, "labels": labels}, "status": status}
        self.put(node | {"spec": {"unschedulable": machine.is_cordoned}})
        for pod in () if machine.is_up else self.pods(on=machine):
            self.kill(pod)

    def delete_machine(self, machine):
        """Destroy a Kubernetes node with its disk, and delete its Node object."""
        self.empty(machine)
        del self.machines[machine.name]
        self._deleted_at[machine.name] = self.now()
        self.remove("Node", machine.name)

    def empty(self, machine):
        """Replace the disk of a Kubernetes node."""
        for pod in self.pods(on=machine):
            self.kill(pod)
        for name, member in self.data_on(machine):
            self.wipe(name, member)

    def wipe(self, name, member):
        """Destroy the data of a member."""
        self.clusters[name].stop(member)
        del self.clusters[name].disks[member], self.places[name, member]

    def data_on(self, machine):
        """Return cluster and id of the members that have their data on a Kubernetes node."""
        return [key for key, place in self.places.items() if place == machine.name]

    def pods(self, name=None, *, on=None):
        """Return the pods of members and learners. `name` selects a cluster, and `on` a Kubernetes node."""
        return [
            one
            for one in self.all("Pod")
            if one["metadata"]["labels"][PART_LABEL] in _NODES
            and name in (None, whose(one)[0])
            and (on is None or one["spec"].get("nodeName") == on.name)
        ]

    def _of_members(self, kind):
        """Leave out the objects that `Store` plays."""
        return [one for one in self.all(kind) if MEMBER_LABEL in one["metadata"]["labels"]]

    def lose_cluster(self, name):
        """Destroy all objects and all data of a cluster at once."""
        for key, one in list(self.stored.items()):
            if one["metadata"].get("labels", {}).get(CLUSTER_LABEL) == name:
                del self.stored[key]
        self.stored.pop(("ConfigMap", record_copy_name(name, NAMESPACE)), None)
        self.places = {key: place for key, place in self.places.items() if key[0] != name}
        self.retained = None
        self.remove("SequencerCluster", name)

    def images(self, name):
        """Return id and image of the members of a cluster, for their present pods and for their next ones."""
        templates = (
            one["spec"]["template"] for one in self._of_members("StatefulSet") if whose(one)[0] == name
        )
        return {
            (whose(one)[1], one["spec"]["containers"][0]["image"]) for one in (*self.pods(name), *templates)
        }

    def kill(self, pod):
        """End the process in a pod."""
        if pod["metadata"]["labels"][PART_LABEL] in _NODES:
            name, member = whose(pod)
            self.clusters[name].stop(member)

    def back_off(self, pod, seconds):
        """End the process in a pod, and let the kubelet wait before it starts the next one there."""
        self.kill(pod)
        if seconds:
            self.crash_loops.add((whose(pod)[0], pod["spec"]["containers"][0]["image"]))
        self._backs_off_until[pod["metadata"]["uid"]] = self.now() + timedelta(seconds=seconds)

    def may_evict(self, pod):
        """Return whether the disruption budget allows an eviction, by the rules of the Eviction API."""
        name = whose(pod)[0]
        budget = self.stored.get(("PodDisruptionBudget", name))
        if budget is None or "deletionTimestamp" in pod["metadata"]:
            return True
        selector = budget["spec"]["selector"]["matchLabels"].items()
        if not selector <= pod["metadata"]["labels"].items():
            return True
        covered = [one for one in self.pods(name) if selector <= one["metadata"]["labels"].items()]
        spare = sum(map(_is_ready, covered)) - budget["spec"]["minAvailable"]
        if _is_ready(pod):
            return spare > 0
        return spare >= 0 or budget["spec"].get("unhealthyPodEvictionPolicy") == "AlwaysAllow"

    def tick(self, seconds):
        """Let time pass, and everybody do what is due. Return whether something goes on without further writes."""
        self.time_s += seconds
        self.secondary.waiting.clear()
        is_busy = self._collect()
        for one in self._of_members("StatefulSet"):
            self._create_pod(one)
        waiting = {}
        for pod in self._of_members("Pod"):
            if why := self._schedule(pod):
                unschedulable = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
                self._report(pod, "Pending", [unschedulable | {"message": why}], None)
        for pod in self.all("Pod"):
            machine = self.machines.get(pod["spec"].get("nodeName"))
            if machine is not None and machine.is_up:
                waiting[pod["metadata"]["name"]] = self._start(pod, machine)
        for members in self.clusters.values():
            is_busy |= members.tick()
        for pod in self.all("Pod"):
            if pod["spec"].get("nodeName") in self.machines:
                self._watch(pod, waiting.get(pod["metadata"]["name"]))
        self.application.tick()
        self.store.tick()
        return is_busy

    def _collect(self):
        """Remove stopped pods, and those of deleted Node objects. Return whether one of the latter is left."""
        is_left = False
        for pod in self.all("Pod"):
            name = pod["spec"].get("nodeName")
            if name in self.machines:
                is_gone = self.machines[name].is_up and "deletionTimestamp" in pod["metadata"]
            else:
                is_gone = name is not None and self.now() - self._deleted_at[name] > _COLLECTED_AFTER
                is_left |= name is not None
            if is_gone:
                super().remove("Pod", pod["metadata"]["name"])
        return is_left

    def _create_pod(self, owner):
        name, spec = f"{owner['metadata']['name']}-0", owner["spec"]
        if ("Pod", name) in self.stored:
            return
        for claim in spec.get("volumeClaimTemplates", ()):
            if ("PersistentVolumeClaim", f"data-{name}") not in self.stored:
                self.put(claim | {"metadata": claim["metadata"] | {"name": f"data-{name}"}})
        owners = [{"kind": "StatefulSet", "uid": owner["metadata"]["uid"]}]
        metadata = spec["template"]["metadata"] | {"name": name, "ownerReferences": owners}
        self.put({"kind": "Pod", "metadata": metadata, "spec": spec["template"]["spec"]})

    def _schedule(self, pod):
        """Give a pod a Kubernetes node, or return why none fits."""
        if "nodeName" in pod["spec"]:
            return ""
        pin, why = pinned_to(pod), "didn't match Pod's node affinity/selector"
        zone = pod["spec"].get("nodeSelector", {}).get(ZONE) or self.volumes.zone_of(pod)
        for machine in self.machines.values():
            if pin not in (None, machine.name) or zone not in (None, machine.has_label and machine.zone):
                continue
            others = self.pods(on=machine)
            if machine.is_cordoned or not machine.is_up:
                why = "were unschedulable"
            elif any(_host_ports(one) & _host_ports(pod) for one in others):
                why = "didn't have free ports for the requested pod ports"
            elif any(whose(one)[0] == whose(pod)[0] for one in others):
                why = "didn't match pod anti-affinity rules"
            else:
                self._update(pod, spec=pod["spec"] | {"nodeName": machine.name})
                self.volumes.bind(pod, machine)
                return ""
        return f"0/{len(self.machines)} nodes are available: 1 node(s) {why}."

    def _start(self, pod, machine):
        """Start the container unless it runs. Return the state of one that does not run, or an empty one."""
        container, (name, member) = pod["spec"]["containers"][0], whose(pod)
        members = self.clusters[name]
        require(
            member not in members.learners or container["image"] not in BAD_IMAGES,
            "a learner gets only proven images",
            f"learner {member} of {name} has {container['image']}",
        )
        if container["image"] == MISSING:
            return _waiting("ImagePullBackOff")
        if pod["metadata"]["labels"][PART_LABEL] not in _NODES:
            return {"state": {"terminated": {"exitCode": 0}}}
        if member in members.running:
            return {}
        mounted = next(one["configMap"] for one in pod["spec"]["volumes"] if one["name"] == "config")
        config = self._value(mounted["name"], mounted["items"][0]["key"])
        if config is None:
            return _waiting("ContainerCreating")
        reference = container["env"][0]["valueFrom"]["configMapKeyRef"]
        may_init = self._value(reference["name"], reference["key"])
        if may_init is None:
            return _waiting("CreateContainerConfigError")
        if self.now() < self._backs_off_until.get(pod["metadata"]["uid"], self.now()):
            return _waiting("CrashLoopBackOff", "Terminated")
        if container["image"] == CRASHING:
            return _waiting("CrashLoopBackOff", "ImportError")
        text = dict(re.findall(r'^(\w+) = "(.*)"$', config.partition("\n\n")[0], re.MULTILINE))
        if pod["spec"].get("hostNetwork") and not text["listen"].startswith(f"{machine.address}:"):
            return _waiting("CrashLoopBackOff", "Cannot assign requested address")
        link = text["advertise"]
        admin = f"{link.rpartition(':')[0]}:{text['admin'].rpartition(':')[2]}"
        if member not in members.disks:
            if may_init != "true":
                return _waiting("CrashLoopBackOff", _NO_LOG)
            # Once another founder has created the origin, a member that waits begins by itself.
            if FLAG in container["command"] and not members.roster:
                self.secondary.waiting.add(admin)
                return {"started": True, "state": {"running": {}}}
            if not members.roster:
                self.secondary.check_restore(name, container)
            if not members.roster and (error := self.store.begin(name, text["cluster"], container)):
                return _waiting("CrashLoopBackOff", error)
            members.format(member, text["data"], [*map(int, re.findall(r"founders]]\nid = (\d+)", config))])
            has_directory = any("hostPath" in one for one in pod["spec"]["volumes"])
            self.places[name, member] = machine.name if has_directory else None
        peers = {int(one): address for one, address in re.findall(r'id = (\d+)\naddress = "(.*)"', config)}
        disk, delay = members.disks[member], self.setting.catch_up_ticks
        members.running[member] = Process(
            member, disk, container["image"], link, admin, peers, delay, self.setting.moves
        )
        self.zones.machines[name, member] = machine
        restarts = self._runs.get(pod["metadata"]["uid"], {}).get("restartCount", -1) + 1
        running = {"running": {"startedAt": self.stamp()}}
        self._runs[pod["metadata"]["uid"]] = {"restartCount": restarts, "state": running}
        self.story.tell(f"{name}: member {member} starts with {container['image']} on {machine.name}")
        return {}

    def _value(self, config_map, key):
        return self.stored.get(("ConfigMap", config_map), {}).get("data", {}).get(key)

    def _watch(self, pod, container):
        """Report the state of a scheduled pod. Without a kubelet, the container keeps its last state."""
        name, member = whose(pod)
        members, old = self.clusters[name], pod.get("status", {})
        if container is None:
            phase, container = old.get("phase", "Pending"), (old.get("containerStatuses") or [None])[-1]
            is_ready = False
        else:
            has_ended = "terminated" in container.get("state", ()) and not self.setting.has_sidecars
            phase = "Succeeded" if has_ended else "Running"
            is_ready = not container and member in members.well and members.works
            container = container or {"started": True, **self._runs[pod["metadata"]["uid"]]}
        conditions = [{"type": "PodScheduled", "status": "True"}, {"type": "Ready", "status": str(is_ready)}]
        self._report(pod, phase, conditions, container)

    def statuses(self, pod, container):
        """Return the statuses of all containers of a pod; that of the operator's container is the last."""
        return [
            *[PROXY] * self.setting.has_sidecars,
            container | {"name": pod["spec"]["containers"][0]["name"]},
        ]

    def _report(self, pod, phase, conditions, container):
        old = pod.get("status", {})
        times = {(one["type"], one["status"]): one["lastTransitionTime"] for one in old.get("conditions", ())}
        for one in conditions:
            one["lastTransitionTime"] = times.get((one["type"], one["status"])) or self.stamp()
        status = {
            "phase": phase,
            "conditions": conditions,
            "containerStatuses": self.statuses(pod, container) if container else [],
        }
        if status != old:
            self._update(pod, status=status)


def whose(found):
    """Return cluster and id of the member to which an object belongs."""
    labels = found["metadata"]["labels"]
    return labels[CLUSTER_LABEL], int(labels[MEMBER_LABEL])


def pinned_to(pod):
    """Return the name of the only Kubernetes node on which a pod may run; None if it may run on any."""
    affinity = pod["spec"].get("affinity", {}).get("nodeAffinity", {})
    terms = affinity.get("requiredDuringSchedulingIgnoredDuringExecution", {}).get("nodeSelectorTerms", [{}])
    return next((one["values"][0] for one in terms[0].get("matchFields", ())), None)


def _host_ports(pod):
    return {one["hostPort"] for one in pod["spec"]["containers"][0]["ports"] if "hostPort" in one}


def _is_ready(pod):
    conditions = pod.get("status", {}).get("conditions", ())
    is_ready = any((one["type"], one["status"]) == ("Ready", "True") for one in conditions)
    return is_ready and "deletionTimestamp" not in pod["metadata"]


def _waiting(reason, message=None):
    ended = {"lastState": {"terminated": {"exitCode": 1, "message": message}}} if message else {}
    return {"state": {"waiting": {"reason": reason}}, **ended}
