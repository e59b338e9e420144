"""The service `till`: API objects that the plans have made, and plain values for the log."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from sequencer_operator.observe.service_facts import read_service, verdict_path
from sequencer_operator.plan import judge_service, plan_service
from sequencer_operator.plan.actions import ApplyObject, DeleteObject, DeletePod, PatchObject, ServiceOrder
from sequencer_operator.plan.facts import Identity
from sequencer_operator.plan.log_facts import LoggedService, LoggedSwitch, VerdictFacts
from support.fakes.kubernetes_api import FakeKubernetes, merged

NOW = datetime(2026, 1, 1, tzinfo=UTC)
PLURALS = {
    "StatefulSet": "statefulsets",
    "Service": "services",
    "PodDisruptionBudget": "poddisruptionbudgets",
}


class Till:
    """A service whose leader finds every version ready, and converts a switch at once.

    Attributes:
        sidecar: Status of a container that each new pod gets beside its own.
        statuses: The status of each round.
    """

    def __init__(self, sidecar=None):
        self.sidecar, self.statuses, self.generation = sidecar, [], 0
        self.kube, self.now, self.annotations, self.status = FakeKubernetes(), NOW, {}, {}
        self.log = LoggedService(
            id=9,
            name="till",
            version=1,
            epoch=1,
            newest_epoch=1,
            is_open=True,
            active_replicas=2,
        )
        self.verdict, self.outcome, self.moved, self.containers = {}, "converted", {}, {}
        self.rehearsals = []
        self.apply(1)

    def apply(self, version, approval="Automatic", **spec):
        """Apply the manifest of a version."""
        self.spec = {"clusterRef": "main", "image": f"bank:{version}", "entrypoints": ["bank:Till"]}
        self.spec = merged(self.spec | {"version": version, "canary": {"approval": approval}}, spec)
        self.generation += 1
        return self.settle()

    def annotate(self, name, value):
        """Set an annotation of the operator."""
        self.annotations[f"sequencer.dev/{name}"] = value if isinstance(value, str) else json.dumps(value)
        return self.settle()

    def approve(self):
        """Approve the canary."""
        return self.annotate("approve", self.status["canary"]["id"])

    def roll_back(self, **options):
        """Request a rollback, and return its status."""
        leaves = str(self.log.version)
        self.annotations["sequencer.dev/return-from"] = leaves
        options = {"leaves": leaves, "id": f"request {self.now}", "epoch": self.log.epoch} | options
        self.now += timedelta(seconds=1)
        return self.annotate("return-options", options).status["rollback"]

    def recreate(self):
        """Delete the resource with all its objects, and apply it again."""
        self.kube, self.annotations, self.status = FakeKubernetes(), {}, {}
        return self.settle()

    def facts(self):
        """Return what the operator would observe."""
        metadata = {"name": "till", "namespace": "trading", "uid": "u", "annotations": self.annotations}
        metadata["generation"] = self.generation
        objects = {kind: self.kube.all(plural) for kind, plural in (PLURALS | {"Pod": "pods"}).items()}
        resource = {"metadata": metadata, "spec": self.spec, "status": self.status}
        refused = {one["involvedObject"]["name"]: one["message"] for one in self.kube.all("events")}
        identity = Identity(cluster="c", members=())
        facts = read_service(resource, objects=objects, now=self.now, identity=identity, refused=refused)
        facts = replace(facts, log=self.log, leader=1, cluster_version=5)
        if (path := verdict_path(facts)) is None or self.verdict is None:
            return facts
        version = int(path.partition("version=")[2].partition("&")[0])
        fields = {"codes": ("not_comparing",) * len(self.verdict.get("unmet", ()))} | self.verdict
        return replace(facts, verdict=VerdictFacts(version=version, epoch=self.log.newest_epoch, **fields))

    def settle(self):
        """Run rounds until the plan is empty."""
        for _ in range(30):
            facts = self.facts()
            self.statuses.append(judge_service(facts))
            self.status = self.statuses[-1].model_dump(mode="json", by_alias=True, exclude_none=True)
            if not (actions := plan_service(facts)):
                return self
            for action in actions:
                self._do(action)
            self.kube.run_pods()
            for pod in self.kube.all("pods"):
                tag, _, pinned = pod["spec"]["containers"][0]["image"].partition("@")
                digest = pinned or f"sha256:{self.moved.get(tag, tag[-1])}"
                container = {
                    "name": "replica",
                    "started": True,
                    "imageID": f"docker.io/library/bank@{digest}",
                }
                statuses = [*filter(None, [self.sidecar]), container | self.containers.get(tag, {})]
                pod["status"].setdefault("containerStatuses", statuses)
                if "waiting" in statuses[-1].get("state", ()):
                    pod["status"]["conditions"] = []
        raise AssertionError(f"the plans do not end: {actions}")

    def _do(self, action):
        match action:
            case ApplyObject(manifest=manifest):
                key = (PLURALS[manifest["kind"]], "trading", manifest["metadata"]["name"])
                known = {"uid": self.kube.objects[key]["metadata"]["uid"]} if key in self.kube.objects else {}
                self.kube.put(key[0], merged(manifest, {"metadata": known}))
            case PatchObject():
                self.kube.put("statefulsets", merged(self.kube.get("statefulsets", action.name), action.body))
            case DeleteObject() | DeletePod():
                self.kube.remove(
                    "pods" if isinstance(action, DeletePod) else PLURALS[action.kind], action.name
                )
            case ServiceOrder(route="rehearse"):
                self.rehearsals.append(self.now)
            case ServiceOrder(route="image", body=body):
                self.log = replace(self.log, image=body["image"])
            case ServiceOrder(route="withdraw", body=body):
                self._withdraw(body["version"], body["image"])
            case ServiceOrder(route="switch", body=body):
                self._switch(body)
            case _:
                raise AssertionError(action)

    def _withdraw(self, version, image):
        images = (*self.log.withdrawn.get(version, ()), image)
        self.log = replace(self.log, withdrawn=self.log.withdrawn | {version: images})

    def _switch(self, body):
        log, version = self.log, body["version"]
        assert (body["epoch"], log.is_switching) == (log.newest_epoch, False)
        entry = LoggedSwitch(
            position=1000 * (epoch := log.newest_epoch + 1),
            epoch=epoch,
            version=version,
            continues=log.version,
            outcome=self.outcome,
            is_rollback=version < log.version,
            at=self.now,
            reason="KeyError",
            image=body["image"],
            previous_image=body["previous_image"],
        )
        self.log = replace(log, newest_epoch=epoch, history=(*log.history, entry))
        if self.outcome == "converted":
            withdrawn = {key: images for key, images in log.withdrawn.items() if key != version}
            changes = {
                "version": version,
                "epoch": epoch,
                "base_epoch": epoch,
                "image": entry.image,
                "halt": None,
            }
            self.log = replace(self.log, withdrawn=withdrawn, **changes)
            if entry.is_rollback:
                self._withdraw(log.version, entry.previous_image)

    def sets(self):
        """Return the pod of each StatefulSet, by its image without a digest."""
        pods = (one["spec"]["template"]["spec"] for one in self.kube.all("statefulsets"))
        return {pod["containers"][0]["image"].partition("@")[0]: pod for pod in pods}

    def state(self):
        """Return the active version, the images of the StatefulSets, and the phase of the canary."""
        return self.log.version, sorted(self.sets()), self.status.get("canary", {}).get("phase")
