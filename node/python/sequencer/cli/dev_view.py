"""The live view of `sequencer dev`. It runs in a process of its own, because it imports the user's message classes.

Usage: python -m sequencer.cli.dev_view DIRECTORY POSITION MODULE:CLASS...
"""

import os
import sys
import threading
from pathlib import Path

from sequencer.cli.output import print_text
from sequencer.cli.typed_messages import machine_types
from sequencer.client.blocking import Client
from sequencer.errors import SequencerError
from sequencer.types import FrameKind

_MESSAGES_SHOWN = 20
"""Largest number of lines for one batch of the log."""


def view(directory: Path, position: int, machines: list[str]) -> None:
    """Print messages and outputs from a position on, until standard input ends."""

    def end_with_parent() -> None:
        os.read(sys.stdin.fileno(), 1)
        os._exit(0)

    threading.Thread(target=end_with_parent, daemon=True).start()
    types = machine_types([machine.partition(":")[0] for machine in machines])
    with Client.from_directory(directory) as client:
        for batch in client.subscribe_batches(position):
            frames = [one for one in batch.frames() if one.kind in (FrameKind.MESSAGE, FrameKind.OUTPUT)]
            # Messages without a schema include the heartbeats of gateways.
            frames = [one for one in frames if one.schema_id]
            for one in frames[:_MESSAGES_SHOWN]:
                source = (
                    "client"
                    if one.kind == FrameKind.MESSAGE
                    else types.services.get(one.source_id, "service")
                )
                print_text(
                    f"{one.at:>9}  {source:<8} {types.show(one.schema_id, one.schema_version, one.payload)}"
                )
            if len(frames) > _MESSAGES_SHOWN:
                print_text(f"{'':>9}  and {len(frames) - _MESSAGES_SHOWN} more")


if __name__ == "__main__":
    try:
        view(Path(sys.argv[1]), int(sys.argv[2]), sys.argv[3:])
    except SequencerError as error:
        sys.exit(str(error))
