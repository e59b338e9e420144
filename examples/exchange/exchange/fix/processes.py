"""Starts a pair of FIX gateways on this host, with one counterparty for each version of FIX."""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from sequencer.local import Process

from exchange.processes import start

DICTIONARY: Final = Path(__file__).with_name("orders.xml")
COMP_ID: Final = "EXCHANGE"
Counterparties = Mapping[str, Mapping[str, str | float]]
"""Settings of counterparties as in the gateway's file, by name. All use `DICTIONARY`."""
COUNTERPARTIES: Final[Counterparties] = {
    "trader44": {"comp_id": "TRADER44", "version": "FIX.4.4", "account": "3"},
    "trader42": {"comp_id": "TRADER42", "version": "FIX.4.2", "account": "4"},
    "trader50": {"comp_id": "TRADER50", "version": "FIXT.1.1", "account": "3", "cancel_on_disconnect_s": 5},
}


def fix_gateway(
    directory: Path,
    name: str,
    port: int,
    options: Sequence[str] = (),
    counterparties: Counterparties = COUNTERPARTIES,
) -> Process:
    """Write the configuration of a gateway of the group `fix`, and start it.

    Args:
        options: Additional options for `sequencer gateway`.
    """
    lines = [f"port = {port}", f'comp_id = "{COMP_ID}"']
    for counterparty, settings in counterparties.items():
        values = {**settings, "dictionary": str(DICTIONARY)}
        lines += ["", f"[counterparties.{counterparty}]"]
        lines += [f"{key} = {json.dumps(value, ensure_ascii=False)}" for key, value in values.items()]
    config = directory / f"fix-{name}.toml"
    config.write_text("\n".join([*lines, ""]), encoding="utf-8")
    return start(
        f"FIX gateway {name}",
        [
            *("sequencer.cli", "gateway", "exchange.fix.gateway:ExchangeGateway", "--dir", str(directory)),
            *("--group", "fix", "--name", name, "--config", str(config), "--stop-with-stdin", *options),
        ],
        directory / f"fix-{name}.log",
    )
