"""`sequencer service`: assembles the commands that run and change services."""

from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands, RunByDefault
from sequencer.cli.service import canary, change, expect, history, repair, run, status, switch

_RUN = "run"
_START_HELP = """Run one replica of a new version beside the active one.

It gets a copy of the state from the active version, and compares its answers with those in the log until it is
promoted. Start an older version in the same way to roll back to it. Without --previous and --recompute, this is
`service run --standby`.

Example: sequencer service canary start ledger:Ledger --version 2 --replica 2
"""

app = Commands(
    cls=RunByDefault,
    no_args_is_help=True,
    help="Run a replica of a service with `sequencer service module:Class`, or change a service.",
    epilog=EPILOG,
)

app.command(_RUN, epilog=EPILOG)(run.run)
app.command(epilog=EPILOG)(status.status)
app.command(epilog=EPILOG)(history.history)
app.command(epilog=EPILOG)(change.snapshot)
app.command(epilog=EPILOG)(switch.promote)
app.command(epilog=EPILOG)(switch.rollback)
app.command(epilog=EPILOG)(switch.abort)
app.command(epilog=EPILOG)(change.skip)
app.command(epilog=EPILOG)(repair.repair)
app.command(epilog=EPILOG)(change.resume)
app.command(epilog=EPILOG)(change.force_promote)
app.command(epilog=EPILOG)(change.rewind)
app.command(epilog=EPILOG)(change.take_over)
app.command(epilog=EPILOG)(expect.expect)
app.command(epilog=EPILOG)(change.delete)
canary.app.command("start", help=_START_HELP, epilog=EPILOG)(run.start)
app.add_typer(canary.app, name="canary")
