"""Requests to the API server on plain JSON objects.

The official client connects, authenticates and renews tokens. Its typed models are not used: plans build and compare
plain objects, and an object must keep all its fields when it is written back.
"""

import json
from collections.abc import Sequence
from typing import Any, Final
from urllib.parse import quote

import aiohttp
from kubernetes.aio.client import ApiClient
from kubernetes.aio.client.exceptions import ApiException

from sequencer_operator.api import GROUP, VERSION
from sequencer_operator.api.common import JsonObject

FIELD_MANAGER: Final = "sequencer-operator"
REQUEST_S_MAX: Final = 15.0
PAGE: Final = 500

PATHS: Final = {
    "Pod": ("/api/v1", "pods"),
    "Service": ("/api/v1", "services"),
    "ConfigMap": ("/api/v1", "configmaps"),
    "Secret": ("/api/v1", "secrets"),
    "ServiceAccount": ("/api/v1", "serviceaccounts"),
    "Event": ("/api/v1", "events"),
    "Node": ("/api/v1", "nodes"),
    "PersistentVolume": ("/api/v1", "persistentvolumes"),
    "PersistentVolumeClaim": ("/api/v1", "persistentvolumeclaims"),
    "StatefulSet": ("/apis/apps/v1", "statefulsets"),
    "CronJob": ("/apis/batch/v1", "cronjobs"),
    "PodDisruptionBudget": ("/apis/policy/v1", "poddisruptionbudgets"),
    "NetworkPolicy": ("/apis/networking.k8s.io/v1", "networkpolicies"),
    "PriorityClass": ("/apis/scheduling.k8s.io/v1", "priorityclasses"),
    "StorageClass": ("/apis/storage.k8s.io/v1", "storageclasses"),
    "Lease": ("/apis/coordination.k8s.io/v1", "leases"),
    "Certificate": ("/apis/cert-manager.io/v1", "certificates"),
    "SequencerCluster": (f"/apis/{GROUP}/{VERSION}", "sequencerclusters"),
    "StateMachineService": (f"/apis/{GROUP}/{VERSION}", "statemachineservices"),
}
"""API path and plural name of each kind."""
_WITHOUT_NAMESPACE: Final = frozenset({"Node", "PersistentVolume", "PriorityClass", "StorageClass"})

REFUSALS: Final = frozenset({*range(400, 501)} - {404, 408, 409, 429})
"""HTTP statuses that mean a refusal. They include 500, which stands for a webhook that cannot be reached."""


class KubeError(Exception):
    """The API server refused or did not answer.

    Attributes:
        status: HTTP status; 0 if there was no response.
        why: Message of the API server, for people.
        reason: Reason code of the API server, such as `Forbidden`; empty if there is none.
        causes: Reason codes of the details, such as `NamespaceTerminating`.
    """

    def __init__(
        self, what: str, status: int, why: str, *, reason: str = "", causes: tuple[str, ...] = ()
    ) -> None:
        super().__init__(f"{what} failed ({status or 'no response'}): {why}")
        self.status, self.why, self.reason, self.causes = status, why, reason, causes

    @property
    def is_refusal(self) -> bool:
        """Whether the API server refused the request itself, so that a retry would be refused again."""
        return self.status in REFUSALS


class Conflict(KubeError):
    """The object is gone, was replaced, or has another version. Read it again and decide again."""


class NameTaken(KubeError):
    """An object of this name exists, and has another owner or none."""

    def __init__(self, manifest: JsonObject, found: JsonObject) -> None:
        metadata = manifest["metadata"]
        owner = next(iter(found["metadata"].get("ownerReferences") or []), None)
        whose = f"belongs to {owner['kind']} {owner['name']}" if owner else "was not created by the operator"
        what = f"PATCH {_path(manifest['kind'], metadata['namespace'], metadata['name'])}"
        super().__init__(what, 422, f"it already exists and {whose}", reason="NameTaken")


