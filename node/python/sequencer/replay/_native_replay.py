"""Gives the kernel of a state machine in Rust what a replay needs beyond a replica."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

import msgspec

from sequencer._native import decode_inputs
from sequencer.errors import FailedError
from sequencer.service._native_kernel import NativeKernel
from sequencer.state_machine import Kernel
from sequencer.state_machine.inputs import KIND, SCHEMA_ID
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind

_MESSAGES: Final = (FrameKind.MESSAGE, FrameKind.OUTPUT, FrameKind.SEQUENCED_QUERY)


class NativeReplayKernel(NativeKernel):
    """It runs only the code of its own version. `Kernel` documents the members."""

    kinds = Kernel.kinds
    is_observer = False
    emitted_schemas: Mapping[tuple[int, int], type[msgspec.Struct]] = MappingProxyType({})
    messages = 0

    @property
    def schemas(self) -> frozenset[int]:
        """Schemas of the messages and queries that the state machine takes."""
        return frozenset(schema for found in self._class.handled() for schema, _ in found)

    @property
    def acting(self) -> LogVersion:
        """Its own version."""
        return LogVersion.of(self.version)

    def apply_frames(self, frames: bytes, at: int) -> list[bytes]:
        """Apply frames, and count their messages, which the engine does not report."""
        registrations, schemas = super().apply_frames(frames, at), self.schemas
        inputs, _ = decode_inputs(
            frames, at=at, previous_term=0, kinds=self.kinds, schemas=schemas, service=self.service
        )
        self.messages += sum(one[KIND] in _MESSAGES and one[SCHEMA_ID] in schemas for one in inputs)
        return registrations

    def forget_differences(self) -> None:
        """Refuse to go on behind a difference: the engine cannot forget it, and would hide the next one."""
        if self.divergence is not None:
            raise FailedError(
                f"This code differs from the log at the input at {self.divergence.cause}, before the first position to "
                "compare. A state machine in Rust cannot be compared behind that: begin at a later snapshot with "
                "--state, or omit --from."
            )


type AnyKernel = Kernel | NativeReplayKernel
