"""The loop of `sequencer dev`, which keeps a cluster and the processes of a project running.

Start with `_dev`.
"""

__all__: list[str] = []
