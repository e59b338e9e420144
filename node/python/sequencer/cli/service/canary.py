"""`sequencer service canary status|diff|promote|rollback`: a new version that runs beside the active one."""

import shlex
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import msgspec
import typer

from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table, print_text
from sequencer.cli.service.options import AtOption, NameArgument, ReplicaOptions, WaitOption
from sequencer.cli.service.progress import describe_end, printing_progress, switch_as_json

if TYPE_CHECKING:
    from sequencer.admin import Canary, Switch
    from sequencer.canary import CanaryReport, Gates

_COLUMNS = ("replica", "state", "compared", "different", "expected", "p99 new/active", "switch", "lag")
_COUNTS = ("replica", "message", "compared", "different", "expected")

app = Commands(
    no_args_is_help=True,
    help="Try a new version on the live log, and promote it once it has proved itself.",
    epilog=EPILOG,
)

UnseenOption = Annotated[
    bool, typer.Option("--allow-unseen", help="Accept that the reports of some replicas cannot be read.")
]


@dataclass(frozen=True)
class CanaryOptions(ReplicaOptions):
    """Options that select the replicas of one version."""

    version: Annotated[
        int | None,
        typer.Option(
            "--version", metavar="VERSION", help="New version; default: the newest one that runs.", min=1
        ),
    ] = None
    state: Annotated[
        list[Path] | None,
        typer.Option(
            "--state",
            metavar="DIRECTORY",
            help="State directory of a replica of the new version on this host; may be repeated.",
            show_default="all below --dir",
        ),
    ] = None

    def canary(self, name: str, *, changes: bool) -> "Canary":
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
    ] = 1
    min_per_type: Annotated[
        int,
        _condition("--min-per-type", "Messages to compare of each type that has occurred.", metavar="COUNT"),
    ] = 0
    min_seconds: Annotated[
        float,
        _condition("--min-seconds", "Time for which each replica must have compared.", metavar="SECONDS"),
    ] = 0.0
    max_differences: Annotated[
        int,
        _condition(
            "--max-differences", "Messages that may get other answers than in the log.", metavar="COUNT"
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
    ] = 0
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

    def gates(self) -> "Gates":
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
    *, name: NameArgument, options: CanaryOptions, conditions: GateOptions, output: OutputOption = Output.TEXT
) -> None:
    """Show what the replicas of a new version have found, and what still prevents its promotion.

    Example: sequencer service canary status ledger --min-messages 1000
    """
    found = options.canary(name, changes=False).status(conditions.gates())
    if output is Output.JSON:
        print_json({"replicas": found.replicas, "unmet": found.unmet})
        return
    continues = found.replicas[0].continues
    how = f" It continues the state of version {continues}." if continues else ""
    print_text(f"{name}: version {found.version}.{how}")
    print_table(make_table(_COLUMNS, map(_row, found.replicas), right=_COLUMNS[2:]))
    counts = [
        (report.replica, count.name, count.compared, count.differing, count.expected)
        for report in found.replicas
        for count in report.messages.values()
    ]
    if counts:
        print_text("")
        print_table(make_table(_COUNTS, counts, right=_COUNTS[2:]))
    print_text("")
    for reason in found.unmet:
        print_text(f"Not ready: {reason}.")
    if not found.unmet:
        flags = options.flags() + options.replica_flags() + conditions.flags()
        print_text(f"Ready: promote it with `sequencer service canary promote {name}{flags}`.")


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
    output: OutputOption = Output.TEXT,
) -> None:
    """Show inputs that the new version answers differently, with both answers.

    Example: sequencer service canary diff ledger --count 10
    """
    from sequencer.cli.replay_report import print_difference

    for report in options.canary(name, changes=False).reports():
        if output is Output.JSON:
            for difference in report.differences:
                print_json({"replica": report.replica, **msgspec.to_builtins(difference)})
            continue
        print_text(f"Replica {report.replica}: {report.differing} of {report.compared} messages.")
        for difference in report.differences[:count]:
            print_text("")
            print_difference(difference, "difference")


@app.command(epilog=EPILOG)
def promote(
    *,
    name: NameArgument,
    at: AtOption = 0,
    allow_unseen: UnseenOption = False,
    wait: WaitOption = 30.0,
    options: CanaryOptions,
    conditions: GateOptions,
    output: OutputOption = Output.TEXT,
) -> None:
    """Promote a new version that has proved itself: it continues the state, and answers from one position on.

    Each replica of the version must meet the conditions, on whichever host it runs.

    Example: sequencer service canary promote ledger --min-messages 1000 --min-seconds 600
    """
    with _printing_switch(name, output, is_waiting=wait > 0) as on_progress:
        options.canary(name, changes=True).promote(
            conditions.gates(), at=at, allow_unseen=allow_unseen, wait_s=wait, on_progress=on_progress
        )


@app.command(epilog=EPILOG)
def rollback(
    *,
    name: NameArgument,
    may_lose: Annotated[
        bool,
        typer.Option(
            "--may-lose",
            help="Accept that the previous version drops attributes, timers or types of messages.",
        ),
    ] = False,
    at: AtOption = 0,
    allow_unseen: UnseenOption = False,
    wait: WaitOption = 30.0,
    options: CanaryOptions,
    output: OutputOption = Output.TEXT,
) -> None:
    """Return to the code of the previous version, which continues the state. The replicas of the new one run it.

    Each replica first tries this on a copy of its current state. If one of them objects, nothing changes.

    Example: sequencer service canary rollback ledger
    """
    with _printing_switch(name, output, is_waiting=wait > 0) as on_progress:
        options.canary(name, changes=True).rollback(
            may_lose=may_lose, at=at, allow_unseen=allow_unseen, wait_s=wait, on_progress=on_progress
        )


@contextmanager
def _printing_switch(name: str, output: Output, *, is_waiting: bool) -> Iterator[Callable[["Switch"], None]]:
    """Yield the callback for `on_progress`. As text, a switch is printed only once it has happened."""
    from sequencer.admin import UnmetConditionsError

    def as_text(switch: "Switch") -> list[str]:
        where = f"from position {switch.start} on, in epoch {switch.epoch}"
        if switch.is_answering and switch.end is not None:
            return [
                f"{name}: version {switch.version} answers all messages {where}.",
                describe_end(switch.end),
            ]
        if is_waiting:
            return []
        return [
            f"{name}: the log switches to version {switch.version} {where}. The command has not waited for it."
        ]

    try:
        with printing_progress(output, switch_as_json, as_text) as on_progress:
            yield on_progress
    except UnmetConditionsError as error:
        if output is Output.JSON:
            print_json({"unmet": error.unmet})
        raise


def _row(report: "CanaryReport") -> tuple[object, ...]:
    p99 = "" if report.p99_us is None else "{:.0f}/{:.0f} µs".format(*report.p99_us)
    switch = "" if report.rehearsal is None else f"{report.rehearsal.seconds * 1000:.1f} ms"
    return (
        report.replica,
        report.state.value,
        report.compared,
        report.differing,
        report.expected,
        p99,
        switch,
        report.lag_bytes,
    )
