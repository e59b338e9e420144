"""Sends the requests of a test to the leader, one at a time, and waits for each answer."""

import json
import struct
from typing import Any

from sequencer import _native
from sequencer.client.refusals import refusal_error
from sequencer.types import FrameKind, Position

WAIT_S = 10.0


class Requester:
    """Publishes messages and sends raw commands and queries, also those that no program of the product would send.

    Args:
        client: A client with the role `operator`.
        name: Name of its session, which the first message opens.
    """

    def __init__(self, client: _native.Client, name: str) -> None:
        self.client = client
        self._name = name
        self._has_session = False

    def publish(self, payload: bytes, schema: tuple[int, int] = (0, 0)) -> Position:
        """Publish a message with this schema id and version, and return its position.

        Raises:
            SequencerError: The leader refuses it.
        """
        if not self._has_session:
            self.client.open_session(self._name, timeout_s=3600, window_messages=1, window_bytes=1 << 21)
            self._has_session = True
        self.client.publish(payload, schema_id=schema[0], schema_version=schema[1])
        event = self.next_event("admitted", "refused", "open_refused", "session_lost")
        if event[0] != "admitted":
            self._has_session = event[0] == "refused"
            raise refusal_error(event[-1])
        return Position(*struct.unpack("<Q", event[3]))

    def ask(self, kind: FrameKind, body: bytes = b"", **fields: int) -> dict[str, Any]:
        """Send a command, again if its answer is lost, and return the answer or the refusal."""
        while True:
            self.client.command(kind, body, **fields)
            if (event := self.next_event("answer", "answer_lost"))[0] == "answer":
                return dict(json.loads(event[2]))

    def command(self, kind: FrameKind, body: bytes = b"", **fields: int) -> Position:
        """Send a command that has to append a frame, and return the position of that frame."""
        answer = self.ask(kind, body, **fields)
        assert answer.get("outcome") == "admitted", answer
        return Position(answer["position"])

    def next_event(self, *kinds: str) -> Any:
        """Wait for the next event of one of these kinds; drop all others."""
        # In the turn of a program, the first poll does not wait.
        while events := self.client.poll(WAIT_S) or self.client.poll(WAIT_S):
            for event in events:
                if event[0] in kinds:
                    return event
        raise AssertionError(f"none of the events {kinds} has arrived")
