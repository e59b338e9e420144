"""Random numbers that are the same on every replica.

The generator is SplitMix64 (Steele, Lea, Flood: Fast splittable pseudorandom number generators, 2014): a 64-bit counter
that grows by an odd constant, and a function that mixes its bits. It is implemented here, and not taken from the
standard library, because a recorded log must produce the same numbers with every release of Python. The numbers are not
secret: anybody with access to the log can compute them.

Invariant: the numbers of a seed, and the way in which each method uses them, never change.
tests/unit/state_machine/test_random.py checks both.
"""

import hashlib
from collections.abc import MutableSequence, Sequence

_MASK = 2**64 - 1
_GAMMA = 0x9E37_79B9_7F4A_7C15


class Random:
    """Random number generator that depends only on its seed."""

    __slots__ = ("state",)

    def __init__(self, state: int) -> None:
        self.state = state & _MASK
        """State of 64 bits; generators with equal states continue with equal numbers."""

    @classmethod
    def of(cls, service: int, name: str) -> Random:
        """Return the generator of a state machine, seeded with the id of its service and its own name."""
        seed = hashlib.blake2b(
            f"{service}/{name}".encode(), digest_size=8, person=b"sequencer-random"
        ).digest()
        return cls(int.from_bytes(seed, "little"))

    def bits(self) -> int:
        """Return a random integer of 64 bits."""
        self.state = mixed = (self.state + _GAMMA) & _MASK
        mixed = ((mixed ^ (mixed >> 30)) * 0xBF58_476D_1CE4_E5B9) & _MASK
        mixed = ((mixed ^ (mixed >> 27)) * 0x94D0_49BB_1331_11EB) & _MASK
        return mixed ^ (mixed >> 31)

    def random(self) -> float:
        """Return a random number from 0.0 up to, but not including, 1.0, in steps of 2**-53."""
        return (self.bits() >> 11) * 2.0**-53

    def below(self, limit: int) -> int:
        """Return a random integer from 0 to limit - 1; all are equally likely.

        Args:
            limit: 1 to 2**64.

        Raises:
            ValueError: The limit is out of range.
        """
        if not 1 <= limit <= _MASK + 1:
            raise ValueError(f"limit must be from 1 to 2**64, not {limit}")
        # Numbers beyond the last whole multiple of the limit are rejected: they would favour small results.
        whole = (_MASK + 1) // limit * limit
        while (drawn := self.bits()) >= whole:
            pass
        return drawn % limit

    def between(self, first: int, last: int) -> int:
        """Return a random integer from first to last, both included."""
        return first + self.below(last - first + 1)

    def choice[T](self, items: Sequence[T]) -> T:
        """Return one of the items at random; ValueError if there are none."""
        return items[self.below(len(items))]

    def shuffle[T](self, items: MutableSequence[T]) -> None:
        """Shuffle the items in place."""
        for last in range(len(items) - 1, 0, -1):
            other = self.below(last + 1)
            items[last], items[other] = items[other], items[last]