class KubeApi:
    """Requests on objects, by kind, namespace and name.

    Args:
        client: The official client, configured. The caller closes it.
        namespaces: Those that a list of all namespaces reads; empty for no limit.
    """

    def __init__(self, client: ApiClient, namespaces: Sequence[str] = ()) -> None:
        self._client, self.namespaces = client, namespaces
        self.writes = 0
        """Number of requests since the start that could change an object."""

    async def served_kinds(self, group: str, version: str, *, wait_s: float) -> frozenset[str]:
        """Return the kinds of an API group that the server offers; empty if the group is unknown."""
        path = f"/apis/{group}/{version}"
        found = await self._request("GET", path, missing_ok=True, wait_s=wait_s) or {}
        return frozenset(one["kind"] for one in found.get("resources", []) if "/" not in one["name"])

    async def read(
        self, kind: str, namespace: str, name: str, *, wait_s: float = REQUEST_S_MAX
    ) -> JsonObject | None:
        """Read one object; None if it does not exist."""
        return await self._request("GET", _path(kind, namespace, name), missing_ok=True, wait_s=wait_s)

    async def list(
        self, kind: str, namespace: str = "", *, labels: str = "", fields: str = ""
    ) -> list[JsonObject]:
        """Read all objects of a kind, page by page; from all namespaces if none is given."""
        if self.namespaces and not namespace and kind not in _WITHOUT_NAMESPACE:
            return [
                it
                for one in self.namespaces
                for it in await self.list(kind, one, labels=labels, fields=fields)
            ]
        found: list[JsonObject] = []
        selectors = {"labelSelector": labels, "fieldSelector": fields}
        query = {"limit": str(PAGE), **{name: value for name, value in selectors.items() if value}}
        while True:
            page = await self._request("GET", _path(kind, namespace), query=query) or {}
            # Objects in a list lack `kind` and `apiVersion`; single objects have them.
            found += [{"kind": kind, "apiVersion": _version(kind), **one} for one in page.get("items", [])]
            more = page.get("metadata", {}).get("continue", "")
            if not more:
                return found
            query["continue"] = more

    async def create(self, manifest: JsonObject) -> bool:
        """Create an object; False if one of this name exists already, which stays unchanged."""
        path = _path(manifest["kind"], manifest["metadata"].get("namespace", ""))
        try:
            await self._request("POST", path, body=manifest, query={"fieldManager": FIELD_MANAGER})
        except Conflict as error:
            if error.status == 404:
                # The namespace does not exist any more.
                raise
            return False
        return True

    async def apply(self, manifest: JsonObject, *, is_new: bool = False) -> None:
        """Create or update an object by server-side apply. The operator takes over the fields that it sets.

        Args:
            is_new: The caller knows no object of this name with the same owner.

        Raises:
            NameTaken: An object of this name exists, and has another owner or none. It stays unchanged.
        """
        metadata = manifest["metadata"]
        if is_new and "ownerReferences" in metadata:
            owners = {one["uid"] for one in metadata["ownerReferences"]}
            for found in await self.list(
                manifest["kind"], metadata["namespace"], fields=f"metadata.name={metadata['name']}"
            ):
                theirs = {one["uid"] for one in found["metadata"].get("ownerReferences") or []}
                if found["metadata"]["name"] == metadata["name"] and not owners & theirs:
                    raise NameTaken(manifest, found)
        await self._request(
            "PATCH",
            _path(manifest["kind"], metadata["namespace"], metadata["name"]),
            body=manifest,
            query={"fieldManager": FIELD_MANAGER, "force": "true"},
            content="application/apply-patch+yaml",
        )

    async def merge(self, kind: str, namespace: str, name: str, body: JsonObject, *, part: str = "") -> str:
        """Change fields by a merge patch. A patch with an outdated `resourceVersion` is rejected.

        Returns:
            The object's `resourceVersion` after the change.

        Raises:
            Conflict: The `resourceVersion` is outdated, or the object is gone.
        """
        path = _path(kind, namespace, name) + (f"/{part}" if part else "")
        changed = await self._request(
            "PATCH",
            path,
            body=body,
            query={"fieldManager": FIELD_MANAGER},
            content="application/merge-patch+json",
        )
        return str((changed or {}).get("metadata", {}).get("resourceVersion", ""))

    async def replace(self, manifest: JsonObject, *, wait_s: float = REQUEST_S_MAX) -> JsonObject:
        """Replace an object that was read before.

        Raises:
            Conflict: The object has changed since it was read.
        """
        metadata = manifest["metadata"]
        path = _path(manifest["kind"], metadata["namespace"], metadata["name"])
        return await self._request("PUT", path, body=manifest, wait_s=wait_s) or {}

    async def delete(self, kind: str, namespace: str, name: str, *, uid: str = "") -> bool:
        """Delete an object, only with this `uid` if one is given; False if this object is already gone."""
        body: JsonObject = {"kind": "DeleteOptions", "apiVersion": "v1", "propagationPolicy": "Background"}
        if uid:
            body["preconditions"] = {"uid": uid}
        try:
            found = await self._request("DELETE", _path(kind, namespace, name), body=body, missing_ok=True)
        except Conflict:
            return False
        return found is not None

    async def _request(
        self,
        method: str,
        path: str,
        *,
        body: Any = None,  # noqa: ANN401  # any JSON
        query: dict[str, str] | None = None,
        content: str = "application/json",
        missing_ok: bool = False,
        wait_s: float = REQUEST_S_MAX,
    ) -> JsonObject | None:
        what = f"{method} {path}"
        if method != "GET":
            self.writes += 1
        try:
            request = await self._client.param_serialize(
                method,
                path,
                query_params=list((query or {}).items()),
                header_params={"Accept": "application/json", "Content-Type": content},
                body=body,
                auth_settings=["BearerToken"],
            )
            answer = await self._client.call_api(*request, _request_timeout=wait_s)
            text: bytes = await answer.read()  # type: ignore[no-untyped-call]  # the client's own response
        except ApiException as error:
            raise KubeError(what, int(error.status or 0), str(error.reason)) from error
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            # The official client uses connections of aiohttp. If the server has closed an idle connection, the next
            # request on it raises an error of aiohttp and not an `OSError`.
            raise KubeError(what, 0, str(error) or type(error).__name__) from error
        if 200 <= answer.status < 300:
            found: JsonObject = json.loads(text) if text else {}
            return found
        if answer.status == 404 and missing_ok:
            return None
        raise _refusal(what, answer.status, text)


def _version(kind: str) -> str:
    return PATHS[kind][0].split("/", 2)[2]


def _path(kind: str, namespace: str, name: str = "") -> str:
    base, plural = PATHS[kind]
    # Users choose some names, which must not lead to another namespace.
    named = [quote(name, safe="")] if name else []
    scope = ["namespaces", namespace] if namespace and kind not in _WITHOUT_NAMESPACE else []
    return "/".join([base, *scope, plural, *named])


def _refusal(what: str, status: int, text: bytes) -> KubeError:
    """Parse the `Status` object of a refusal. Proxies in front of the API server answer with plain text instead."""
    kind = Conflict if status in {404, 409} else KubeError
    try:
        found = json.loads(text)
        why, reason = str(found["message"]), str(found.get("reason") or "")
        causes = (found.get("details") or {}).get("causes") or []
        return kind(what, status, why, reason=reason, causes=tuple(str(one.get("reason")) for one in causes))
    except ValueError, KeyError, TypeError, AttributeError:
        return kind(what, status, text[:200].decode(errors="replace"))
