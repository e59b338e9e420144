"""Text for people: units, printable characters, plots, and files that people edit.

Nothing here knows the log or a cluster.
"""

__all__: list[str] = []
