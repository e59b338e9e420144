"""`sequencer service promote|rollback|abort`: switches to another version, which takes over the present state."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._problems import Step
from sequencer.cli.output import Output, RefusableOption, as_advice, print_json, print_text
from sequencer.cli.service.canary import CanaryOptions, GateOptions
from sequencer.cli.service.options import AcceptOption, AtOption, NameArgument, WaitOption
from sequencer.cli.service.progress import describe_end, printing_progress, switch_as_json

if TYPE_CHECKING:
    from sequencer.admin import Switch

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


def promote(
    *,
    name: NameArgument,
    accept: AcceptOption = None,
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
    timeout: TimeoutOption = 0.0,
    wait: WaitOption = 30.0,
    options: CanaryOptions,
    conditions: GateOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Promote a new version that has proved itself: it continues the state, and answers from one position on.

    Each replica of the version must meet the conditions, on whichever host it runs. If the active version has halted,
    the new one continues in front of that message. If the state cannot be converted, the active version goes on.

    Example: sequencer service promote ledger --min-messages 10000 --min-seconds 600
    """
    with _printing_switch(name, output, is_waiting=wait > 0) as on_progress:
        options.canary(name, changes=True).promote(
            conditions.gates(),
            accept=accept or (),
            code=code,
            timeout_s=timeout,
            at=at,
            wait_s=wait,
            on_progress=on_progress,
        )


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
    accept: AcceptOption = None,
    at: AtOption = 0,
    timeout: TimeoutOption = 0.0,
    wait: WaitOption = 30.0,
    options: CanaryOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Return to the code of the previous version, which continues the present state; also after a halt.

    Replicas of that version must run, unless the active ones have its code through --previous. Each of them first tries
    the rollback on a copy of the current state. If one of them objects, nothing changes.

    Example: sequencer service rollback ledger
    """
    with _printing_switch(name, output, is_waiting=wait > 0) as on_progress:
        options.canary(name, changes=True).rollback(
            to=to,
            accept=accept or (),
            timeout_s=timeout,
            at=at,
            wait_s=wait,
            on_progress=on_progress,
        )


def abort(*, name: NameArgument, options: CanaryOptions, output: RefusableOption = Output.TEXT) -> None:
    """Cancel the pending switch, and withdraw the new version, so that nobody promotes it.

    The active version goes on. A cancelled rollback or repair withdraws nothing.

    Example: sequencer service abort ledger --version 2
    """
    version = options.canary(name, changes=True).abort()
    if output is Output.JSON:
        print_json({"version": version or None, "is_withdrawn": bool(version)})
    elif version:
        print_text(f"{name}: version {version} is withdrawn. You can stop its replicas.")
    else:
        print_text(f"The pending switch of {name} is cancelled.")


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
