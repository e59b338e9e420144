"""`sequencer service promote|rollback|cancel|take-over|skip|snapshot|delete`: an operator changes a service."""

import contextlib
import time
from typing import Annotated, Any

import typer

from sequencer.cli.output import Output, OutputOption, print_json, print_text
from sequencer.cli.service.target import (
    NameArgument,
    NameOption,
    ServiceAccess,
    ServiceTarget,
)
from sequencer.cli.store_option import StoresOption
from sequencer.errors import (
    FailedError,
    RetryableError,
    SequencerError,
    SubscriptionEndedError,
    UnavailableError,
)
from sequencer.types import FrameKind, Position

AtOption = Annotated[
    int,
    typer.Option("--at", help="Position at which the switch takes effect; 0 for the next one.", min=0),
]
WaitOption = Annotated[
    float,
    typer.Option(
        "--wait",
        help="Seconds to wait for the end of the previous epoch, and then for answers; 0 returns at once.",
        min=0,
    ),
]
DiscardOption = Annotated[
    bool,
    typer.Option(
        "--discard-state",
        help="Do not check the log first. Accept that changes which only the active version has made are lost.",
    ),
]

_LOOK_EVERY_S = 0.2
_BEYOND_ANY_LOG = 1 << 63

_TAKE_OVER_HINTS = {
    "no_switch": "No replicas of another version wait for the end of this epoch. Promote a version first with "
    "`sequencer service promote`. After `canary rollback`, or a promotion of the active version, the same replicas "
    "continue: start them instead.",
    "output_gap": "The leader's release cannot prevent outputs of the previous version. Upgrade the nodes, or start "
    "replicas of the previous version.",
}

_DELETE_HINTS = {
    "out_of_range": "The leader's release cannot delete services. Upgrade the nodes first.",
}


def promote(
    *,
    name: NameArgument,
    version: Annotated[int, typer.Option("--version", help="Version to promote.", min=1)],
    at: AtOption = 0,
    wait: WaitOption = 30.0,
    discard_state: DiscardOption = False,
    access: ServiceAccess,
    output: OutputOption = Output.TEXT,
) -> None:
    """Promote a version of a service: it answers all messages from one position of the log on.

    Start its replicas first; they process the log without sending outputs. The previous version answers all messages
    before that position, so keep its replicas running until then. If it has halted, the new version answers the rest.
    A lower version is refused if a higher one has continued the state, or has taken over.
    """
    from sequencer._bodies import promote_body, registered_body
    from sequencer.admin._rollback_check import find_promotion_harm
    from sequencer.state_machine.versions import LogVersion

    target, runner = access.target(name), LogVersion.read(version).runner
    if not discard_state and _may_be_lower(runner, access, name):
        harm = find_promotion_harm(
            target.read_to_end,
            runner=runner,
            name=target.name,
            service=target.service,
            registered_at=target.send(FrameKind.SNAPSHOT_MARKER, registered_body(), output)["last"],
            directory=access.directory,
        )
        if harm is not None:
            raise FailedError(
                f"Version {version} is not promoted. {harm} --discard-state promotes it regardless."
            )
    done = target.send(FrameKind.PROMOTE, promote_body(version=version, at=at), output)
    report_switch(target, done, f"version {version}", payload_at=8, wait_s=wait, output=output)


def _may_be_lower(runner: int, access: ServiceAccess, name: str) -> bool:
    """Return False if the leader's status shows that no higher version runs; that saves reading the log."""
    from sequencer.state_machine.versions import LogVersion

    try:
        status = access.status(name)
    except (SequencerError, FailedError):
        return True
    return status is None or runner < (status.run_by or LogVersion.read(status.version).runner)


def rollback(
    *,
    name: NameArgument,
    at: AtOption = 0,
    wait: WaitOption = 30.0,
    discard_state: DiscardOption = False,
    access: ServiceAccess,
    output: OutputOption = Output.TEXT,
) -> None:
    """Return to the replicas of the previous version, and to their own state, from one position of the log on.

    The command is refused if the active version has continued their state, or has taken over from them, and has run
    since. `canary rollback` returns to the previous code, and keeps the state.
    """
    from sequencer._bodies import registered_body, rollback_body
    from sequencer.admin._rollback_check import find_rollback_harm

    target = access.target(name)
    if not discard_state:
        harm = find_rollback_harm(
            target.read_to_end,
            name=target.name,
            service=target.service,
            registered_at=target.send(FrameKind.SNAPSHOT_MARKER, registered_body(), output)["last"],
            directory=access.directory,
        )
        if harm is not None:
            raise FailedError(
                f"{target.name} is not rolled back. {harm} --discard-state rolls back regardless."
            )
    done = target.send(FrameKind.ROLLBACK, rollback_body(at=at), output)
    report_switch(target, done, "the previous version", payload_at=0, wait_s=wait, output=output)


