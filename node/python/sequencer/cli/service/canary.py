"""`sequencer service canary status|diff|promote|rollback|abort`: a new version that runs beside the active one."""

import shlex
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path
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
    RefusableOption,
    as_advice,
    print_json,
    print_text,
)
from sequencer.cli.service.canary_text import describe_mismatch, print_findings
from sequencer.cli.service.options import (
    AtOption,
    ConflictOption,
    LoseOption,
    NameArgument,
    ReplicaOptions,
    UnseenOption,
    WaitOption,
)
from sequencer.cli.service.progress import describe_end, printing_progress, switch_as_json

if TYPE_CHECKING:
    from sequencer.admin import Canary, Switch
    from sequencer.canary import Gates

app = Commands(
    no_args_is_help=True,
    help="Try a new version on the live log, and promote it once it has proved itself.",
    epilog=EPILOG,
)

_TRY_ROLLBACK = (
    "A rollback can be tried: {command} rehearses it on the current state, and changes nothing if that fails."
)

ReinstateOption = Annotated[
    bool, typer.Option("--reinstate", help="Accept a version that was aborted or rolled back.")
]
TimeoutOption = Annotated[
    float,
    typer.Option(
        "--timeout",
        metavar="SECONDS",
        help="Longest pause, after which the switch is void and the active version goes on; 0 for 10 s plus five "
        "times the rehearsed pause.",
        min=0,
        max=86_400,
    ),
]


@dataclass(frozen=True)
class CanaryOptions(ReplicaOptions):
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
    state: Annotated[
        list[Path] | None,
        typer.Option(
            "--state",
            metavar="DIRECTORY",
            help="State directory of a replica of the new version on this host; may be repeated. Used only if the "
            "leader has no reports, as in a cluster below version 3.",
            show_default="all below --dir",
        ),
    ] = None

    def canary(self, name: str, *, changes: bool) -> Canary:
        """Return the selected replicas; `changes` is as for `admin`."""
        return self.service(name, changes=changes).canary(self.version, states=self.state or ())

    def replica_flags(self) -> str:
        """Return the given flags that `flags` lacks, so that a recommended command judges the same replicas."""
        pairs = [
            ("--service-id", self.service_id),
            ("--version", self.version),
            ("--replica-address", ",".join(self.replica_address or ())),
            *(("--state", path) for path in self.state or ()),
        ]
        return "".join(f" {flag} {shlex.quote(str(value))}" for flag, value in pairs if value)


def _condition(flag: str, text: str, **settings: Any) -> Any:  # noqa: ANN401  # as `typer.Option`
    return typer.Option(flag, help=text, rich_help_panel="Conditions", **settings)


@dataclass(frozen=True)
class GateOptions:
    """The fields of `Gates` as options, with the same defaults."""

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
    needs_way_back: Annotated[
        bool, _condition("--way-back/--no-way-back", "Require that a rollback would lose nothing.")
    ] = True
    readers_know: Annotated[
        bool,
        _condition(
            "--readers-know",
            "All readers know the new schema versions of the outputs. Without this option, a new one prevents the "
            "promotion.",
        ),
    ] = False

    def gates(self) -> Gates:
        """Return the conditions."""
        from sequencer.canary import Gates

        return Gates(**asdict(self))

    def flags(self) -> str:
        """Return the conditions that differ from the defaults as flags, each behind a space."""
        switches = {"needs_way_back": " --no-way-back", "readers_know": " --readers-know"}
        return "".join(
            switches.get(name, f" --{name.replace('_', '-')} {value}")
            for name, value in asdict(self).items()
            if value != getattr(GateOptions, name)
        )


