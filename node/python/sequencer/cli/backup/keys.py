"""`sequencer backup encrypt`: change the key of a store, or turn its encryption on or off."""

from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._problems import Problem, Step
from sequencer.cli.backup.stores import open_stores
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.output import ItemsOption, Output, print_json, print_note, print_text
from sequencer.cli.progress import byte_progress
from sequencer.errors import FailedError

if TYPE_CHECKING:
    from sequencer.backup import Encrypted


def encrypt(
    options: ConnectionOptions,
    *,
    is_off: Annotated[
        bool,
        typer.Option("--off", help="Store all objects as plain text instead, and refuse writers with a key."),
    ] = False,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Encrypt all objects of all clusters in the stores with the first key of SEQUENCER_STORE_KEY.

    The variable must also contain the old keys. Give the archiver, replicas and gateways the same value first, because
    the stores refuse writers with other keys from now on. This command may be interrupted and repeated.

    Example: sequencer backup encrypt --store s3://backups/main
    """
    if options.cluster is not None:
        raise typer.BadParameter("all clusters of a store share its key. Leave out --cluster.")
    stores = open_stores(options, changes=True)
    print_note("Each store takes 20 s at least, until all writers have seen the change.")
    with byte_progress(objects="storing objects again") as show:
        found = stores.encrypt(is_off=is_off, on_progress=partial(show, "objects"))
    if output is Output.JSON:
        print_json(found)
    else:
        for one in found:
            _print_result(one)
    if left := sum(sum(one.left.values()) for one in found):
        text = f"Objects that could not be read, and are unchanged: {left}."
        step = Step(
            "Keep the old keys. Add missing keys to SEQUENCER_STORE_KEY, repair damage as {command} advises, and "
            "repeat this command.",
            "backup verify",
        )
        raise Problem("objects_unread", text, {"objects": left}, (step,)).error(FailedError)


def _print_result(one: Encrypted) -> None:
    for error in one.errors:
        print_text(error)
    form = "as plain text" if one.key == "plain" else f"with the key {one.key}"
    print_text(f"Objects in {one.store} that were stored again {form}: {one.rewritten}.")
    if not one.left:
        print_text(f"This store needs no {'key' if one.key == 'plain' else 'other key'} any more.")
