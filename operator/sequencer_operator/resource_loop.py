"""Runs one reconcile loop for each resource. Events wake the loop, and it also runs at regular intervals.

1. `observe` reads the resource and all its objects again. The loop remembers only facts that the API does not store:
   the last refused write (see `plan.refusal`), and changes that are too recent to report (see `plan.conditions`).
2. `judge_cluster` or `judge_service` computes the status from these facts. It is written only if it has changed.
3. `plan` chooses the next actions from the same facts, and `apply` executes them in order. The first failure ends the
   round, and the next round starts from the state at that time.
4. The loop sleeps until an event wakes it, for at most `SETTLED_S`, or `BUSY_S` while a change is in progress.

Events only wake the loop, which ignores their content. So a lost event causes a delay and nothing else.
"""

import asyncio
import logging
import random
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from datetime import UTC, datetime

from pydantic import ValidationError

from sequencer_operator.api.common import Condition, JsonObject
from sequencer_operator.apply import Applier, Reporter
from sequencer_operator.apply.actions import NotHolderError, refusal_of
from sequencer_operator.apply.orders import Leases, Orders
from sequencer_operator.kube import Conflict, KubeApi, KubeError, Lease
from sequencer_operator.metrics import Watching
from sequencer_operator.node_admin import NodeAdmin, OrderRefusedError
from sequencer_operator.observe import observe_cluster, observe_service
from sequencer_operator.plan import judge_cluster, judge_service, plan_cluster, plan_service
from sequencer_operator.plan.actions import Action, Reason, SetFinalizer
from sequencer_operator.plan.cluster.left_data import DELETING, LEFT
from sequencer_operator.plan.cluster.ports import takes_ports
from sequencer_operator.plan.conditions import find_true, hold_back
from sequencer_operator.plan.facts import ClusterFacts, Owner
from sequencer_operator.plan.refusal import CONDITION, Writes
from sequencer_operator.plan.service.rollback import is_rollback_open
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.resource_metrics import Key
from sequencer_operator.tasks import wait_for_event

logger = logging.getLogger(__name__)

SETTLED_S = 10.0
BUSY_S = 1.0
QUIET_S = 0.1
"""Delay after an event, in s. Events come in bursts, and one round after a burst is enough."""
ROUND_S_MAX = 60.0
BACKOFF_S_MAX = 30.0
CANCEL_AGAIN_S = 1.0

UNKNOWN = Writes(are_known=False)
FORMING = {"Pending", "Forming", "Starting"}
"""Phases of a new resource, in which conditions do not alternate yet. All changes are reported at once."""
OF_DELETION = {DELETING, LEFT, CONDITION}
"""Conditions that still matter while a resource is being deleted."""
RESOURCES = ("SequencerCluster", "StateMachineService")
"""Kinds that the operator reconciles."""


