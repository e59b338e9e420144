"""`sequencer backup status` and `verify`: find out what can be restored."""

from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from sequencer._problems import Problem, Step, as_sentences
from sequencer.cli.backup.snapshots import ServiceNameArgument, snapshot_record
from sequencer.cli.backup.stores import (
    IgnoreOption,
    cluster_uuid,
    given_cluster,
    open_stores,
    require_log,
    stored_cluster,
)
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.output import (
    ItemsOption,
    Output,
    as_advice,
    print_json,
    print_note,
    print_text,
    spelling,
)
from sequencer.cli.progress import byte_progress
from sequencer.errors import FailedError, SequencerError

if TYPE_CHECKING:
    from sequencer.backup import BackupStores, RestorableRange, ServiceWindow, Summary, Verification

_GIVE_UP = (
    Step(
        "If no copy of a damaged object exists, run {command} for each service, and then add --accept with the name "
        "in brackets.",
        "service snapshot",
        ("NAME",),
    ),
    Step(
        "If the cluster is gone, first replace it from a point that {command} shows, and start the new archiver.",
        "backup status",
    ),
)


def status(options: ConnectionOptions, output: ItemsOption = Output.TEXT) -> None:
    """Show the positions and times to which each stored cluster, and each of its services, can be restored.

    This reads the listing of each store and its newest log, so it is fast; `verify` reads everything. --cluster selects
    one of the stored clusters.

    Example: sequencer backup status --store s3://backups/main
    """
    cluster, stores = given_cluster(options), open_stores(options)
    expected = None if cluster else stored_cluster(options)
    found = stores.status(cluster)
    if output is Output.JSON:
        print_json(found)
    elif found:
        _print_summaries(found)
        for restored, origin in stores.unarchived().items() if cluster is None else ():
            print_text(
                f"Cluster {restored}, restored from {origin.cluster}: no archiver has stored its log yet."
            )
    else:
        text = f"No log{'' if cluster is None else ' of this cluster'} in {stores}."
        raise Problem("log_not_stored", text).error(FailedError)
    require_log(stores, expected, ((one.store, one.cluster) for one in found))


def _print_summaries(found: list[Summary]) -> None:
    for one in found:
        print_text(f"Cluster {one.cluster} in {one.store}:")
        if one.restored_from is not None:
            kind = "" if one.mode is None else f", as a {one.mode}"
            print_text(f"  restored from {one.restored_from} at position {one.restored_at}{kind}")
        if one.replaced_by is not None:
            print_text(f"  replaced by {one.replaced_by}")
        if one.has_check_crashed:
            print_text("  the archiver's last check of this store has crashed; its log has the error")
        if one.damaged:
            step = Step("{command} repairs them, or says what else to do", "backup verify", ("--repair",))
            print_text(f"  damaged objects: {', '.join(one.damaged)}; {as_advice(step)}")
        if len(one.ranges) != 1 or one.end < one.log_end:
            print_text(
                f"  stored log: {', '.join(f'{start} to {end}' for start, end in one.stored) or 'none'}"
            )
        if not one.ranges or one.end < one.log_end:
            why = one.obstacle or as_advice(Step("{command} says why", "backup verify"))
            print_text(f"  cannot be restored to its end at {one.log_end}: {why}")
        _print_window("  ", one.ranges)
        if one.warning:
            print_text(f"  warning: {one.warning}")
        for service in one.services:
            print_text(
                f"  {'gateway group' if service.is_gateway else 'service'} {service.name}: {_replay(service)}"
            )
            if not all(
                any(it.start <= own.start and own.end <= it.end for it in one.ranges)
                for own in service.window
            ):
                _print_window("    alone, it ", service.window)


def _print_window(start: str, ranges: Sequence[RestorableRange]) -> None:
    from sequencer.backup import write_time

    for before, points in zip((None, *ranges), ranges, strict=False):
        if before is not None:
            print_text(f"{start}has a gap between {write_time(before.last)} and {write_time(points.first)}")
        print_text(f"{start}can be restored to {points}")


def _replay(service: ServiceWindow) -> str:
    if service.replay_from is None:
        return "its newest state would be lost"
    since = "" if service.replay_since is None else f" ({service.replay_since:%Y-%m-%d %H:%M} UTC)"
    if service.has_snapshot:
        return f"starts from its snapshot at {service.replay_from}{since}"
    return f"has no snapshot, and replays the log from {service.replay_from}{since}"


