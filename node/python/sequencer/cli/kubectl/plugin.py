"""Assembles the commands of the plugin: its own, and those that it shares with `sequencer`.

As in `sequencer.cli.app`, only the modules of the requested command are imported.
"""

from importlib import import_module

from sequencer.cli import app as sequencer_app
from sequencer.cli.option_groups import Commands, program_options

_NAME = "kubectl sequencer"
_CLUSTERS = ("status", "logs", "upgrade", "finalize", "replace", "pause", "resume", "connect")
_VERSIONS = ("canary", "approve", "abort", "rollback")
_MODULES = {"resume": "pause"} | dict.fromkeys(_VERSIONS, "versions")
"""Modules that are not named like their command."""


def make_app(command: str | None = None) -> Commands:
    """Return the application, with only one of its commands if `command` names one, and otherwise with all."""
    app = Commands(
        name=_NAME,
        no_args_is_help=True,
        pretty_exceptions_enable=False,
        add_completion=False,
        context_settings={"help_option_names": ["-h", "--help"]},
        help="Operate and use sequencer clusters on Kubernetes, with your Kubernetes rights. If a namespace has one "
        "cluster, its name may be omitted.",
    )
    app.callback()(program_options)
    own = {
        **{name: app.command(rich_help_panel="Clusters") for name in _CLUSTERS},
        **{name: app.command(rich_help_panel="New versions of services") for name in (*_VERSIONS, "repair")},
    }
    source = None if command in own else sequencer_app.make_app(command)
    is_alone = source is None or len(source.registered_commands) + len(source.registered_groups) == 1
    for name, add in own.items():
        if name == command or not is_alone:
            add(getattr(import_module(f"sequencer.cli.kubectl.{_MODULES.get(name, name)}"), name))
    if source is not None:
        from sequencer.cli.kubectl.shared_commands import add_shared_commands

        add_shared_commands(app, source)
    return app


def main() -> None:
    """Run the plugin."""
    sequencer_app.run_program(make_app, _NAME)
