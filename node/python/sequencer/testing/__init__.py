"""In-memory log for unit tests of state machines, without a cluster, processes or a clock.

`MemoryLog` runs state machines in the same kernel as a service, admits their outputs like a leader, and checks on
request that a replay gives the same results. `sequencer.testing.plugin` provides it as a pytest fixture. Tests that
need a real cluster do not belong here.
"""

from sequencer.testing._frames import LoggedFrame
from sequencer.testing._incident import Incident
from sequencer.testing._log import START_NS, MemoryLog
from sequencer.testing._reading import TestedReader
from sequencer.testing._replicas import InvariantError, ReplayMismatchError
from sequencer.testing._service import TestedService

__all__ = [
    "START_NS",
    "Incident",
    "InvariantError",
    "LoggedFrame",
    "MemoryLog",
    "ReplayMismatchError",
    "TestedReader",
    "TestedService",
]
