"""The old methods of switching: by a frame, and judged by the reports that the replicas serve themselves.

Older clusters and replicas need them, and so do rewinds. `Canary._choose` decides when they judge a version.
"""

__all__: list[str] = []