def cancel(
    name: NameArgument,
    epoch: Annotated[
        int, typer.Option("--epoch", help="Planned epoch, as printed by `promote`.", min=1, max=2**32 - 1)
    ],
    access: ServiceAccess,
    output: OutputOption = Output.TEXT,
) -> None:
    """Cancel a promotion or rollback that has not taken effect yet."""
    target = access.target(name)
    done = target.send(FrameKind.CANCEL, b"", output, epoch=epoch)
    if output is Output.JSON:
        print_json(done)
    else:
        print_text(f"The switch of {target.name} to epoch {epoch} is cancelled.")


def take_over(
    *,
    name: NameArgument,
    wait: WaitOption = 30.0,
    access: ServiceAccess,
    output: OutputOption = Output.TEXT,
) -> None:
    """Have the promoted version send the remaining outputs of the previous one.

    Use it after a promotion when the replicas of the previous version are gone or halted at a message. The cluster then
    refuses all outputs of the previous version, even if it comes back. If its replicas have reported a divergence, the
    promoted version takes over without this command.
    """
    from sequencer._bodies import ABANDON

    target = access.target(name)
    done = target.send(FrameKind.OUTPUT_END, b"", output, sequence=ABANDON, hints=_TAKE_OVER_HINTS)
    told = {**done, "end": None}
    if output is Output.TEXT:
        print_text(f"{target.name}: the log leaves the rest of the previous epoch to the promoted version.")
    advice = "Check that replicas of the promoted version are running. Older releases cannot take over."
    try:
        # A repeated command appends no frame.
        if wait and (position := done.get("position")) is not None:
            told["end"] = _wait_for_end(target, int(position), wait, output, advice=advice)
        if wait:
            _wait_for_answers(target, wait, output)
    finally:
        if output is Output.JSON:
            print_json(told)


