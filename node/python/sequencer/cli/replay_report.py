"""Formats the report of a replay."""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

import msgspec
import typer

from sequencer._problems import Problem, Step
from sequencer.cli.exits import ExitCode
from sequencer.cli.output import Output, make_table, print_json, print_table, print_text
from sequencer.errors import FailedError, SequencerError

if TYPE_CHECKING:
    from sequencer.replay import Answer, Difference, EpochShare, ReplayReport, ServiceReplay

_SHADOW_SHOWN = 3


def print_replay(found: ServiceReplay, output: Output) -> None:
    """Print the result of a replay, and fail if it found a difference or compared nothing."""
    if output is Output.JSON:
        print_json(report_facts(found.report, found.name))
    else:
        print_report(found.report, found.name)
    if not found.report.is_equal:
        raise typer.Exit(ExitCode.DIFFERENT)
    found.check_compared()


def print_replays(replays: Mapping[str, Callable[[], ServiceReplay]], output: Output) -> None:
    """Run the replays of several services, print one summary, and fail unless each has proved equality."""
    results: dict[str, dict[str, Any]] = {}
    for name, replay in replays.items():
        facts = results[name] = {"name": name, "result": "not compared"}
        try:
            found = replay()
            facts |= report_facts(found.report, name)
            found.check_compared()
            _check_outputs_compared(found.report, name)
        except SequencerError as error:
            facts |= {"is_equal": False, "error": str(error)}
            if output is Output.TEXT:
                print_text(*f"{name}: {error}".splitlines(), "")
            continue
        facts["result"] = "equal" if found.report.is_equal else "different"
        if output is Output.TEXT and _needs_details(found.report):
            print_report(found.report, name)
            print_text("")
    names = {
        result: [name for name, one in results.items() if one["result"] == result]
        for result in ("equal", "different", "not compared")
    }
    if output is Output.JSON:
        print_json({"is_equal": len(names["equal"]) == len(results), "services": list(results.values())})
    else:
        columns = ("version", "messages", "outputs", "digests")
        rows = [
            (name, *(one.get(key, "-") for key in columns), one["result"]) for name, one in results.items()
        ]
        print_table(make_table(("service", *columns, "result"), rows, right=columns))
        print_text(f"{len(names['equal'])} of {len(results)} services are equal to the log.")
    if names["different"]:
        raise typer.Exit(ExitCode.DIFFERENT)
    if names["not compared"]:
        text, facts = (
            f"Not compared: {', '.join(names['not compared'])}.",
            {"services": names["not compared"]},
        )
        steps = (Step("To replay only the others", "replay", (*names["equal"],)),) if names["equal"] else ()
        raise Problem("not_compared", text, facts, steps).error(FailedError)


def _check_outputs_compared(report: ReplayReport, name: str) -> None:
    """Raise a `FailedError` if only other versions have outputs. A digest then proves nothing about the answers."""
    others = any(one.outputs for one in report.epochs if one.omission not in (None, "out_of_range"))
    is_shadowed = report.shadow is not None and report.shadow.causes and not report.shadow.differing
    if report.is_equal and not report.outputs and others and not is_shadowed:
        text = f"No output was compared, because version {report.version} has sent none yet."
        step = Step("To compare this code with the outputs of earlier versions", "replay", (name, "--shadow"))
        raise Problem("not_compared", text, {"service": name}, (step,)).error(FailedError)


def _needs_details(report: ReplayReport) -> bool:
    """Return whether a row of the summary would hide something: a difference, or log that was not compared."""
    is_whole = all(one.is_own and not one.left_out for one in report.epochs) and report.snapshot is None
    is_plain = not report.bad_inputs and report.stopped_at is None and report.shadow is None
    return not (report.is_equal and is_whole and is_plain)


def report_facts(report: ReplayReport, service: str) -> dict[str, Any]:
    """Convert the report for JSON output, with payloads in base64."""
    facts: dict[str, Any] = msgspec.to_builtins(report)
    return {
        "name": service,
        **facts,
        "is_equal": report.is_equal,
        "outputs": report.outputs,
        "messages_per_s": round(report.messages_per_s),
    }


