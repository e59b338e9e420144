"""The retention hold of a gateway's group, which the active gateway keeps in the log like the cursor of a reader.

Invariant: no trim takes the last start from a group. All gateways may lose their disks, so the hold stays where one
without a snapshot begins. Only if that log is gone already, the hold follows the snapshots on the active one's disk.
While a store holds the log, a group that reads the stores needs no hold.
"""

from collections.abc import Callable, Coroutine
from typing import Any, Final

from sequencer._records._starts import FENCE_CLUSTER_VERSION
from sequencer.client import Client
from sequencer.errors import NotActiveError, SequencerError
from sequencer.gateway._group_start import find_group_start
from sequencer.gateway._member import Member
from sequencer.gateway._role import RoleView
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.types import Position

_AT_BEGINNING: Final = b"gateway:beginning"
_AT_SNAPSHOT: Final = b"gateway:snapshot"
"""Data of the cursor. By its first word, the nodes tell the group from a reader."""
_WHAT: Final = "retention hold"


class GroupHold:
    """See the module's description.

    Attributes:
        beginning: Where a gateway without a snapshot begins; None while this process does not know.
    """

    def __init__(
        self,
        group: str,
        client: Client,
        member: Member,
        role: RoleView,
        snapshots: GatewaySnapshots,
        *,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
    ) -> None:
        self._group, self._client, self._member = group, client, member
        self._role, self._snapshots, self._spawn = role, snapshots, spawn
        self.beginning = Position(0) if snapshots.needs_history else None
        self._checked: tuple[int, Position] | None = None
        self._is_busy = False

    def look(self) -> None:
        """Compare the hold with the log after each promotion and each snapshot."""
        member, failures = self._member, self._snapshots.failures
        occasion = member.role_epoch, self._snapshots.position
        if occasion == self._checked or self._is_busy or self._role.cluster_version < FENCE_CLUSTER_VERSION:
            return
        if not member.role_epoch:
            self._checked = occasion
            failures.clear(_WHAT)
        elif member.may_speak and (_WHAT not in failures or failures.is_due(_WHAT)):
            self._is_busy = True
            self._spawn(self._check(occasion))

    async def _check(self, occasion: tuple[int, Position]) -> None:
        try:
            await self._store(self._member.session[0], occasion[0])
        except NotActiveError:
            # The next promotion checks again.
            self._checked = occasion
        except SequencerError as error:
            text = f"The group cannot hold its log, so a trim may take what it needs: {error}"
            self._snapshots.failures.note(_WHAT, text)
        else:
            self._checked = occasion
            self._snapshots.failures.clear(_WHAT)
        finally:
            self._is_busy = False

    async def _store(self, session: int, role_epoch: int) -> None:
        if (found := await self._client._facts().lookup("reader", self._group)) is None:
            return
        held, floor = (found["cursor"], bytes.fromhex(found["data"]), found["reads_archive"]), found["floor"]
        if self.beginning is None and held[1] == _AT_BEGINNING:
            self.beginning = held[0]
        elif self.beginning is None and held[1] != _AT_SNAPSHOT:
            start = await find_group_start(self._client, self._group, uses_stores=False)
            self.beginning = None if start is None else start.position
        if self.beginning is not None and self.beginning >= floor:
            cursor, data = self.beginning, _AT_BEGINNING
        else:
            cursor, data = max(floor, await self._snapshots.oldest()), _AT_SNAPSHOT
        reads_archive = bool(self._client._stores)
        if (cursor, data, reads_archive) != held:
            await self._client._facts().store_cursor(
                self._group,
                session=session,
                role_epoch=role_epoch,
                rewind=0,
                cursor=cursor,
                reads_archive=reads_archive,
                data=data,
            )
