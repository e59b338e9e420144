"""State machines that follow the log: the base class for users, and the kernel that runs them.

Handlers receive messages and a `Context`. The context takes time, random numbers and ids from the log, so that every
replica computes the same state and the same outputs. This package never reads a clock, a file or a socket:
`sequencer.service` runs state machines in a process of their own, and `sequencer.testing` runs them in a test. Start
with docs/guides/state-machines.md.
"""

from sequencer.state_machine._context import Context, Moment, Reject, Source
from sequencer.state_machine._errors import (
    DamagedSnapshotError,
    DeterminismError,
    HandoverError,
    MisuseError,
    PoisonError,
    StoppedError,
)
from sequencer.state_machine._kernel import Kernel
from sequencer.state_machine._machine import (
    StateMachine,
    answers,
    handles,
    invariant,
    migrates,
    on_start,
    on_timer,
    validates,
)
from sequencer.state_machine._random import Random
from sequencer.state_machine.expiring import ExpiringMap
from sequencer.state_machine.inputs import (
    BadInput,
    BadInputPolicy,
    BadInputReason,
    Diverged,
    Divergence,
    Input,
    OutputBatch,
    Progress,
    Record,
)
from sequencer.state_machine.message_check import from_json
from sequencer.state_machine.messages import Schema, message, schema_of, upcast
from sequencer.state_machine.requests import Request, Requests
from sequencer.state_machine.tables import ExpiringTable, Table

__all__ = [
    "BadInput",
    "BadInputPolicy",
    "BadInputReason",
    "Context",
    "DamagedSnapshotError",
    "DeterminismError",
    "Diverged",
    "Divergence",
    "ExpiringMap",
    "ExpiringTable",
    "HandoverError",
    "Input",
    "Kernel",
    "MisuseError",
    "Moment",
    "OutputBatch",
    "PoisonError",
    "Progress",
    "Random",
    "Record",
    "Reject",
    "Request",
    "Requests",
    "Schema",
    "Source",
    "StateMachine",
    "StoppedError",
    "Table",
    "answers",
    "from_json",
    "handles",
    "invariant",
    "message",
    "migrates",
    "on_start",
    "on_timer",
    "schema_of",
    "upcast",
    "validates",
]