def print_report(report: ReplayReport, service: str) -> None:
    """Print the report as text."""
    begun = (
        "empty state" if report.snapshot is None else "an export" if report.is_from_export else "a snapshot"
    )
    print_text(
        f"Replayed {report.messages} messages of service {service}, version {report.version}, from {begun} at "
        f"{report.begin} to {report.end}: {report.seconds:.2f} s, {report.messages_per_s:,.0f} messages/s."
    )
    own = [str(share.epoch) for share in report.epochs if share.is_own]
    in_epochs = f" in epoch{'s' if len(own) > 1 else ''} {', '.join(own)}" if own else ""
    since = f", from {report.compared_from} on" if report.compared_from > report.begin else ""
    covered = report.messages - report.undigested
    print_text(
        f"Compared {report.outputs} outputs{in_epochs} and {report.digests} digests of the state{since}.",
        f"Digests cover the effect of {covered} of the {report.messages} messages on the state.",
    )
    first = report.epochs[0].epoch if report.epochs else 1
    if first > 1:
        print_text(f"  Epochs before {first}: not compared, the replay has read no log of them.")
    for share in report.epochs:
        if len(report.epochs) > 1 or not share.is_own:
            print_text(
                f"  Epoch {share.epoch}, version {share.version}, from {share.start}: {_result(share)}."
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
        epoch = next((one for one in report.epochs if one.epoch == report.difference.epoch), None)
        if epoch is not None and epoch.version != report.version:
            print_text(
                f"  Version {epoch.version} has run with the packages of this process. If it had others, replay it in "
                f"its own environment, with --version {epoch.version}."
            )
        if report.difference.position >= report.committed:
            print_text(
                f"  The node knows that the log is committed up to {report.committed}. Later frames may be replaced."
            )
        if report.following:
            print_text(
                f"{report.following} more differences follow, which may be consequences of the first one."
            )
    if (violation := report.violation) is not None:
        print_text(
            "",
            f"The state before position {violation.position} (epoch {violation.epoch}) violates an invariant:",
        )
        print_text(*(f"  {text}" for text in violation.invariants))
    if report.is_equal and report.is_end_compared and (report.outputs or report.digests):
        omitted = len(report.epochs) - len(own)
        where = f" in {len(own)} of {len(report.epochs)} epochs" if omitted else ""
        where += f" from epoch {first} on" if first > 1 else ""
        where += ", as far as the log has outputs" if report.waiting else ""
        left_out = sum(share.left_out for share in report.epochs)
        print_text(
            f"All equal{where}{f', but {left_out} outputs of a take-over were not compared' if left_out else ''}."
        )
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


def _result(share: EpochShare) -> str:
    """Describe what was compared in an epoch, or why nothing was."""
    needed = " and ".join(str(version) for version in sorted({share.version, share.runner}))
    match share.omission:
        case None if share.left_out:
            return (
                f"{share.outputs} outputs and {share.digests} digests; not the {share.left_out} outputs that the next "
                "version has sent in a take-over, which need its code and the log from which it has computed its state"
            )
        case None:
            return f"{share.outputs} outputs and {share.digests} digests"
        case "no_code":
            return f"not compared, it needs the code of version {needed}"
        case "no_start":
            return "not compared, it needs the state that the version before has computed"
        case "not_reached":
            return "not compared, the code has stopped before it"
        case _:
            return "not compared, it ends before the first position to compare"


def print_difference(difference: Difference, title: str) -> None:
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
        rows = answer_rows(difference.computed, difference.logged)
        print_table(make_table(("", "field", "this code", "the log"), rows))


def answer_rows(computed: Answer | None, logged: Answer | None) -> list[tuple[str, str, str, str]]:
    """Return each field of two answers: `*` if it differs, its path, and both values."""
    own, other = _rows(computed), _rows(logged)
    return [
        ("" if own.get(path) == other.get(path) else "*", path, own.get(path, "-"), other.get(path, "-"))
        for path in dict.fromkeys((*own, *other))
    ]


def _rows(answer: Answer | None) -> dict[str, str]:
    if answer is None:
        return {"": "no output"}
    schema = f"schema {answer.schema_id} version {answer.schema_version}"
    rows = {"": f"{answer.name} ({schema})" if answer.name else schema}
    return rows | (answer.fields if answer.fields is not None else {"payload": f"0x{answer.payload.hex()}"})


def describe_answer(answer: Answer) -> str:
    """Return a decoded message as one line."""
    name = answer.name or f"schema {answer.schema_id} version {answer.schema_version}"
    if answer.fields is None:
        return f"{name} 0x{answer.payload.hex()}"
    return f"{name}({', '.join(f'{path}={text}' for path, text in answer.fields.items())})"
