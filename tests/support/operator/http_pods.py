"""The HTTP gateway `api` in a Kubernetes with a virtual clock. The operator observes, plans and acts as in production.

A pod is ready `start_s` after its creation, and stays for `STOP_S` after its deletion. The image `crashes` never runs,
and the image `waits` runs but never serves.
"""

import asyncio
from dataclasses import replace

from life.kubernetes import NAMESPACE, Objects
from sequencer_operator.apply import Applier
from sequencer_operator.observe import observe_service
from sequencer_operator.plan import judge_service, plan_service

STOP_S = 3
CRASH = "The field rutes is unknown."
WAIT = "The service ledger cannot read Transfer yet."


class Site(Objects):
    """The API server, the controller of StatefulSets, the kubelets, and the answers of the pods.

    Attributes:
        room: Number of pods that fit on the Kubernetes nodes.
        closed: Why no pod serves at this site; empty if they do.
    """

    def __init__(self, *others, **spec):
        super().__init__(self)
        self.now_s, self.start_s, self.room, self.closed = 1_800_000_000, 2, 99, ""
        self._ready_s, self._gone_s = {}, {}
        members = '[{"id": 1, "data": "d", "kubeNode": "n", "host": "10.0.0.1", "isInitialised": true}]'
        for kind, name, fields in (
            ("SequencerCluster", "main", {"spec": {"tls": {"mode": "Disabled"}}}),
            ("ConfigMap", "main-members", {"data": {"cluster": "c", "members.json": members}}),
            (
                "StateMachineService",
                "api",
                {"spec": {"clusterRef": "main", "kind": "Http", "image": "1"} | spec},
            ),
            *others,
        ):
            self.put({"kind": kind, "metadata": {"name": name}} | fields)

    def time(self):
        """Return the virtual time."""
        return self.now_s

    def change(self, **spec):
        """Change the resource."""
        self.patch("StateMachineService", "api", {"spec": spec})

    def run(self, seconds, *, actions=None):
        """Let time pass, with one round in each second. The operator dies in each after this number of actions."""
        for _ in range(seconds):
            self.now_s += 1
            self._run_pods()
            asyncio.run(self._round(actions))
        return self.serving()

    def serving(self):
        """Return the image of each pod to which the Service routes requests."""
        selector = self.stored.get(("Service", "api"), {"spec": {"selector": {"": ""}}})["spec"]["selector"]
        return {
            pod["metadata"]["name"]: pod["spec"]["containers"][0]["image"]
            for pod in self.all("Pod")
            if selector.items() <= pod["metadata"]["labels"].items()
            and "deletionTimestamp" not in pod["metadata"]
            and pod["status"]["conditions"][0]["status"] == "True"
        }

    def uids(self):
        """Return the identities of all pods."""
        return {pod["metadata"]["uid"] for pod in self.all("Pod")}

    def condition(self, name):
        """Return a condition of the resource; None if it is absent."""
        conditions = self.stored["StateMachineService", "api"]["status"]["conditions"]
        return next((one for one in conditions if one["type"] == name), None)

    def remove(self, kind, name):
        """Delete an object; a pod only begins to stop."""
        if kind != "Pod":
            super().remove(kind, name)
        elif name not in self._gone_s:
            self._gone_s[name] = self.now_s + STOP_S
            self.patch(kind, name, {"metadata": {"deletionTimestamp": f"{self.now():%FT%TZ}"}})

    async def with_role(self, pod, _address):
        """Answer for a pod that runs, and is not ready."""
        image = self.stored["Pod", pod.name]["spec"]["containers"][0]["image"]
        if image == "waits":
            return replace(pod, waits_for=WAIT, wait_reason="conflict")
        return replace(pod, waits_for=self.closed)

    async def _round(self, limit):
        found = await self.read("StateMachineService", NAMESPACE, "api")
        facts = (await observe_service(self, self, found, self.now())).facts
        self.put(found | {"status": judge_service(facts).model_dump(mode="json", by_alias=True)})
        for action in plan_service(facts)[:limit]:
            await Applier(self, may_act=lambda: True).apply(facts.owner, "", action, None)

    def _run_pods(self):
        for name in [one for one, at_s in self._gone_s.items() if at_s <= self.now_s]:
            del self._gone_s[name], self.stored["Pod", name]
        for owner in self.all("StatefulSet"):
            name, template = owner["metadata"]["name"], owner["spec"]["template"]
            for number in range(4):
                pod = f"{name}-{number}"
                if number >= owner["spec"]["replicas"]:
                    if ("Pod", pod) in self.stored:
                        self.remove("Pod", pod)
                elif ("Pod", pod) not in self.stored:
                    metadata = {"name": pod, "ownerReferences": [{"uid": owner["metadata"]["uid"]}]}
                    self.put(
                        {"kind": "Pod", "metadata": template["metadata"] | metadata, "spec": template["spec"]}
                    )
        for pod in self.all("Pod"):
            if "ownerReferences" in pod["metadata"]:
                pod["status"] = self._status(pod)

    def _status(self, pod):
        if "nodeName" not in pod["spec"]:
            if sum("nodeName" in one["spec"] for one in self.all("Pod")) >= self.room:
                full = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
                return {"conditions": [full | {"message": "0/3 nodes are available: 3 Insufficient memory."}]}
            pod["spec"]["nodeName"] = "n"
            self._ready_s[pod["metadata"]["uid"]] = self.now_s + self.start_s
        image, ready_s = pod["spec"]["containers"][0]["image"], self._ready_s[pod["metadata"]["uid"]]
        container = {"name": "replica", "started": image != "crashes"}
        if image == "crashes":
            container["state"] = {"waiting": {"reason": "CrashLoopBackOff"}}
            container["lastState"] = {"terminated": {"exitCode": 1, "message": CRASH}}
        is_ready = self.now_s >= ready_s and image not in ("crashes", "waits") and not self.closed
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": f"{self.now():%FT%TZ}"}
        if (old := pod.get("status", {"conditions": [{}]})["conditions"][0]).get("status") == ready["status"]:
            ready = old if old["type"] == "Ready" else ready
        return {
            "phase": "Running",
            "podIP": "10.0.0.2",
            "conditions": [ready],
            "containerStatuses": [container],
        }
