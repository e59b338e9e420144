"""Formats the report of a replay."""

from typing import TYPE_CHECKING, Any

import msgspec
import typer

from sequencer.cli.exits import ExitCode
from sequencer.cli.output import Output, make_table, print_json, print_table, print_text

if TYPE_CHECKING:
    from sequencer.replay import Answer, Difference, ReplayReport, ServiceReplay

_SHADOW_SHOWN = 3


def print_replay(found: "ServiceReplay", output: Output) -> None:
    """Print the result of a replay, and fail if it found a difference or compared nothing."""
    if output is Output.JSON:
        print_json(report_facts(found.report, found.name))
    else:
        print_report(found.report, found.name)
    if not found.report.is_equal:
        raise typer.Exit(ExitCode.DIFFERENT)
    found.check_compared()


def report_facts(report: "ReplayReport", service: str) -> dict[str, Any]:
    """Convert the report for JSON output, with payloads in base64."""
    facts: dict[str, Any] = msgspec.to_builtins(report)
    return {
        "name": service,
        **facts,
        "is_equal": report.is_equal,
        "outputs": report.outputs,
        "messages_per_s": round(report.messages_per_s),
    }


def print_report(report: "ReplayReport", service: str) -> None:
    """Print the report as text."""
    begun = "empty state" if report.snapshot is None else "a snapshot"
    print_text(
        f"Replayed {report.messages} messages of service {service}, version {report.version}, from {begun} at "
        f"{report.begin} to {report.end}: {report.seconds:.2f} s, {report.messages_per_s:,.0f} messages/s."
    )
    others = [share for share in report.epochs if not share.is_own]
    own = ", ".join(str(share.epoch) for share in report.epochs if share.is_own)
    in_epochs = f" in epoch {own}" if own else ""
    since = f", from {report.compared_from} on" if report.compared_from > report.begin else ""
    print_text(
        f"Compared {report.outputs} outputs{in_epochs} and {report.digests} digests of the state{since}."
    )
    for share in others:
        print_text(
            f"Epoch {share.epoch} belongs to another version: its {share.outputs} outputs were not compared."
        )
    if report.bad_inputs:
        print_text(f"{report.bad_inputs} messages could not be decoded and were skipped.")
    if report.waiting:
        print_text(f"{report.waiting} computed outputs are not in the log yet.")
    if report.stopped_at is not None:
        print_text(f"This code halts at the input at {report.stopped_at}, as the service did.")
    if report.difference is not None:
        print_text("")
        print_difference(report.difference, "first difference")
        if report.difference.position >= report.committed:
            print_text(
                f"  The node knows that the log is committed up to {report.committed}. Later frames may be replaced."
            )
        if report.following:
            print_text(
                f"{report.following} more differences follow, which may be consequences of the first one."
            )
    elif report.outputs or report.digests:
        print_text("All equal.")
    if report.shadow is not None:
        shadow = report.shadow
        print_text("")
        print_text(
            f"Shadow: up to {shadow.upto}, the outputs for {shadow.differing} of {shadow.causes} inputs differ from "
            "those of the active version."
        )
        for difference in shadow.differences[:_SHADOW_SHOWN]:
            print_text("")
            print_difference(difference, "difference")


def print_difference(difference: "Difference", title: str) -> None:
    """Print a difference with its decoded messages."""
    where = f"epoch {difference.epoch}, k {difference.k}" if difference.k else f"epoch {difference.epoch}"
    ordinal = "" if difference.ordinal is None else f", output {difference.ordinal + 1} for it"
    print_text(
        f"{title}: {difference.what.value} at position {difference.position} ({where}), caused by the input at "
        f"{difference.cause}{ordinal}"
    )
    if difference.input is not None:
        print_text(f"  input: {describe_answer(difference.input)}")
    if difference.detail:
        print_text(f"  {difference.detail}")
    if difference.computed_digest is not None and difference.logged_digest is not None:
        print_text(
            f"  this code: {difference.computed_digest:#018x}   the log: {difference.logged_digest:#018x}"
        )
    if difference.what.value == "output":
        _print_answers(difference.computed, difference.logged)


def _print_answers(computed: "Answer | None", logged: "Answer | None") -> None:
    own, other = _rows(computed), _rows(logged)
    rows = [
        ("" if own.get(path) == other.get(path) else "*", path, own.get(path, "-"), other.get(path, "-"))
        for path in dict.fromkeys((*own, *other))
    ]
    print_table(make_table(("", "field", "this code", "the log"), rows))


def _rows(answer: "Answer | None") -> dict[str, str]:
    if answer is None:
        return {"": "no output"}
    schema = f"schema {answer.schema_id} version {answer.schema_version}"
    rows = {"": f"{answer.name} ({schema})" if answer.name else schema}
    return rows | (answer.fields if answer.fields is not None else {"payload": f"0x{answer.payload.hex()}"})


def describe_answer(answer: "Answer") -> str:
    """Return a decoded message as one line."""
    name = answer.name or f"schema {answer.schema_id} version {answer.schema_version}"
    if answer.fields is None:
        return f"{name} 0x{answer.payload.hex()}"
    return f"{name}({', '.join(f'{path}={text}' for path, text in answer.fields.items())})"
