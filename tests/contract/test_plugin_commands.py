"""`kubectl sequencer` offers every `sequencer` command that talks to a cluster, also those that are added later."""

import inspect

import typer
from sequencer.cli.app import make_app
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.kubectl.plugin import make_app as make_plugin
from sequencer.cli.kubectl.shared_commands import CHECKS, STORES_ONLY, add_shared_commands
from sequencer.cli.option_groups import Commands

CONNECTION_FLAGS = {
    "--node",
    "--connect",
    "--dir",
    "--profile",
    "--tls-dir",
    "--token-file",
    "--identity",
    "--secret-file",
}
OWN = {"status", "finalize"}
"""The plugin's commands of these names have other options. `connect -- sequencer status` runs the other one."""


def commands(app):
    """Return the visible commands of an application by their words, each with its visible flags."""

    def walk(command, path):
        if not hasattr(command, "commands"):
            shown = [one for one in command.params if not getattr(one, "hidden", False)]
            yield " ".join(path), [flag for one in shown for flag in one.opts + one.secondary_opts]
        for name, inner in getattr(command, "commands", {}).items():
            if not inner.hidden:
                yield from walk(inner, (*path, name))

    return dict(walk(typer.main.get_command(app), ()))


def test_every_command_with_a_connection_is_offered_with_its_other_options():
    plugin = commands(make_plugin())
    wanted = {
        path: flags
        for path, flags in commands(make_app()).items()
        if {"--node", "--connect"} & set(flags) and not path.startswith("profile ")
    }
    assert wanted.keys() >= {
        "publish",
        "doctor",
        "log export",
        "service canary status",
        *CHECKS,
        *STORES_ONLY,
    }
    assert wanted.keys() <= plugin.keys()
    # A sweep starts a cluster of its own, so the plugin leaves it out.
    assert "--sweep" not in plugin["bench"]
    wanted["bench"] = wanted["bench"][wanted["bench"].index("--profile") :]
    for path in wanted.keys() - OWN:
        assert set(wanted[path]) - CONNECTION_FLAGS <= set(plugin[path]), path
        assert not CONNECTION_FLAGS & set(plugin[path]), path
    for path, flags in plugin.items():
        assert {"-n", "--namespace", "--context"} <= set(flags), path
        assert len(flags) == len(set(flags)), path


def test_a_new_command_needs_no_entry():
    def audit(options: ConnectionOptions) -> None:
        """Audit a cluster.

        Example: sequencer books audit --node 10.0.0.1:7401
        """

    source, group, plugin = Commands(), Commands(), Commands()
    group.command()(audit)
    source.add_typer(group, name="books")
    add_shared_commands(plugin, source)
    assert "--namespace" in commands(plugin)["books audit"]
    (shared,) = plugin.registered_groups[0].typer_instance.registered_commands
    assert inspect.cleandoc(shared.help).endswith("Example: kubectl sequencer books audit")
