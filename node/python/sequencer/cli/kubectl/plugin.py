"""The command line of the plugin, and its exit codes."""

import sys
from collections.abc import Callable

from sequencer.cli.app import run_app
from sequencer.cli.kubectl.finalize import finalize
from sequencer.cli.kubectl.logs import logs
from sequencer.cli.kubectl.pause import pause, resume
from sequencer.cli.kubectl.replace import replace
from sequencer.cli.kubectl.status import status
from sequencer.cli.kubectl.top import top
from sequencer.cli.kubectl.transfer import transfer
from sequencer.cli.kubectl.upgrade import upgrade
from sequencer.cli.kubectl.versions import abort, approve, canary, rollback
from sequencer.cli.option_groups import Commands, program_options
from sequencer.cli.streams import protect_streams

_NAME = "kubectl sequencer"
_CLUSTERS: tuple[Callable[..., None], ...] = (
    status,
    top,
    logs,
    upgrade,
    finalize,
    transfer,
    replace,
    pause,
    resume,
)
_VERSIONS: tuple[Callable[..., None], ...] = (canary, approve, abort, rollback)


def make_app() -> Commands:
    """Return the application with all commands."""
    app = Commands(
        name=_NAME,
        no_args_is_help=True,
        pretty_exceptions_enable=False,
        add_completion=False,
        context_settings={"help_option_names": ["-h", "--help"]},
        help="Operate sequencer clusters on Kubernetes. If a namespace has one cluster, its name may be omitted.",
    )
    app.callback()(program_options)
    for command in _CLUSTERS:
        app.command(rich_help_panel="Clusters")(command)
    for command in _VERSIONS:
        app.command(rich_help_panel="New versions of services")(command)
    return app


def main() -> None:
    """Run the plugin."""
    protect_streams()
    sys.exit(run_app(make_app(), name=_NAME))
