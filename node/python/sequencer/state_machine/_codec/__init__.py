"""Encodes the attributes of state machines, for digests, snapshots and exports.

Start with `_state`, which has the rules.
"""

__all__: list[str] = []