class Reconciler:
    """Reconciles all resources, with one task for each.

    Args:
        kube_lease: Lease of the operator. Without the Lease, the reconciler does nothing.
        node_image: Image for new clusters without `spec.image`; empty for none.
    """

    def __init__(
        self,
        api: KubeApi,
        admin: NodeAdmin,
        kube_lease: Lease,
        watching: Watching,
        *,
        node_image: str = "",
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
    ) -> None:
        self._api = api
        self._admin = admin
        self._lease = kube_lease
        self._watching = watching
        self._node_image = node_image
        self._now = now
        self._applier = Applier(api, may_act=lambda: kube_lease.is_held)
        self._reporter = Reporter(api, instance=kube_lease.identity)
        self._leases = Leases()
        self._placing = asyncio.Lock()
        self._writes: dict[Key, Writes] = {}
        self._held_back: dict[Key, dict[str, datetime]] = {}
        self._tasks: dict[Key, asyncio.Task[None]] = {}
        self._wakers: dict[Key, asyncio.Event] = {}

    def wake(self, key: Key) -> None:
        """Wake the loop of a resource, or start it if there is none."""
        if key not in self._tasks:
            self._wakers[key] = asyncio.Event()
            self._watching.expect(key)
            self._tasks[key] = asyncio.create_task(self._run(key), name=" ".join(key))
        self._wakers[key].set()

    def wake_all(self, kind: str = "", namespace: str = "") -> None:
        """Wake the loops of all resources of a kind and namespace; an empty argument matches all."""
        for key in list(self._tasks):
            if kind in {"", key[0]} and namespace in {"", key[1]}:
                self._wakers[key].set()

    async def find(self, kinds: Collection[str] = RESOURCES) -> None:
        """List all resources of some kinds and wake their loops. This also finds resources whose events were lost."""
        for kind in kinds:
            for found in await self._api.list(kind):
                self.wake((kind, found["metadata"]["namespace"], found["metadata"]["name"]))

    async def stop(self) -> None:
        """End all loops. Calls in progress are cancelled, and the next active operator repeats them."""
        pending = set(self._tasks.values())
        while pending:
            for task in pending:
                task.cancel()
            # A function that a loop calls may swallow the cancellation. That loop would continue and block the
            # shutdown, so it is cancelled again.
            _, pending = await asyncio.wait(pending, timeout=CANCEL_AGAIN_S)
        for key in list(self._tasks):
            self._forget(key)

    async def _run(self, key: Key) -> None:
        waker = self._wakers[key]
        failures = 0
        while True:
            waker.clear()
            wait_s, result = BUSY_S, "failed"
            began = time.monotonic()
            try:
                async with asyncio.timeout(ROUND_S_MAX):
                    is_there, is_busy = await self.look(key)
                if not is_there:
                    self._forget(key)
                    return
                failures = 0
                wait_s, result = (BUSY_S, "busy") if is_busy else (SETTLED_S, "settled")
                self._watching.resources.reconciled(key)
            except Conflict as error:
                logger.info("%s/%s: %s; retrying", key[1], key[2], error)
                result = "conflict"
            except NotHolderError as error:
                logger.warning("%s/%s: %s", key[1], key[2], error)
                result = "not_holder"
            except (KubeError, OrderRefusedError, ValueError, TimeoutError) as error:
                failures += 1
                wait_s = _backoff_s(failures)
                logger.warning("%s/%s: %s; retrying in %.0f s", key[1], key[2], _sentence(error), wait_s)
            except Exception:
                # A bug of the operator must not end the loop of this resource unnoticed, nor the loops of other
                # resources.
                failures += 1
                wait_s = _backoff_s(failures)
                logger.exception(
                    "%s/%s: internal error of the operator; retrying in %.0f s", key[1], key[2], wait_s
                )
            self._watching.looked(key)
            self._watching.reconciles.labels(key[0], result).inc()
            self._watching.seconds.labels(key[0]).observe(time.monotonic() - began)
            if await wait_for_event(waker, wait_s):
                await asyncio.sleep(QUIET_S)

    async def look(self, key: Key) -> tuple[bool, bool]:
        """Run one round for a resource.

        Returns:
            Whether the resource exists, and whether a change is in progress, so that the next round should start soon.
        """
        if not self._lease.is_held:
            return True, True
        found = await self._api.read(*key)
        if found is None:
            if key[0] == "StateMachineService":
                # Its cluster withdraws its permissions.
                self.wake_all("SequencerCluster", key[1])
            return False, False
        if key[0] == "SequencerCluster":
            return True, await self._cluster(key, found)
        return True, await self._service(key, found)

    async def _cluster(self, key: Key, found: JsonObject, *, may_place: bool = False) -> bool:
        seen = await observe_cluster(self._api, self._admin, found, self._now(), self._lease.namespace)
        facts = replace(
            seen.facts,
            read_at=self._now(),
            writes=self._writes.get(key, UNKNOWN),
            default_image=self._node_image,
        )
        judged = judge_cluster(facts)
        if not may_place and takes_ports(facts, judged):
            # Ports look free until another cluster has recorded them. So observe again, and record before the next one.
            async with self._placing:
                return await self._cluster(key, found, may_place=True)
        status = judged.model_copy(update={"conditions": self._steady(key, facts, judged.conditions)})
        self._watching.resources.report(key, _lasting(facts.owner, status.conditions))
        # The status is written before the actions are executed: after a crash, the next operator must know which member
        # is being restarted.
        if facts.owner.deleted_at is None or facts.owner.finalizers:
            await self._reporter.report(facts.owner, found, facts.status, status, facts.now)
        orders: Orders | None = None
        if seen.admin:
            # While the record is missing, the status names the cluster and its members.
            cluster = facts.status.cluster_id if facts.identity is None else facts.identity.cluster
            orders = self._orders(cluster, seen.client, seen.admin, seen.token)
            if status.leader is not None and status.leader in facts.nodes and self._lease.is_held:
                await _fence(orders, status.leader, facts.owner.name)
        actions = plan_cluster(facts)
        await self._do(key, facts.owner, found, actions, orders)
        return bool(actions) or not _is_settled(status.phase, status.conditions) or bool(self._held_back[key])

    async def _service(self, key: Key, found: JsonObject) -> bool:
        seen = await observe_service(self._api, self._admin, found, self._now())
        facts = replace(seen.facts, read_at=self._now(), writes=self._writes.get(key, UNKNOWN))
        if facts.awaits_permissions:
            self.wake(("SequencerCluster", key[1], facts.spec.cluster_ref))
        judged = judge_service(facts)
        status = judged.model_copy(update={"conditions": self._steady(key, facts, judged.conditions)})
        self._watching.resources.report(key, _lasting(facts.owner, status.conditions))
        if facts.owner.deleted_at is None:
            await self._reporter.report(facts.owner, found, facts.status, status, facts.now)
        orders: Orders | None = None
        if facts.identity is not None and facts.leader is not None:
            orders = self._orders(facts.identity.cluster, seen.client, seen.admin, seen.token)
        actions = plan_service(facts)
        await self._do(key, facts.owner, found, actions, orders)
        is_switching = facts.log is not None and facts.log.is_switching
        is_on_trial = status.canary is not None and status.canary.phase != "Withdrawn"
        if is_on_trial or is_switching or is_rollback_open(facts):
            return True
        return bool(actions) or not _is_settled(status.phase, status.conditions) or bool(self._held_back[key])

    def _orders(self, cluster: str, client: NodeAdmin, endpoints: dict[int, str], token: str) -> Orders:
        return Orders(
            client,
            self._leases,
            cluster=cluster,
            epoch=self._lease.epoch,
            endpoints=endpoints,
            token=token,
        )

    def _steady(
        self, key: Key, facts: ClusterFacts | ServiceFacts, found: list[Condition]
    ) -> list[Condition]:
        if facts.status.phase in FORMING:
            self._held_back[key] = {}
            return found
        reported, self._held_back[key] = hold_back(
            facts.status.conditions, found, self._held_back.get(key, {}), facts.now
        )
        return reported

    async def _do(
        self, key: Key, owner: Owner, found: JsonObject, actions: Sequence[Action], orders: Orders | None
    ) -> None:
        before = self._writes.get(key, UNKNOWN).refusal
        for action in actions:
            try:
                await self._applier.apply(owner, found["metadata"]["resourceVersion"], action, orders)
            except OrderRefusedError as error:
                if action.reason is not Reason.ABANDONED:
                    raise
                logger.warning("%s/%s: %s; continuing the deletion", owner.namespace, owner.name, error)
                continue
            except KubeError as error:
                refusal = refusal_of(owner, action, error, before)
                if refusal is None:
                    raise
                if action.reason is Reason.ABANDONED and not isinstance(action, SetFinalizer):
                    # The deletion of the resource must not wait for this object any longer.
                    logger.warning(
                        "%s/%s: %s; continuing the deletion without it",
                        owner.namespace,
                        owner.name,
                        refusal.sentence,
                    )
                    continue
                self._writes[key] = Writes(refusal=refusal)
                raise
            self._watching.actions.labels(type(action).__name__, action.reason.value).inc()
            if action.reason is not Reason.REFUSED:
                # Repeated attempts to create the same pods are no progress.
                self._watching.resources.changed(key)
        self._writes[key] = Writes()

    def _forget(self, key: Key) -> None:
        self._writes.pop(key, None)
        self._held_back.pop(key, None)
        self._tasks.pop(key, None)
        self._wakers.pop(key, None)
        self._watching.forget(key)


