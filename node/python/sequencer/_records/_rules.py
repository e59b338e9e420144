"""The number of the rules by which a service computes an epoch; docs/internals/strict-epochs.md has the table."""

from enum import IntEnum


class Rules(IntEnum):
    """Rules of an epoch. Later ones include the earlier ones.

    The number is the schema version in the header of the frame that begins the epoch.
    """

    LENIENT = 0
    """An input that cannot be decoded is dropped."""
    STRICT = 1
    """Each input is handled, gets a notice, or halts the service."""
    EXACT = 2
    """Decimals are exact, an atomic service refuses a message that fails, and a violated invariant halts it."""

    @classmethod
    def read(cls, number: int) -> Rules:
        """Decode a number. Each release reads one that it does not know as 0."""
        return cls(number) if number <= cls.EXACT else cls.LENIENT

    @property
    def cluster_version(self) -> int:
        """Cluster version that the members and the replicas must support for an epoch with these rules."""
        return 4 + self
