"""A kernel that computes past inputs again and sends nothing. Each of its outputs is paired with that in the log."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum, auto
from typing import NamedTuple

import msgspec

from sequencer import _native
from sequencer.service._repair._values import ValueFields, is_same
from sequencer.state_machine import Input, Kernel, Record
from sequencer.state_machine.inputs import AT, CAUSE, KINDS, PAYLOAD, SCHEMA_ID, SCHEMA_VERSION
from sequencer.state_machine.notices import FAILED, Content, Notice, Origin, Reply, TimerNotice, read_notice
from sequencer.state_machine.requests import Requests
from sequencer.types import Position


class Unhandled(Enum):
    """Why the log has a notice for an input. Such an input does not run in a repair either."""

    REFUSED = auto()
    """It was skipped, or has failed. Its key is used up."""
    UNREAD = auto()
    """The code could not decode it, or it was a query that failed."""


def unhandled_by(output: Input) -> Unhandled | None:
    """Return what an output without a schema says about its cause; None if it is no notice for that input."""
    found = read_notice(output[SCHEMA_ID], output[SCHEMA_VERSION], output[PAYLOAD])
    if isinstance(found, Reply | Origin | TimerNotice):
        return None
    is_refused = isinstance(found, Notice) and found.reason in ("skipped", FAILED)
    return Unhandled.REFUSED if is_refused else Unhandled.UNREAD


class OtherValues(NamedTuple):
    """An output in the log that the code computes with other values."""

    position: int
    cause: int
    schema: int
    logged: msgspec.Struct
    computed: msgspec.Struct


class OtherDecision(NamedTuple):
    """An input for which the code gives outputs of another number, class or id. `text` has no values."""

    cause: int
    text: str


class Track:
    """See the module's description.

    Args:
        unhandled: The inputs that have a notice in the log, by position. The caller adds each in time.
        report: Gets the differences, in the order of the log.

    Attributes:
        logged: Outputs in the log that have no pair yet. The caller adds them.
    """

    def __init__(
        self,
        kernel: Kernel,
        unhandled: Mapping[int, Unhandled],
        report: Callable[[OtherValues | OtherDecision], None],
        logged: Iterable[Input] = (),
    ) -> None:
        self.kernel, self._unhandled, self._report = kernel, unhandled, report
        self.logged = deque(logged)
        self._computed: deque[Record] = deque()
        self._fields = ValueFields()
        self._own_inputs: dict[int, bytes] = {}
        """Computed payloads of the outputs that the service handles itself, by their position in the log."""
        self._answers: dict[tuple[str, str], Content] = {}
        """Newest answer in the log for each caller and key, from the first one on that the code gives otherwise."""
        self._unrestored: set[tuple[str, str]] = set()

    @property
    def awaits_outputs(self) -> bool:
        """Whether the kernel has computed outputs that the log does not have yet."""
        return bool(self._computed)

    @property
    def has_wrong_inputs(self) -> bool:
        """Whether the log behind the kernel has an output with other values, which the service handles itself."""
        return bool(self._own_inputs)

    def apply(self, frames: bytes, at: int, settled: int) -> None:
        """Apply a part of the log, and compare. Only its first frame may have a notice, or be an own output to handle.

        Args:
            settled: The log has all outputs of the inputs in front of this position.

        Raises:
            StoppedError: The code fails at an input.
        """
        kernel, why, payload = self.kernel, self._unhandled.get(at), self._own_inputs.pop(at, None)
        if why is Unhandled.REFUSED:
            kernel._expect_skip(at)
        if why is Unhandled.UNREAD or payload is not None:
            inputs, times = _native.decode_inputs(frames, at=at, previous_term=0, kinds=KINDS, schemas=None)
            first = [] if why is Unhandled.UNREAD else [(*inputs[0][:PAYLOAD], payload or b"")]
            kernel.apply([*first, *inputs[1:]], Position(at + len(frames)), times)
        else:
            kernel.apply_frames(frames, at)
        self._computed += kernel.take_kept()
        self.compare(settled)

    def compare(self, settled: int) -> None:
        """Pair the outputs of the inputs that the kernel has applied."""
        for cause, logged, computed in self._pairs(settled):
            if logged is None or computed is None:
                one = self._name(logged[SCHEMA_ID:] if logged else computed)
                text = f"it would {'lose' if logged else 'get'} an output ({one})"
                self._report(OtherDecision(cause, text))
            elif logged[SCHEMA_ID:] != computed:
                self._judge(logged, computed)

    def _pairs(self, settled: int) -> Iterator[tuple[int, Input | None, Record | None]]:
        logged, computed, applied = self.logged, self._computed, self.kernel.position
        while True:
            in_log = logged[0][CAUSE] if logged and logged[0][CAUSE] < applied else None
            own = computed[0][2] if computed else None
            if in_log is not None and not logged[0][SCHEMA_ID]:
                self._note_reply(logged[0], is_other=in_log in self._unhandled)
                if in_log in self._unhandled:
                    logged.popleft()
                    continue
            if own is not None and not computed[0][0] and own in self._unhandled:
                computed.popleft()
            elif in_log is not None and in_log == own:
                yield own, logged.popleft(), computed.popleft()
            elif in_log is not None and (own is None or in_log < own):
                yield in_log, logged.popleft(), None
            elif own is not None and own < settled:
                yield own, None, computed.popleft()
            else:
                return

    def _judge(self, logged: Input, computed: Record) -> None:
        """Report an output that has other bytes than that in the log."""
        schema, version, cause, payload = computed
        kind = self.kernel.emitted_schemas.get((schema, version))
        if (logged[SCHEMA_ID], logged[SCHEMA_VERSION]) != (schema, version):
            text = f"it would get {self._name(computed)} instead of {self._name(logged[SCHEMA_ID:])}"
        elif kind is None:
            replies = [
                _without_values(read_notice(schema, version, one)) for one in (logged[PAYLOAD], payload)
            ]
            if replies[0] is not None and replies[0] == replies[1]:
                self._note_reply(logged, is_other=True)
                return
            text = "it would get another reply or notice"
        else:
            try:
                before, after = (msgspec.msgpack.decode(one, type=kind) for one in (logged[PAYLOAD], payload))
            except msgspec.MsgspecError:
                text = f"this code cannot read its {kind.__qualname__} in the log"
            else:
                if is_same(before, after):
                    return
                if not (field := self._fields.other_decision(before, after, cause)):
                    # fault: repair-books-its-own-wrong-output
                    if schema in self.kernel.schemas:
                        self._own_inputs[logged[AT]] = payload
                    self._report(OtherValues(logged[AT], cause, schema, before, after))
                    return
                text = f"it would get another {field}, which is an id or no number"
        self._report(OtherDecision(cause, text))

    def _name(self, output: Record | None) -> str:
        schema, version = (0, 0) if output is None else output[:2]
        kind = self.kernel.emitted_schemas.get((schema, version))
        other = f"schema {schema} version {version}" if schema else "a reply or notice"
        return other if kind is None else kind.__qualname__

    def _note_reply(self, logged: Input, *, is_other: bool) -> None:
        if is_other or self._answers:
            reply = read_notice(logged[SCHEMA_ID], logged[SCHEMA_VERSION], logged[PAYLOAD])
            if isinstance(reply, Reply) and reply.answer is not None:
                key = reply.caller, reply.key
                if is_other or key in self._answers:
                    self._answers[key] = reply.answer
                    self._unrestored.add(key)

    def restore_answers(self) -> None:
        """Give each key the answer that its caller has got. The state is right once all outputs have their pairs."""
        attributes = (one for machine in self.kernel.machines for one in vars(machine).values())
        for table in (one for one in attributes if isinstance(one, Requests)):
            for key in self._unrestored:
                # fault: repair-changes-the-answers-of-keys
                table._replace_answer(*key, self._answers[key])
        self._unrestored.clear()


def _without_values(found: object) -> Reply | None:
    """Return a reply with only the classes of its answers; None for anything else."""
    if not isinstance(found, Reply):
        return None
    answer, first = (one and (*one[:2], b"") for one in (found.answer, found.first))
    return msgspec.structs.replace(found, answer=answer, first=first)
