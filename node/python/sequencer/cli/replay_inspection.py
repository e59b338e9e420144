"""Options of `sequencer replay` that examine the state at one position, instead of comparing the whole log."""

import sys
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from sequencer.cli.exits import ExitCode
from sequencer.cli.json_messages import parse_message
from sequencer.cli.output import Output, print_json, print_note, print_text
from sequencer.cli.typed_messages import load_message_class, machine_types
from sequencer.errors import FailedError

if TYPE_CHECKING:
    from sequencer.replay import RecordedLog
    from sequencer.state_machine import Kernel

_TEST = '''\
"""The input at position {position} of the log, with the state of service {name} before it."""

from pathlib import Path

{imports}
from sequencer.testing import Incident


def test_the_input_at_{position}() -> None:
    incident = Incident.load(Path(__file__).with_suffix(".incident"))
    outputs = incident.run({classes})
    # Replace this by the outputs that you expect.
    {check}
'''


@dataclass(frozen=True)
class Inspection:
    """See the module's description."""

    ask: Annotated[
        tuple[str, str] | None,
        typer.Option(
            "--ask", metavar="MODULE:CLASS JSON", help="Answer this query with the state before --to."
        ),
    ] = None
    break_at: Annotated[
        int | None,
        typer.Option(
            "--break-at",
            metavar="POSITION",
            help="Start the debugger in the handler of this input.",
            min=0,
        ),
    ] = None
    test_at: Annotated[
        int | None,
        typer.Option(
            "--test-at",
            metavar="POSITION",
            help="Write a failing unit test for this input and the state before it.",
            min=0,
        ),
    ] = None
    diverged: Annotated[
        Path | None,
        typer.Option(
            "--diverged",
            help="File diverged-state-* of a halted replica: name the attributes that differ from the replay.",
        ),
    ] = None

    @property
    def is_wanted(self) -> bool:
        """Whether one of the options is set."""
        return self != Inspection()

    def position(self, to: int | None) -> int | None:
        """Return the position at which the replay ends."""
        from sequencer.service.diverged_state import read_diverged_state

        saved = None if self.diverged is None else read_diverged_state(self.diverged).position
        named = [one for one in (to, self.break_at, self.test_at, saved) if one is not None]
        if len(named) > 1:
            raise typer.BadParameter("use only one of --to, --break-at, --test-at and --diverged.")
        return next(iter(named), None)

    def run(self, kernel: "Kernel", log: "RecordedLog", output: Output) -> None:
        """Examine the kernel at the end of the replay."""
        if kernel.stopped is not None:
            raise FailedError(f"The replay ends early: {kernel.stopped}.")
        if self.ask is not None:
            _ask(kernel, *self.ask, output)
        if self.break_at is not None:
            _debug(kernel, log.frame_at(kernel.position))
        if self.test_at is not None:
            _write_test(kernel, log.frame_at(kernel.position))
        if self.diverged is not None:
            _compare(kernel, self.diverged, output)


def _ask(kernel: "Kernel", message: str, fields: str, output: Output) -> None:
    from sequencer.client.messages import encode_message
    from sequencer.state_machine.json_values import json_fields, json_value
    from sequencer.state_machine.log_time import to_datetime

    query = encode_message(parse_message(load_message_class(message), fields))
    schema_id, version, position, payload = kernel.answer(*query)
    types = machine_types([message.partition(":")[0], *(type(one).__module__ for one in kernel.machines)])
    if output is Output.JSON:
        known = types.decode(schema_id, version, payload)
        value = json_value(msgspec.Raw(payload)) if known is None else json_fields(known)
        print_json({"answer": value, "position": position, "time_ns": kernel.time_ns})
    else:
        print_text(types.show(schema_id, version, payload))
        print_note(f"State before position {position}, as of {to_datetime(kernel.time_ns).isoformat()}.")


def _debug(kernel: "Kernel", frame: bytes) -> None:
    import bdb
    import pdb
    from types import FrameType

    from sequencer.state_machine import StoppedError

    at, debugger = kernel.position, pdb.Pdb(skip=["sequencer.*"])
    machines, entered = {id(machine) for machine in kernel.machines}, list[FrameType]()

    def enter(called: FrameType, *_: object) -> None:
        """Start the debugger in the first method of a state machine."""
        if id(called.f_locals.get("self")) in machines:
            entered.append(called)
            sys.setprofile(None)
            debugger.set_trace(called)

    sys.setprofile(enter)
    try:
        try:
            kernel.apply_frames(frame, at)
        finally:
            sys.setprofile(None)
            sys.settrace(None)
    except StoppedError as error:
        if not isinstance(error.__cause__, bdb.BdbQuit):
            print_text(f"{error}.")
            if error.__cause__ is not None and error.__cause__.__traceback__ is not None:
                pdb.post_mortem(error.__cause__.__traceback__)
    if not entered:
        raise FailedError(
            f"No method of {kernel.name} runs at {at}. For an output, use the position of its cause."
        )


def _write_test(kernel: "Kernel", frame: bytes) -> None:
    from sequencer.state_machine import StoppedError
    from sequencer.testing import Incident

    classes = [type(machine) for machine in kernel.machines]
    incident = Incident(name=kernel.name, service=kernel.service, snapshot=kernel.snapshot(), frame=frame)
    try:
        check = f"assert repr(outputs) != {repr(incident.run(*classes))!r}"
    except StoppedError:
        check = "assert outputs"
    text = _TEST.format(
        position=kernel.position,
        name=kernel.name,
        imports="\n".join(f"from {one.__module__} import {one.__name__}" for one in classes),
        classes=", ".join(one.__name__ for one in classes),
        check=check,
    )
    test = Path(f"test_input_{kernel.position}.py")
    data = test.with_suffix(".incident")
    _create_all({test: text.encode(), data: msgspec.msgpack.encode(incident)})
    print_text(f"Wrote {test} and {data}, which contains the whole state of the service.")


def _create_all(files: dict[Path, bytes]) -> None:
    """Create all of these files or none, and replace no file."""
    with ExitStack() as undo:
        for path, content in files.items():
            try:
                with path.open("xb") as file:
                    undo.callback(path.unlink)
                    file.write(content)
            except FileExistsError as error:
                raise FailedError(f"{path} exists. Rename or remove it, and repeat the command.") from error
            except OSError as error:
                raise FailedError(f"{path} cannot be written: {error.strerror}.") from error
        undo.pop_all()


def _compare(kernel: "Kernel", path: Path, output: Output) -> None:
    from sequencer.service.diverged_state import read_diverged_state
    from sequencer.state_machine.state_differences import state_differences

    found = state_differences(read_diverged_state(path).parts, kernel.state_parts())
    if output is Output.JSON:
        print_json({"position": kernel.position, "differences": found})
    else:
        verdict = "differs from the replay:" if found else "equals the replay."
        print_text(
            f"At {kernel.position}, the state of the replica {verdict}", *(f"  {one}" for one in found)
        )
    if found:
        raise typer.Exit(ExitCode.DIFFERENT)
