"""Code of several versions of a service, for a version that continues the state of the previous one.

Each epoch of the log is computed with the code of the version that answers in it. So the state remains a function of
the log and the code, also across promotions, and a replica can start from any position.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from sequencer._native import decode_version, encode_version
from sequencer.state_machine._codec._round_trip import shapes_in
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._running_machines import RunningMachines

VERSION_MAX: Final = 2**31 - 1
"""Largest version that can continue the state of another one."""
UNKNOWN_VERSION: Final = 2**32 - 1
"""A kernel of a version that the log does not know computes outputs without comparing or sending them."""


class LogVersion(NamedTuple):
    """Version of an epoch, as the log encodes it."""

    version: int
    """Version whose code answers."""
    runner: int
    """Version whose replicas run that code; differs from `version` after a return."""

    @classmethod
    def of(cls, version: int) -> LogVersion:
        """Return a version that runs its own code."""
        return cls(version, version)

    @classmethod
    def read(cls, number: int) -> LogVersion:
        """Decode the number of a version in the log."""
        return cls(*decode_version(number))

    @property
    def number(self) -> int:
        """Number in the log. Replicas of the old version do not recognise a return to it as their own promotion."""
        return encode_version(self.version, self.runner)

    def __str__(self) -> str:
        if self.version == self.runner:
            return f"version {self.version}"
        return f"version {self.version} (run by replicas of version {self.runner})"


class Versions:
    """Running state machines of the versions that a replica knows.

    Args:
        version: Version of the replica.
        machines: Its state machines.
        previous: State machines of previous versions, by version.

    Raises:
        MisuseError: The state machines of a version cannot run, or a version is out of bounds.
    """

    def __init__(
        self,
        machines: Sequence[type[StateMachine]],
        *,
        service: int,
        version: int,
        previous: Mapping[int, Sequence[type[StateMachine]]],
    ) -> None:
        self.own = version
        for number in previous:
            if not 1 <= number < version <= VERSION_MAX:
                raise MisuseError(
                    f"version {version} cannot continue version {number}; versions rise from 1 to {VERSION_MAX}",
                    path="previous",
                )
        self._machines = {number: RunningMachines(previous[number], service) for number in sorted(previous)}
        self._machines[version] = RunningMachines(machines, service)
        self.first = min(self._machines)
        """Version whose code computes the state from the start of the log."""

    def machines(self, number: int) -> RunningMachines:
        """Return the state machines for epochs with this number in the log."""
        # fault: returned-epoch-runs-the-new-code
        return self._machines[LogVersion.read(number).version]

    def is_known(self, number: int) -> bool:
        """Return whether this replica has the code for epochs with this number."""
        return number in self.numbers

    def is_own(self, number: int) -> bool:
        """Return whether replicas of this version answer in epochs with this number."""
        return LogVersion.read(number).runner == self.own

    @property
    def numbers(self) -> set[int]:
        """Numbers in the log of all epochs for which this replica has the code."""
        versions = list(self._machines)
        returns = {LogVersion(to, runner).number for runner in versions for to in versions if to < runner}
        return {*versions, *returns}

    @property
    def schemas(self) -> frozenset[int]:
        """Schemas that any of the versions handles or answers."""
        routes = [machines.routes for machines in self._machines.values()]
        return frozenset(schema for one in routes for schema in (*one.messages, *one.queries))


SEPARATE: Final[dict[type[StateMachine], type[StateMachine]]] = {}
"""For old state machines that use classes of the replica's own version: the same code with classes of its own.

Invariant: a method marked with `@migrates` gets that one as `before`. So its result does not depend on which classes
the versions share, in a replica, in a replay, or in an earlier release.
"""


def classes_in_state(machine: type[StateMachine]) -> list[type]:
    """Return the classes in the declared types of a state machine, without built-in ones; none if it cannot run."""
    try:
        codec = StateCodec(machine)
    except MisuseError:
        return []
    return [cls for name in codec.types for shape in shapes_in(codec.shape(name)) for cls in shape.classes]
