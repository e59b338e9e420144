"""The place of a reader in the log, which a sink stores together with its effects."""

from typing import NamedTuple, Self

import msgspec

from sequencer._problems import Problem, Step
from sequencer.reader._errors import StopReading


class Sample(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The `count` messages of one schema from the position `at` to `end`, with a digest of their effects."""

    schema: int
    at: int
    end: int
    count: int
    digest: str


class OpenOrigin(NamedTuple):
    """The origin of a request whose outputs may follow.

    Attributes:
        last: Output sequence of the last of them.
        counts: For each schema that the reader handles, the number of those that it has passed.
    """

    service: int
    epoch: int
    cause: int
    last: int
    id: str
    counts: tuple[tuple[int, int], ...]


class Checkpoint(msgspec.Struct, frozen=True, kw_only=True):
    """How far a reader has come. A target stores it as text; only the host interprets it."""

    cluster: str
    """UUID of the cluster whose reader has written it."""
    position: int
    """The target contains the effects of exactly the messages before this position."""
    token: int
    """Fencing token of the instance that has written it: the position of the record that made the instance active."""
    rewind: int = 0
    """Position of the newest order to rebuild that it includes; 0 for none."""
    since: int = 0
    """Position at which the reader began, and at which a rebuild begins by default."""
    anchor: tuple[int, int, int] | None = None
    """Position, end and time of the frame in front of `position`, by which the host recognises the history."""
    last: tuple[int, int, int] | None = None
    """The same for the newest message that was delivered."""
    schemas: tuple[int, ...] = ()
    """Ids of the messages that the reader has handled; empty if an earlier release has not noted them."""
    restores: tuple[tuple[int, int], ...] = ()
    """For each restore from which that cluster descends, the end of the restored log and the start of the new one."""
    origins: tuple[OpenOrigin, ...] = ()
    """Those in front of `position` from which later outputs get their keys."""
    keys_from: int | None = None
    """Before this position, a release without origins may have delivered messages. None if one has written it."""
    samples: tuple[Sample, ...] = ()
    """Recent messages of a projection, by which the host notices handlers that write other rows."""
    code: str = ""
    """Digest of the code that reproduces the samples; empty if none has taken any."""
    is_configured: bool = False
    """Whether the configuration has named the target, in place of a default."""

    def to_text(self) -> str:
        """Encode it as JSON. Equal checkpoints have equal texts."""
        return msgspec.json.encode(self).decode()

    @classmethod
    def from_text(cls, text: str | bytes) -> Self:
        """Decode a text of `to_text`.

        Raises:
            StopReading: The text is no checkpoint.
        """
        try:
            return msgspec.json.decode(text, type=cls)
        except (msgspec.MsgspecError, UnicodeError) as error:
            step = Step(
                "Restore the target from its backup, or delete the checkpoint there and run {command}.",
                "reader rebuild",
            )
            text = f"The stored checkpoint is damaged: {error}."
            raise Problem("checkpoint_damaged", text, {}, (step,)).error(StopReading) from error
