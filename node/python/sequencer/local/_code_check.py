"""Tasks of `sequencer dev` that import the user's code. Each runs in a new process, which sees the current files.

Usage: python -m sequencer.local._code_check check|view DIRECTORY NUMBER MODULE:CLASS...
"""

import contextlib
import io
import os
import sys
import threading
from pathlib import Path

from sequencer.cli.output import print_json, print_text
from sequencer.cli.replay_report import print_difference
from sequencer.cli.service.target import name_after
from sequencer.cli.typed_messages import machine_types
from sequencer.client.blocking import Client
from sequencer.errors import FailedError, SequencerError
from sequencer.local.cluster import data_path
from sequencer.local.code import CodeRecord, digest_of
from sequencer.local.project import is_own
from sequencer.replay import RecordedLog, Replayer
from sequencer.service import load_python_machines
from sequencer.service.machine_loader import client_schemas_of
from sequencer.state_machine import Kernel, schema_of
from sequencer.testing._incident import UNKNOWN_VERSION
from sequencer.types import FrameKind, service_id

_DIFFERENCES_SHOWN = 3
_MESSAGES_SHOWN = 20
"""Largest number of lines for one batch of the log."""


def check(directory: Path, node: int, machines: list[str]) -> None:
    """Replay a node's log through the code. Print its record and a report as JSON; fail if it cannot run."""
    with contextlib.redirect_stdout(io.StringIO()):
        classes = load_python_machines(machines)
        files = _project_files()
        handled = [one for machine in classes for one in (*machine._spec.handlers, *machine._spec.answers)]
        names = {schema_of(one, "machines").schema_id: one.__name__ for one in handled}
        inputs = {schema: names[schema] for schema in client_schemas_of(classes)}
        record = CodeRecord(name=name_after(classes), files=files, digest=digest_of(files), inputs=inputs)
        service, log = service_id(record.name), RecordedLog(data_path(directory, node))
        kernels: list[Kernel] = []
        replayer = Replayer(classes, service=service, version=UNKNOWN_VERSION, shadow=True, name=record.name)
        is_whole = log.earlier.first() == 0
        is_known = is_whole and service in log.services()
        shadow = replayer.run(log, on_end=kernels.append).shadow if is_known else None
    if kernels and kernels[0].stopped is not None:
        raise FailedError(f"In a replay, {kernels[0].stopped}.")
    with contextlib.redirect_stdout(io.StringIO()) as report:
        if not is_whole:
            print_text(
                f"The code was not replayed, because no store has the log before {log.earlier.first()}."
            )
        if shadow is not None:
            print_text(f"Replayed the log: {shadow.differing} of {shadow.causes} answers would differ.")
            for difference in shadow.differences[:_DIFFERENCES_SHOWN]:
                print_difference(difference, "difference")
    print_json((record, report.getvalue().rstrip()))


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


def _project_files() -> tuple[str, ...]:
    """Return the files of all imported modules, except those of Python and of installed packages."""
    paths = {
        Path(file) for module in list(sys.modules.values()) if (file := getattr(module, "__file__", None))
    }
    return tuple(sorted(str(one) for one in paths if one.suffix == ".py" and is_own(one)))


if __name__ == "__main__":
    task, place, number, *names = sys.argv[1:]
    try:
        {"check": check, "view": view}[task](Path(place), int(number), names)
    except SequencerError as error:
        sys.exit(str(error))
