"""`sequencer service history`: the switches of a service's versions, as the log has decided them."""

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table, print_text
from sequencer.cli.service.options import NameArgument, ServiceOptions

if TYPE_CHECKING:
    from sequencer.node.service_view import SwitchEntry

_COLUMNS = ("epoch", "time (UTC)", "switch", "from", "to", "state", "result", "position", "code")
_STATES = {
    "transfer": "transferred",
    "in_process": "continued",
    "frame_continued": "continued",
    "frame_recomputed": "its own",
}


def history(*, name: NameArgument, options: ServiceOptions, output: OutputOption = Output.TEXT) -> None:
    """List the last switches of a service's versions, and say why each void one did not happen.

    Example: sequencer service history ledger
    """
    from sequencer.admin._service_health import describe_void

    entries = options.service(name, changes=False).history()
    if output is Output.JSON:
        print_json(entries)
        return
    if not entries:
        print_text(f"{name} has not changed its version since the cluster has version 3.")
        return
    print_table(make_table(_COLUMNS, map(_row, entries), right=("epoch", "position")))
    for entry in entries:
        if entry.outcome == "void":
            print_text(f"Epoch {entry.epoch} is void, because {describe_void(entry)}.")


def _row(entry: "SwitchEntry") -> tuple[object, ...]:
    return (
        entry.epoch,
        f"{datetime.fromtimestamp(entry.time_ns // 10**9, UTC):%Y-%m-%d %H:%M:%S}",
        entry.kind.value,
        entry.continues,
        entry.version if entry.run_by is None else f"{entry.version} (run by {entry.run_by})",
        _STATES[entry.method],
        "done" if entry.outcome == "converted" else entry.outcome.value,
        "" if entry.start is None else entry.start,
        entry.code,
    )
