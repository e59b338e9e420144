"""Fakes of the native client and the kernel, to test the code between them."""

from sequencer.state_machine import OutputBatch, Record


class FakeNative:
    """Accepts outputs and commands, and records them.

    Attributes:
        output_room: Free bytes of the output window.
        takes: Largest number of outputs accepted per call.
        sent: Epoch and output sequence of each accepted output; the end of an epoch counts as one.
        rewinds: Number of rewinds.
        commands: Kind, body and fields of each command. The tag of a command is its index plus 1.
    """

    def __init__(self) -> None:
        self.output_room = 1 << 20
        self.takes = 1000
        self.sent: list[tuple[int, int]] = []
        self.rewinds = 0
        self.commands: list[tuple[int, bytes, dict[str, int]]] = []

    def send_outputs(self, epoch: int, first_k: int, records: list[Record], end_at: int | None = None) -> int:
        """Accept as many outputs as allowed."""
        count = min(self.takes, len(records) + (end_at is not None))
        self.sent += [(epoch, first_k + index) for index in range(count)]
        return count

    def rewind_outputs(self) -> None:
        """Count the rewind."""
        self.rewinds += 1

    def command(self, kind: int, body: bytes, **fields: int) -> int:
        """Record a command, and return its tag."""
        self.commands.append((kind, body, fields))
        return len(self.commands)


class FakeKernel:
    """Provides the outputs of epoch 1 in batches.

    Attributes:
        emitted: Number of outputs emitted so far.
        seen: Newest output that was read back from the log.
        given: Newest output that was handed out for sending.
        at_once: Largest number of outputs per batch.
    """

    def __init__(self) -> None:
        self.emitted = self.seen = self.given = 0
        self.at_once = 10

    @property
    def admitted(self) -> tuple[int, int]:
        """Return epoch and sequence of the newest output in the log."""
        return (1, self.seen)

    @property
    def outbox_len(self) -> int:
        """Return the number of outputs that are not yet in the log."""
        return self.emitted - self.seen

    @property
    def unsent_len(self) -> int:
        """Return the number of outputs that were not yet handed out."""
        return self.emitted - max(self.given, self.seen)

    def outputs(self, limit_bytes: int) -> OutputBatch | None:
        """Return the next batch."""
        assert limit_bytes > 0
        first = max(self.given, self.seen) + 1
        last = min(self.emitted, first + self.at_once - 1)
        if last < first:
            return None
        self.given = last
        return OutputBatch(1, first, [(0, 0, 8, b"x")] * (last - first + 1), None)

    def rewind(self) -> None:
        """Hand out all pending outputs again."""
        self.given = 0

    def rewind_to(self, epoch: int, k: int) -> None:
        """Hand out the outputs from `k` on again."""
        assert epoch == 1
        self.given = k - 1
