"""A small Kubernetes: objects in memory, StatefulSets with the strategy `OnDelete`, and pods that run stepped replicas.

There is no scheduler, no pulling of images, and no field ownership. A container that has ended starts again after
`RESTART_S`, and an object without its owner is deleted.
"""

import itertools
import json
import re
import shutil
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any
from uuid import UUID

from life import shell
from life.releases import Release
from sequencer_operator.kube import Conflict, KubeApi
from support.fakes.kubernetes_api import merged
from support.operator.sidecars import PROXY, has_sidecars

NAMESPACE = "trading"
RESTART_S = 2.0


class Objects(KubeApi):
    """The API server, with the methods that the operator calls. They return copies."""

    def __init__(self, clock):
        self._clock, self._numbers = clock, itertools.count(1)
        self.stored = {}
        self.writes = 0

    def now(self):
        """Return the present time."""
        return datetime.fromtimestamp(self._clock.time(), UTC)

    def all(self, kind):
        """Return the stored objects of a kind."""
        return [one for (its, _), one in sorted(self.stored.items()) if its == kind]

    def put(self, manifest):
        """Create or replace an object, and keep what the server has added to it."""
        manifest = _copy(manifest)
        key, metadata = (manifest["kind"], manifest["metadata"]["name"]), manifest["metadata"]
        number, old = next(self._numbers), self.stored.get(key)
        first = {"uid": str(UUID(int=number)), "generation": 0, "creationTimestamp": f"{self.now():%FT%TZ}"}
        metadata |= {name: (old["metadata"] if old else first)[name] for name in first}
        metadata["generation"] += old is None or old.get("spec") != manifest.get("spec")
        metadata |= {"namespace": NAMESPACE, "resourceVersion": str(number)}
        self.stored[key] = manifest
        self.writes += 1
        return manifest

    def patch(self, kind, name, body):
        """Apply a merge patch."""
        found = self.stored.get((kind, name))
        wanted = body.get("metadata", {}).get("resourceVersion")
        if found is None or wanted not in (None, found["metadata"]["resourceVersion"]):
            raise Conflict(f"PATCH {kind} {name}", 409, "the object has been modified")
        return self.put(merged(found, body))

    def remove(self, kind, name):
        """Delete an object, and those that it owns."""
        uid = self.stored.pop((kind, name))["metadata"]["uid"]
        self.writes += 1
        for key, one in list(self.stored.items()):
            if key in self.stored and any(
                it["uid"] == uid for it in one["metadata"].get("ownerReferences", ())
            ):
                self.remove(*key)

    async def read(self, kind, namespace, name, **_):  # noqa: D102
        return _copy(self.stored.get((kind, name)))

    async def list(self, kind, namespace="", *, labels="", fields=""):  # noqa: D102
        wanted = dict(one.split("=") for one in labels.split(",") if one).items()
        return _copy([one for one in self.all(kind) if wanted <= one["metadata"].get("labels", {}).items()])

    async def create(self, manifest):  # noqa: D102
        is_new = (manifest["kind"], manifest["metadata"]["name"]) not in self.stored
        return is_new and (manifest["kind"] == "Event" or bool(self.put(manifest)))

    async def apply(self, manifest, *, is_new=False):  # noqa: D102
        self.put(manifest)

    async def merge(self, kind, namespace, name, body, *, part=""):  # noqa: D102
        return self.patch(kind, name, body)["metadata"]["resourceVersion"]

    async def delete(self, kind, namespace, name, *, uid=""):  # noqa: D102
        found = self.stored.get((kind, name))
        if is_there := found is not None and uid in ("", found["metadata"]["uid"]):
            self.remove(kind, name)
        return is_there


def _copy(value):
    return json.loads(json.dumps(value))


@dataclass
class Pod:
    """A pod on its kubelet, with its newest process."""

    name: str
    uid: str
    release: Release
    words: list
    previous: tuple
    process: Any = None
    ended_s: float | None = None
    restarts: int = -1

    @property
    def version(self):
        """Version in its command line."""
        return int(shell.option(self.words, "--version"))


