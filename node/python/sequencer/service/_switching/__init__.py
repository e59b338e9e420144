"""The part of a replica in a switch of versions: exports, conversions and take-overs.

Start with `_switches`.
"""

__all__: list[str] = []
