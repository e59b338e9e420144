"""`sequencer backup`: assembles the commands that copy the log to object stores, and that use what is stored."""

from sequencer.cli.backup.drill import drill
from sequencer.cli.backup.log import activate, copy_log, end, make_key
from sequencer.cli.backup.restore import fetch, restore
from sequencer.cli.backup.snapshots import delete, list_snapshots
from sequencer.cli.backup.verify import ranges, show, verify
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.replay import COMMAND_EPILOG as REPLAY_EPILOG

app = Commands(
    help="Copy the log to object stores; restore clusters; list, verify and delete what is stored.",
    no_args_is_help=True,
)
app.command("list", epilog=EPILOG)(list_snapshots)
app.command("verify", epilog=EPILOG)(verify)
app.command("delete", epilog=EPILOG)(delete)
app.command("show", epilog=EPILOG)(show)
app.command("ranges", epilog=EPILOG)(ranges)
app.command("log", epilog=EPILOG)(copy_log)
app.command("end", epilog=EPILOG)(end)
app.command("activate", epilog=EPILOG)(activate)
app.command("new-key", epilog=EPILOG)(make_key)
app.command("restore", epilog=EPILOG)(restore)
app.command("fetch", epilog=EPILOG)(fetch)
app.command("drill", epilog=REPLAY_EPILOG)(drill)
