"""`sequencer token`: prints a token for the HTTP gateways of `sequencer manifests --dev`."""

from typing import Annotated

import typer

from sequencer.cli.output import print_text


def token(
    caller: Annotated[
        str, typer.Argument(metavar="NAME[:ROLE,...]", help="The caller, with its roles.", show_default=False)
    ],
) -> None:
    """Print a token that is valid for 12 hours, at the HTTP gateways of your own `sequencer manifests --dev`.

    The first of the two commands creates the key in ~/.config/sequencer. A gateway with `tokens` refuses such a token.

    Example: curl localhost:8000/balance --oauth2-bearer "$(sequencer token ann)"
    """
    # The libraries for tokens load slowly.
    from sequencer.http_gateway.dev_issuer import dev_token

    name, _, roles = caller.partition(":")
    if not name:
        raise typer.BadParameter("Name the caller, as in `ann` or `bob:staff,audit`.")
    print_text(dev_token(name, [one for one in roles.split(",") if one]))
