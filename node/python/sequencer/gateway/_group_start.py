"""Where a gateway without a snapshot begins, if its state does not depend on the log from before its group.

A group is created by the first grant of its role; no gateway can publish before that. A restore in front of that grant
still concerns the group, because the lost log may have had an earlier life of it.

Invariant: each gateway of a group reads the first grant, the last restore before it, and everything behind them. So it
has the state of a gateway that has read the whole log, as those of release 0.3.0 do.
"""

import asyncio
import contextlib
from typing import NamedTuple

from sequencer import _native
from sequencer._records._bodies import read_role_grant
from sequencer._records._starts import FENCE_CLUSTER_VERSION
from sequencer.client import Batch, Client
from sequencer.gateway._settings import group_id
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import AT, EPOCH, KIND, PAYLOAD, SOURCE_ID
from sequencer.types import FrameKind, Position


class GroupStart(NamedTuple):
    """First position to read, and a version that the cluster has reached by `end`, the end of its present log."""

    position: Position
    cluster_version: int
    end: Position


async def find_group_start(client: Client, group: str, *, uses_stores: bool = True) -> GroupStart | None:
    """Return the start of a group; None if the log lacks its first grant, or the leader's release cannot tell."""
    # Readers and gateways share the role groups, so this topic describes the role of a gateway too.
    if (found := await client._facts().lookup("reader", group)) is None:
        return None
    created: Position | None = found["end"]
    if found["role_epoch"]:
        created = await _first_grant(client, group_id(group), found["end"], uses_stores=False)
        if created is None and uses_stores:
            created = await _first_grant(client, group_id(group), found["end"], uses_stores=True)
    if created is None:
        return None
    restores = [one["start"] for one in found["restores"] if one["start"] <= created]
    return GroupStart(max(restores, default=created), found["cluster_version"], found["end"])


async def begins_exact(client: Client, group: str, start: GroupStart) -> bool:
    """Return whether the finalization of cluster version 6 lies in front of the start of a group.

    The log in front of the start may be trimmed, and a checkpoint looks like a finalization. But a group stores its
    hold as soon as the cluster has that version, so the answer is yes unless such a frame precedes the first hold.
    """
    if start.cluster_version < FENCE_CLUSTER_VERSION:
        return False
    if start.position >= start.end:
        return True
    kind, own = FrameKind.CLUSTER_VERSION, group_id(group)
    async with contextlib.aclosing(client._follow(start.position)) as batches:
        async for batch in batches:
            for one in _frames_of(kind, batch):
                if one[EPOCH] >= FENCE_CLUSTER_VERSION:
                    return False
                if one[SOURCE_ID] == own:
                    record = _native.decode_record(kind, one[PAYLOAD], epoch=one[EPOCH], sequence=0)
                    if record is not None and record[0] == "reader_cursor":
                        return True
            if batch.end >= start.end:
                break
            await asyncio.sleep(0)
    return True


async def _first_grant(client: Client, group: int, end: int, *, uses_stores: bool) -> Position | None:
    """Return the position of the grant with epoch 1; None if it is gone."""
    async with contextlib.aclosing(client._read_kept(end, uses_stores=uses_stores)) as batches:
        async for batch in batches:
            for one in _frames_of(FrameKind.ROLE_GRANTED, batch):
                if (grant := read_role_grant(one[PAYLOAD])) and grant[0] == group:
                    return Position(one[AT]) if one[EPOCH] == 1 else None
    return None


def _frames_of(kind: FrameKind, batch: Batch) -> list[Input]:
    inputs, _ = _native.decode_inputs(
        batch.bytes,
        at=batch.position,
        previous_term=batch.previous_term,
        kinds=1 << kind,
        schemas=frozenset(),
    )
    return [one for one in inputs if one[KIND] == kind]
