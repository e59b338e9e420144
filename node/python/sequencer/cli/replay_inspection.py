"""Options of `sequencer replay` that examine the state at one position, instead of comparing the whole log."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from sequencer._problems import Problem
from sequencer.cli.exits import ExitCode
from sequencer.cli.json_messages import parse_message
from sequencer.cli.output import Output, holding_json, print_json, print_note, print_text
from sequencer.cli.typed_messages import load_message_class, machine_types
from sequencer.errors import FailedError

if TYPE_CHECKING:
    from sequencer.replay import LogHistory, ReplayReport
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

    def run(self, kernel: "Kernel", report: "ReplayReport", log: "LogHistory", output: Output) -> None:
        """Examine the kernel at the end of the replay."""
        from sequencer.replay.inspection import debug_input, write_failing_test

        if kernel.stopped is not None:
            text = f"The replay ends early: {kernel.stopped}."
            raise Problem("state_not_shown", text).error(FailedError)
        if self.show:
            with holding_json(is_held=False):
                _show(kernel, report)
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


def _show(kernel: "Kernel", report: "ReplayReport") -> None:
    from sequencer.replay._shown_state import shown_state

    shown = {
        "service": kernel.name,
        "position": kernel.position,
        "time_ns": kernel.time_ns,
        "replayed_from": report.begin,
        "differs_at": None if report.difference is None else report.difference.position,
        "state": shown_state(kernel),
    }
    print_json(shown)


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


def _compare(kernel: "Kernel", path: Path, output: Output) -> None:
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