async def _fence(orders: Orders, leader: int, name: str) -> None:
    try:
        await orders.fence(leader)
    except OrderRefusedError as error:
        # The lease is not needed yet. The operator tries to take it again before the next command.
        logger.warning("%s: cannot acquire the admin lease: %s", name, error)


def _is_settled(phase: str, conditions: list[Condition]) -> bool:
    return phase in {"Ready", "Paused"} or (
        phase == "Secondary" and find_true(conditions, "Ready") is not None
    )


def _lasting(owner: Owner, conditions: list[Condition]) -> list[Condition]:
    """Select the conditions for the metrics: a resource that is being deleted has no members or replicas to miss."""
    return conditions if owner.deleted_at is None else [one for one in conditions if one.type in OF_DELETION]


def _backoff_s(failures: int) -> float:
    """Return the delay after a number of consecutive failures, with jitter."""
    return min(BACKOFF_S_MAX, 2.0**failures) * (0.5 + random.random() / 2)  # noqa: S311  # no secret


def _sentence(error: Exception) -> str:
    """Format an error on one line."""
    if isinstance(error, ValidationError):
        first = error.errors()[0]
        where = ".".join(str(part) for part in first["loc"])
        return f"the resource is invalid: {where}: {first['msg']}"
    return " ".join(str(error).split()) or type(error).__name__
