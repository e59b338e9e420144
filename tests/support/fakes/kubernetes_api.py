"""An in-memory API server over HTTP, with the features and the refusals that the operator process relies on.

Implemented: paths, discovery, label and field selectors, resource versions and their conflicts, uid preconditions,
server-side apply (without field ownership), merge patches, the status subresource, finalizers, watches. A controller
creates and deletes the pods of StatefulSets and marks them ready; where pods are refused, it writes the same event as
Kubernetes. Not implemented: schemas, garbage collection, and admission except for `refuses`.
"""

import asyncio
import copy
import itertools
import json
import time
import uuid
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from typing import Any

from aiohttp import web
from support.fakes.search_pod import search_status

Object = dict[str, Any]
GROUP = "sequencer.dev"

RESOURCES = {
    "/api/v1": [
        "namespaces",
        "pods",
        "services",
        "configmaps",
        "secrets",
        "events",
        "nodes",
        "persistentvolumeclaims",
        "persistentvolumes",
        "serviceaccounts",
    ],
    "/apis/apps/v1": ["statefulsets"],
    "/apis/apiextensions.k8s.io/v1": ["customresourcedefinitions"],
    "/apis/scheduling.k8s.io/v1": ["priorityclasses"],
    "/apis/storage.k8s.io/v1": ["storageclasses"],
    "/apis/batch/v1": ["cronjobs"],
    "/apis/networking.k8s.io/v1": ["networkpolicies"],
    "/apis/policy/v1": ["poddisruptionbudgets"],
    "/apis/coordination.k8s.io/v1": ["leases"],
    "/apis/sequencer.dev/v1alpha1": ["sequencerclusters", "statemachineservices"],
}
KINDS = {
    "namespaces": "Namespace",
    "customresourcedefinitions": "CustomResourceDefinition",
    "pods": "Pod",
    "services": "Service",
    "configmaps": "ConfigMap",
    "secrets": "Secret",
    "events": "Event",
    "nodes": "Node",
    "persistentvolumeclaims": "PersistentVolumeClaim",
    "persistentvolumes": "PersistentVolume",
    "serviceaccounts": "ServiceAccount",
    "priorityclasses": "PriorityClass",
    "storageclasses": "StorageClass",
    "statefulsets": "StatefulSet",
    "cronjobs": "CronJob",
    "poddisruptionbudgets": "PodDisruptionBudget",
    "networkpolicies": "NetworkPolicy",
    "leases": "Lease",
    "sequencerclusters": "SequencerCluster",
    "statemachineservices": "StateMachineService",
}
Key = tuple[str, str, str]
"""Key of an object: plural, namespace, name."""


class Refused(Exception):
    """A refused request; becomes an error answer in the API server's format."""

    def __init__(self, status: int, reason: str, message: str) -> None:
        super().__init__(message)
        self.status, self.reason = status, reason


