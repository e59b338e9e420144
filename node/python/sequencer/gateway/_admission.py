"""Decides when the code of a gateway may wait for the role, and when it may use it.

1. New code is compared with the active gateway (see _canary.py), and must keep the contract. The gateway opens its
   session in the group only after both checks have passed.
2. Other programs may change while it is warm. So if other code has held the role last, the gateway checks the contract
   again at its grant, and lets the log order that check. After a conflict it gives the role back, and returns to 1.

Invariant: changed code sends nothing under the role, not even a heartbeat, before the log has its declaration.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from sequencer._native import decode_record
from sequencer._records._starts import STRICT_CLUSTER_VERSION
from sequencer.catalogue.contract import unread_outputs
from sequencer.catalogue.declaring import edge_part
from sequencer.catalogue.values import READS, WRITES, read_declaration
from sequencer.client import Client
from sequencer.client._replaced import wait_while_replaced
from sequencer.client.declaring import Candidate
from sequencer.gateway._canary import GatewayCanary
from sequencer.gateway._gateway import Gateway
from sequencer.gateway._member import Member
from sequencer.gateway._role import RoleView
from sequencer.gateway._settings import GatewaySettings, group_id
from sequencer.gateway._states import GatewayState
from sequencer.types import FrameKind


class Admission:
    """The checks of one gateway.

    Args:
        spawn: Runs a coroutine as a background task.
        step_back: Makes the host leave the group, and call `prove` afterwards.

    Attributes:
        wait: What the code has needed at its last check: `comparing`, `unprovable`, `conflict`, or `stopped` in a
            replaced cluster; and a text. Probes read this in another thread.
    """

    def __init__(
        self,
        settings: GatewaySettings,
        gateway: Gateway,
        role: RoleView,
        member: Member,
        *,
        canary: GatewayCanary,
        client: Client,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
        step_back: Callable[[], None],
    ) -> None:
        self._settings, self._role, self._member, self._canary = settings, role, member, canary
        self._client, self._spawn, self._step_back = client, spawn, step_back
        part = edge_part("gateway", settings.group, type(gateway), gateway.messages)
        self._candidate = Candidate(client, part, build=int(member.code, 16), group=group_id(settings.group))
        self._proving: asyncio.Task[None] | None = None
        self._declaring: asyncio.Task[None] | None = None
        self.wait = "", ""
        self.has_passed = False
        """Whether this process has stood in line."""
        member.on_granted, member.on_active = self._on_granted, self._declare

    async def readable_from(self) -> int:
        """Wait for the contract; return the position behind the last output that this code may not decode."""
        candidate = self._candidate
        if await candidate.trouble() and candidate.catalogue is not None:
            await candidate.wait(self._tell)
            self.wait = "", ""
        unread = {} if candidate.catalogue is None else unread_outputs(candidate.part, candidate.catalogue)
        return max(unread.values(), default=0)

    async def enter(self) -> None:
        """Stand in line, or begin to prove the code. The gateway must have read the existing log."""
        await wait_while_replaced(self._client, self._on_replaced)
        if not self._canary.is_admitted:
            self.prove()
            self.look()
        elif trouble := await self._candidate.trouble():
            await self._tell(trouble)
            self.prove()
        else:
            self._stand_in_line()

    def prove(self) -> None:
        """Become a canary, which stands in line once it has passed both checks."""
        self._member.wait_for_proof()
        self._proving = self._spawn(self._prove())

    def cancel(self) -> None:
        """End the proof, because the gateway stops or halts."""
        if self._proving is not None:
            self._proving.cancel()

    def look(self) -> None:
        """Update `wait` during the comparison."""
        canary = self._canary
        if self._member.state is GatewayState.CANARY and not canary.is_admitted:
            is_lasting = canary.is_unprovable and bool(self._settings.check_code)
            self.wait = "unprovable" if is_lasting else "comparing", canary.waits_for

    def changes_sender(self, payload: bytes, epoch: int) -> bool:
        """Return whether a record is the declaration of a service whose outputs the gateway reads."""
        record = decode_record(FrameKind.CLUSTER_VERSION, payload, epoch=epoch, sequence=0)
        if record is None or record[0] != "declared" or record[1]["part"] != "service":
            return False
        reads = {one.schema for one in self._candidate.part.current(READS)}
        return any(one.schema in reads for one in read_declaration(record[1]).current(WRITES))

    async def _prove(self) -> None:
        await self._canary.prove(lambda: self._client.open_session(self._settings.canary_session))
        await self._candidate.wait(self._tell)
        if self._member.state is GatewayState.CANARY:
            self._stand_in_line()

    def _stand_in_line(self) -> None:
        self.has_passed = True
        self._member.stand_in_line()

    async def _tell(self, text: str) -> None:
        self.wait = self._candidate.reason, text

    def _on_replaced(self, why: str) -> None:
        self.wait = "stopped" if why else "", why

    def _on_granted(self, role_epoch: int) -> bool:
        role = self._role
        is_due = role.versions.holder != self._member.code and role.cluster_version >= STRICT_CLUSTER_VERSION
        if is_due:
            self._spawn(self._begin(role_epoch))
        return is_due

    async def _begin(self, role_epoch: int) -> None:
        has_passed = await self._candidate.begin(role_epoch)
        if self._member.role_epoch != role_epoch:
            return
        if has_passed:
            self._member.begin()
        else:
            self._step_back()

    def _declare(self, role_epoch: int) -> None:
        if self._declaring is not None:
            self._declaring.cancel()
        self._declaring = self._spawn(self._candidate.declare(role_epoch))
