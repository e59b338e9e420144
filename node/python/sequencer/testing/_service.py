"""Handle of a service that follows an in-memory log."""

from typing import TYPE_CHECKING, cast

import msgspec

from sequencer.errors import RejectedError
from sequencer.state_machine import StateMachine, schema_of
from sequencer.state_machine.messages import message_classes
from sequencer.testing._replicas import Replicas
from sequencer.types import FrameKind

if TYPE_CHECKING:
    from typing import TypeForm

    from sequencer.testing._log import MemoryLog


class TestedService:
    """Service that follows an in-memory log. `MemoryLog.start` creates it.

    Attributes:
        lost: Attributes, fields and pending timers that the last `upgrade` or `return_from` has dropped, although they
            held something. On a cluster, such a switch needs `--accept`.
    """

    __test__ = False  # pytest collects classes whose names begin with `Test`

    def __init__(self, log: MemoryLog, replicas: Replicas, continues: Replicas | None = None) -> None:
        self._log = log
        self._replicas = replicas
        self._taken = 0
        self._own = replicas
        """Replicas with the code of this version; `_replicas` differs after a return."""
        self._continues = continues
        """Replicas whose state `upgrade` has continued."""
        self.lost: list[str] = []

    @property
    def id(self) -> int:
        """Id of the service in the log."""
        return self._replicas.service

    @property
    def name(self) -> str:
        """Name of the service; by default that of the first state machine, in lower case."""
        return self._replicas.kernels[0].name

    @property
    def version(self) -> int:
        """Version of the service; a return does not change it."""
        return self._own.version

    def machine[M: StateMachine](self, machine: type[M]) -> M:
        """Return a state machine of the first replica, for assertions on its state."""
        return self._replicas.kernels[0].machine(machine)

    @property
    def outputs(self) -> list[msgspec.Struct]:
        """All outputs of the service in order, from all versions."""
        frames = (frame for frame in self._log.frames if frame.kind is FrameKind.OUTPUT)
        return [frame.message for frame in frames if frame.source == self.id and frame.message is not None]

    def take(self) -> list[msgspec.Struct]:
        """Return the outputs since the last call."""
        outputs = self.outputs
        new = outputs[self._taken :]
        self._taken = len(outputs)
        return new

    def snapshot(self) -> bytes:
        """Take a snapshot at the end of the log. Later restarts begin with it."""
        self._replicas.snapshot = self._replicas.kernels[0].snapshot()
        return self._replicas.snapshot

    def restart(self) -> None:
        """Stop all replicas, and restart them from the newest snapshot, the last switch, or the start of the log."""
        self._log._restart(self._replicas)


def read_answer[R: msgspec.Struct](
    service: TestedService, what: str, reply: TypeForm[R], answer: tuple[int, int, bytes]
) -> R:
    """Decode an answer: schema id, schema version, payload."""
    schema_id, version, payload = answer
    wanted = message_classes(reply).get(schema_id)
    if wanted is not None and (older := schema_of(wanted, "reply").upcasters.get(version)) is not None:
        # The answer to a repeat keeps its version.
        return cast("R", older[1](msgspec.msgpack.decode(payload, type=older[0])))
    if wanted is None or schema_of(wanted, "reply").version != version:
        raise RejectedError(
            f"service {service.name} answered {what} with schema {schema_id} version {version}, which is not "
            f"{getattr(reply, '__name__', reply)}",
            kind="unexpected_answer",
        )
    return msgspec.msgpack.decode(payload, type=wanted)
