"""What the commands that read a backup share: their stores, the cluster, and `--ignore-service`."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated
from uuid import UUID

import typer

from sequencer.cli.store_option import stores_of

if TYPE_CHECKING:
    from sequencer.object_store import ObjectStore

IgnoreOption = Annotated[
    list[str] | None,
    typer.Option(
        "--ignore-service",
        metavar="NAME",
        help="Service or gateway group whose state need not be restorable; may be repeated.",
        envvar="SEQUENCER_IGNORE_SERVICE",
    ),
]


def cluster_uuid(text: str) -> str:
    """Parse the value of an option, and return the UUID as the names of stored objects spell it."""
    try:
        return str(UUID(text))
    except ValueError:
        raise typer.BadParameter(
            f"{text!r} is no UUID. `sequencer backup show` lists the stored clusters."
        ) from None


def existing_stores(given: list[str] | None, directory: Path | None) -> list["ObjectStore"]:
    """Open the stores that `stores_of` names.

    Raises:
        ConfigError: A URL is invalid, or names a directory that does not exist.
    """
    from sequencer.object_store import ObjectStore

    return [ObjectStore(url, must_exist=True) for url in stores_of(given, directory)]


def places_text(stores: Sequence["ObjectStore"]) -> str:
    """Return the URLs of stores, as part of a sentence."""
    return ", ".join(str(store.location) for store in stores)