def verify(
    options: ConnectionOptions,
    name: ServiceNameArgument = None,
    ignored: IgnoreOption = None,
    *,
    repairs: Annotated[
        bool,
        typer.Option(
            "--repair",
            help="First store again what is damaged or missing, from the other stores and from the selected nodes.",
        ),
    ] = False,
    accepted: Annotated[
        list[str] | None,
        typer.Option(
            "--accept",
            metavar="NAME",
            help="Damaged object or FIX messages that are lost for good, as the error names them; may be repeated.",
        ),
    ] = None,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Read all snapshots and the whole log, and check that each cluster can be restored from each store.

    It also names the gaps in the log, and the keys that each store needs. With NAME, only the snapshots of this service
    are read. --cluster selects one of the stored clusters. Damage is noted in the store, and fails `doctor` until this
    command passes.

    Example: sequencer backup verify --store s3://backups/main
    """
    if repairs and name is not None:
        raise typer.BadParameter("--repair works on whole clusters. Leave out NAME.")
    selected, stores = stored_cluster(options), open_stores(options, changes=repairs)
    # The stores of a profile also contain the clusters that its own was restored from, and a restore needs those.
    cluster = selected if name else given_cluster(options)
    if repairs:
        _repair(options, stores, cluster, output)
    with byte_progress(
        snapshots="verifying snapshots", log="verifying the log", keys="finding the keys"
    ) as show:
        found = stores.verify(
            name,
            cluster=cluster,
            ignored=[*(ignored or ()), *(accepted or ())],
            on_snapshots=partial(show, "snapshots"),
            on_log=partial(show, "log"),
            on_keys=partial(show, "keys"),
        )
    if output is Output.JSON:
        for copy in found.snapshots:
            print_json(snapshot_record(copy) | {"is_intact": copy.error is None, "error": copy.error})
        for log in found.logs:
            print_json(msgspec.to_builtins(log) | {"is_intact": log.error is None})
        for key in found.keys:
            print_json(msgspec.to_builtins(key) | {"is_intact": key.is_present})
    else:
        _print_checks(found)
    if not found.is_intact:
        advice = _repair_advice(found, has_repaired=repairs, has_accepted=bool(accepted))
        raise _failures(found, name, cluster).within("", advice).error(FailedError)
    if name is None:
        require_log(stores, selected, ((one.store, one.cluster) for one in found.logs))
    if output is Output.TEXT:
        restorable = sum(one.end > 0 for one in found.logs)
        rest = f"Restorable logs: {restorable}." if name is None else "The log was not checked."
        gaps = sum(len(one.gaps) for one in found.logs)
        print_text(f"Intact snapshots: {len(found.snapshots)}. {rest}{f' Gaps: {gaps}.' if gaps else ''}")


def _repair(options: ConnectionOptions, stores: BackupStores, cluster: str | None, output: Output) -> None:
    from sequencer.archiving import NodeLog

    nodes = {}
    try:
        admin = options.admin()
        found = admin.resolved()
        log = NodeLog(admin.log_client(), list(found.addresses), environment=admin.environment)
        log.commit()
        nodes[cluster_uuid(found.cluster)] = log.read
    except SequencerError as error:
        print_note(f"The repair uses only the stores, and no node: {error}")
    refusals: list[SequencerError] = []
    with byte_progress(repair="looking for damage") as show:
        repaired = stores.repair(
            cluster,
            nodes=nodes,
            on_progress=partial(show, "repair"),
            on_refused=refusals.append,
            on_conflict=refusals.append,
        )
    for refusal in refusals:
        print_note(str(refusal))
    for one in repaired:
        if output is Output.JSON:
            print_json(one)
        else:
            print_text(f"Stored again in {one.store}: {one.repaired} of {one.cluster}")


def _repair_advice(found: Verification, *, has_repaired: bool, has_accepted: bool) -> str:
    if not any([one.error for one in found.snapshots] + [one.error for one in found.logs]):
        return ""
    steps = []
    if has_accepted:
        steps.append(Step("A loss is accepted only once its cluster has no other error."))
    if not has_repaired:
        steps.append(Step("Before you delete anything, try --repair, with a --store for each store."))
    if has_repaired or has_accepted:
        steps += _GIVE_UP
    return as_sentences(steps, spelling(""))


def _print_checks(found: Verification) -> None:
    for copy in found.snapshots:
        if copy.error is not None:
            print_text(copy.error)
        elif copy.snapshot is not None:
            print_text(f"{copy.snapshot.name} at {copy.snapshot.position} in {copy.store}: intact")
    for log in found.logs:
        state = f"intact and restorable to {log.end}" if log.end else "replaced, and its end is given up"
        result = log.error or f"The log of {log.cluster} in {log.store}: {state}"
        print_text(*result.split("\n"))
        if log.warning:
            print_note(log.warning)
        if log.gaps:
            print_note(
                f"{log.store} lacks the log of {log.cluster} {' and '.join(f'from {a} to {b}' for a, b in log.gaps)}. "
                + as_advice(
                    Step(
                        "{command} shows which points this costs, and --repair looks for that log.",
                        "backup status",
                    )
                )
            )
    for key in found.keys:
        if key.key == "plain":
            print_note(
                f"{key.store} is encrypted, but has objects in plain text: {key.objects}, such as {key.example}. "
                + as_advice(Step("{command} encrypts them.", "backup encrypt"))
            )
        else:
            state = (
                f"number {key.place} in SEQUENCER_STORE_KEY"
                if key.is_present
                else f"missing, as for {key.example}"
            )
            print_text(
                f"Objects in {key.store} that need the key {key.key}: {key.objects}. The key is {state}."
            )


def _failures(found: Verification, name: str | None, cluster: str | None) -> Problem:
    failures = []
    if damaged := sum(one.error is not None for one in found.snapshots):
        failures.append(
            Step(
                f"{damaged} of {len(found.snapshots)} snapshots cannot be used. Replicas start from the next older one."
            )
        )
        how = "Delete a damaged one with {command}; the id of the service works as NAME."
        failures.append(Step(how, "backup delete", ("NAME", "POSITION")))
    if damaged := sum(one.error is not None for one in found.logs):
        failures.append(Step(f"{damaged} of {len(found.logs)} logs are damaged or cannot be restored."))
    if missing := sorted({one.key for one in found.keys if not one.is_present}):
        failures.append(
            Step(f"Add the missing keys to SEQUENCER_STORE_KEY, behind the first one: {', '.join(missing)}.")
        )
    if found.empty_stores:
        what = "no backup" if name is None else f"no snapshot of {name}"
        whose = "" if cluster is None else f" of {cluster}"
        failures.append(Step(f"There is {what}{whose} in {', '.join(found.empty_stores)}."))
    if found.unnoted:
        text = " ".join(found.unnoted)
        failures.append(
            Step(f"The store has no note of this result. {text} Repeat this with the right to write.")
        )
    first, *others = failures
    return Problem("backup_not_intact", first.purpose, {"cluster": cluster}, tuple(others))
