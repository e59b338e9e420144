"""The part of a replica that tries its version beside the active one.

Start with `_canary`. The comparisons themselves are in `sequencer.canary`.
"""

__all__: list[str] = []
