"""The live view of `sequencer dev`. It runs in a process of its own, because it imports the user's message classes.

Usage: python -m sequencer.cli.dev_view DIRECTORY FIRST POSITION SERVICE=MODULE:CLASS...

It shows the messages from POSITION on, and finds the names of gateways and readers from FIRST on.
"""

import contextlib
import io
import os
import sys
import threading
from pathlib import Path

from sequencer._records._bodies import read_session_name
from sequencer._text._printable import printable
from sequencer.catalogue.decoding import CatalogueTypes
from sequencer.cli.output import print_text
from sequencer.cli.typed_messages import machine_types
from sequencer.client.blocking import Client
from sequencer.errors import SequencerError
from sequencer.monitoring.frames import learn_types
from sequencer.replay.catalogues import catalogue_on_disk
from sequencer.replay.log_directory import most_committed
from sequencer.types import FrameKind, service_id

_MESSAGES_SHOWN = 20
"""Largest number of lines for one batch of the log."""


def view(directory: Path, first: int, position: int, machines: list[str]) -> None:
    """Print messages and outputs from a position on, until standard input ends."""

    def end_with_parent() -> None:
        os.read(sys.stdin.fileno(), 1)
        os._exit(0)

    threading.Thread(target=end_with_parent, daemon=True).start()
    named = [machine.split("=", 1) for machine in machines]
    with contextlib.redirect_stdout(io.StringIO()):
        own = machine_types([machine.partition(":")[0] for _, machine in named])
    own.services |= {service_id(name): name for name, _ in named}
    # Other services may run beside those of `sequencer dev`.
    types = CatalogueTypes(catalogue_on_disk(most_committed(sorted(directory.glob("node-*/")))), own)
    width = max(8, *(len(name) for name, _ in named))
    groups: dict[int, str] = {}
    with Client.from_directory(directory) as client:
        for batch in client.subscribe_batches(first):
            frames, received = [], batch.frames()
            learn_types(received, types)
            for one in received:
                if one.kind == FrameKind.SESSION_OPEN:
                    # The session of a gateway or a reader is named GROUP/INSTANCE.
                    group, slash, _ = (read_session_name(one.payload) or "").partition("/")
                    groups |= {one.source_id: printable(group)} if slash else {}
                # Messages without a schema include the heartbeats of gateways.
                elif (
                    one.kind in (FrameKind.MESSAGE, FrameKind.OUTPUT) and one.schema_id and one.at >= position
                ):
                    frames.append(one)
            for one in frames[:_MESSAGES_SHOWN]:
                is_message = one.kind == FrameKind.MESSAGE
                source = (
                    groups.get(one.source_id, "client")
                    if is_message
                    else types.services.get(one.source_id, "service")
                )
                print_text(
                    f"{one.at:>9}  {source:<{width}} {types.show(one.schema_id, one.schema_version, one.payload)}"
                )
            if len(frames) > _MESSAGES_SHOWN:
                print_text(f"{'':>9}  and {len(frames) - _MESSAGES_SHOWN} more")


if __name__ == "__main__":
    try:
        view(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]), sys.argv[4:])
    except SequencerError as error:
        sys.exit(str(error))
