"""Leader election between operators: the holder of one Lease is active, and the others stand by.

1. An operator that finds the Lease free, or not renewed for its duration, writes its own name into it and increments
   the number of transitions. Each write contains the version that was read, so of two concurrent writes only one
   succeeds.
2. The time since the last renewal is measured on the local clock, from the moment at which this version was first seen.
   Clocks of other hosts do not matter.
3. The holder renews the Lease three times within its duration. It stops acting if it could not renew the Lease for two
   thirds of the duration. So it has stopped before another operator may start.
4. An operator whose attempts are slow writes a longer duration, which the others respect. So the Lease does not move
   back and forth on starved hosts. The duration shrinks again with each quick attempt.

Invariant: at most one operator may act, whichever of its writes have arrived.

The number of transitions is the epoch of the holder. It increases with each new holder and appears in logs.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from sequencer_operator.kube.api import Conflict, KubeApi, KubeError

logger = logging.getLogger(__name__)

DURATION_S = 15.0
_ATTEMPTS_PER_DURATION = 6
_SHRINK = 0.95
_STRETCH_MAX = 4
_STRETCHED_S_MAX = 30.0
"""Kubernetes counts the pods of a dead node as ready for about a minute. Only a successor blocks evictions sooner."""


class Lease:
    """The Lease of one operator process.

    Args:
        identity: Unique name of this process.
    """

    def __init__(
        self,
        api: KubeApi,
        *,
        namespace: str,
        name: str,
        identity: str,
        duration_s: float = DURATION_S,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._api = api
        self.namespace, self._name, self.identity = namespace, name, identity
        self._shortest_s = self._duration_s = duration_s
        self._clock = clock
        self._acts_until: float | None = None
        self._seen: tuple[str, float] = ("", 0.0)
        self.tried_at = clock()
        """Time of the last response of the API server about the Lease, on the given clock."""
        self.epoch = 0
        """Number of transitions of the Lease when this process acquired it."""

    @property
    def is_held(self) -> bool:
        """Whether this process may act now."""
        return self._acts_until is not None and self._clock() < self._acts_until

    def lasts(self, epoch: int) -> bool:
        """Return whether no other holder is known since this process acquired `epoch`. It may have lapsed."""
        return self._acts_until is not None and self.epoch == epoch

    async def run(self) -> None:
        """Acquire the Lease and renew it, until cancelled."""
        longest_s = min(self._shortest_s * _STRETCH_MAX, _STRETCHED_S_MAX)
        while True:
            began = self._clock()
            await self.step()
            pause_s = self._shortest_s / (4 if self._acts_until is not None else 8)
            await asyncio.sleep(pause_s)
            needed_s = min((self._clock() - began - pause_s) * _ATTEMPTS_PER_DURATION, longest_s)
            self._duration_s = max(self._shortest_s, self._duration_s * _SHRINK, needed_s)

    async def step(self) -> None:
        """Try once to acquire or renew the Lease."""
        until = self._clock() + self._duration_s * 2 / 3
        if self._acts_until is not None:
            # A shorter duration may arrive although its request fails.
            self._acts_until = min(self._acts_until, until)
        try:
            held = await self._take()
            self.tried_at = self._clock()
        except Conflict:
            # The other write may be a late one of this process. The next read tells.
            self.tried_at = self._clock()
            return
        except KubeError as error:
            logger.warning("cannot read or update Lease %s: %s", self._name, error)
            return
        if held:
            self._acts_until = until
        elif self._acts_until is not None:
            logger.error("lost Lease %s to another operator; standing by", self._name)
            self._acts_until = None

    async def release(self) -> None:
        """Release the Lease, so that the next operator need not wait until it expires."""
        if not self.is_held:
            return
        self._acts_until = None
        try:
            found = await self._api.read("Lease", self.namespace, self._name)
            if found is not None and found["spec"].get("holderIdentity") == self.identity:
                found["spec"]["holderIdentity"] = ""
                await self._api.replace({"kind": "Lease", **found})
        except KubeError as error:
            logger.warning("cannot release Lease %s: %s", self._name, error)

    async def seize(self) -> float:
        """Take the Lease from its holder. An uninstall uses this to stop all operators.

        Returns:
            Time until the previous holder has stopped acting, at the latest, in seconds.

        Raises:
            KubeError: The API server refused or did not answer.
        """
        while True:
            found = await self._api.read("Lease", self.namespace, self._name) or {}
            spec = found.get("spec", {})
            manifest = self._manifest(found, transitions=int(spec.get("leaseTransitions") or 0) + 1)
            try:
                if found:
                    await self._api.replace(manifest)
                elif not await self._api.create(manifest):
                    continue
            except Conflict:
                # The holder has renewed the Lease meanwhile.
                continue
            return float(spec.get("leaseDurationSeconds") or 0) * 2 / 3 if spec.get("holderIdentity") else 0.0

    async def _take(self) -> bool:
        wait_s = self._duration_s / 3
        found = await self._api.read("Lease", self.namespace, self._name, wait_s=wait_s)
        if found is None:
            self.epoch = 1
            return await self._api.create(self._manifest({}, transitions=1))
        spec = found.get("spec", {})
        holder = spec.get("holderIdentity") or ""
        version, now = found["metadata"]["resourceVersion"], self._clock()
        if self._seen[0] != version:
            self._seen = (version, now)
        transitions = int(spec.get("leaseTransitions") or 0)
        if holder == self.identity and self._acts_until is not None:
            await self._api.replace(self._manifest(found, transitions=transitions), wait_s=wait_s)
            return True
        # The holder may use a longer duration than this process.
        patience_s = max(self._duration_s, float(spec.get("leaseDurationSeconds") or 0))
        if holder not in {"", self.identity} and now - self._seen[1] < patience_s:
            return False
        await self._api.replace(self._manifest(found, transitions=transitions + 1), wait_s=wait_s)
        self.epoch = transitions + 1
        logger.info("acquired Lease %s in epoch %d", self._name, self.epoch)
        return True

    def _manifest(self, found: dict[str, Any], *, transitions: int) -> dict[str, Any]:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        spec = {
            **found.get("spec", {}),
            "holderIdentity": self.identity,
            "leaseDurationSeconds": max(1, round(self._duration_s)),
            "renewTime": now,
            "leaseTransitions": transitions,
        }
        return {
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": found.get("metadata") or {"name": self._name, "namespace": self.namespace},
            "spec": spec,
        }
