"""Client for the admin endpoints of members: reads their status, and sends commands under a lease.

docs/reference/admin-openapi.json describes the endpoint. A lease is a session in the log. Taking it raises its epoch,
and nodes reject commands with an older epoch. So an operator that has been replaced without noticing it changes
nothing.
"""

import asyncio
import logging
import math
from dataclasses import dataclass
from datetime import datetime
from typing import assert_never
from urllib.parse import urlencode

import aiohttp

from sequencer_operator.api.common import JsonObject
from sequencer_operator.channel import PLAIN, Channel, Way
from sequencer_operator.plan.actions import ChangeMember, MemberChange, SwitchVersion
from sequencer_operator.plan.facts import (
    BackupFacts,
    CanaryFacts,
    Checkpoint,
    Halt,
    LoggedService,
    NewerSchema,
    NodeFacts,
    RollbackCheck,
    StoredSnapshot,
)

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

    def to(self, channel: Channel, identity: str) -> "NodeAdmin":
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
            return None if found is None else _backup_facts(found)
        except (ValueError, KeyError, TypeError) as error:
            logger.debug("the pod at %s answered with an unknown status: %r", address, error)
            return None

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

    async def switch_version(
        self, address: str, token: str, switch: SwitchVersion, *, lease: NodeLease
    ) -> None:
        """Have a version of a service answer from now on, with the state of the active one.

        Raises:
            OrderRefusedError: The leader refused or did not answer.
        """
        body = {
            "version": switch.version,
            "run_by": switch.run_by,
            "epoch": switch.epoch,
            "lease": lease.to_json(),
        }
        await self._order("POST", address, f"/v1/services/{switch.service}/promote", token, body)

    async def read_canary(self, address: str, gates: dict[str, str]) -> CanaryFacts | None:
        """Read the report of a replica of a new version; None if it does not answer.

        Args:
            address: Endpoint of the replica's metrics, as host:port.
            gates: Conditions, whose violations the replica reports.
        """
        found = await self._get(f"{address}/canary?{urlencode(gates)}", {})
        try:
            return None if found is None or found["report"] is None else _canary_facts(found)
        except (ValueError, KeyError, TypeError) as error:
            logger.debug("the replica at %s answered with an unknown report: %r", address, error)
            return None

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

    async def read_role(self, address: str) -> bool | None:
        """Ask a gateway whether it is the active one; None if it does not say so.

        Args:
            address: Endpoint of the gateway's metrics, as host:port.
        """
        found = await self._get(f"{address}/role", {})
        is_active = None if found is None else found.get("is_active")
        return is_active if isinstance(is_active, bool) else None

    async def _read(self, address: str, token: str) -> NodeFacts | None:
        found = await self._get(f"{address}/v1/status", {"authorization": f"Bearer {token}"})
        try:
            return None if found is None else _node_facts(found)
        except (ValueError, KeyError, TypeError) as error:
            logger.debug("the node at %s answered with an unknown status: %r", address, error)
            return None

    async def _get(self, target: str, headers: dict[str, str]) -> JsonObject | None:
        for scheme, options in self._ways:
            if (found := await self._try(f"{scheme}://{target}", options | {"headers": headers})) is not None:
                return found
        return None

    async def _try(self, url: str, options: JsonObject) -> JsonObject | None:
        try:
            async with self._session.get(
                url, timeout=aiohttp.ClientTimeout(total=ASK_S_MAX), **options
            ) as answer:
                if answer.status != 200:
                    logger.debug("%s answered with HTTP status %d", url, answer.status)
                    return None
                found: JsonObject = await answer.json(content_type=None)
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
                found: JsonObject = await answer.json()
                if answer.status != 200:
                    raise OrderRefusedError(
                        str(found.get("kind", answer.status)), str(found.get("message", ""))
                    )
                return found
        except (aiohttp.ClientError, TimeoutError, OSError, ValueError) as error:
            raise OrderRefusedError(
                "unavailable", f"No valid response from the node at {address}: {error!r}."
            ) from error


