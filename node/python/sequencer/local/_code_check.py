"""Checks the code of a project by a replay. It runs in a new process, which imports the files as they are now.

Usage: python -m sequencer.local._code_check DATA_DIRECTORY NAME skip|stop MODULE:CLASS...

With an empty NAME, the service is named after its first class.
The last line of standard output is the result as JSON. If the code cannot run, standard error says why.
"""

import contextlib
import io
import sys
from collections.abc import Mapping
from pathlib import Path

import msgspec

from sequencer._own_files import is_own
from sequencer._text._printable import printable
from sequencer.canary.decoding import Decoding
from sequencer.canary.differences import Answer, What
from sequencer.catalogue.decoding import CatalogueTypes
from sequencer.errors import FailedError, SequencerError
from sequencer.hosting.imports import loaded_files
from sequencer.local.code import CodeRecord, digest_of
from sequencer.replay import RecordedLog, Replayer, ShadowReport
from sequencer.replay._native_replay import AnyKernel
from sequencer.replay.catalogues import catalogue_on_disk
from sequencer.service import load_machines
from sequencer.service.machine_loader import client_schemas_of, default_name, input_names, python_machines
from sequencer.state_machine._keys import keyed_schemas
from sequencer.state_machine._machine import START
from sequencer.state_machine.inputs import BadInputPolicy, BadInputReason
from sequencer.state_machine.lint import lint_warning
from sequencer.state_machine.sent_messages import sent_schemas
from sequencer.state_machine.versions import UNKNOWN_VERSION
from sequencer.types import service_id


def check(
    data: Path, name: str, bad_input: str, machines: list[str]
) -> tuple[CodeRecord, ShadowReport | None, int, str]:
    """Replay a node's log through the code.

    Returns:
        The record of the code; the comparison, if the log is whole and contains the service; the start of the log;
        sentences about the inputs that the code skips.

    Raises:
        SequencerError: The code cannot be loaded, or fails at a message of the log.
    """
    classes = load_machines(machines)
    files = _imported_files()
    names = input_names(classes)
    record = CodeRecord(
        name=name or default_name(classes),
        machines=tuple(machines),
        files=files,
        digest=digest_of(files),
        inputs={schema: names.get(schema, "") for schema in client_schemas_of(classes)},
        outputs=sent_schemas(python_machines(classes)),
        has_timers=any(name != START for cls in python_machines(classes) for name in cls._spec.timers),
        lint=lint_warning(python_machines(classes)),
        keyed=keyed_schemas(python_machines(classes)),
    )
    service, log = service_id(record.name), RecordedLog(data)
    kernels: list[AnyKernel] = []
    replayer = Replayer(
        classes,
        service=service,
        version=UNKNOWN_VERSION,
        shadow=True,
        name=record.name,
        bad_input=BadInputPolicy(bad_input),
    )
    start = log.earlier.first()
    is_known = start == 0 and bool(python_machines(classes)) and service in log.services()
    shadow = replayer.run(log, on_end=kernels.append).shadow if is_known else None
    if kernels and kernels[0].stopped is not None:
        raise FailedError(f"In a replay, {kernels[0].stopped}.")
    if shadow is not None and shadow.differences:
        # An atomic service refuses a message at which it fails, and goes on.
        if failed := [one for one in shadow.differences if one.what is What.STOP]:
            raise FailedError(f"In a replay, at position {failed[0].cause}: {failed[0].detail.rstrip('.')}.")
        # The code may run even if the names cannot be read.
        with contextlib.suppress(SequencerError):
            types = CatalogueTypes(catalogue_on_disk(data))
            named = [
                msgspec.structs.replace(one, input=_named(one.input, types), logged=_named(one.logged, types))
                for one in shadow.differences
            ]
            shadow = msgspec.structs.replace(shadow, differences=named)
    return record, shadow, start, _describe_skipped(kernels[0], names) if kernels else ""


def _named(answer: Answer | None, types: CatalogueTypes) -> Answer | None:
    """Decode a message with the class in the catalogue, if the code has none that reads it."""
    if answer is None or answer.name is not None:
        return answer
    key = answer.schema_id, answer.schema_version
    found = types.decode(*key, answer.payload)
    return answer if found is None else Decoding((), {key: type(found)}).read(*key, answer.payload)


def _describe_skipped(kernel: AnyKernel, names: Mapping[int, str]) -> str:
    harmless = (BadInputReason.NO_ANSWER, BadInputReason.SKIPPED)
    count = sum(count for why, count in kernel.bad_input_counts.items() if why not in harmless)
    if not count:
        return ""
    text = f"Warning: this code cannot decode {count} of the inputs in the log, so its state lacks them."
    skipped = (one for one in kernel.bad_inputs if one.reason not in harmless)
    for (schema, version), last in {(one.schema_id, one.schema_version): one for one in skipped}.items():
        name = names.get(schema, f"schema {schema}")
        text += f"\n  {name}, version {version}, at {last.position}: {printable(last.detail or last.reason)}"
    return (
        f"{text}\nIf you have changed a class, give its new fields defaults, or give it a new version with an "
        "`@upcast` from the old one. The next reload then computes the whole state."
    )


def _imported_files() -> tuple[str, ...]:
    """Return the files of all imported modules, except those of Python and of installed packages."""
    paths = {Path(file) for _, file in loaded_files()}
    return tuple(sorted(str(one) for one in paths if one.suffix == ".py" and is_own(one)))


if __name__ == "__main__":
    try:
        with contextlib.redirect_stdout(io.StringIO()):
            result = check(Path(sys.argv[1]), sys.argv[2], sys.argv[3], sys.argv[4:])
    except SequencerError as error:
        sys.exit(str(error))
    sys.stdout.buffer.write(b"\n" + msgspec.json.encode(result))
