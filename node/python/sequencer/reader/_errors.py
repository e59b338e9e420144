"""Exceptions with which a reader tells its host how to go on.

The texts of these exceptions appear in `sequencer status`, and so enter the log. Keep secrets and personal data out of
them. Of other exceptions, only the class and the line enter the log.
"""

from sequencer.errors import SequencerError


class Retry(SequencerError):
    """The target is down or busy. The host repeats the message until it succeeds, as after an `OSError`.

    Attributes:
        retry_after_s: Least wait before the next attempt, if the target has named one. At most a day counts.
        try_less: Whether a smaller transaction may succeed. The host then halves it, as after a `TimeoutError`.
    """

    retry_after_s: float = 0.0
    try_less: bool = False

    def __init__(self, *args: object, retry_after_s: float = 0.0, try_less: bool = False) -> None:
        super().__init__(*args)
        self.retry_after_s, self.try_less = float(retry_after_s), try_less


class StopReading(SequencerError):
    """The reader cannot go on until a person acts. The text names the fault and the next step.

    Attributes:
        position: The message at which the reader stops, which `sequencer reader skip` accepts; 0 for none. Without a
            message, the host looks again every half minute.
    """

    def __init__(self, message: str, *, position: int = 0) -> None:
        super().__init__(message)
        self.position = position


class EffectRefused(SequencerError):
    """The target refuses the data of a transaction, and has stored none of it. The host searches for the message."""


class CheckpointMoved(SequencerError):
    """The checkpoint in the target is not the expected one, so the transaction has had no effect."""