class Kubelet:
    """Creates the pods of StatefulSets, runs them, and reports their status.

    Args:
        find_image: Returns the release in an image.
        starting: Called with the release of each container that starts.
    """

    def __init__(self, ground, objects, find_image, starting):
        self._ground, self._objects, self._find_image, self._starting = ground, objects, find_image, starting
        self.pods = {}

    def turn(self):
        """Do what is due."""
        objects = self._objects
        for one in objects.all("StatefulSet"):
            self._scale(one)
        there = {one["metadata"]["uid"]: one for one in objects.all("Pod")}
        for uid in [one for one in self.pods if one not in there]:
            pod = self.pods.pop(uid)
            self._ground.story.tell(f"pod {pod.name} is deleted")
            pod.process.stop()
        for uid, found in there.items():
            if uid not in self.pods:
                self.pods[uid] = self._admit(found)
                self.start(self.pods[uid])
            self._watch(self.pods[uid], found)

    def start(self, pod):
        """Start the container of a pod."""
        self._starting(pod.release)
        pod.ended_s, pod.restarts = None, pod.restarts + 1
        words = [*pod.words, "--state", str(self._ground.directory / pod.uid), *self._ground.flags]
        pod.process = self._ground.start(f"pod {pod.name}", words, pod.release, pod.previous)

    def wipe(self, pod):
        """Delete the volume of a pod."""
        shutil.rmtree(self._ground.directory / pod.uid, ignore_errors=True)

    def _scale(self, owner):
        name, spec, objects = owner["metadata"]["name"], owner["spec"], self._objects
        first = spec.get("ordinals", {}).get("start", 0)
        wanted = {f"{name}-{number}" for number in range(first, first + spec["replicas"])}
        there = {one["metadata"]["name"] for one in objects.all("Pod")}
        for pod in sorted(one for one in there - wanted if one.rpartition("-")[0] == name):
            objects.remove("Pod", pod)
        owners = [{"kind": "StatefulSet", "name": name, "uid": owner["metadata"]["uid"]}]
        for pod in sorted(wanted - there):
            metadata = {**spec["template"]["metadata"], "name": pod, "ownerReferences": owners}
            objects.put({"kind": "Pod", "metadata": metadata, "spec": spec["template"]["spec"]})

    def _admit(self, found):
        """Return the pod with its command line, in which the ground's options replace those of the cluster."""
        name, (container,) = found["metadata"]["name"], found["spec"]["containers"]
        variables = {one["name"]: one.get("value", "") for one in container["env"]}
        variables["SEQUENCER_REPLICA"] = name.rpartition("-")[2]
        words = [re.sub(r"\$\((\w+)\)", lambda it: variables[it[1]], word) for word in container["command"]]
        words = shell.without(
            words,
            "--state",
            "--connect",
            "--cluster",
            "--identity",
            "--secret-file",
            "--read-at",
            "--metrics",
        )
        words += ["--check-code"] * bool(variables.get("SEQUENCER_CHECK_CODE"))
        words += ["--store", self._ground.store] if self._ground.store else []
        older = [self._find_image(one["image"]) for one in found["spec"].get("initContainers", ())]
        assert len(older) <= 1, "a pod must not grow with the number of versions"
        release = self._find_image(container["image"])
        self._ground.story.tell(f"pod {name} runs {release}: {' '.join(words[1:])}")
        return Pod(name, found["metadata"]["uid"], release, words, tuple(older))

    def _watch(self, pod, found):
        now_s = self._ground.story.now_s()
        if not pod.process.is_running:
            pod.ended_s = pod.ended_s or now_s
            if now_s - pod.ended_s >= RESTART_S:
                self.start(pod)
        process = pod.process
        container = {
            "name": "replica",
            "imageID": f"bank@sha256:{pod.release.digest}",
            "restartCount": pod.restarts,
        }
        container |= {"started": process.is_running, "state": {"running": {}}}
        if not process.is_running:
            ended = {"exitCode": 1 if process.error else 137, "message": process.error}
            container |= {
                "state": {"waiting": {"reason": "CrashLoopBackOff"}},
                "lastState": {"terminated": ended},
            }
        old = found.get("status", {"conditions": [{}]})
        ready = {"type": "Ready", "status": str(process.is_ready)}
        is_same = ready.items() <= old["conditions"][0].items()
        ready = (
            old["conditions"][0]
            if is_same
            else {**ready, "lastTransitionTime": f"{self._objects.now():%FT%TZ}"}
        )
        containers = [*[PROXY] * has_sidecars(self._ground.setting.seed), container]
        status = {"phase": "Running", "conditions": [ready], "containerStatuses": containers}
        if status != old:
            self._objects.put({**found, "status": status})


class Unwatched:
    """Takes the metrics of the operator, and drops them."""

    def __getattr__(self, _):
        return self

    def __call__(self, *_):  # noqa: D102
        return self
