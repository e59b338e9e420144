"""Sources of frames for a trace: a running cluster, or a `LogDirectory`."""

from collections.abc import Iterator
from typing import Protocol

from sequencer._native import Frame
from sequencer.client.blocking import Client
from sequencer.errors import FailedError, SubscriptionEndedError
from sequencer.types import Position


class FrameSource(Protocol):
    """Source that returns the frames from any position on."""

    def frames_from(self, position: Position) -> Iterator[list[Frame]]:
        """Return the frames in order from a position to the end of the log.

        Raises:
            FailedError: No frame begins at this position, or it was trimmed.
        """


class ClusterSource:
    """The committed log of a running cluster.

    Its leader returns the frames up to the commit position at the start of the read.

    Args:
        client: Client of the cluster, whose context the caller has entered.
    """

    def __init__(self, client: Client) -> None:
        self._client = client

    def frames_from(self, position: Position) -> Iterator[list[Frame]]:
        """See `FrameSource`."""
        try:
            with self._client.subscribe_batches(position, live=False) as batches:
                for batch in batches:
                    yield batch.frames()
        except SubscriptionEndedError as error:
            if error.reason != "trimmed" and error.position == position:
                # Every node has found that no frame begins at this position.
                raise FailedError(
                    f"No frame begins at {position}. Use a position that `sequencer subscribe` prints."
                ) from error
            raise FailedError(str(error)) from error