def _node_facts(status: JsonObject) -> NodeFacts:
    leader, retention = status["leader"], status.get("retention") or {}
    point, takeover_ns = status.get("checkpoint"), status.get("takeover_ns")
    tls = status.get("tls") or {}
    return NodeFacts(
        id=int(status["node"]),
        data=str(status["data"]),
        role=str(status["role"]),
        term=int(status["term"]),
        leader=None if leader is None else int(leader),
        is_voter=bool(status["is_voter"]),
        is_caught_up=bool(status["is_caught_up"]),
        commit=int((status.get("positions") or {}).get("commit", 0)),
        members={int(one["id"]): one["role"] == "voter" for one in status.get("members", ())},
        services=tuple(_logged_service(one) for one in status.get("services", ())),
        cluster_version=int(status.get("cluster_version", 1)),
        supported_version=int(status.get("supported_version", 1)),
        checkpoint=None
        if point is None
        else Checkpoint(end=(int(point["term"]), int(point["position"])), digest=str(point["digest"])),
        takeover_ms=None if takeover_ns is None else math.ceil(takeover_ns / 1e6),
        tls_digest=str(tls.get("digest", "")),
        plain_members=int(tls.get("plain_members", 0)),
        plain_programs=tuple(tls.get("plain_programs", ())),
        is_disk_low=bool((status.get("disk") or {}).get("is_low")),
        is_replaced=bool(retention.get("is_replaced")),
        are_gateways_off=bool(retention.get("are_gateways_off")),
    )


def _logged_service(found: JsonObject) -> LoggedService:
    active = [one for one in found.get("connected") or () if one["is_active"]]
    halts = [
        Halt(position=int(one["halted_at"]), error=str(one["reason"]))
        for one in active
        if one.get("halted_at") is not None
    ]
    return LoggedService(
        id=int(found["id"]),
        name=str(found["name"]),
        version=int(found["version"]),
        run_by=None if found.get("run_by") is None else int(found["run_by"]),
        epoch=int(found["epoch"]),
        newest_epoch=int(found.get("newest_epoch", 0)),
        is_open="until" in found and found["until"] is None,
        halt=min(halts, key=lambda one: (one.position, one.error), default=None),
        is_halted=bool(halts) and len(halts) == len(active),
        stopped_earlier={
            int(one["replica"]): str(one["reason"])
            for one in found.get("connected") or ()
            if not one["is_active"] and one.get("halted_at") is not None
        },
    )


def _rollback_check(found: JsonObject) -> RollbackCheck | None:
    check, tried = found.get("rollback"), found["report"].get("way_back") or {}
    if check is None:
        return None
    return RollbackCheck(
        to=int(check["to"]),
        epoch=int(check["epoch"]),
        unmet=tuple(map(str, check["unmet"])),
        is_final=any(reason in check["unmet"] for reason in tried.get("obstacles", ())),
        lost=tuple(map(str, check["lost"])),
    )


def _canary_facts(found: JsonObject) -> CanaryFacts:
    report = found["report"]
    counts = list(report["messages"].values())
    differences = report["differences"]
    return CanaryFacts(
        state=str(report["state"]),
        compared=sum(int(one["compared"]) for one in counts),
        different=sum(int(one["differing"]) for one in counts),
        expected=sum(int(one["expected"]) for one in counts),
        unmet=tuple(str(reason) for reason in found["unmet"]),
        difference=_difference(differences[0]) if differences else "",
        newer=tuple(
            NewerSchema(id=int(one["schema_id"]), name=str(one["name"]), version=int(one["version"]))
            for one in report.get("newer", ())
        ),
        rollback=_rollback_check(found),
    )


def _difference(found: JsonObject) -> str:
    """Describe a difference in one sentence."""

    def show(answer: JsonObject | None) -> str:
        if answer is None:
            return "nothing"
        fields = ", ".join(f"{name}={value}" for name, value in (answer["fields"] or {}).items())
        return f"{answer['name'] or answer['schema_id']}({fields})"

    if found["what"] == "stop":
        return f"At position {found['position']}, {show(found['input'])} fails: {found['detail']}"
    return (
        f"At position {found['position']}, {show(found['input'])} gets {show(found['computed'])} instead of "
        f"{show(found['logged'])}."
    )


def _backup_facts(status: JsonObject) -> BackupFacts:
    commit = int(status["commit"])
    stores = status["stores"]
    return BackupFacts(
        commit=commit,
        position=min(int(one["position"]) for one in stores),
        waiting_s=max(float(one["waiting_s"]) for one in stores),
        is_restorable=any(one["is_restorable"] for one in stores),
        trouble="; ".join(one["trouble"] for one in stores if one["trouble"]),
        obstacle=next((str(one["obstacle"]) for one in stores if one.get("obstacle")), ""),
        snapshots=tuple(
            StoredSnapshot(
                service=str(one["name"]),
                lag_bytes=max(0, commit - int(one["position"])),
                stored_at=datetime.fromisoformat(one["stored_at"]),
            )
            for one in status["services"]
        ),
    )