@app.command(epilog=EPILOG)
def status(
    *,
    name: NameArgument,
    may_lose: LoseOption = False,
    conflicts: ConflictOption = None,
    reinstate: ReinstateOption = False,
    options: CanaryOptions,
    conditions: GateOptions,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show what the replicas of a new version have found, how long its promotion would pause, and what prevents it.

    Example: sequencer service canary status ledger
    """
    found = options.canary(name, changes=False).status(
        conditions.gates(), may_lose=_consents(may_lose, conflicts), reinstate=reinstate
    )
    verdict = found.verdict
    if output is Output.JSON:
        summary = {} if verdict is None else msgspec.structs.asdict(verdict)
        summary.pop("reports", None)
        print_json(
            summary
            | {"replicas": found.replicas, "unmet": found.unmet, "may_try_rollback": found.may_try_rollback}
        )
        return
    print_findings(name, found)
    if found.unmet and not found.may_try_rollback:
        for reason in found.unmet:
            print_text(f"Not ready: {reason}.")
        for advice in () if verdict is None else verdict.advice:
            print_text(options.with_flags(advice))
        return
    flags = " --may-lose" * may_lose + " --reinstate" * reinstate + options.flags()
    flags += "".join(f" --accept {shlex.quote(one)}" for one in conflicts or ())
    if verdict is not None and verdict.kind == "rollback":
        flags += replace(options, version=None).replica_flags()
        step = Step(
            _TRY_ROLLBACK if found.may_try_rollback else "Ready: return to it with {command}.",
            "service canary rollback",
            (name, "--to-version", str(found.version)),
        )
        print_text(as_advice(step, flags))
        return
    flags += options.replica_flags() + conditions.flags()
    flags += f" --code {verdict.code}" if verdict is not None and verdict.code else ""
    step = Step("Ready: promote it with {command}.", "service canary promote", (name,))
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


@app.command(epilog=EPILOG)
def promote(
    *,
    name: NameArgument,
    may_lose: LoseOption = False,
    conflicts: ConflictOption = None,
    reinstate: ReinstateOption = False,
    code: Annotated[
        str,
        typer.Option(
            "--code",
            metavar="DIGEST",
            help="Promote only replicas with this code, as `canary status` has printed it.",
            show_default=False,
        ),
    ] = "",
    at: AtOption = 0,
    allow_unseen: UnseenOption = False,
    timeout: TimeoutOption = 0.0,
    wait: WaitOption = 30.0,
    options: CanaryOptions,
    conditions: GateOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Promote a new version that has proved itself: it continues the state, and answers from one position on.

    Each replica of the version must meet the conditions, on whichever host it runs. If the active version has halted,
    the new one continues in front of that message. If the state cannot be converted, the active version goes on.

    Example: sequencer service canary promote ledger --min-messages 10000 --min-seconds 600
    """
    with _printing_switch(name, output, is_waiting=wait > 0) as on_progress:
        options.canary(name, changes=True).promote(
            conditions.gates(),
            may_lose=_consents(may_lose, conflicts),
            reinstate=reinstate,
            code=code,
            timeout_s=timeout,
            at=at,
            allow_unseen=allow_unseen,
            wait_s=wait,
            on_progress=on_progress,
        )


@app.command(epilog=EPILOG)
def rollback(
    *,
    name: NameArgument,
    to: Annotated[
        int | None,
        typer.Option(
            "--to-version",
            metavar="VERSION",
            help="Older version; default: the one that the active version has continued.",
            min=1,
            max=2**31 - 1,
        ),
    ] = None,
    may_lose: LoseOption = False,
    conflicts: ConflictOption = None,
    reinstate: ReinstateOption = False,
    other_code: Annotated[
        bool,
        typer.Option("--other-code", help="Accept other code or packages than the older version had before."),
    ] = False,
    at: AtOption = 0,
    allow_unseen: UnseenOption = False,
    timeout: TimeoutOption = 0.0,
    wait: WaitOption = 30.0,
    options: CanaryOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Return to the code of the previous version, which continues the present state; also after a halt.

    Replicas of that version must run, unless the active ones have its code through --previous. Each of them first tries
    the rollback on a copy of the current state. If one of them objects, nothing changes.

    Example: sequencer service canary rollback ledger
    """
    with _printing_switch(name, output, is_waiting=wait > 0) as on_progress:
        options.canary(name, changes=True).rollback(
            to=to,
            other_code=other_code,
            may_lose=_consents(may_lose, conflicts),
            reinstate=reinstate,
            timeout_s=timeout,
            at=at,
            allow_unseen=allow_unseen,
            wait_s=wait,
            on_progress=on_progress,
        )


@app.command(epilog=EPILOG)
def abort(*, name: NameArgument, options: CanaryOptions, output: RefusableOption = Output.TEXT) -> None:
    """Withdraw a new version, so that nobody promotes it, and cancel a pending switch to it.

    Example: sequencer service canary abort ledger --version 2
    """
    version = options.canary(name, changes=True).abort()
    if output is Output.JSON:
        print_json({"version": version, "is_withdrawn": True})
    else:
        print_text(f"{name}: version {version} is withdrawn. You can stop its replicas.")


@contextmanager
def _printing_switch(name: str, output: Output, *, is_waiting: bool) -> Iterator[Callable[[Switch], None]]:
    """Yield the callback for `on_progress`. As text, a switch is printed only once it has happened."""
    from sequencer.admin import UnmetConditionsError

    def as_text(switch: Switch) -> list[str]:
        where = f"from position {switch.start} on, in epoch {switch.epoch}"
        if switch.is_answering:
            ended = [] if switch.end is None else [describe_end(switch.end)]
            lost = [f"It has dropped {', '.join(switch.lost)}."] if switch.lost else []
            if switch.differing:
                lost.append(
                    f"Before, it would have answered {switch.differing} compared messages differently."
                )
            who = f"The replicas of version {switch.run_by or switch.version} run it, so keep these running."
            return [f"{name}: version {switch.version} answers all messages {where}.", who, *ended, *lost]
        if is_waiting:
            return []
        return [
            f"{name}: a switch to version {switch.version} is in the log, for epoch {switch.epoch}. The command has "
            "not waited for its result; " + as_advice(Step("{command} shows it.", "service history"))
        ]

    try:
        with printing_progress(output, switch_as_json, as_text) as on_progress:
            yield on_progress
    except UnmetConditionsError as error:
        if output is Output.JSON:
            print_json({"unmet": error.unmet})
        raise


def _consents(may_lose: bool, conflicts: list[str] | None) -> bool | list[str]:
    return [*["*"] * may_lose, *conflicts] if conflicts else may_lose
