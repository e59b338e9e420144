"""Chooses the positions at which a gateway takes a snapshot for the stores by time.

Gateways have no markers in the log. Instead, they take it in front of their first frame of an hour of log time. So the
gateways of a group choose the same position, a store keeps one snapshot for all of them, and their digests must agree.
"""

from sequencer.hosting.intervals import AT_LEAST_NS


class Hours:
    """Hours and days begin as in UTC."""

    def __init__(self) -> None:
        self._taken: tuple[int, int] | None = None
        """Day and number of messages at the last snapshot by time."""

    def take_due(self, time_ns: int, messages: int) -> bool:
        """Return whether a snapshot is due at the start of an hour, and count it as taken.

        One is due after a message, on a new day, and in the first hour that begins after the start of the process.

        Args:
            messages: Number of messages that the gateway has received so far.
        """
        before, self._taken = self._taken, (time_ns // AT_LEAST_NS, messages)
        return before != self._taken
