"""The `User-Agent` of requests to other people's servers, whose firewalls often refuse that of Python."""

from importlib.metadata import version
from typing import Final

USER_AGENT: Final = f"sequencer/{version('sequencer-node')}"
