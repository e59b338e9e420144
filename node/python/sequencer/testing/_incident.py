"""One input of a recorded log with the state before it, so that a unit test can repeat what happened there."""

from pathlib import Path
from typing import Self

import msgspec

from sequencer._problems import Problem, Step
from sequencer.errors import FailedError, StorageError
from sequencer.state_machine import BadInputPolicy, Kernel, Record, StateMachine
from sequencer.state_machine.message_types import MessageTypes
from sequencer.state_machine.notices import FailureNotice, read_notice
from sequencer.state_machine.versions import UNKNOWN_VERSION


class Incident(msgspec.Struct, frozen=True, kw_only=True):
    """Content of the file that `sequencer replay --test-at` writes. It contains the whole state of the service."""

    name: str
    service: int
    snapshot: bytes
    frame: bytes

    @classmethod
    def load(cls, path: str | Path) -> Self:
        """Read an incident.

        Raises:
            StorageError: The file is missing or damaged.
        """
        try:
            return msgspec.msgpack.decode(Path(path).read_bytes(), type=cls)
        except (OSError, msgspec.MsgspecError) as error:
            step = Step("Write one with {command}.", "replay", ("MODULE:CLASS", "--test-at", "POSITION"))
            problem = Problem("wrong_file", f"{path} is no incident ({error}).", {"path": str(path)}, (step,))
            raise problem.error(StorageError) from error

    def run(self, *machines: type[StateMachine]) -> list[msgspec.Struct]:
        """Restore the state, handle the input with these state machines, and return their outputs.

        Raises:
            StoppedError: A handler has failed.
            FailedError: A handler of an atomic service has failed, so that the message is refused.
            MisuseError: The state does not match the classes.
        """
        kernel, records = self._apply(machines)
        types = MessageTypes(kernel.emitted_schemas.values())
        outputs = (types.decode(schema_id, version, payload) for schema_id, version, _, payload in records)
        return [output for output in outputs if output is not None]

    def digest(self, *machines: type[StateMachine]) -> int:
        """Return the digest of the state after the input. The errors are those of `run`."""
        return self._apply(machines)[0].measure().digest

    def _apply(self, machines: tuple[type[StateMachine], ...]) -> tuple[Kernel, list[Record]]:
        kernel = Kernel.restore(
            self.snapshot,
            machines,
            service=self.service,
            version=UNKNOWN_VERSION,
            bad_input=BadInputPolicy.STOP,
        )
        kernel.name, at = self.name, kernel.position
        kernel.keep_outputs_of(None)
        kernel.apply_frames(self.frame, at)
        records = [one for one in kernel.take_kept() if one[2] == at]
        for schema_id, version, _, payload in records:
            if isinstance(notice := read_notice(schema_id, version, payload), FailureNotice):
                raise FailedError(f"The message at {at} is refused: {notice.explanation}.")
        return kernel, records
