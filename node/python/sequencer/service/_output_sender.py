"""Passes outputs to the native client, and repeats them when necessary.

1. New outputs of the kernel go to the client while there is a leader and free space in the window.
2. Pending outputs, which have not been read back from the log, are sent again to a new leader, after a refusal, and
   when the log admits none of them for `resend_s`.
3. After each refusal, the wait doubles until the log admits an output. The reason is usually that the leader lacks an
   output which another replica has yet to send, or that an epoch has not ended yet.
"""

from typing import TYPE_CHECKING

import msgspec

from sequencer._backoff import Backoff
from sequencer._native import Client as NativeClient
from sequencer._problems import Problem, Step
from sequencer.client.refusals import refusal_error
from sequencer.errors import RejectedError, RetryableError, SequencerError
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._switching._epoch_remainder import EpochRemainder
from sequencer.state_machine import Kernel

if TYPE_CHECKING:
    from sequencer._native import _Why as Why

type Source = Kernel | NativeKernel | EpochRemainder
"""Source of outputs."""
RETRY_S_MIN = 0.005
RETRY_S_MAX = 1.0
# These refusals do not concern the output itself: this replica, or another one, is behind.
_PASSING = frozenset({"output_gap", "epoch_over", "epoch_not_open", "not_committed"})


class OutputSender:
    """Queue between a kernel and the native client. Times are in seconds of a monotonic clock.

    Attributes:
        resends: Number of times that outputs were sent again.
        refusals: Number of refusals so far, by kind.
    """

    def __init__(self, native: NativeClient, kernel: Source, *, resend_s: float) -> None:
        self._native = native
        self._kernel = kernel
        self._resend_s = resend_s
        self._admitted = kernel.admitted
        self._moved_s = 0.0
        self._retry = Backoff(RETRY_S_MIN, RETRY_S_MAX)
        self._rewind_at_s: float | None = None
        self.resends = 0
        self.refusals: dict[str, int] = {}

    def replace(self, source: Source) -> None:
        """Send the outputs of another source from now on; the same source changes nothing."""
        if source is not self._kernel:
            self._kernel = source
            self._admitted = source.admitted
            self._rewind_at_s = 0.0

    def is_idle_for(self, source: Source) -> bool:
        """Return whether all outputs of this source have been sent, and none waits for a repeat."""
        return source is self._kernel and self._rewind_at_s is None and source.unsent_len == 0

    def on_wanted(self, now_s: float) -> None:
        """Start with a new leader, which has received none of the pending outputs."""
        self._kernel.rewind()
        self._moved_s = now_s
        self._rewind_at_s = None
        self._retry.reset()

    def on_refused(self, why: Why, now_s: float) -> SequencerError | None:
        """Process the refusal of an output; return the error if the output can never be admitted."""
        kind = why[0]
        self.refusals[kind] = self.refusals.get(kind, 0) + 1
        error: SequencerError | None = None
        if kind == "not_owner":
            error = _foreign_schema(facts_of(why))
        elif kind == "already_answered":
            error = _second_answer(why)
        elif kind not in _PASSING:
            refused = refusal_error(why)
            error = None if isinstance(refused, RetryableError) else refused
        self.retry_later(now_s)
        return error

    def retry_later(self, now_s: float) -> None:
        """Send all pending outputs again after the current retry delay."""
        self._rewind_at_s = now_s + self._retry.take()

    def turn(self, now_s: float) -> int:
        """Send the outputs that are due, and return their number."""
        kernel = self._kernel
        if kernel.admitted != self._admitted:
            self._admitted = kernel.admitted
            self._moved_s = now_s
            self._retry.reset()
            if self._rewind_at_s is not None:
                self._rewind_at_s = now_s
        elif kernel.outbox_len == kernel.unsent_len:
            # Without pending outputs, the resend timer starts again.
            self._moved_s = now_s
        due_s = self._moved_s + self._resend_s if self._rewind_at_s is None else self._rewind_at_s
        if now_s >= due_s:
            self._rewind(now_s)
        return kernel.send_with(self._native.send_pending) if self._rewind_at_s is None else 0

    def due_s(self, now_s: float) -> float | None:
        """Return the time in seconds until `turn` must run without an event; None if there is no such time."""
        if self._rewind_at_s is not None:
            return max(0.0, self._rewind_at_s - now_s)
        if self._kernel.outbox_len > self._kernel.unsent_len:
            return max(0.0, self._moved_s + self._resend_s - now_s)
        return None

    def _rewind(self, now_s: float) -> None:
        self._kernel.rewind()
        self._native.rewind_outputs()
        self._moved_s = now_s
        self._rewind_at_s = None
        self.resends += 1


def _second_answer(why: Why) -> RejectedError:
    """Describe the refusal of an output for an input that the previous owner of its schema has passed."""
    facts = facts_of(why)
    name = facts["owner_name"]
    text = (
        f"This service cannot go on: {why[1]} (already_answered). Delete it, and run its code as {name}, "
        f"which continues where it stopped. A service with a new name would answer only inputs from now on."
    )
    return RejectedError(text, kind="already_answered", facts=facts)


def _foreign_schema(facts: dict[str, object]) -> RejectedError:
    """Describe the refusal of an output whose schema has another owner."""
    own_id = "give this output a schema id of its own"
    match facts.get("owner"):
        case {"service": number}:
            # Leaders of earlier releases send no name.
            name = facts.get("owner_name", number)
            code = "schema_taken"
            owner = f"service {name}"
            step = Step(
                f"If this code replaces that service, deploy it as a new version of {name}; otherwise {own_id}."
            )
        case _:
            code = "foreign_schema"
            owner, how = "clients", f"If no client sends it, run {{command}}; otherwise {own_id}."
            step = Step(how, "schema release", (str(facts.get("schema")),))
    text = f"This service cannot emit schema {facts.get('schema')}, which belongs to {owner} (not_owner)."
    return Problem(code, text, facts, (step,)).error(RejectedError, kind="not_owner", facts=facts)


def facts_of(why: Why) -> dict[str, object]:
    """Return the additional facts in a refusal, by name."""
    return msgspec.json.decode(why[3], type=dict[str, object])
