"""An object store in memory that is slow, goes down, loses answers and damages objects, as its test decides."""

import random

from sequencer.errors import UnavailableError
from support.fakes.memory_store import MemoryStore


class FaultyStore(MemoryStore):
    """A `Provider`. Without changes to its attributes, it has no faults. `lose` and `forbids_deletion` add two more.

    Args:
        clock: Its `sleep` lets the latency pass.

    Attributes:
        latency_s: Mean time of a request. The request takes effect somewhere within that time.
        is_down: Whether every request fails, after a second.
        failing: Share of the requests that fail without effect.
        unanswered: Share of the writes and deletions that take effect, and then fail.
        after_change: Called with `put` or `delete` and the names, behind each change and in front of its answer.
    """

    def __init__(self, clock=None, seed=0):
        super().__init__(clock)
        self.dice = random.Random(seed)  # noqa: S311  # a test must be repeatable
        self.latency_s = 0.0
        self.after_change = lambda _kind, _names: None
        self.heal()

    def heal(self):
        """Answer every request from now on. Damage stays."""
        self.is_down, self.failing, self.unanswered = False, 0.0, 0.0

    def damage(self, name):
        """Flip one bit of an object. A listing does not show that."""
        data, modified = self.objects[name]
        changed = bytearray(data)
        changed[self.dice.randrange(len(data))] ^= 1 << self.dice.randrange(8)
        self.objects[name] = bytes(changed), modified

    def put(self, name, content, *, may_replace):
        """Write an object."""
        is_written = super().put(name, content, may_replace=may_replace)
        self._answer("put", [name] * is_written)
        return is_written

    def delete(self, names):
        """Delete objects, unless that is forbidden."""
        super().delete(names)
        self._answer("delete", list(names))

    def _request(self, kind, name):
        self._travel()
        if self.is_down or (self.failing and self.dice.random() < self.failing):
            self.clock.sleep(1.0 if self.is_down else 0.0)
            raise UnavailableError(f"The store does not answer a request for {name}.", retry_after_s=1.0)
        super()._request(kind, name)

    def _answer(self, kind, names):
        if names:
            self.after_change(kind, names)
        self._travel()
        if self.unanswered and self.dice.random() < self.unanswered:
            raise UnavailableError("The store has closed the connection.", retry_after_s=1.0)

    def _travel(self):
        if self.latency_s:
            self.clock.sleep(self.dice.uniform(0.0, 2 * self.latency_s))