class FakeKubernetes:
    """The objects of the API server, and counts of the requests."""

    def __init__(self) -> None:
        self.objects: dict[Key, Object] = {}
        self.writes: Counter[str] = Counter()
        self.paths: set[str] = set()
        """Of all requests."""
        self.fails_from: int | None = None
        """All writes from this number on are refused, as if the operator had died there."""
        self.refuses: Callable[[str, Key], str] = lambda method, key: ""
        """Admission: called before each write; returns the reason to refuse it, or ""."""
        self.has_definitions = True
        """Whether the operator's custom resources are served."""
        self.pod_ip = ""
        self.hangs_up = 0
        """Number of next requests to abort without an answer; requests for the Lease are not counted."""
        self._written_at = time.monotonic()
        self._versions = itertools.count(1)
        self._watchers: list[tuple[str, asyncio.Queue[Object]]] = []

    def quiet_s(self) -> float:
        """Return the seconds since the last write, except writes to the Lease."""
        return time.monotonic() - self._written_at

    # Access to objects for tests.

    def put(self, plural: str, manifest: Object) -> Object:
        """Create or replace an object without any check."""
        metadata = manifest["metadata"]
        key = (plural, metadata.get("namespace", ""), metadata["name"])
        return self._store(key, copy.deepcopy(manifest), is_new=key not in self.objects)

    def get(self, plural: str, name: str, namespace: str = "trading") -> Object:
        """Return one object."""
        return self.objects[plural, namespace, name]

    def all(self, plural: str) -> list[Object]:
        """Return all objects of a kind."""
        return [self.objects[key] for key in sorted(key for key in self.objects if key[0] == plural)]

    def remove(self, plural: str, name: str, namespace: str = "trading", uid: str = "") -> Object:
        """Delete an object, or only mark it for deletion while it has a finalizer."""
        key = (plural, namespace, name)
        found = self._find(key)
        if uid and found["metadata"]["uid"] != uid:
            raise Refused(409, "Conflict", "the uid is another one")
        if found["metadata"].get("finalizers"):
            if "deletionTimestamp" not in found["metadata"]:
                found["metadata"]["deletionTimestamp"] = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
                self._store(key, found, is_new=False)
            return found
        del self.objects[key]
        found["metadata"]["resourceVersion"] = str(next(self._versions))
        self._tell("DELETED", key, found)
        return found

    def _find(self, key: Key) -> Object:
        if key not in self.objects:
            raise Refused(404, "NotFound", f"{key[0]} {key[2]!r} not found")
        return copy.deepcopy(self.objects[key])

    def _store(self, key: Key, found: Object, *, is_new: bool) -> Object:
        if key[0] == "statefulsets":
            _check_strategy(found["spec"].get("updateStrategy", {}))
        metadata = found["metadata"]
        if is_new:
            metadata.setdefault("uid", str(uuid.uuid4()))
            metadata.setdefault("creationTimestamp", datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"))
            metadata["generation"] = 1
        elif found.get("spec") != self.objects[key].get("spec"):
            metadata["generation"] = self.objects[key]["metadata"].get("generation", 1) + 1
        metadata["resourceVersion"] = str(next(self._versions))
        found["kind"] = KINDS[key[0]]
        found["apiVersion"] = _version_of(key[0])
        if not is_new and "deletionTimestamp" in metadata and not metadata.get("finalizers"):
            self.objects.pop(key, None)
            self._tell("DELETED", key, found)
            return found
        self.objects[key] = found
        self._tell("ADDED" if is_new else "MODIFIED", key, found)
        return found

    def _tell(self, what: str, key: Key, found: Object) -> None:
        for plural, queue in self._watchers:
            if plural == key[0]:
                queue.put_nowait({"type": what, "object": copy.deepcopy(found)})

    def watched(self, plural: str) -> bool:
        """Return whether a client watches objects of this kind."""
        return any(one == plural for one, _ in self._watchers)

    # Serving of requests.

    @asynccontextmanager
    async def served(self) -> AsyncIterator[str]:
        """Serve on a free local port, and yield the URL."""
        application = web.Application()
        application.router.add_route("*", "/{path:.*}", self._answer)
        runner = web.AppRunner(application, access_log=None, shutdown_timeout=0.1)
        await runner.setup()
        site = web.TCPSite(runner, "127.0.0.1", 0)
        await site.start()
        port = runner.addresses[0][1]
        try:
            yield f"http://127.0.0.1:{port}"
        finally:
            await runner.cleanup()

    async def _answer(self, request: web.Request) -> web.StreamResponse:
        if self.hangs_up and "/leases" not in request.path and request.transport is not None:
            self.hangs_up -= 1
            request.transport.abort()
        try:
            if not self.has_definitions and f"/{GROUP}" in request.path:
                raise Refused(404, "NotFound", "the server could not find the requested resource")
            found = _discovery(request.path)
            if found is not None:
                if not self.has_definitions and "groups" in found:
                    found["groups"] = [one for one in found["groups"] if one["name"] != GROUP]
                return web.json_response(found)
            if request.method != "GET":
                self._count(request)
            return await self._serve(request)
        except Refused as error:
            body = {
                "kind": "Status",
                "status": "Failure",
                "code": error.status,
                "reason": error.reason,
                "message": str(error),
            }
            return web.json_response(body, status=error.status)

    def _count(self, request: web.Request) -> None:
        if "/leases" in request.path:
            return
        if self.fails_from is not None and self.writes.total() >= self.fails_from:
            raise Refused(503, "ServiceUnavailable", "no more writes in this test")
        self.writes[request.method] += 1
        self._written_at = time.monotonic()

    async def _serve(self, request: web.Request) -> web.StreamResponse:
        self.paths.add(request.path)
        key, part = _key_of(request.path)
        plural, namespace, name = key
        if request.method == "GET" and not name:
            chosen = [
                # Kubernetes omits `kind` and `apiVersion` from the items of a list.
                {field: value for field, value in one.items() if field not in {"kind", "apiVersion"}}
                for one in self.all(plural)
                if namespace in {"", one["metadata"].get("namespace", "")}
                and _matches(one, request.query.get("labelSelector", ""))
                and _has_fields(one, request.query.get("fieldSelector", ""))
            ]
            if request.query.get("watch") == "true":
                return await self._watch(request, plural)
            version = str(next(self._versions))
            return web.json_response(
                {"kind": "List", "metadata": {"resourceVersion": version}, "items": chosen}
            )
        body = await request.json() if request.can_read_body else {}
        if request.method != "GET":
            self._admit(request.method, key if name else (plural, namespace, body["metadata"]["name"]))
        match request.method:
            case "GET":
                return web.json_response(self._find(key))
            case "POST":
                key = (plural, namespace, body["metadata"]["name"])
                if key in self.objects:
                    raise Refused(409, "AlreadyExists", f"{plural} {key[2]!r} exists")
                return web.json_response(self._store(key, body, is_new=True), status=201)
            case "PUT":
                self._check_version(key, body)
                return web.json_response(self._store(key, body, is_new=False))
            case "PATCH":
                return web.json_response(self._patch(key, part, body, request.headers["Content-Type"]))
            case _:
                uid = body.get("preconditions", {}).get("uid", "")
                return web.json_response(self.remove(plural, name, namespace, uid))

    def _admit(self, method: str, key: Key) -> None:
        why = self.refuses(method, key)
        if why:
            raise Refused(403, "Forbidden", f'{key[0]} "{key[2]}" is forbidden: {why}')

    def _check_version(self, key: Key, body: Object) -> None:
        wanted = body.get("metadata", {}).get("resourceVersion")
        if wanted is not None and wanted != self._find(key)["metadata"]["resourceVersion"]:
            raise Refused(409, "Conflict", "the object has been modified")

    def _patch(self, key: Key, part: str, body: Object, content: str) -> Object:
        if content == "application/apply-patch+yaml" and key not in self.objects:
            return self._store(key, body, is_new=True)
        self._check_version(key, body)
        found = self._find(key)
        if part:
            body = {"status": body["status"]}
        return self._store(key, merged(found, body), is_new=False)

    async def _watch(self, request: web.Request, plural: str) -> web.StreamResponse:
        response = web.StreamResponse()
        response.content_type = "application/json"
        await response.prepare(request)
        queue: asyncio.Queue[Object] = asyncio.Queue()
        entry = (plural, queue)
        self._watchers.append(entry)
        try:
            while True:
                event = await queue.get()
                if _matches(event["object"], request.query.get("labelSelector", "")):
                    await response.write(json.dumps(event).encode() + b"\n")
        finally:
            self._watchers.remove(entry)

    # The StatefulSet controller.

    def run_pods(self) -> None:
        """Create the missing pods of StatefulSets, all ready, and delete those of one that is gone or has size 0."""
        sets = {
            (one["metadata"]["namespace"], one["metadata"]["uid"])
            for one in self.all("statefulsets")
            if one["spec"]["replicas"]
        }
        for pod in self.all("pods"):
            metadata = pod["metadata"]
            if any(
                one["kind"] == "StatefulSet" and (metadata["namespace"], one["uid"]) not in sets
                for one in metadata.get("ownerReferences", [])
            ):
                self.remove("pods", metadata["name"], metadata["namespace"])
            elif metadata.get("labels", {}).get("sequencer.dev/part") == "pull" and "status" not in pod:
                self.put("pods", {**pod, "status": {"phase": "Succeeded"}})
            elif metadata.get("labels", {}).get("sequencer.dev/part") == "search" and "status" not in pod:
                self.put("pods", {**pod, "status": search_status({}, datetime.now(UTC), pod)})
        for held in self.all("statefulsets"):
            namespace = held["metadata"]["namespace"]
            first = held["spec"].get("ordinals", {}).get("start", 0)
            for index in range(first, first + held["spec"]["replicas"]):
                name = f"{held['metadata']['name']}-{index}"
                if ("pods", namespace, name) in self.objects:
                    continue
                why = self.refuses("POST", ("pods", namespace, name))
                if why:
                    self._tell_refused(held, name, why)
                    continue
                template = copy.deepcopy(held["spec"]["template"])
                affinity = template["spec"].get("affinity", {}).get("nodeAffinity", {})
                terms = affinity.get("requiredDuringSchedulingIgnoredDuringExecution", {}).get(
                    "nodeSelectorTerms", []
                )
                machine = terms[0]["matchFields"][0]["values"][0] if terms else "kube-1"
                self.put(
                    "pods",
                    {
                        "metadata": {
                            "name": name,
                            "namespace": namespace,
                            "labels": template["metadata"]["labels"],
                            "ownerReferences": [{"kind": "StatefulSet", "uid": held["metadata"]["uid"]}],
                        },
                        "spec": {**template["spec"], "nodeName": machine},
                        "status": {
                            "phase": "Running",
                            "podIP": self.pod_ip,
                            "conditions": [{"type": "Ready", "status": "True"}],
                        },
                    },
                )

    def _tell_refused(self, held: Object, pod: str, why: str) -> None:
        name, namespace = held["metadata"]["name"], held["metadata"]["namespace"]
        if ("events", namespace, f"{pod}.refused") in self.objects:
            return
        error = f'pods "{pod}" is forbidden: {why}'
        self.put(
            "events",
            {
                "metadata": {"name": f"{pod}.refused", "namespace": namespace},
                "involvedObject": {"kind": "StatefulSet", "name": name, "namespace": namespace},
                "reason": "FailedCreate",
                "message": f"create Pod {pod} in StatefulSet {name} failed error: {error}",
                "lastTimestamp": datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
            },
        )


def _discovery(path: str) -> Object | None:
    if path == "/api":
        return {"kind": "APIVersions", "versions": ["v1"]}
    groups = [one.split("/")[2:] for one in RESOURCES if one.startswith("/apis/")]
    if path == "/apis":
        listed = []
        for group, version in groups:
            named = {"groupVersion": f"{group}/{version}", "version": version}
            listed.append({"name": group, "versions": [named], "preferredVersion": named})
        return {"kind": "APIGroupList", "groups": listed}
    if path in RESOURCES:
        verbs = ["get", "list", "watch", "create", "patch", "update", "delete"]
        resources = [
            {
                "name": plural,
                "kind": KINDS[plural],
                "namespaced": plural not in {"nodes", "namespaces", "customresourcedefinitions"},
                "verbs": verbs,
                "shortNames": [],
                "categories": [],
                "singularName": plural[:-1],
            }
            for plural in RESOURCES[path]
        ]
        return {"kind": "APIResourceList", "groupVersion": path.split("/", 2)[2], "resources": resources}
    return {"gitVersion": "v1.34.0"} if path == "/version" else None


def _key_of(path: str) -> tuple[Key, str]:
    base = next((one for one in RESOURCES if path.startswith(one + "/")), None)
    if base is None:
        raise Refused(404, "NotFound", f"no such path {path}")
    parts = path[len(base) + 1 :].split("/")
    namespace = ""
    if parts[0] == "namespaces":
        namespace, parts = parts[1], parts[2:]
    parts += ["", "", ""]
    return (parts[0], namespace, parts[1]), parts[2]


def _version_of(plural: str) -> str:
    base = next(one for one, plurals in RESOURCES.items() if plural in plurals)
    return base.split("/", 2)[2]


def _matches(found: Object, selector: str) -> bool:
    labels = found["metadata"].get("labels") or {}
    return all(
        labels.get(name) == value
        for name, _, value in (one.partition("=") for one in selector.split(",") if one)
    )


def _check_strategy(strategy: Object) -> None:
    """Default and validate as Kubernetes does. An apply keeps defaulted fields, even where they no longer fit."""
    if strategy.get("type") == "RollingUpdate":
        strategy.setdefault("rollingUpdate", {"partition": 0})
    elif "rollingUpdate" in strategy:
        raise Refused(
            422, "Invalid", "updateStrategy.rollingUpdate: only allowed for updateStrategy 'RollingUpdate'"
        )


def _has_fields(found: Object, selector: str) -> bool:
    for path, _, value in (one.partition("=") for one in selector.split(",") if one):
        part: Any = found
        for name in path.split("."):
            part = part.get(name, {})
        if part != value:
            return False
    return True


def merged(found: Object, body: Object) -> Object:
    """Apply a merge patch to an object (RFC 7396): nested objects are merged, and null removes a field."""
    result = {**found}
    for name, value in body.items():
        if value is None:
            result.pop(name, None)
        elif isinstance(value, dict):
            result[name] = merged(result[name] if isinstance(result.get(name), dict) else {}, value)
        else:
            result[name] = value
    return result