def skip(
    words: Annotated[
        list[str],
        typer.Argument(
            metavar="NAME POSITION", help="Service, unless an option names it, and the message to skip."
        ),
    ],
    access: ServiceAccess,
    name: NameOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Skip one message on every replica that fails at it. This unblocks a service that has halted there."""
    *names, last = words
    if not last.isdecimal() or int(last) >= 2**64 or len(names) + (name is not None) > 1:
        raise typer.BadParameter(
            "name the service once, and then the position: `sequencer service skip ledger 1136`."
        )
    position, target = int(last), access.target(names[0] if names else name)
    _check_frame(target, position, output)
    done = target.send(FrameKind.SKIP, b"", output, cause=position)
    if output is Output.JSON:
        print_json(done)
    else:
        print_text(f"Replicas of {target.name} skip the message at {position} if they fail at it.")


def _check_frame(target: ServiceTarget, position: int, output: Output) -> None:
    """Refuse a position at which no frame begins. Replicas may still read a trimmed part from a store."""
    try:
        next(target.read_to_end(position))
    except SubscriptionEndedError as error:
        if error.reason == "no_such_position":
            # A wrong name or a missing permission is the more useful error. The leader checks both, and then refuses a
            # skip beyond its log.
            with contextlib.suppress(RetryableError):
                target.send(FrameKind.SKIP, b"", output, cause=_BEYOND_ANY_LOG)
            raise FailedError(
                f"No message begins at position {position}. `sequencer service status` shows where {target.name} has "
                "halted."
            ) from error


def snapshot(
    *,
    name: NameArgument,
    wait: Annotated[
        float,
        typer.Option(
            "--wait", help="Seconds to wait for the digest of the snapshot; 0 returns at once.", min=0
        ),
    ] = 30.0,
    stores: StoresOption = None,
    access: ServiceAccess,
    output: OutputOption = Output.TEXT,
) -> None:
    """Have every replica of a service save a snapshot of the same position.

    Each replica saves it in its own state directory, until the next snapshot of this kind. The fastest replica writes
    the digest to the log, and a replica with another digest halts. With --store, the command also waits until the
    snapshot is in these object stores; the replicas must have been started with the same ones.
    """
    from sequencer._bodies import wanted_body

    target = access.target(name)
    done = target.send(FrameKind.SNAPSHOT_MARKER, wanted_body(), output)
    position = int(done["position"])
    marker = target.find(position, lambda frame: frame.at == position, "The marker")
    told: dict[str, Any] = {**done, "snapshot": marker.end, "epoch": None, "k": None, "digest": None}
    if output is Output.TEXT:
        print_text(f"The log asks each replica of {target.name} for a snapshot of position {marker.end}.")
    try:
        if wait:
            told |= _wait_for_digest(target, position, marker.end, wait)
        if stores:
            told["stores"] = _wait_until_stored(target, stores, marker.end, wait)
    finally:
        if output is Output.JSON:
            print_json(told)
    if output is Output.TEXT and told["digest"] is not None:
        print_text(f"Its digest is {told['digest']}, after {told['k']} outputs in epoch {told['epoch']}.")
    elif output is Output.TEXT and wait:
        print_text("A replica has passed that position, but the log has no digest for it.")
    if output is Output.TEXT and stores:
        print_text(f"It is stored in {', '.join(told['stores'])}.")


def _wait_for_digest(target: ServiceTarget, marker: int, position: int, wait_s: float) -> dict[str, Any]:
    """Wait until the log contains the digest of a snapshot, and return it; nothing if it will not follow."""
    try:
        progress = target.find(
            marker,
            # A progress frame of a later position means that the digest of this one will not follow.
            lambda frame: frame.kind == FrameKind.PROGRESS and frame.cause >= position,
            "The digest of the snapshot",
            wait_s,
        )
    except UnavailableError as error:
        text = f"{error} The marker is in the log. Check that replicas of the active version are running. "
        text += "A large state takes longer: see --wait."
        raise UnavailableError(text, retry_after_s=error.retry_after_s) from error
    if progress.cause != position:
        return {}
    digest = int.from_bytes(progress.payload[:8], "little")
    return {"epoch": progress.epoch, "k": progress.source_sequence, "digest": f"{digest:#018x}"}


def _wait_until_stored(target: ServiceTarget, urls: list[str], position: int, wait_s: float) -> list[str]:
    """Wait until all stores have the snapshot of a position, and return their names."""
    from sequencer.backup import SnapshotStore
    from sequencer.object_store import ObjectStore

    stores = [SnapshotStore(ObjectStore(url), cluster=target.cluster, service=target.service) for url in urls]
    deadline_s = time.monotonic() + wait_s
    for store in stores:
        while not store.has(Position(position)):
            if time.monotonic() >= deadline_s:
                raise UnavailableError(
                    f"{store.store.location} has no snapshot of {position} after {wait_s:g} s. Check that the replicas "
                    "were started with --store, and see their logs.",
                    retry_after_s=1.0,
                )
            time.sleep(_LOOK_EVERY_S)
    return [str(store.store.location) for store in stores]


def delete(
    name: NameArgument,
    access: ServiceAccess,
    output: OutputOption = Output.TEXT,
) -> None:
    """Release the log that the cluster keeps for a service, so that it can be trimmed. Stop all replicas first.

    Only the log can restore the state of a service; after a trim, only snapshots of replicas remain. A replica that
    still runs restores the hold.
    """
    from sequencer._bodies import deletion_body

    target = access.target(name)
    body = deletion_body(name=target.name)
    done = target.send(FrameKind.SERVICE_REGISTRATION, body, output, hints=_DELETE_HINTS)
    if output is Output.JSON:
        print_json(done)
    else:
        print_text(
            f"The cluster no longer keeps the log for {target.name}, unless one of its replicas still runs."
        )


def report_switch(
    target: ServiceTarget, done: dict[str, Any], who: str, *, payload_at: int, wait_s: float, output: Output
) -> None:
    """Report the epoch and position of a version switch, and wait until the next version answers."""
    position = int(done["position"])
    frame = target.find(position, lambda frame: frame.at == position, "The frame of the switch")
    start = max(frame.at, int.from_bytes(frame.payload[payload_at : payload_at + 8], "little"))
    told: dict[str, Any] = {**done, "epoch": frame.epoch, "start": start, "end": None}
    if output is Output.TEXT:
        print_text(f"{target.name}: the log switches to {who} at position {start}, in epoch {frame.epoch}.")
    advice = (
        "The switch is in the log, but the replaced version has not sent its last output yet. Check that its replicas "
        "are running. If they are gone or have halted, and other replicas follow them, run `sequencer service "
        f"take-over {target.name}`."
    )
    if start > frame.at:
        advice = f"The switch takes effect once the log reaches position {start}. {advice}"
    try:
        if wait_s:
            told["end"] = _wait_for_end(target, position, wait_s, output, advice=advice, start=start)
            _wait_for_answers(target, wait_s, output)
    finally:
        if output is Output.JSON:
            print_json(told)


def _wait_for_end(
    target: ServiceTarget,
    position: int,
    wait_s: float,
    output: Output,
    *,
    advice: str,
    start: int | None = None,
) -> int:
    """Wait for the end of an epoch behind a position, and return the position of that frame.

    Args:
        start: Start of the epoch that follows; None for any.
    """
    try:
        end = target.find(
            position,
            lambda frame: frame.kind == FrameKind.OUTPUT_END and start in (None, frame.cause),
            "The end of the previous epoch",
            wait_s,
        )
    except UnavailableError as error:
        raise UnavailableError(f"{error} {advice}", retry_after_s=error.retry_after_s) from error
    if output is Output.TEXT:
        print_text(f"The previous epoch has ended: {end.source_sequence - 1} outputs in epoch {end.epoch}.")
    return end.at


def _wait_for_answers(target: ServiceTarget, wait_s: float, output: Output) -> None:
    target.wait_until_answering(wait_s)
    if output is Output.TEXT:
        print_text(f"{target.name} answers.")
