"""Process that hosts state machines: reads the committed log, applies it, sends outputs, and takes snapshots.

`sequencer.state_machine` defines state machines and their outputs. This package adds everything that is not
deterministic: connections, files, signals and the clock.
"""

from sequencer.hosting.loading import load_class
from sequencer.service._host import Host
from sequencer.service._mode import Mode
from sequencer.service._run import open_replica, run_service
from sequencer.service._settings import ServiceSettings
from sequencer.service.machine_loader import load_machines, load_python_machines
from sequencer.types import service_id

__all__ = [
    "Host",
    "Mode",
    "ServiceSettings",
    "load_class",
    "load_machines",
    "load_python_machines",
    "open_replica",
    "run_service",
    "service_id",
]
