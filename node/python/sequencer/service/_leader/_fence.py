"""Lets a replica that has the stores lift or put up a fence, so that neither depends on the archiver."""

from collections.abc import Callable, Sequence
from typing import Final

from sequencer.environment import Environment
from sequencer.hosting.fence import FenceWatch
from sequencer.object_store import ObjectStore
from sequencer.service._leader._leader import Leader, Reply
from sequencer.service._settings import ServiceSettings
from sequencer.types import FrameKind

_EVERY_S: Final = 3.0
"""A leader that was only suspended puts up a fence without an election. Its callers wait 5 s."""


def watch_fence(
    leader: Leader, settings: ServiceSettings, stores: Sequence[ObjectStore], environment: Environment
) -> FenceWatch:
    """Return the watch of a replica. Without stores, it asks nothing."""

    def send(body: bytes, on_reply: Callable[[Reply], None]) -> None:
        leader.send(
            lambda reply, _: on_reply(reply), FrameKind.CLUSTER_VERSION, body, source_id=settings.service
        )

    watch = FenceWatch(send, stores, settings.cluster, environment, every_s=_EVERY_S, fences=True)
    leader.at_change.append(watch.wake)
    return watch
