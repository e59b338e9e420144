"""`sequencer fix`: assembles the commands for the sessions of FIX gateways."""

from sequencer.cli.exits import EPILOG
from sequencer.cli.fix.changes import hold, release, remove, reset
from sequencer.cli.fix.log import log
from sequencer.cli.fix.sessions import sessions
from sequencer.cli.option_groups import Commands

app = Commands(
    help="Show, hold, release and reset FIX sessions, and read their messages.", no_args_is_help=True
)
for command in (sessions, log, hold, release, reset, remove):
    app.command(epilog=EPILOG)(command)
