"""Examines the state at the end of a replay: debugs its next input, saves it as a test, or compares it."""

import sys
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from types import FrameType

import msgspec

from sequencer._problems import Problem, Step
from sequencer.errors import FailedError
from sequencer.service.diverged_state import read_diverged_state
from sequencer.state_machine import Kernel, StoppedError
from sequencer.state_machine.state_differences import state_differences

_TEST = '''\
"""The input at position {position} of the log, with the state of service {name} before it."""

from pathlib import Path

{imports}
from sequencer.testing import Incident


def test_the_input_at_{position}() -> None:
    incident = Incident.load(Path(__file__).with_suffix(".incident"))
{check}
'''
_NO_EXCEPTION = """\
    # This raises as long as the handler fails. Then assert the outputs that it returns.
    incident.run({classes})"""
_OTHER_EFFECT = """\
    outputs = incident.run({classes})
    # This fails as long as outputs and state stay the same. Replace it by the outputs that you expect.
    assert repr(outputs) != {outputs!r} or incident.digest({classes}) != {digest:#x}"""


def compare_diverged(kernel: Kernel, path: Path) -> list[str]:
    """Return a sentence for each difference between the file diverged-state-* of a replica and the kernel's state."""
    return state_differences(read_diverged_state(path).parts, kernel.state_parts())


def debug_input(kernel: Kernel, frame: bytes, on_halt: Callable[[StoppedError], None]) -> None:
    """Apply the next frame, and start pdb in the first method of a state machine that sees it.

    Args:
        on_halt: Called if the handler fails, before pdb shows the place of the failure.

    Raises:
        FailedError: No method of a state machine runs for this frame.
    """
    # The import takes long, and changes how the terminal reads lines.
    import bdb
    import pdb

    at, debugger = kernel.position, pdb.Pdb(skip=["sequencer.*"])
    machines, entered = {id(machine) for machine in kernel.machines}, list[FrameType]()

    def enter(called: FrameType, *_: object) -> None:
        """Start the debugger in the first method of a state machine."""
        if id(called.f_locals.get("self")) in machines:
            entered.append(called)
            sys.setprofile(None)
            debugger.set_trace(called)

    kernel.stop_at_errors()
    sys.setprofile(enter)
    try:
        try:
            kernel.apply_frames(frame, at)
        finally:
            sys.setprofile(None)
            sys.settrace(None)
    except StoppedError as error:
        if not isinstance(error.__cause__, bdb.BdbQuit):
            on_halt(error)
            if error.__cause__ is not None and error.__cause__.__traceback__ is not None:
                pdb.post_mortem(error.__cause__.__traceback__)
    if not entered:
        text = f"No method of {kernel.name} runs at {at}."
        step = Step("For an output, use the position of its cause.")
        raise Problem("no_input", text, {"position": at}, (step,)).error(FailedError)


def write_failing_test(kernel: Kernel, frame: bytes) -> tuple[Path, Path]:
    """Write a test that fails as long as the code raises at the next frame, or has the same effect as now.

    Returns:
        Two new files in the current directory: the test, and the whole state of the service before the frame.

    Raises:
        FailedError: One of the files exists, or cannot be written. Then neither was written.
    """
    from sequencer.testing import Incident

    classes = [type(machine) for machine in kernel.machines]
    incident = Incident(name=kernel.name, service=kernel.service, snapshot=kernel.snapshot(), frame=frame)
    names = ", ".join(one.__name__ for one in classes)
    try:
        outputs, digest = repr(incident.run(*classes)), incident.digest(*classes)
        check = _OTHER_EFFECT.format(classes=names, outputs=outputs, digest=digest)
    except StoppedError, FailedError:
        check = _NO_EXCEPTION.format(classes=names)
    text = _TEST.format(
        position=kernel.position,
        name=kernel.name,
        imports="\n".join(f"from {one.__module__} import {one.__name__}" for one in classes),
        check=check,
    )
    test = Path(f"test_input_{kernel.position}.py")
    data = test.with_suffix(".incident")
    _create_all({test: text.encode(), data: msgspec.msgpack.encode(incident)})
    return test, data


def _create_all(files: dict[Path, bytes]) -> None:
    """Create all of these files or none, and replace no file."""
    with ExitStack() as undo:
        for path, content in files.items():
            try:
                with path.open("xb") as file:
                    undo.callback(path.unlink)
                    file.write(content)
            except FileExistsError as error:
                text = f"{path} exists."
                step = Step("Rename or remove it, and repeat the command.")
                raise Problem("already_exists", text, {"path": str(path)}, (step,)).error(
                    FailedError
                ) from error
            except OSError as error:
                text = f"{path} cannot be written: {error.strerror}."
                raise Problem("path_unusable", text, {"path": str(path)}).error(FailedError) from error
        undo.pop_all()
