"""The HTTP gateway: serves the commands, queries and events that a table of pyproject.toml lists.

It is a plain client without state, so any number of processes serve at once. It has no public names: `sequencer http`
runs it. See docs/guides/http.md.
"""

__all__: list[str] = []
