"""Requests of a replica to the leader.

`_leader` sends them all, and passes each reply to its sender.
"""

__all__: list[str] = []
