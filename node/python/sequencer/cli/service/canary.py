"""`sequencer service canary status|diff`: what a new version finds while it runs beside the active one."""

import shlex
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Annotated, Any

import msgspec
import typer

from sequencer._problems import Step
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import (
    ItemsOption,
    Output,
    OutputOption,
    as_advice,
    print_json,
    print_text,
)
from sequencer.cli.service.canary_text import describe_mismatch, print_findings
from sequencer.cli.service.options import AcceptOption, NameArgument, ServiceOptions

if TYPE_CHECKING:
    from sequencer.admin import Canary
    from sequencer.canary import Gates

app = Commands(
    no_args_is_help=True,
    suggest_commands=False,
    help="Try a new version on the live log, before `sequencer service promote` or `abort`.",
    epilog=EPILOG,
)

_TRY_ROLLBACK = (
    "A rollback can be tried: {command} rehearses it on the current state, and changes nothing if that fails."
)


@dataclass(frozen=True)
class CanaryOptions(ServiceOptions):
    """Options that select the replicas of one version."""

    version: Annotated[
        int | None,
        typer.Option(
            "--version",
            metavar="VERSION",
            help="New version; default: the newest one that runs.",
            min=1,
            max=2**31 - 1,
        ),
    ] = None

    def canary(self, name: str, *, changes: bool) -> Canary:
        """Return the selected replicas; `changes` is as for `admin`."""
        return self.service(name, changes=changes).canary(self.version)

    def replica_flags(self) -> str:
        """Return the given flags that `flags` lacks, so that a recommended command judges the same replicas."""
        pairs = [("--service-id", self.service_id), ("--version", self.version)]
        return "".join(f" {flag} {value}" for flag, value in pairs if value)


def _condition(flag: str, text: str, **settings: Any) -> Any:  # noqa: ANN401  # as `typer.Option`
    return typer.Option(flag, help=text, rich_help_panel="Conditions", **settings)


@dataclass(frozen=True)
class GateOptions:
    """The limits of `Gates` as options, with the same defaults."""

    min_messages: Annotated[
        int, _condition("--min-messages", "Messages that each replica must have compared.", metavar="COUNT")
    ] = 1000
    min_per_type: Annotated[
        int,
        _condition("--min-per-type", "Messages to compare of each type that has occurred.", metavar="COUNT"),
    ] = 0
    min_seconds: Annotated[
        float,
        _condition("--min-seconds", "Time for which each replica must have compared.", metavar="SECONDS"),
    ] = 60.0
    max_differences: Annotated[
        int,
        _condition(
            "--max-differences",
            "With a canary that has --recompute: messages that may get other answers than in the log.",
            metavar="COUNT",
        ),
    ] = 0
    max_p99_ratio: Annotated[
        float,
        _condition(
            "--max-p99-ratio",
            "Largest ratio of the processing times, new to active; 0 for no limit.",
            metavar="RATIO",
        ),
    ] = 0.0
    max_lag_bytes: Annotated[
        int,
        _condition("--max-lag-bytes", "Committed log that a replica may not have read yet.", metavar="BYTES"),
    ] = 1 << 20
    max_starts: Annotated[
        int,
        _condition(
            "--max-starts", "Largest number of starts of one replica; 0 for no limit.", metavar="COUNT"
        ),
    ] = 3

    def gates(self) -> Gates:
        """Return the conditions."""
        from sequencer.canary import Gates

        return Gates(**asdict(self))

    def flags(self) -> str:
        """Return the conditions that differ from the defaults as flags, each behind a space."""
        return "".join(
            f" --{name.replace('_', '-')} {value}"
            for name, value in asdict(self).items()
            if value != getattr(GateOptions, name)
        )


@app.command(epilog=EPILOG)
def status(
    *,
    name: NameArgument,
    accept: AcceptOption = None,
    options: CanaryOptions,
    conditions: GateOptions,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show what the replicas of a new version have found, how long its promotion would pause, and what prevents it.

    Example: sequencer service canary status ledger
    """
    found = options.canary(name, changes=False).status(conditions.gates(), accept=accept or ())
    verdict = found.verdict
    if output is Output.JSON:
        summary = msgspec.structs.asdict(verdict)
        del summary["reports"]
        print_json(
            summary
            | {"replicas": found.replicas, "unmet": found.unmet, "may_try_rollback": found.may_try_rollback}
        )
        return
    print_findings(name, found)
    if found.unmet and not found.may_try_rollback:
        for reason in found.unmet:
            print_text(f"Not ready: {reason}.")
        for advice in verdict.advice:
            print_text(options.with_flags(advice))
        return
    flags = "".join(f" --accept {shlex.quote(one)}" for one in accept or ()) + options.flags()
    if verdict.kind == "rollback":
        flags += replace(options, version=None).replica_flags()
        step = Step(
            _TRY_ROLLBACK if found.may_try_rollback else "Ready: return to it with {command}.",
            "service rollback",
            (name, "--to-version", str(found.version)),
        )
        print_text(as_advice(step, flags))
        return
    flags += options.replica_flags() + conditions.flags()
    flags += f" --code {verdict.code}" if verdict.code else ""
    step = Step("Ready: promote it with {command}.", "service promote", (name,))
    print_text(as_advice(step, flags))


@app.command(epilog=EPILOG)
def diff(
    *,
    name: NameArgument,
    count: Annotated[
        int,
        typer.Option(
            "--count", metavar="COUNT", help="Number of differences to show for each replica.", min=1
        ),
    ] = 3,
    options: CanaryOptions,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Show inputs that the new version answers differently, with both answers, and where its state differs.

    Example: sequencer service canary diff ledger --count 10
    """
    from sequencer.cli.replay_report import print_difference

    for report in options.canary(name, changes=False).reports():
        if output is Output.JSON:
            for difference in report.differences:
                print_json({"replica": report.replica, **msgspec.to_builtins(difference)})
            for mismatch in report.mismatches:
                print_json({"replica": report.replica, "mismatch": mismatch})
            for violation in report.violations:
                print_json({"replica": report.replica, "violation": violation})
            continue
        print_text(f"Replica {report.replica}: {report.differing} of {report.compared} messages.")
        for difference in report.differences[:count]:
            print_text("")
            print_difference(difference, "difference")
        for mismatch in report.mismatches[:count]:
            print_text("", *describe_mismatch(mismatch))
        for violation in report.violations:
            print_text("", f"violation: {violation}")
