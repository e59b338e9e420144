"""Options of `sequencer replay` that examine the state at one position, instead of comparing the whole log."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, NamedTuple

import msgspec
import typer

from sequencer._problems import Problem, Step
from sequencer.cli.exits import ExitCode
from sequencer.cli.json_messages import parse_message
from sequencer.cli.output import Output, holding_json, print_json, print_note, print_text
from sequencer.cli.typed_messages import load_message_class, machine_types
from sequencer.errors import FailedError

if TYPE_CHECKING:
    from sequencer.replay import LogHistory, ReplayReport, ServiceReplay
    from sequencer.state_machine import Kernel


@dataclass(frozen=True)
class Inspection:
    """See the module's description."""

    ask: Annotated[
        tuple[str, str] | None,
        typer.Option(
            "--ask", metavar="MODULE:CLASS JSON", help="Answer this query with the state before --to."
        ),
    ] = None
    show: Annotated[
        bool,
        typer.Option(
            "--show",
            help="Print the state before --to as JSON. The replay begins at the nearest stored snapshot.",
        ),
    ] = False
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
            metavar="PATH",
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

    def run(self, found: ServiceReplay, until: int | None, log: LogHistory, output: Output) -> None:
        """Examine the state at the end of a replay."""
        from sequencer.replay.inspection import debug_input, write_failing_test

        kernel, proof = state_at(found, until)
        if proof.doubt:
            print_note(proof.doubt)
        if self.show:
            with holding_json(is_held=False):
                _show(kernel, found.report, proof)
        if self.ask is not None:
            # The answer must not wait for the end of the debugger.
            with holding_json(is_held=False):
                _ask(kernel, *self.ask, output)
        if self.break_at is not None:
            debug_input(kernel, log.frame_at(kernel.position), lambda error: print_text(f"{error}."))
        if self.test_at is not None:
            test, data = write_failing_test(kernel, log.frame_at(kernel.position))
            print_text(f"Wrote {test} and {data}, which contains the whole state of the service.")
        if self.diverged is not None:
            _compare(kernel, self.diverged, output)


class Proof(NamedTuple):
    """How far the log proves a replayed state.

    Attributes:
        outputs: Number of compared outputs, including those behind the state whose inputs lie before it.
        differs_at: Position at which the log first contradicts the code; None if it does not.
        doubt: Why the service may have had another state; empty if nothing suggests that.
    """

    outputs: int
    differs_at: int | None
    doubt: str


def state_at(found: ServiceReplay, until: int | None) -> tuple[Kernel, Proof]:
    """Return the kernel of a replay that should end at a position, and how far the log proves its state.

    Raises:
        FailedError: The replay has ended elsewhere, or its state cannot be examined.
    """
    from sequencer.state_machine import Kernel

    kernel, report, facts = found.kernel, found.report, {"service": found.name}
    if not isinstance(kernel, Kernel):
        text = f"The state of {found.name} cannot be shown: its state machine is in Rust."
        raise Problem("state_not_shown", text, facts).error(FailedError)
    if kernel.stopped is not None:
        raise Problem("state_not_shown", f"The replay ends early: {kernel.stopped}.").error(FailedError)
    if until is not None and kernel.position != until:
        text = f"The replay ends at {kernel.position}, where the version of {found.name} changes, and not at {until}."
        step = Step(
            "Use the code and the --version of the epoch there, and a position outside of the switch."
        )
        raise Problem("state_not_shown", text, facts, (step,)).error(FailedError)
    differs_at, doubt = None if report.difference is None else report.difference.position, ""
    if differs_at is not None:
        doubt = f"This code differs from the log at {differs_at}."
    elif not found.is_active or not (report.is_from_export or all(one.is_own for one in report.epochs)):
        doubt = "Another version answered a part of this log, so it may have had another state."
    elif report.waiting or not report.is_end_compared:
        doubt = "The log does not prove the effects of the last inputs: their answers come much later, or not yet."
    return kernel, Proof(report.outputs, differs_at, doubt)


def ask_state(kernel: Kernel, query: msgspec.Struct, module: str) -> tuple[str, object, str]:
    """Return the answer of a state to a query: the name of its class, its JSON value, and its text.

    Args:
        module: Another place to look for the class of the answer, besides the modules of the state machines.
    """
    from sequencer.client.messages import encode_message
    from sequencer.state_machine.json_values import json_fields, json_value

    schema_id, version, _, payload = kernel.answer(*encode_message(query))
    types = machine_types([module, *(type(one).__module__ for one in kernel.machines)])
    text = types.show(schema_id, version, payload)
    if (known := types.decode(schema_id, version, payload)) is None:
        return f"schema {schema_id}", json_value(msgspec.Raw(payload)), text
    return type(known).__qualname__, json_fields(known), text


def _show(kernel: Kernel, report: ReplayReport, proof: Proof) -> None:
    from sequencer.replay._shown_state import shown_state

    shown = {
        "service": kernel.name,
        "position": kernel.position,
        "time_ns": kernel.time_ns,
        "replayed_from": report.begin,
        "differs_at": proof.differs_at,
        "state": shown_state(kernel),
    }
    print_json(shown)


def _ask(kernel: Kernel, message: str, fields: str, output: Output) -> None:
    from sequencer.state_machine.log_time import to_datetime

    query = parse_message(load_message_class(message), fields)
    _, value, text = ask_state(kernel, query, message.partition(":")[0])
    if output is Output.JSON:
        print_json({"answer": value, "position": kernel.position, "time_ns": kernel.time_ns})
    else:
        print_text(text)
        print_note(
            f"State before position {kernel.position}, as of {to_datetime(kernel.time_ns).isoformat()}."
        )


def _compare(kernel: Kernel, path: Path, output: Output) -> None:
    from sequencer.replay.inspection import compare_diverged

    found = compare_diverged(kernel, path)
    if output is Output.JSON:
        print_json({"position": kernel.position, "differences": found})
    else:
        verdict = "differs from the replay:" if found else "equals the replay."
        print_text(
            f"At {kernel.position}, the state of the replica {verdict}", *(f"  {one}" for one in found)
        )
    if found:
        raise typer.Exit(ExitCode.DIFFERENT)
