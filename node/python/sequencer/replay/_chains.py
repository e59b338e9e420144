"""Divides the epochs of a service into chains: those that one kernel computes, with the code that the replay has.

A `converted` record begins a new chain. A frame that continues the state adds its epoch to the chain of the one before.
A version that computes its own state, as after a rewind, goes on with its own last chain. If another version has
continued that chain, it goes on with a copy that ends with its own last epoch.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

from sequencer.replay._epochs import Entry, Epoch


@dataclass
class Chain:
    """Epochs that one kernel computes, in order. It applies the epochs of others between them without a comparison.

    Attributes:
        version: Version of the kernel: the highest one whose replicas answer in these epochs.
        previous: Other versions whose code it needs.
    """

    version: int
    epochs: list[Epoch] = field(default_factory=list)
    previous: set[int] = field(default_factory=set)

    @classmethod
    def of(cls, epochs: Sequence[Epoch]) -> Chain:
        """Return the chain of at least one epoch."""
        versions = {version for epoch in epochs for version in epoch.version}
        return cls(max(versions), list(epochs), versions - {max(versions)})


def plan_chains(epochs: Sequence[Epoch], code: Collection[int]) -> list[Chain]:
    """Return the chains in the order in which they branch off. An epoch for which code is missing is in none."""
    groups: list[list[Epoch]] = []
    before: list[Epoch] | None = None
    for epoch in epochs:
        if not all(version in code for version in epoch.version):
            before = None
            continue
        runner = epoch.version.runner
        may_continue = before is not None and runner >= before[-1].version.runner
        if epoch.entry is Entry.OWN or (epoch.entry is Entry.PROMOTED and not may_continue):
            before = _own_group(groups, epoch)
        elif not (may_continue and epoch.entry in (Entry.CONTINUED, Entry.PROMOTED)):
            before = None
        if before is None:
            groups.append(before := [])
        before.append(epoch)
    return [Chain.of(group) for group in groups]


def _own_group(groups: list[list[Epoch]], epoch: Epoch) -> list[Epoch] | None:
    """Return the epochs that lead to the state of an epoch's version, as one of the groups; None if it has had none."""
    own = [
        (one.number, one is group[-1], group[: index + 1], group)
        for group in groups
        for index, one in enumerate(group)
        if one.version == epoch.version
    ]
    if not own:
        return None
    _, is_last, copy, group = max(own, key=lambda found: found[:2])
    if not is_last:
        groups.append(group := copy)
    return group
