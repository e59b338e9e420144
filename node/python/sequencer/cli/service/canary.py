"""`sequencer service canary status|diff|promote|rollback`: a new version that runs beside the active one."""

import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from sequencer.admin._canary_reports import LOOK_EVERY_S, Found, Replicas
from sequencer.admin._canary_switch import switch
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table, print_text
from sequencer.cli.replay_report import print_difference
from sequencer.cli.service.change import AtOption, WaitOption
from sequencer.cli.service.target import NameArgument, ServiceAccess
from sequencer.errors import FailedError, UnavailableError

if TYPE_CHECKING:
    from sequencer.canary import CanaryReport

_ANSWER_S_MAX = 5.0
"""Time in which a running replica takes a request and reports news."""
_TRIAL_S_MIN = 30.0
"""Time for a trial of the rollback, unless --wait is longer."""
_DIFFERENCES_SHOWN = 3
_COLUMNS = ("replica", "state", "compared", "different", "expected", "p99 new/active", "switch", "lag")
_COUNTS = ("replica", "message", "compared", "different", "expected")

app = Commands(
    no_args_is_help=True,
    help="Try a new version on the live log, and promote it once it has proved itself.",
    epilog=EPILOG,
)

VersionOption = Annotated[
    int | None, typer.Option("--version", help="New version; default: the newest one that runs here.", min=1)
]
StateOption = Annotated[
    list[Path] | None,
    typer.Option(
        "--state",
        help="State directory of a replica of the new version; may be repeated.",
        show_default="all below --dir",
    ),
]
UnseenOption = Annotated[
    bool,
    typer.Option(
        "--allow-unseen",
        help="Accept that the reports of some replicas cannot be read here, as on other hosts.",
    ),
]


