"""Client for the admin endpoints of members: reads their status, and sends commands under a lease.

docs/reference/admin-openapi.json describes the endpoint. A lease is a session in the log. Taking it raises its epoch,
and nodes reject commands with an older epoch. So an operator that has been replaced without noticing it changes
nothing.
"""

import asyncio
import json
import logging
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import assert_never

import aiohttp

from sequencer_operator.api.common import JsonObject
from sequencer_operator.channel import PLAIN, Channel, Way
from sequencer_operator.node_answers import (
    backup_facts,
    member_report,
    node_facts,
    program_report,
    restore_step,
)
from sequencer_operator.plan.actions import ChangeMember, LogOrder, MemberChange, ServiceOrder
from sequencer_operator.plan.backup_facts import BackupFacts, RestoreStep
from sequencer_operator.plan.facts import NodeFacts, PodFacts
from sequencer_operator.plan.secondary_facts import MemberReport, ProgramReport
from sequencer_operator.plan.wordings import without_values

logger = logging.getLogger(__name__)

ASK_S_MAX = 2.0
ORDER_S_MAX = 12.0
LEASE_NAME = "operator"
LEASE_TIMEOUT_MS = 600_000


class OrderRefusedError(Exception):
    """A node refused a command or did not answer.

    Attributes:
        kind: Name of the refusal, such as `stale_epoch`.
    """

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(message)
        self.kind = kind


@dataclass(frozen=True)
class NodeLease:
    """A lease of this operator; `next_operation` is the number of the next command under it."""

    session: int
    epoch: int
    next_operation: int

    def to_json(self) -> JsonObject:
        """Return the field `lease` of the next command."""
        return {"session": self.session, "epoch": self.epoch, "operation": self.next_operation}


