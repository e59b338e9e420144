"""`sequencer service force-promote|rewind|take-over|skip|resume|snapshot|delete`: changes of a service."""

import contextlib
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer.cli.output import Output, RefusableOption, print_json, print_text
from sequencer.cli.service.options import (
    AcceptOption,
    AtOption,
    NameArgument,
    ServiceOptions,
    WaitOption,
)
from sequencer.cli.service.progress import describe_end, printing_progress, switch_as_json
from sequencer.errors import SequencerError
from sequencer.types import FrameKind

if TYPE_CHECKING:
    from sequencer.admin import Appended, Service, ServiceSnapshot, Switch, TakeOver

DiscardOption = Annotated[
    bool,
    typer.Option(
        "--discard-state",
        help="Do not check the log first. Accept that changes which only the active version has made are lost, and "
        "that the other version handles each message that it can decode, also one whose sender has got a notice.",
    ),
]


def force_promote(
    *,
    name: NameArgument,
    version: Annotated[int, typer.Option("--version", metavar="VERSION", help="Version to promote.", min=1)],
    run_by: Annotated[
        int | None,
        typer.Option(
            "--run-by",
            metavar="VERSION",
            help="Higher version whose replicas run this version's code, as they do after a rollback.",
            min=1,
        ),
    ] = None,
    at: AtOption = 0,
    wait: WaitOption = 30.0,
    discard_state: DiscardOption = False,
    allow_unseen: Annotated[
        bool, typer.Option("--allow-unseen", help="Accept that some replicas send no report.")
    ] = False,
    accept: AcceptOption = None,
    options: ServiceOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Promote a version without the checks of `promote`: it answers all messages from one position on.

    Start the replicas of the version first. Those of `canary start` get the present state, if they can convert it.
    Others answer with the state that they have computed. The previous version then answers all messages before that
    position; if it cannot, run `take-over` afterwards. A lower version is refused if a higher one has continued
    the state, or has taken over.

    Example: sequencer service force-promote ledger --version 2
    """
    with printing_progress(output, switch_as_json, partial(_describe_switch, name)) as on_progress:
        options.service(name).force_promote(
            version,
            run_by=run_by,
            at=at,
            discard_state=discard_state,
            allow_unseen=allow_unseen,
            accept=accept or (),
            wait_s=wait,
            on_progress=on_progress,
        )


def rewind(
    *,
    name: NameArgument,
    at: AtOption = 0,
    wait: WaitOption = 30.0,
    discard_state: DiscardOption = False,
    options: ServiceOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Return to the replicas of the previous version, and to their own state, from one position of the log on.

    The command is refused if the active version has continued their state, or has taken over from them, and has run
    since. To keep the present state and return only to the previous code, use `rollback`.

    Example: sequencer service rewind ledger
    """
    with printing_progress(output, switch_as_json, partial(_describe_switch, name)) as on_progress:
        options.service(name).rewind(at=at, discard_state=discard_state, wait_s=wait, on_progress=on_progress)


def take_over(
    *,
    name: NameArgument,
    wait: WaitOption = 30.0,
    options: ServiceOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Have the promoted version send the remaining outputs of the previous one.

    Use it after `force-promote` or `rewind`, when the replicas of the previous version are gone or have halted. The
    cluster then refuses all outputs of the previous version, even if it comes back. If its replicas have reported a
    divergence, the promoted version takes over without this command.

    Example: sequencer service take-over ledger
    """

    def as_json(done: TakeOver) -> dict[str, object]:
        return {**done.request.as_json(), "end": None if done.end is None else done.end.position}

    def as_text(done: TakeOver) -> list[str]:
        first = f"{name}: the log leaves the rest of the previous epoch to the promoted version."
        return _describe_wait(name, done) or [first]

    with printing_progress(output, as_json, as_text) as on_progress:
        options.service(name).take_over(wait_s=wait, on_progress=on_progress)


def skip(
    *,
    name: NameArgument,
    position: Annotated[
        int, typer.Argument(metavar="POSITION", help="Position of the message to skip.", min=0)
    ],
    options: ServiceOptions,
    timer: Annotated[
        int | None,
        typer.Option("--timer", metavar="ID", help="Skip this timer's firing there, not the message.", min=1),
    ] = None,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Drop one message, or one firing of a timer, for good. This unblocks a service that has halted there.

    Example: sequencer service skip ledger 1136
    """
    service = options.service(name)
    done = service.skip(position, timer=timer)
    _print(done, _describe_skip(options, service, position, timer), output)


def resume(
    *,
    name: NameArgument,
    accept: Annotated[
        list[str] | None,
        typer.Option(
            "--accept", metavar="NAME", help="Go on although this invariant is violated. Repeatable."
        ),
    ] = None,
    options: ServiceOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Let a service go on that has halted at a violated invariant, so that messages can correct its state.

    Promote corrected code first. `doctor` fails until the invariant holds again.

    Example: sequencer service resume ledger --accept ledger.adds_up
    """
    done = options.service(name).resume(accept=accept or ())
    _print(done, f"Service {name} goes on. Correct its state now.", output)


def _describe_skip(options: ServiceOptions, service: Service, position: int, timer: int | None) -> str:
    """Say what a skip drops, as far as the cluster tells."""
    what = f"the message at {position}" if timer is None else f"the firing of timer {timer} at {position}"
    text = f"Replicas of {service.name} skip {what} if they fail at it."
    # The skip is in the log, so nothing here may fail the command.
    with contextlib.suppress(SequencerError):
        if service.status().is_strict:
            text = f"Replicas of {service.name} skip {what}. It never runs, and the log gets a notice."
            if timer is None:
                frame = options.admin().log.find(position, lambda _: True, what="The message")
                sender = "service" if frame.kind == FrameKind.OUTPUT else "session"
                text += f" It has schema {frame.schema_id}, and comes from {sender} {frame.source_id}."
    return text


def snapshot(
    *,
    name: NameArgument,
    wait: Annotated[
        float,
        typer.Option(
            "--wait",
            metavar="SECONDS",
            help="Longest wait for the digest of the snapshot, and then for disks and stores; 0 returns at once.",
            min=0,
        ),
    ] = 30.0,
    options: ServiceOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Have every replica of a service save a snapshot of the same position.

    Each replica saves it in its own state directory, until the next snapshot of this kind. The fastest replica writes
    the digest to the log, and a replica with another digest halts. The command names the replicas that have saved
    it, and fails if none has. With --store, it also waits until the snapshot is in these object stores; the replicas
    must have been started with the same ones.

    Example: sequencer service snapshot ledger
    """
    # The default store of a local cluster does not count: the user asks for the wait by naming stores.
    stores = options.selection.settings.stores if wait else ()

    def as_json(found: ServiceSnapshot) -> dict[str, object]:
        digest = None if found.digest is None else f"{found.digest:#018x}"
        fields: dict[str, object] = {"snapshot": found.position, "epoch": found.epoch}
        fields |= {"k": found.outputs, "digest": digest}
        fields |= {"saved_by": found.saved_by, "unsaved": found.unsaved, "why_unknown": found.why_unknown}
        return found.request.as_json() | fields | ({"stores": found.stores} if found.stores else {})

    def as_text(found: ServiceSnapshot) -> list[str]:
        if found.stores:
            return [f"It is stored in {', '.join(found.stores)}."]
        if found.why_unknown:
            return [f"It is unknown whether a replica has saved it. {found.why_unknown}"]
        if found.saved_by:
            others = (f"Do not count on replica {number}. {why}" for number, why in found.unsaved.items())
            return [f"These replicas have saved it: {', '.join(map(str, found.saved_by))}.", *others]
        if found.digest is not None:
            return [
                f"Its digest is {found.digest:#018x}, after {found.outputs} outputs in epoch {found.epoch}."
            ]
        return [f"The log asks each replica of {name} for a snapshot of position {found.position}."]

    with printing_progress(output, as_json, as_text) as on_progress:
        done = options.service(name).snapshot(wait_s=wait, stores=stores, on_progress=on_progress)
    if output is Output.TEXT and wait and done.digest is None:
        print_text("A replica has passed that position, but the log has no digest for it.")


def delete(name: NameArgument, options: ServiceOptions, output: RefusableOption = Output.TEXT) -> None:
    """Release the log that the cluster keeps for a service, so that it can be trimmed. Stop all replicas first.

    Only the log can restore the state of a service; after a trim, only snapshots of replicas remain. A replica that
    still runs restores the hold at its next progress report. For a service that is only announced, this withdraws the
    announcement.

    Example: sequencer service delete ledger
    """
    done = options.service(name).delete()
    _print(
        done,
        f"The cluster no longer keeps the log for {name}, unless one of its replicas still runs.",
        output,
    )


def _print(done: Appended, text: str, output: Output) -> None:
    if output is Output.JSON:
        print_json(done)
    else:
        print_text(text)


def _describe_switch(name: str, switch: Switch) -> list[str]:
    if switch.is_converted and not switch.is_answering:
        return [
            f"Version {switch.version} has converted the state, and is active from position {switch.start} on."
        ]
    who = "the previous version" if switch.version is None else f"version {switch.version}"
    first = f"{name}: the log switches to {who} at position {switch.start}, in epoch {switch.epoch}."
    return _describe_wait(name, switch) or [first]


def _describe_wait(name: str, change: Switch | TakeOver) -> list[str]:
    """Return the line for the newest step of the wait; none before the first."""
    if change.is_answering:
        return [f"{name} answers."]
    return [] if change.end is None else [describe_end(change.end)]
