"""`sequencer reader`: assembles the commands that run, show and direct readers."""

from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.reader.kafka import move, offsets
from sequencer.cli.reader.orders import delete, rebuild, retry, skip
from sequencer.cli.reader.run import run
from sequencer.cli.reader.status import list_readers, status

app = Commands(
    help="Run readers, which carry the log to the outside; show and repair them.", no_args_is_help=True
)
app.command(epilog=EPILOG)(run)
app.command("list", epilog=EPILOG)(list_readers)
for command in (status, skip, retry, rebuild, delete, offsets, move):
    app.command(epilog=EPILOG)(command)
