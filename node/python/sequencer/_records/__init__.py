"""Bodies of frames, typed records, and pieces of the log.

The native module knows their layouts; these modules turn them into values.
"""

__all__: list[str] = []
