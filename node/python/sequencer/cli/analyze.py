"""`sequencer analyze`: writes a report on the rates, round trips and verdicts of a recorded log."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._problems import Step, as_sentences
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.log_options import (
    FromOption,
    LogOption,
    StoredOption,
    ToOption,
    check_range,
    disk_of,
    open_history,
    open_stored,
)
from sequencer.cli.output import (
    Output,
    OutputOption,
    as_advice,
    make_table,
    print_json,
    print_table,
    print_text,
    spelling,
)
from sequencer.cli.progress import byte_progress
from sequencer.cli.typed_messages import TypesOption, load_types, with_catalogue

if TYPE_CHECKING:
    from sequencer.analysis import Analysis

_LINES_MAX = 10
"""Services, and verdicts, in the summary."""


def analyze(
    options: ConnectionOptions,
    file: Annotated[
        Path, typer.Argument(help="HTML file to write; only an earlier report is replaced.")
    ] = Path("report.html"),
    log: LogOption = None,
    stored: StoredOption = False,
    from_position: FromOption = None,
    to_position: ToOption = None,
    types: TypesOption = None,
    payloads: Annotated[
        bool,
        typer.Option(
            "--payloads/--no-payloads", help="Show the values of the messages in the slowest chains."
        ),
    ] = True,
    output: OutputOption = Output.TEXT,
) -> None:
    """Write an HTML report on a recorded log: rates, round trips, the slowest chains of causes, and verdicts.

    The report is one file, and loads nothing from the network. Verdicts about the past do not change the exit status.
    The log from before a trim or a restore is read from the stores. If they lack it, the report begins later, and says
    so. A cluster of `sequencer dev` is read from the disk of its most advanced node, so it need not run.

    Example: sequencer analyze monday.html --types ledger
    """
    check_range(from_position, to_position)
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.analysis import analyze_log, write_report
    from sequencer.analysis._page import check_target
    from sequencer.monitoring import service_names

    check_target(file)
    known = load_types(types)
    disk = None if stored else disk_of(log, options)
    history = open_stored(log, options) if stored else open_history(disk, options)
    known = with_catalogue(known, options, disk, stored=stored)
    names = None if stored or disk else service_names(options.connection())
    first = history.earlier.first() if from_position is None else from_position
    last = history.synced if to_position is None else to_position
    with byte_progress(scan="analyzing") as show:
        analysis = analyze_log(
            history,
            begin=from_position,
            until=to_position,
            types=known or (),
            names=names or {},
            with_payloads=payloads,
            on_progress=lambda position: show("scan", position - first, last - first),
        )
    write_report(file, analysis)
    if output is Output.JSON:
        print_json(analysis)
    else:
        _print_summary(analysis, file, options)


def _print_summary(analysis: Analysis, file: Path, options: ConnectionOptions) -> None:
    from sequencer.analysis._text import count_text, ns_text, period_text

    when = f", {period_text(analysis.first_ns, analysis.last_ns)}" if analysis.frames else ""
    print_text(
        f"Read {count_text(analysis.frames, 'frame')} up to position {analysis.end}{when}.", *analysis.notes
    )
    if active := [one for one in analysis.services if one.total.outputs][:_LINES_MAX]:
        columns = ("service", "outputs", "round trip p50", "p99", "longest")
        rows = [
            (
                one.name,
                f"{one.total.outputs:,}",
                *(
                    ns_text(value) if one.total.measured else "-"
                    for value in (one.total.p50_ns, one.total.p99_ns, one.total.max_ns)
                ),
            )
            for one in active
        ]
        print_table(make_table(columns, rows, right=columns[1:]))
    for missed in analysis.unanswered[:_LINES_MAX]:
        print_text(missed.text, color="yellow")
        print_text(f"  {options.with_flags(missed.advice)}")
    for one in analysis.verdicts[:_LINES_MAX]:
        print_text(one.text, color="red" if one.is_critical else "yellow")
        print_text(f"  {as_sentences(one.steps, spelling(options.flags()))}")
    verdicts = count_text(len(analysis.verdicts), "verdict") if analysis.verdicts else "no verdict"
    if analysis.unanswered:
        verdicts += f", and unanswered inputs of {count_text(len(analysis.unanswered), 'service')}"
    print_text(
        "Unknown from a log: handlers, single replicas, state, disks, a stall at its end. "
        + as_advice(Step("See {command}.", "status")),
        f"Wrote {file}, with {verdicts}.",
    )
