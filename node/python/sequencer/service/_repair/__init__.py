"""The part of a replica in a repair: it computes the state again, and exports that at the switch.

Start with `_computation`, which has the invariants. All that follows the export is an ordinary transfer.
"""

__all__: list[str] = []
