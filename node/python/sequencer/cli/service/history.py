"""`sequencer service history`: the switches of a service's versions, as the log has decided them."""

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from sequencer.cli.output import (
    ItemsOption,
    Output,
    make_table,
    print_json,
    print_table,
    print_text,
)
from sequencer.cli.service.options import NameArgument, ServiceOptions

if TYPE_CHECKING:
    from sequencer.node.service_view import BuildEntry, SwitchEntry

_COLUMNS = ("epoch", "time (UTC)", "switch", "from", "to", "state", "result", "position", "code")
_BUILDS = ("epoch", "time (UTC)", "build", "position", "outputs compared")
_STATES = {
    "transfer": "transferred",
    "in_process": "continued",
    "frame_continued": "continued",
    "frame_recomputed": "its own",
}


def history(*, name: NameArgument, options: ServiceOptions, output: ItemsOption = Output.TEXT) -> None:
    """List the last switches of a service's versions, and say why each void one did not happen.

    If other code has answered under the same version, a second table lists the last builds.

    Example: sequencer service history ledger
    """
    from sequencer.admin._service_health import describe_void

    service = options.service(name, changes=False)
    entries = service.history()
    if output is Output.JSON:
        print_json(entries)
        return
    if entries:
        print_table(make_table(_COLUMNS, map(_row, entries), right=("epoch", "position")))
    else:
        print_text(f"{name} has not changed its version since the cluster has version 3.")
    for entry in entries:
        if entry.outcome == "void":
            print_text(f"Epoch {entry.epoch} is void, because {describe_void(entry)}.")
    builds = service.builds()
    if len(builds) > len({one.epoch for one in builds}):
        print_table(
            make_table(_BUILDS, map(_build_row, builds), right=("epoch", "position", "outputs compared"))
        )


def _build_row(entry: BuildEntry) -> tuple[object, ...]:
    return entry.epoch, _time(entry.time_ns), entry.build, entry.at, entry.compared


def _time(time_ns: int) -> str:
    return f"{datetime.fromtimestamp(time_ns // 10**9, UTC):%Y-%m-%d %H:%M:%S}"


def _row(entry: SwitchEntry) -> tuple[object, ...]:
    return (
        entry.epoch,
        _time(entry.time_ns),
        entry.kind.value,
        entry.continues,
        entry.version if entry.run_by is None else f"{entry.version} (run by {entry.run_by})",
        "computed again" if entry.kind == "repair" else _STATES[entry.method],
        "done" if entry.outcome == "converted" else entry.outcome.value,
        "" if entry.start is None else entry.start,
        entry.code,
    )
