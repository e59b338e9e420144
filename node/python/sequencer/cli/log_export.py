"""`sequencer log export`: writes decoded messages to a Parquet file."""

from pathlib import Path
from typing import Annotated

import typer

from sequencer.cli.log_options import FromOption, LogStoresOption
from sequencer.cli.output import print_text
from sequencer.cli.store_option import stores_of
from sequencer.cli.typed_messages import TypesOption, load_types
from sequencer.errors import FailedError
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.local.cluster import DEFAULT_DIRECTORY, data_path

DEV_LOG = data_path(DEFAULT_DIRECTORY, 1)


def export(
    file: Annotated[Path, typer.Argument(help="Parquet file to write; only an earlier export is replaced.")],
    log: Annotated[Path, typer.Option("--log", help="Data directory of a node.")] = DEV_LOG,
    from_position: FromOption = None,
    types: TypesOption = None,
    stores: LogStoresOption = None,
) -> None:
    """Write the committed messages and outputs of some classes to a Parquet file, one row each. Needs pyarrow.

    With one class, each field is a column. With several, each class is a column, and `type` names the filled one.
    The log from before a trim or a restore is read from the stores. If they lack it, the command fails.
    """
    from sequencer.replay import RecordedLog

    known = load_types(types)
    if known is None or not known.classes:
        raise typer.BadParameter("name a module with message classes: --types MODULE.")
    collect_rarely()
    recorded, begin = RecordedLog(log, stores=stores_of(stores, None) or None), from_position or 0
    try:
        rows = recorded.to_parquet(file, *known.classes.values(), begin=begin)
    except OSError as error:
        raise FailedError(f"{file} cannot be written: {error.strerror or error}.") from error
    print_text(
        f"Wrote {rows:,} messages to {file}, from position {begin} to {max(begin, recorded.committed)}."
    )
