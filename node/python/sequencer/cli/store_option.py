"""The option `--store`, which names object stores, and its default."""

import os
from pathlib import Path
from typing import Annotated

import typer

from sequencer.errors import ConfigError
from sequencer.local.cluster import CLUSTER_FILE, read_cluster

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
    if given:
        _check(given)
        return tuple(given)
    if directory is None:
        return ()
    if (directory / CLUSTER_FILE).exists() and (stores := read_cluster(directory).stores):
        return stores
    return ((directory / "store").absolute().as_uri(),)


def _check(urls: list[str]) -> None:
    # The import takes long, and most commands need no store.
    from sequencer.object_store import Location

    if urls == os.environ.get("SEQUENCER_STORE", "").split():
        for word in urls[1:]:
            if "://" not in word and not word.startswith(("/", "./", "../", "~")):
                raise ConfigError(
                    f"Spaces separate the stores in SEQUENCER_STORE, and {word.partition('?')[0]!r} is no URL. Write "
                    "%20 for a space in a URL, as in file:///mnt/my%20backups.",
                    path="SEQUENCER_STORE",
                )
    for url in urls:
        Location.parse(url)
