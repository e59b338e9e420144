"""Tests a mapping together with its service on a `MemoryLog`, without sockets, threads or a clock.

`MemoryFix` runs the real gateway, and adds checks that would be too slow for production. Tests with another FIX engine
or with a failover belong to `sequencer.gateway.testing`.
"""

from sequencer.fix.testing._client import MemoryClient
from sequencer.fix.testing._memory_fix import MemoryFix
from sequencer.fix.testing._strict import MappingError

__all__ = ["MappingError", "MemoryClient", "MemoryFix"]
