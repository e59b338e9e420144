"""`sequencer doctor`: checks a cluster, and says what to do about each finding."""

from collections import Counter
from collections.abc import Sequence
from typing import Annotated

import typer
from msgspec.structs import replace

from sequencer._problems import Step, as_sentences, in_shell
from sequencer.admin import Connection
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import ExitCode
from sequencer.cli.output import Output, OutputOption, Platform, current_platform, print_json, print_text
from sequencer.monitoring import Check, Diagnosis, Finding, Thresholds, Verdict, diagnose
from sequencer.monitoring.doctor._services import REMEDIED

_COLORS = {Verdict.UNKNOWN: "yellow", Verdict.WARNING: "yellow", Verdict.FAILED: "red"}
_VERDICT_WIDTH = 9
_THRESHOLDS = Thresholds()
_TIMEOUT_S = 5.0


def doctor(
    options: ConnectionOptions,
    checks: Annotated[
        list[Check] | None, typer.Option("--check", help="Run only this check; may be repeated.")
    ] = None,
    timeout_s: Annotated[
        float,
        typer.Option("--timeout", metavar="SECONDS", help="Longest wait for a node or a store.", min=0.1),
    ] = _TIMEOUT_S,
    store_lag_s: Annotated[
        float,
        typer.Option(
            "--store-lag", metavar="SECONDS", help="Longest time by which a store may lag behind the log."
        ),
    ] = _THRESHOLDS.store_lag_s,
    output: OutputOption = Output.TEXT,
) -> None:
    """Check a cluster, its stores and its services, and say what to do about each fault.

    The command changes nothing, and takes at most about three times --timeout. The exit code is 0 only if every check
    has run and holds; a check that could not run says `unknown`.

    Example: sequencer doctor --node 10.0.0.1:7401 --store s3://backups/main
    """
    thresholds = Thresholds(store_lag_s=store_lag_s)
    found = diagnose_here(options.connection(), options.flags(), checks or (), timeout_s, thresholds)
    if output is Output.JSON:
        print_json(found)
    else:
        _print_findings(found)
    if not found.is_healthy:
        raise typer.Exit(ExitCode.FAILED)


def diagnose_here(
    connection: Connection,
    flags: str,
    checks: Sequence[Check] = (),
    timeout_s: float = _TIMEOUT_S,
    thresholds: Thresholds = _THRESHOLDS,
) -> Diagnosis:
    """Return the diagnosis, with advice for the users of this program; `flags` select the cluster in its commands."""
    found = diagnose(
        connection, checks=checks, timeout_s=timeout_s, thresholds=thresholds, command_options=flags
    )
    if (platform := current_platform()) is None:
        return found
    return replace(found, findings=tuple(_adapted(one, platform, flags) for one in found.findings))


def _adapted(finding: Finding, platform: Platform, flags: str = "") -> Finding:
    if steps := platform.by_code().get(finding.code):
        return replace(finding, advice=as_sentences(steps), steps=steps)
    if finding.code in REMEDIED and any(step.command for step in finding.steps):
        return replace(finding, advice="\n".join(map(platform.remedy, finding.steps)))
    advice, instead = finding.advice, platform.by_step()
    for step in instead.keys() & finding.steps:
        advice = advice.replace(as_sentences([step], in_shell(flags)), instead[step])
    steps = tuple(
        step
        if step.command and step not in instead
        else Step(instead.get(step) or platform.adapt(step.purpose))
        for step in finding.steps
    )
    return replace(finding, advice=platform.adapt(advice), steps=steps)


def _print_findings(found: Diagnosis) -> None:
    for one in found.findings:
        line = f"{one.verdict:<{_VERDICT_WIDTH}}{', '.join(one.checks)}: {one.text}"
        print_text(line, color=_COLORS.get(one.verdict))
        for advice in filter(None, one.advice.split("\n")):
            print_text(f"{'':<{_VERDICT_WIDTH}}-> {advice}")
    if found.is_healthy:
        print_text("All checks hold." if len(found.checks) == len(Check) else "The selected checks hold.")
        return
    counts = Counter(one.verdict for one in found.findings if not one.verdict.holds)
    summary = ", ".join(f"{counts[verdict]} {verdict}" for verdict in reversed(Verdict) if counts[verdict])
    print_text(f"Findings that need attention: {summary}.")
