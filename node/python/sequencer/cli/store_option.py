"""The option `--store`, which names object stores, and its default."""

from pathlib import Path
from typing import Annotated

import typer

from sequencer._cluster_file import default_stores
from sequencer.admin._selection import check_stores

StoresOption = Annotated[
    list[str] | None,
    typer.Option(
        "--store",
        metavar="URL",
        help="Object store for snapshots, such as s3://bucket/folder or file:///directory; may be repeated.",
        envvar="SEQUENCER_STORE",
        show_default="for a cluster of `sequencer dev`, the stores that it was restored from, or the directory "
        "`store` in --dir",
    ),
]

ReplaceOption = Annotated[
    bool,
    typer.Option(
        "--replace",
        help="Replace the old cluster. If it still runs, it refuses all messages as soon as its `sequencer backup log` "
        "reads this in the store. Without this option, the restored cluster is a copy, whose gateways stay inactive "
        "until `sequencer backup activate`.",
        envvar="SEQUENCER_REPLACE",
    ),
]


def stores_of(given: list[str] | None, directory: Path | None) -> tuple[str, ...]:
    """Return the URLs of the stores.

    Args:
        given: Values of `--store`.
        directory: Directory of a cluster that `sequencer dev` started; None for other clusters, which have no default.

    Raises:
        ConfigError: A given URL names no store.
    """
    check_stores(tuple(given or ()))
    return tuple(given or (() if directory is None else default_stores(directory)))