@app.command(epilog=EPILOG)
def status(
    *,
    name: NameArgument,
    version: VersionOption = None,
    state: StateOption = None,
    access: ServiceAccess,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show what the replicas of a new version have found, and what still prevents its promotion."""
    from sequencer.canary import Gates

    replicas = Replicas(name, version, state, access)
    found = replicas.find()
    try:
        reasons = replicas.unready(found, Gates())
    except UnavailableError as error:
        reasons = [*replicas.unready(found, Gates(), allows_unseen=True), str(error).rstrip(".")]
    if output is Output.JSON:
        print_json({"replicas": [msgspec.to_builtins(one.report) for one in found], "unmet": reasons})
        return
    first = found[0].report
    how = f" It continues the state of version {first.continues}." if first.continues else ""
    print_text(f"{name}: version {first.version}.{how}")
    rows = [_row(one.report) for one in found]
    print_table(make_table(_COLUMNS, rows, right=_COLUMNS[2:]))
    counts = [
        (one.report.replica, count.name, count.compared, count.differing, count.expected)
        for one in found
        for count in one.report.messages.values()
    ]
    if counts:
        print_text("")
        print_table(make_table(_COUNTS, counts, right=_COUNTS[2:]))
    print_text("")
    for reason in reasons:
        print_text(f"Not ready: {reason}.")
    if not reasons:
        print_text(f"Ready: promote it with `sequencer service canary promote {name}`.")


@app.command(epilog=EPILOG)
def diff(
    *,
    name: NameArgument,
    version: VersionOption = None,
    state: StateOption = None,
    count: Annotated[
        int, typer.Option("--count", help="Number of differences to show for each replica.", min=1)
    ] = _DIFFERENCES_SHOWN,
    access: ServiceAccess,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show inputs that the new version answers differently, with both answers."""
    found = Replicas(name, version, state, access).find()
    if output is Output.JSON:
        for one in found:
            for difference in one.report.differences:
                print_json({"replica": one.report.replica, **msgspec.to_builtins(difference)})
        return
    for one in found:
        report = one.report
        print_text(f"Replica {report.replica}: {report.differing} of {report.compared} messages.")
        for difference in report.differences[:count]:
            print_text("")
            print_difference(difference, "difference")


@app.command(epilog=EPILOG)
def promote(
    *,
    name: NameArgument,
    version: VersionOption = None,
    state: StateOption = None,
    at: AtOption = 0,
    min_messages: Annotated[
        int, typer.Option("--min-messages", help="Messages that each replica must have compared.", min=0)
    ] = 1,
    max_differences: Annotated[
        int, typer.Option("--max-differences", help="Messages that may get other answers than now.", min=0)
    ] = 0,
    needs_way_back: Annotated[
        bool,
        typer.Option("--way-back/--no-way-back", help="Require that a rollback would lose nothing."),
    ] = True,
    readers_know: Annotated[
        bool,
        typer.Option(
            "--readers-know",
            help="All readers know the new schema versions of the outputs. Without this option, a new one prevents the "
            "promotion.",
        ),
    ] = False,
    allows_unseen: UnseenOption = False,
    wait: WaitOption = 30.0,
    access: ServiceAccess,
    output: OutputOption = Output.TEXT,
) -> None:
    """Promote a new version that has proved itself: it continues the state, and answers from one position on."""
    from sequencer.canary import Gates
    from sequencer.state_machine.versions import LogVersion

    replicas = Replicas(name, version, state, access)
    found = replicas.find()
    chosen = found[0].report.version
    gates = Gates(
        min_messages=min_messages,
        max_differences=max_differences,
        needs_way_back=needs_way_back,
        readers_know=readers_know,
    )
    if reasons := replicas.unready(found, gates, allows_unseen=allows_unseen):
        raise _refusal(f"Version {chosen} is not ready", reasons, output)
    switch(replicas._replace(version=chosen), found, LogVersion.of(chosen), at=at, wait_s=wait, output=output)


@app.command(epilog=EPILOG)
def rollback(
    *,
    name: NameArgument,
    version: VersionOption = None,
    state: StateOption = None,
    at: AtOption = 0,
    may_lose: Annotated[
        bool,
        typer.Option(
            "--may-lose",
            help="Accept that the previous version drops attributes, timers or types of messages.",
        ),
    ] = False,
    allows_unseen: UnseenOption = False,
    wait: WaitOption = 30.0,
    access: ServiceAccess,
    output: OutputOption = Output.TEXT,
) -> None:
    """Return to the code of the previous version, which continues the state. The replicas of the new one run it.

    Each replica first tries this on a copy of its current state. If one of them objects, nothing changes.
    """
    from sequencer.canary import unmet_for_rollback
    from sequencer.state_machine.versions import LogVersion

    replicas = Replicas(name, version, state, access)
    chosen = replicas.find()[0].report.version
    replicas = replicas._replace(version=chosen)
    asked_at = time.time()
    found = _try_rollback(replicas, asked_at, max(wait, _TRIAL_S_MIN))
    what = f"Version {chosen} of {name} is not rolled back"
    reasons = [
        f"replica {one.report.replica}: {why}"
        for one in found
        for why in unmet_for_rollback(one.report, since=asked_at)
    ]
    reasons += replicas.missing(found, is_active=True, allows_unseen=allows_unseen or bool(reasons))
    trials = [one.report.way_back for one in found if one.report.way_back is not None]
    if len({(one.version, one.epoch) for one in trials}) > 1:
        reasons.append("the replicas are in different epochs; try again")
    if reasons:
        advice = " You can also deploy the corrected code as a higher version." if trials else ""
        raise _refusal(what, reasons, output, advice)
    lost = ", ".join(dict.fromkeys(name for one in trials for name in one.lost))
    if lost and not may_lose:
        reason = f"version {trials[0].version} would lose {lost}"
        advice = (
            " Convert attributes in a method marked with `@migrates`, or accept the loss with --may-lose."
        )
        raise _refusal(what, [reason], output, advice)
    switch(replicas, found, LogVersion(trials[0].version, chosen), at=at, wait_s=wait, output=output)


def _try_rollback(replicas: Replicas, asked_at: float, wait_s: float) -> list[Found]:
    """Have the replicas try a rollback; return their reports once no more trials are to be expected.

    Raises:
        FailedError: A replica cannot be asked, or ignores the request.
    """
    from sequencer.canary import CanaryState
    from sequencer.canary.report_file import WAY_BACK_REQUEST

    requests = [one.directory / WAY_BACK_REQUEST for one in replicas.find() if not one.is_stale]
    for path in requests:
        try:
            path.touch()
        except OSError as error:
            raise FailedError(
                f"{path} cannot be written: {error.strerror}. Run this command as the user of the replica."
            ) from error
    began_s = time.monotonic()
    while True:
        found, waited_s = replicas.find(), time.monotonic() - began_s
        running = [one for one in found if not one.is_stale]
        untried = [
            one.report.state
            for one in running
            if one.report.way_back is None or one.report.way_back.copied_at < asked_at
        ]
        # Shortly after a promotion or a restart, a replica may not report yet that it is active.
        patience_s = dict.fromkeys((CanaryState.ACTIVE, CanaryState.READING), wait_s)
        patience_s[CanaryState.COMPARING] = _ANSWER_S_MAX
        if all(waited_s >= patience_s.get(state, 0.0) for state in untried):
            return found
        for one in running if waited_s > 2 * _ANSWER_S_MAX else ():
            if (one.directory / WAY_BACK_REQUEST).exists():
                raise FailedError(
                    f"Nothing is rolled back: replica {one.report.replica} does not try the rollback on its state. "
                    "Releases before 0.3.0 cannot do that; restart the replica with this release."
                )
        time.sleep(LOOK_EVERY_S)


def _refusal(what: str, reasons: list[str], output: Output, advice: str = "") -> FailedError:
    if output is Output.JSON:
        print_json({"unmet": reasons})
    return FailedError(f"{what}: {'; '.join(reasons)}.{advice}")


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