class NodeAdmin:
    """Requests to admin endpoints.

    Args:
        session: HTTP session of the process. The caller closes it.
        ways: Ways to try for reading. Commands use only the first one.
    """

    def __init__(self, session: aiohttp.ClientSession, ways: tuple[Way, ...] = (PLAIN,)) -> None:
        self._session = session
        self._ways = ways

    def to(self, channel: Channel, identity: str) -> NodeAdmin:
        """Return a client for the pods of one identity."""
        return NodeAdmin(self._session, channel.ways_to(identity))

    async def read_all(self, addresses: dict[int, str], token: str) -> dict[int, NodeFacts]:
        """Read the status of all members concurrently; members that do not answer in time are left out.

        Args:
            addresses: Admin endpoint of each member, as host:port.
        """
        answers = await asyncio.gather(*(self._read(address, token) for address in addresses.values()))
        return {
            member: answer for member, answer in zip(addresses, answers, strict=True) if answer is not None
        }

    async def read_backup(self, address: str) -> BackupFacts | None:
        """Read the state of the copies from the pod that copies the log; None if it does not answer.

        Args:
            address: Endpoint of the pod, as host:port.
        """
        found = await self._get(f"{address}/v1/backup", {})
        try:
            return None if found is None else backup_facts(found)
        except (ValueError, KeyError, TypeError) as error:
            logger.debug("the pod at %s answered with an unknown status: %r", address, error)
            return None

    async def read_restore_step(self, address: str) -> RestoreStep | None:
        """Ask a member that is not ready for the step of its restore; None if it restores nothing, or is silent."""
        found = await self._get(f"{address}/readyz", {}, status=503) or {}
        return restore_step(found)

    async def read_secondaries(self, addresses: dict[int, str], token: str) -> dict[int, MemberReport]:
        """Ask the members of a secondary site; those that do not answer, or do not wait, are left out."""
        pages = await asyncio.gather(
            *(self.read_path(one, token, "/v1/secondary") for one in addresses.values())
        )
        return _converted(dict(zip(addresses, pages, strict=True)), member_report)

    async def read_waiting(self, addresses: dict[str, str]) -> dict[str, ProgramReport]:
        """Ask the pods of a service at a secondary site in the same way."""
        pages = await asyncio.gather(*(self._get(f"{one}/secondary", {}) for one in addresses.values()))
        return _converted(dict(zip(addresses, pages, strict=True)), program_report)

    async def take_lease(self, address: str, token: str) -> NodeLease:
        """Take the lease at the leader. From then on, nodes reject commands of the previous holder.

        Raises:
            OrderRefusedError: The leader refused or did not answer.
        """
        body = {"name": LEASE_NAME, "timeout_ms": LEASE_TIMEOUT_MS}
        taken = await self._order("POST", address, "/v1/lease", token, body)
        return NodeLease(taken["session"], taken["epoch"], taken["next_operation"])

    async def transfer(self, address: str, token: str, *, to: int, lease: NodeLease) -> None:
        """Make the leader transfer its leadership to member `to`.

        Raises:
            OrderRefusedError: The leader refused or did not answer.
        """
        await self._order("POST", address, "/v1/leader/transfer", token, {"to": to, "lease": lease.to_json()})

    async def take_checkpoint(self, address: str, token: str, *, lease: NodeLease) -> None:
        """Make all members compute the digest of their ledgers at one position.

        Raises:
            OrderRefusedError: The leader refused or did not answer.
        """
        await self._order("POST", address, "/v1/checkpoint", token, {"lease": lease.to_json()})

    async def finalize(self, address: str, token: str, version: int, *, lease: NodeLease) -> None:
        """Raise the version of the cluster.

        Raises:
            OrderRefusedError: The leader refused or did not answer.
        """
        await self._order(
            "POST", address, "/v1/finalize", token, {"version": version, "lease": lease.to_json()}
        )

    async def release_store(self, address: str, token: str, store: str | None, *, lease: NodeLease) -> None:
        """End the hold of an object store on the log; with None, the hold that names no store.

        Raises:
            OrderRefusedError: The leader refused or did not answer.
        """
        body = {"store": store, "lease": lease.to_json()}
        await self._order("POST", address, "/v1/backup/release", token, body)

    async def close_cluster(self, address: str, token: str, *, lease: NodeLease) -> None:
        """Append the frame from which on the cluster refuses all messages.

        Raises:
            OrderRefusedError: The leader refused or did not answer.
        """
        await self._order("POST", address, "/v1/backup/close", token, {"lease": lease.to_json()})

    async def change_member(
        self, address: str, token: str, change: ChangeMember, *, lease: NodeLease
    ) -> None:
        """Add a learner, make it a voter, or remove a member.

        Raises:
            OrderRefusedError: The leader refused or did not answer.
        """
        body: JsonObject = {"lease": lease.to_json()}
        path = f"/v1/members/{change.member}"
        match change.change:
            case MemberChange.ADD:
                body |= {"id": change.member, "data": change.data}
                await self._order("POST", address, "/v1/members", token, body)
            case MemberChange.PROMOTE:
                await self._order("POST", address, f"{path}/promote", token, body)
            case MemberChange.REMOVE:
                await self._order("DELETE", address, path, token, body)
            case _:
                assert_never(change.change)

    async def order_service(
        self, address: str, token: str, order: ServiceOrder | LogOrder, *, lease: NodeLease
    ) -> None:
        """Have the leader append a record about a service or a reader.

        Raises:
            OrderRefusedError: The leader refused or did not answer.
        """
        await self._order("POST", address, order.path, token, order.body | {"lease": lease.to_json()})

    async def read_path(self, address: str, token: str, path: str) -> JsonObject | None:
        """Read any path of a member's admin endpoint; None if it refuses, or does not answer."""
        return await self._get(f"{address}{path}", {"authorization": f"Bearer {token}"})

    async def read_schemas(self, address: str) -> dict[int, int]:
        """Read the newest schema version that a replica can read, by schema id; empty if it does not answer."""
        found = await self._get(f"{address}/schemas", {})
        try:
            return (
                {} if found is None else {int(key): int(version) for key, version in found["reads"].items()}
            )
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            logger.debug("the replica at %s answered with unknown schemas: %r", address, error)
            return {}

    async def read_failed_uploads(self, address: str) -> tuple[str, ...] | None:
        """Ask a replica or gateway why it cannot store snapshots; None if it does not answer, as earlier releases."""
        found = await self._get(f"{address}/uploads", {})
        try:
            return None if found is None else tuple(str(one["why"]) for one in found["failures"])
        except (KeyError, TypeError) as error:
            logger.debug("the replica at %s answered with unknown uploads: %r", address, error)
            return None

    async def with_role(self, pod: PodFacts, address: str) -> PodFacts:
        """Add what a pod says about its role, and about what its new code waits for.

        Args:
            address: Endpoint of its metrics, as host:port.
        """
        found = await self._get(f"{address}/role", {}) or {}
        is_active = found.get("is_active")
        return replace(
            pod,
            is_active=is_active if isinstance(is_active, bool) else None,
            waits_for=str(found.get("waits_for") or ""),
            wait_reason=str(found.get("wait_reason") or ""),
            port_trouble=str(found.get("port_trouble") or ""),
            port_code=str(found.get("port_code") or ""),
        )

    async def _read(self, address: str, token: str) -> NodeFacts | None:
        found = await self.read_path(address, token, "/v1/status")
        try:
            return None if found is None else node_facts(found)
        except (ValueError, KeyError, TypeError) as error:
            logger.debug("the node at %s answered with an unknown status: %r", address, error)
            return None

    async def _get(self, target: str, headers: dict[str, str], *, status: int = 200) -> JsonObject | None:
        for scheme, options in self._ways:
            found = await self._try(f"{scheme}://{target}", options | {"headers": headers}, status)
            if found is not None:
                return found
        return None

    async def _try(self, url: str, options: JsonObject, status: int) -> JsonObject | None:
        try:
            async with self._session.get(
                url, timeout=aiohttp.ClientTimeout(total=ASK_S_MAX), **options
            ) as answer:
                if answer.status != status:
                    logger.debug("%s answered with HTTP status %d", url, answer.status)
                    return None
                found: JsonObject = await answer.json(content_type=None, loads=_load)
                return found
        except (aiohttp.ClientError, TimeoutError, OSError, ValueError) as error:
            logger.debug("cannot read %s: %r", url, error)
            return None

    async def _order(self, method: str, address: str, path: str, token: str, body: JsonObject) -> JsonObject:
        scheme, options = self._ways[0]
        try:
            async with self._session.request(
                method,
                f"{scheme}://{address}{path}",
                headers={"authorization": f"Bearer {token}"},
                json=body,
                timeout=aiohttp.ClientTimeout(total=ORDER_S_MAX),
                **options,
            ) as answer:
                found: JsonObject = await answer.json(loads=_load)
                if answer.status != 200:
                    raise OrderRefusedError(
                        str(found.get("kind", answer.status)), str(found.get("message", ""))
                    )
                return found
        except (aiohttp.ClientError, TimeoutError, OSError, ValueError) as error:
            raise OrderRefusedError(
                "unavailable", f"No valid response from the node at {address}: {error!r}."
            ) from error


def _load(text: str) -> JsonObject:
    """Decode an answer. Whoever reads a status, an Event or this process's log may not read the values of messages."""
    found: JsonObject = without_values(json.loads(text))
    return found


def _converted[K, T](pages: dict[K, JsonObject | None], convert: Callable[[JsonObject], T]) -> dict[K, T]:
    found = {}
    for key, page in pages.items():
        try:
            if page is not None:
                found[key] = convert(page)
        except (ValueError, KeyError, TypeError) as error:
            logger.debug("%s answered with an unknown status: %r", key, error)
    return found
