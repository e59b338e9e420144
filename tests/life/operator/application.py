"""A service and a reader of the cluster `main`: their objects, pods and role, with the properties that they must keep.

These pods need no Kubernetes node. One starts in the tick after its creation. A deleted one takes three ticks to end,
and gives up the role in the first. The service never registers: `life.on_kubernetes` plays the rest of its life.
"""

from dataclasses import replace

from life.kubernetes import Objects
from life.story import require
from sequencer_operator.node_admin import OrderRefusedError
from sequencer_operator.plan.log_facts import LoggedReader

SERVICE = "StateMachineService"
_READER, _BAD = "report", "app:bad"
_ENDING_TICKS = 3


class Application(Objects):
    """The part of the API server with the objects of services, and the controllers behind it."""

    def __init__(self, ground):
        super().__init__(None)
        self._ground, self.now, self._ending = ground, ground.now, {}
        self._is_retired = self._may_hold = False
        self._policy = "Retain" if ground.setting.seed % 3 == 1 else "Delete"

    @property
    def is_deleting(self):
        """Whether the resource of the reader waits for its finalizer."""
        return self._is_retired and (SERVICE, _READER) in self.stored

    # Steps.

    def deploy(self):
        """Apply both manifests."""
        together = {"services": ["accounts"], "readers": [_READER]}
        spec = {"clusterRef": "main", "image": "app:1", "entrypoints": ["app:Class"], "startsWith": together}
        self.put({"kind": SERVICE, "metadata": {"name": "accounts"}, "spec": spec | {"replicas": 1}})
        spec |= {"kind": "Reader", "deletionPolicy": self._policy}
        self.put({"kind": SERVICE, "metadata": {"name": _READER}, "spec": spec})

    def upgrade(self, image="app:2"):
        """Give the reader another image."""
        if (SERVICE, _READER) in self.stored:
            self.patch(SERVICE, _READER, {"spec": {"image": image}})

    def bad(self):
        """Give the reader an image that never starts."""
        self.upgrade(_BAD)

    def retire(self):
        """Delete the resource of the reader."""
        if (found := self.stored.get((SERVICE, _READER))) is not None:
            self._is_retired = True
            # The list of the service names the reader, until the service has announced it.
            self._may_hold = (
                not found["metadata"].get("finalizers") or ("StatefulSet", "accounts") not in self.stored
            )
            self.patch(SERVICE, _READER, {"metadata": {"deletionTimestamp": self._ground.stamp()}})

    # Kubernetes.

    def put(self, manifest):
        """Store an object. A deleted one goes with its last finalizer."""
        stored = super().put(manifest)
        metadata = stored["metadata"]
        if stored["kind"] == SERVICE and "deletionTimestamp" in metadata and not metadata.get("finalizers"):
            self.remove(SERVICE, metadata["name"])
        return stored

    def remove(self, kind, name):
        """Delete an object. A pod stays until it has ended."""
        if kind != "Pod":
            super().remove(kind, name)
        elif name not in self._ending:
            could_work = self._started()
            self._ending[name] = _ENDING_TICKS
            self.patch(kind, name, {"metadata": {"deletionTimestamp": self._ground.stamp()}})
            is_kept = self._is_retired or self._started() or not could_work
            require(is_kept, "an instance of a reader remains", f"{name} was the last one")

    def tick(self):
        """End, start and create pods, and give the role to an instance."""
        for name in list(self._ending):
            self._ending[name] -= 1
            self.writes += 1
            if not self._ending[name]:
                del self._ending[name], self.stored["Pod", name]
        for pod in self.all("Pod"):
            if "status" not in pod:
                self._start(pod)
        for one in self.all("StatefulSet"):
            self._scale(one)
        self._give_role()

    def _start(self, pod):
        is_good = pod["spec"]["containers"][0]["image"] != _BAD
        ready = {"type": "Ready", "status": str(is_good), "lastTransitionTime": self._ground.stamp()}
        state = {"running": {}} if is_good else {"waiting": {"reason": "CrashLoopBackOff"}}
        containers = self._ground.statuses(pod, {"started": is_good, "state": state})
        self.put(
            pod | {"status": {"phase": "Running", "conditions": [ready], "containerStatuses": containers}}
        )

    def _scale(self, owner):
        name, spec, log = owner["metadata"]["name"], owner["spec"], self._ground.clusters["main"]
        for number in range(2):
            pod = f"{name}-{number}"
            if number >= spec["replicas"] and ("Pod", pod) in self.stored:
                self.remove("Pod", pod)
            elif number < spec["replicas"] and ("Pod", pod) not in self.stored:
                is_announced = "accounts" in log.services and (_READER in log.readers or self._is_retired)
                require(is_announced, "no pod starts before the announcement", f"pod {pod} is created")
                owners = [{"kind": "StatefulSet", "uid": owner["metadata"]["uid"]}]
                metadata = spec["template"]["metadata"] | {"name": pod, "ownerReferences": owners}
                self.put({"kind": "Pod", "metadata": metadata, "spec": spec["template"]["spec"]})

    def _started(self):
        """Return the sessions of the instances of the reader that could take the role."""
        return [
            name.replace("-", "/")
            for (kind, name), pod in sorted(self.stored.items())
            if kind == "Pod"
            and name.startswith(_READER)
            and name not in self._ending
            and pod.get("status", {}).get("containerStatuses", [{}])[-1].get("started")
        ]

    def _give_role(self):
        log, started = self._ground.clusters["main"], self._started()
        reader = log.readers.get(_READER)
        if log.works and reader is not None and reader.holder not in started:
            has_run = reader.has_run or bool(started)
            log.readers[_READER] = replace(reader, holder=next(iter(started), ""), has_run=has_run)

    # The leader.

    def obey(self, order):
        """Carry out an order, or refuse it as the leader does."""
        log = self._ground.clusters["main"]
        if log.version < 4:
            raise OrderRefusedError("not_finalized", "the cluster needs version 4")
        if order.path == "/v1/expect":
            log.services |= set(order.body["services"])
            log.readers = {name: LoggedReader(name=name) for name in order.body["readers"]} | log.readers
            return
        assert order.path == f"/v1/readers/{_READER}/orders"
        kind = {"Delete": "delete", "Retain": "retire"}[self._policy]
        require(order.body == {"kind": kind}, "a retained reader keeps its cursor", f"{order.body}")
        assert kind == "delete" or log.version >= 5
        pods = [name for kind, name in self.stored if kind == "Pod" and name.startswith(_READER)]
        is_safe = self._is_retired and not pods
        require(is_safe or self._is_overdue(), "a reader is deleted after its pods", f"{pods} still exist")
        # For this model, a reader is its hold.
        log.readers.pop(_READER, None)

    def _is_overdue(self):
        deleted_at = self.stored[SERVICE, _READER]["metadata"].get("deletionTimestamp")
        return (
            deleted_at is not None
            and (self.now() - self.now().fromisoformat(deleted_at)).total_seconds() >= 300
        )

    # Properties.

    async def merge(self, kind, namespace, name, body, *, part=""):
        """Note whether the operator has a reason to leave the hold of a deleted reader."""
        if kind == SERVICE and body["metadata"].get("finalizers") == []:
            has_record = ("ConfigMap", "main-members") in self._ground.stored
            self._may_hold |= self._policy == "Retain" and self._ground.clusters["main"].version < 5
            self._may_hold |= not has_record or (
                self._is_overdue() and not self._ground.clusters["main"].works
            )
        return await super().merge(kind, namespace, name, body, part=part)

    def check_status(self):
        """Require that a reader is only ready with two instances, and names the right one as active."""
        status = {} if self._is_retired else self.stored.get((SERVICE, _READER), {}).get("status", {})
        reader = self._ground.clusters["main"].readers.get(_READER)
        holder = reader.holder.replace("/", "-") if reader else ""
        is_true = status.get("activeReader", holder) == holder
        is_true &= status.get("phase") != "Ready" or (bool(holder) and len(self._started()) == 2)
        require(
            is_true, "the status of a reader is true", f"{holder or 'nobody'} is active, and it says {status}"
        )

    def check_end(self):
        """Require that the application matches its manifests, if its cluster works."""
        log, found = self._ground.clusters["main"], self.stored.get((SERVICE, _READER))
        if self._is_retired:
            require(found is None, "every request ends", "the resource of the reader still exists")
            require(
                self._may_hold or _READER not in log.readers,
                "a deleted reader holds no log",
                "it is in the log",
            )
        elif found is not None and log.works and log.version >= 4 and found["spec"]["image"] != _BAD:
            require(
                found["status"]["phase"] == "Ready", "every request ends", f"the reader has {found['status']}"
            )
