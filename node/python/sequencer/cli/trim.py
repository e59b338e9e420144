"""`sequencer trim`: deletes the old part of the log."""

from dataclasses import asdict
from typing import Annotated

import typer

from sequencer._problems import Problem, Step
from sequencer.admin import Admin
from sequencer.cli.connection import ConnectionOptions, LeaseOption
from sequencer.cli.output import Output, RefusableOption, print_json, print_note, print_text
from sequencer.errors import FailedError, SequencerError
from sequencer.monitoring.doctor import Verdict, check_bases_for_trim
from sequencer.node.admin_bodies import EXACT_MAX
from sequencer.types import Position


def trim(
    floor: Annotated[
        int,
        typer.Argument(help="First position to keep.", min=0, max=EXACT_MAX, show_default=False),
    ],
    options: ConnectionOptions,
    take_lease: LeaseOption = False,
    unchecked: Annotated[
        bool,
        typer.Option(
            "--unchecked",
            help="Do not verify the stored log, and trim although the stored state of a service cannot be checked.",
        ),
    ] = False,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Delete the log before a position, on all nodes. Refused while a service, reader or gateway group needs it.

    Name the stores of the backup and of the replicas with --store. The command first reads that log from the backup,
    and is refused if a part is damaged or missing there. It is also refused if the stores have lost the state with
    which a version of a service has begun, because the log is then its last source besides the replicas.

    Example: sequencer trim 1073741824
    """
    admin = options.admin(changes=True)
    for found in check_bases_for_trim(admin, floor, command_options=options.flags()):
        if found.verdict is Verdict.FAILED:
            text, steps = f"The log is not trimmed. {found.text}", found.steps or (Step(found.advice),)
            raise Problem(found.code, text, {"floor": floor}, steps).error(FailedError)
        if not unchecked:
            text = f"The log is not trimmed. {found.text} If that state is lost, only the log can restore the service."
            step = Step("Name the stores of its replicas with --store, or accept the risk with --unchecked.")
            raise Problem(found.code, text, {"floor": floor}, (step,)).error(FailedError)
        print_note(found.text)
    if not unchecked:
        _verify_stored_log(admin, floor)
    done = admin.trim(floor, take_lease=take_lease)
    if output is Output.JSON:
        print_json({"ok": True, **asdict(done), "floor": floor})
    elif done.outcome == "already_admitted":
        print_text(f"The trim floor is at position {done.facts['last']} already, so nothing has changed.")
    else:
        print_text(f"The trim floor is position {floor}. Each node deletes whole segments before it.")


def _verify_stored_log(admin: Admin, floor: int) -> None:
    """Read the log that a trim would delete from the named stores. A hold proves only that a store once had it."""
    retention = admin.leader().retention
    # The cluster itself refuses a trim beyond the holds.
    first, end = Position(retention.floor), Position(min(floor, retention.archived or 0))
    if end <= first:
        return
    # The libraries for stores load slowly.
    from sequencer.backup import LogArchive, Span, repair_log
    from sequencer.backup._store_names import store_name
    from sequencer.object_store import ObjectStore

    def refusal(code: str, why: str, step: Step) -> SequencerError:
        steps = step, Step("Or accept the loss of that log with --unchecked.")
        return Problem(code, f"The log is not trimmed. {why}", {"floor": floor}, steps).error(FailedError)

    connection, held = admin.resolved(), [one.store for one in retention.stores]
    try:
        stores = (ObjectStore(url, environment=admin.environment) for url in connection.stores)
        named = [LogArchive(store, cluster=connection.cluster) for store in stores]
        # Through a tunnel or another mount, a store has another URL than its hold.
        archives = [one for one in named if store_name(one.store) in held]
        archives = archives or [one for one in named if one.has_log()]
        # Without a source, a repair only reads.
        gaps = [(one.store, gap) for one in archives for gap in repair_log(one, Span(first, end)).missing]
    except SequencerError as error:
        step = Step("Check the URLs of the stores, and this host's credentials for them.")
        raise refusal("store_unreadable", str(error), step) from error
    if not archives:
        step = Step(f"Name {' and '.join(held) or 'the stores of the archiver'} with --store.")
        raise refusal("no_store_named", "Its stored copy must be verified first.", step)
    if gaps:
        store, gap = gaps[0]
        why = f"{store.location} has no readable copy of the log from {gap.first} to {gap.end}."
        step = Step("Store it again from the nodes with {command}.", "backup verify", ("--repair",))
        raise refusal("store_damaged", why, step)
