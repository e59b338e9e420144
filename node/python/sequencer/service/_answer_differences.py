"""Lists the outputs that a version would have sent instead of those in the log, as lines of JSON.

```json
{"cause": 4096, "k": 7, "in_log": {"schema": 402, "version": 1, "value": {"cents": 6}}, "instead": {...}}
```
The version that ends another version's epoch writes this list. `in_log` is null if the log lacks the output; `instead`
is null if this version has none.
"""

from pathlib import Path

import msgspec

from sequencer.errors import StorageError
from sequencer.hosting.failed_saves import FailedSaves
from sequencer.service._switching._epoch_remainder import EpochRemainder
from sequencer.state_machine import Record


def write_differences(remainder: EpochRemainder, directory: Path, failures: FailedSaves) -> Path | None:
    """Write the differences into a file beside the snapshots; it replaces an earlier file of the same epoch.

    Args:
        failures: Repeats a failed write.

    Returns:
        Path of the file; None if there are no differences.
    """
    if not remainder.differences:
        return None
    path = directory / f"answers-of-epoch-{remainder.epoch}.jsonl"
    lines = [
        msgspec.json.encode(
            {"cause": one.cause, "k": one.k, "in_log": _show(one.logged), "instead": _show(one.computed)}
        )
        for one in remainder.differences
    ]

    def write() -> None:
        try:
            path.write_bytes(b"\n".join(lines) + b"\n")
        except OSError as error:
            raise StorageError(f"The differences cannot be written to {path}: {error.strerror}.") from error

    failures.write(f"list of differences in epoch {remainder.epoch}", write)
    return path


def _show(record: Record | None) -> dict[str, object] | None:
    if record is None:
        return None
    schema_id, version, _, payload = record
    shown: dict[str, object] = {"schema": schema_id, "version": version}
    try:
        value = msgspec.msgpack.decode(payload)
        msgspec.json.encode(value)
    except msgspec.MsgspecError, TypeError, ValueError:
        return {**shown, "bytes": payload.hex()}
    return {**shown, "value": value}
