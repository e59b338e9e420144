"""`sequencer subscribe`: prints the committed log, frame by frame."""

import contextlib
from typing import Annotated

import typer

from sequencer._problems import Problem
from sequencer.admin import Connection
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.frames import print_selected
from sequencer.cli.log_options import CountOption, FilterOptions, FromOption, open_frames
from sequencer.cli.output import ItemsOption, Output, print_note
from sequencer.cli.streams import end_with_reader
from sequencer.cli.typed_messages import TypesOption, load_types, with_catalogue
from sequencer.errors import FailedError
from sequencer.monitoring import service_names
from sequencer.monitoring.frame_filter import FrameFilter
from sequencer.types import Position


def subscribe(
    options: ConnectionOptions,
    filters: FilterOptions,
    from_position: FromOption = None,
    from_end: Annotated[
        bool, typer.Option("--from-end", help="Start at the end of the log: print new frames only.")
    ] = False,
    count: CountOption = None,
    follow: Annotated[
        bool,
        typer.Option(
            "--follow/--no-follow", help="Wait for new frames at the end of the log, or stop there."
        ),
    ] = True,
    types: TypesOption = None,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Print the committed log, in order and without gaps, until Ctrl-C.

    Printed frames never change, even if nodes fail later.

    Example: sequencer subscribe --since 10:15 --where account=ann
    """
    if from_end and from_position is not None:
        raise typer.BadParameter("--from and --from-end cannot be combined.")
    filters.check_start(from_position, from_end)
    known = with_catalogue(load_types(types), options)
    wanted = filters.filter(known)
    end_with_reader()
    # Ctrl-C is the normal end of this command.
    with contextlib.suppress(KeyboardInterrupt):
        if filters.services:
            _check_services(wanted, options.connection(), follow=follow)
        if wanted.since_ns:
            from_position = open_frames(None, options)._position_before(wanted.since_ns)
        if follow:
            start = None if from_end else from_position or 0
            schemas = wanted.schemas or None
            with options.client() as client, client.subscribe_batches(start, schemas=schemas) as batches:
                print_selected((batch.frames() for batch in batches), wanted, count, output, known)
            return
        # This loads the SDK, which is slow. Unlike a subscription, it does not wait for a leader without a limit.
        from sequencer.replay import ClusterLog

        log = ClusterLog(options.connection())
        frames = log.frames_from(log.committed if from_end else Position(from_position or 0))
        print_selected(frames, wanted, count, output, known)


def _check_services(wanted: FrameFilter, connection: Connection, *, follow: bool) -> None:
    """Refuse an unknown service. While the command follows the log, it only warns: the service may start later."""
    names = service_names(connection)
    if names is None:
        if follow:
            print_note(
                "The names of --service were not checked, because no admin endpoint (--node) tells them."
            )
    elif unknown := wanted.services_outside(names):
        text = f"There is no service {', '.join(unknown)}. Services: {', '.join(sorted(names.values())) or 'none'}."
        if not follow:
            raise Problem("no_such_service", text, {"service": next(iter(unknown))}).error(FailedError)
        print_note(f"{text} Its frames appear if it starts later.")
