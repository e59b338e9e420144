"""The snapshots of a replica, and the markers at which all replicas take one.

Start with `_snapshots`.
"""

__all__: list[str] = []
