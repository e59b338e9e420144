"""Decodes the messages of a difference, by a second replay up to the frame before it."""

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from sequencer.canary.decoding import Decoding
from sequencer.canary.differences import Difference, What
from sequencer.replay._native_replay import AnyKernel
from sequencer.replay._pending_outputs import UnequalOutput
from sequencer.state_machine import Input, Kernel, StateMachine, StoppedError
from sequencer.state_machine.inputs import AT, KIND, PAYLOAD, SCHEMA_ID, SCHEMA_VERSION
from sequencer.types import FrameKind, Position

_OUTBOX_BYTES: Final = 1 << 20


def explain(
    found: Difference,
    kernel: AnyKernel,
    parts: Iterable[tuple[list[Input], bytes, Position]],
    machines: Sequence[type[StateMachine]],
) -> Difference:
    """Add the decoded messages to a difference.

    Args:
        kernel: New kernel at the start of the replay.
        parts: Log from the start of the replay: inputs, frames and position of each part.
    """
    source, logged = _run_up_to(found, kernel, parts)
    if isinstance(kernel, Kernel):
        kernel.forget_differences()
    decoding = Decoding(machines, kernel.emitted_schemas)
    changes: dict[str, object] = {}
    if source is not None:
        changes["input"] = decoding.read(source[SCHEMA_ID], source[SCHEMA_VERSION], source[PAYLOAD])
    if found.what is What.OUTPUT:
        changes |= _own_side(found, kernel, decoding)
        if logged is not None and logged[KIND] == FrameKind.OUTPUT:
            changes["logged"] = decoding.read(logged[SCHEMA_ID], logged[SCHEMA_VERSION], logged[PAYLOAD])
        else:
            changes["detail"] = f"In the log, epoch {found.epoch} ends here, before {found.cause}."
    return msgspec.structs.replace(found, **changes)


def explain_pending(found: UnequalOutput, source: Input | None, decoding: Decoding) -> Difference:
    """Return a difference of `PendingOutputs` with its decoded messages; `source` is the input that caused it."""
    computed, logged = (
        None if one is None else decoding.read(one[0], one[1], one[3])
        for one in (found.computed, found.logged)
    )
    return Difference(
        what=What.OUTPUT,
        position=found.position,
        cause=found.cause,
        epoch=found.epoch,
        k=found.k,
        input=None
        if source is None
        else decoding.read(source[SCHEMA_ID], source[SCHEMA_VERSION], source[PAYLOAD]),
        computed=computed,
        logged=logged,
    )


def _run_up_to(
    found: Difference, kernel: AnyKernel, parts: Iterable[tuple[list[Input], bytes, Position]]
) -> tuple[Input | None, Input | None]:
    """Apply the log before the difference. Return the input that caused it, and the frame in the log."""
    source: Input | None = None
    for inputs, frames, at in parts:
        source = next((item for item in inputs if item[AT] == found.cause), source)
        try:
            if not frames:
                kernel.pass_over(at)
            kernel.apply_frames(frames[: max(0, found.position - at)], at)
        except StoppedError:
            # The error message of a stop is a sufficient explanation.
            return source, None
        if found.position < at + len(frames):
            return source, next((item for item in inputs if item[AT] == found.position), None)
    return source, None


def _own_side(found: Difference, kernel: AnyKernel, decoding: Decoding) -> dict[str, object]:
    """Return the computed output: the next one that the kernel would send instead of the logged frame."""
    kernel.rewind()
    batch = kernel.outputs(_OUTBOX_BYTES)
    if batch is None or batch.epoch != found.epoch:
        return {"detail": f"This code has not emitted output {found.k}."}
    if not batch.records:
        return {
            "detail": f"This code emits no more outputs in epoch {found.epoch}, which it ends at {batch.end_at}."
        }
    schema_id, version, cause, payload = batch.records[0]
    own: dict[str, object] = {"computed": decoding.read(schema_id, version, payload)}
    if batch.first_k != found.k:
        what = (
            f"output {found.k} follows" if found.k > batch.first_k else f"output {found.k} is repeated after"
        )
        own["detail"] = (
            f"In the log, {what} output {batch.first_k - 1}; this code emits output {batch.first_k} there."
        )
        return own
    if cause != found.cause:
        own["detail"] = f"This code emits output {found.k} for the input at {cause}."
    return own
