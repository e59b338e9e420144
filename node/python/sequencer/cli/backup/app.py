"""`sequencer backup`: assembles the commands that copy the log to object stores, and that use what is stored."""

from sequencer.cli.backup.cluster import activate, archiver, release_hold
from sequencer.cli.backup.drill import drill
from sequencer.cli.backup.keys import encrypt
from sequencer.cli.backup.lost import lost
from sequencer.cli.backup.restore import fetch, restore
from sequencer.cli.backup.salvage import salvage
from sequencer.cli.backup.snapshots import delete, list_snapshots, upload
from sequencer.cli.backup.stores import make_key
from sequencer.cli.backup.verify import status, verify
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.replay import COMMAND_EPILOG as REPLAY_EPILOG

app = Commands(
    help="Copy the log to object stores; restore clusters; list, verify and delete what is stored.",
    no_args_is_help=True,
)
app.command("archiver", epilog=EPILOG)(archiver)
app.command("status", epilog=EPILOG)(status)
app.command("verify", epilog=EPILOG)(verify)
app.command("drill", epilog=REPLAY_EPILOG)(drill)
app.command("restore", epilog=EPILOG)(restore)
app.command("salvage", epilog=EPILOG)(salvage)
app.command("activate", epilog=EPILOG)(activate)
app.command("lost", epilog=EPILOG)(lost)
app.command("fetch", epilog=EPILOG)(fetch)
app.command("list", epilog=EPILOG)(list_snapshots)
app.command("delete", epilog=EPILOG)(delete)
app.command("upload", epilog=EPILOG)(upload)
app.command("release-hold", epilog=EPILOG)(release_hold)
app.command("new-key", epilog=EPILOG)(make_key)
app.command("encrypt", epilog=EPILOG)(encrypt)
