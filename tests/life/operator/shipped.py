"""The shipped reconciler, with connections to the ground instead of an API server and admin endpoints."""

import asyncio
import contextlib
import json
import types
from functools import partialmethod

from life.kubernetes import NAMESPACE, Unwatched
from life.operator.application import SERVICE
from life.operator.members import BAD_IMAGES, majority
from life.story import require
from sequencer_operator.kube import Conflict
from sequencer_operator.node_admin import NodeLease, OrderRefusedError
from sequencer_operator.plan.names import SERVICE_LABEL, members_name
from sequencer_operator.plan.upgrade_check import OLDEST_VERSION
from sequencer_operator.resource_loop import Reconciler

KIND = "SequencerCluster"


class _KilledError(Exception):
    """The process of the operator has ended."""


@contextlib.contextmanager
def keeping_majorities(ground, doing):
    """Require that the block leaves each working cluster its majority. A single voter cannot stop without a pause."""
    working = [one for one in ground.clusters.values() if one.works and len(one.voters) > 1]
    yield
    for one in working:
        require(
            one.works,
            "a majority remains",
            f"{doing} leaves {one.name} the members {sorted(one.well)} of the voters {sorted(one.voters)}",
        )


@contextlib.contextmanager
def containing_bad_images(ground):
    """Require that the block spreads no bad image to a majority of a working cluster's voters."""

    def holders(members, image):
        return {member for member, one in ground.images(members.name) if one == image} & members.voters

    working = [one for one in ground.clusters.values() if one.works]
    before = [(one, image, holders(one, image)) for one in working for image in BAD_IMAGES]
    yield
    for one, image, held in before:
        now = holders(one, image)
        require(
            not held or now <= held or len(now) < majority(one.voters),
            "a bad image stays with a minority",
            f"{image} has spread from {sorted(held)} to {sorted(now)} of the voters {sorted(one.voters)} of {one.name}",
        )


class Operator:
    """One process of the operator. It is also that process's client for the API server and for admin endpoints.

    Attributes:
        writes_left: Number of writes and commands after which the process is killed; None for never.
    """

    def __init__(self, ground):
        self._ground, self.writes_left = ground, None
        lease = types.SimpleNamespace(
            is_held=True, identity="operator", epoch=1, namespace="sequencer-system"
        )
        self._reconciler = Reconciler(self, self, lease, Unwatched(), now=ground.now)
        # Every tick has a round for each resource, so no loop must start.
        self._reconciler.wake = self._reconciler.wake_all = Unwatched()

    async def run(self, names):
        """Run one round for each of these clusters, concurrently, as their loops do; then for the application."""
        await asyncio.gather(*(self._round(KIND, name) for name in names))
        for one in self._ground.application.all(SERVICE):
            await self._round(SERVICE, one["metadata"]["name"])

    async def _round(self, kind, name):
        try:
            await self._reconciler.look((kind, NAMESPACE, name))
        except _KilledError:
            pass
        except (Conflict, OrderRefusedError) as error:
            self._ground.story.tell(f"{name}: the round ends: {error}")

    @contextlib.contextmanager
    def _writing(self, text=""):
        if self.writes_left == 0:
            raise _KilledError
        if self.writes_left is not None:
            self.writes_left -= 1
        if text:
            self._ground.story.tell(f"operator: {text}")
        with keeping_majorities(self._ground, text):
            yield

    # The API server.

    def _store(self, kind, name):
        application = self._ground.application
        return application if (kind, name) in application.stored else self._ground

    async def read(self, kind, _namespace, name, **_):  # noqa: D102
        found = self._store(kind, name).stored.get((kind, name))
        return found and found | {"metadata": dict(found["metadata"])}

    async def list(self, kind, _namespace="", *, labels="", **_):  # noqa: D102
        wanted = dict(one.split("=") for one in labels.split(",") if one).items()
        found = (*self._ground.all(kind), *self._ground.application.all(kind))
        return [one for one in found if wanted <= one["metadata"].get("labels", {}).items()]

    async def _put(self, method, manifest, **_):
        if manifest["kind"] == "Event":
            return True
        with self._writing(f"{method} {manifest['kind']} {manifest['metadata']['name']}"):
            is_of_application = SERVICE_LABEL in manifest["metadata"].get("labels", {})
            return await getattr(self._ground.application if is_of_application else self._ground, method)(
                manifest
            )

    create, apply = partialmethod(_put, "create"), partialmethod(_put, "apply")

    async def merge(self, kind, namespace, name, body, *, part=""):  # noqa: D102
        with self._writing("" if part else f"patch {kind} {name}"):
            return await self._store(kind, name).merge(kind, namespace, name, body)

    async def delete(self, kind, namespace, name, *, uid=""):  # noqa: D102
        with self._writing(f"delete {kind} {name}"):
            return await self._store(kind, name).delete(kind, namespace, name, uid=uid)

    # Admin endpoints.

    def to(self, *_):  # noqa: D102
        return self

    def _at(self, address, token):
        """Return the cluster and the process that answer at an address. Each cluster has a token of its own."""
        for members in self._ground.clusters.values():
            for process in members.running.values():
                if process.admin == address and token == self._ground.token(members.name):
                    return members, process
        return None

    async def read_all(self, addresses, token):  # noqa: D102
        found = {member: self._at(address, token) for member, address in addresses.items()}
        return {member: one[0].report(one[1]) for member, one in found.items() if one}

    async def read_path(self, address, token, path):
        """Answer the check before an upgrade. The model's releases stand for any, so none drops a mechanism."""
        assert path == "/v1/status"
        return self._at(address, token) and {"cluster_version": OLDEST_VERSION}

    async def read_restore_step(self, _address):  # noqa: D102
        return ""

    async def read_secondaries(self, addresses, _token):  # noqa: D102
        reports = {member: self._ground.secondary.report(address) for member, address in addresses.items()}
        return {member: one for member, one in reports.items() if one}

    @contextlib.contextmanager
    def _order(self, address, token, text):
        members, process = self._at(address, token) or (None, None)
        if members is None or members.leader != process.id or not members.works:
            raise OrderRefusedError("unavailable", f"no leader answers at {address}")
        with self._writing(f"{text} in {members.name}"):
            self._ground.writes += 1
            yield members

    async def take_lease(self, *_):  # noqa: D102
        return NodeLease(1, 1, 1)

    async def transfer(self, address, token, *, to, **_):  # noqa: D102
        with self._order(address, token, f"transfer the leadership to member {to}") as members:
            self._ground.zones.check_transfer(members, to)
            members.transfer(to)

    async def take_checkpoint(self, address, token, **_):  # noqa: D102
        with self._order(address, token, "compare the members") as members:
            members.take_checkpoint()

    async def finalize(self, address, token, version, **_):  # noqa: D102
        with self._order(address, token, f"finalize version {version}") as members:
            members.finalize(version)

    async def order_service(self, address, token, order, **_):  # noqa: D102
        with self._order(address, token, f"{order.path} {order.body}"):
            self._ground.application.obey(order)

    async def change_member(self, address, token, change, **_):  # noqa: D102
        with self._order(address, token, f"{change.change} member {change.member}") as members:
            members.change(change.change, change.member)
            self._ground.zones.check_status(members)
            record = self._ground.stored["ConfigMap", members_name(members.name)]["data"]
            members.learners |= {one["id"] for one in json.loads(record.get("learners.json", "[]"))}
