"""`sequencer profile`: saves the options that select a cluster under a name."""

from typing import Annotated

import msgspec
import typer

from sequencer._problems import Problem, Step
from sequencer._system import _paths
from sequencer.admin import Profile, Profiles
from sequencer.admin._selection import check_stores
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import (
    ItemsOption,
    Output,
    OutputOption,
    as_advice,
    make_table,
    print_json,
    print_table,
    print_text,
)
from sequencer.errors import ConfigError, FailedError, UnavailableError

app = Commands(help="Save how to reach a cluster, and select it by name.", no_args_is_help=True)

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Name of the profile.", show_default=False)]


@app.command(epilog=EPILOG)
def save(
    *,
    name: NameArgument,
    options: ConnectionOptions,
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Replace a profile with this name.")] = False,
    offline: Annotated[
        bool,
        typer.Option("--offline", help="Save it without asking a node, and so without the cluster's UUID."),
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Save what the connection options and their variables select. Only the paths of secrets are saved.

    A node must answer. The profile then has the cluster's UUID, and refuses another cluster at the same address.

    Example: sequencer profile save prod --node 10.0.0.1:7401 --tls-dir certificates/operator
    """
    profiles, settings = Profiles(), options.selection.settings
    if _paths.exists(profiles.path(name)) and not overwrite:
        text = f"Profile {name} exists."
        step = Step("Add --overwrite to replace it.")
        raise Problem("already_exists", text, {"profile": name}, (step,)).error(FailedError)
    if offline:
        check_stores(settings.stores)
    else:
        try:
            cluster = options.admin().check()
        except UnavailableError as error:
            text = f"{error} Nothing was saved; add --offline to save the profile without an answer."
            raise UnavailableError(text, retry_after_s=error.retry_after_s) from error
        # A directory of `sequencer dev` gets a new cluster whenever it is deleted.
        settings = settings if settings.directory else msgspec.structs.replace(settings, cluster=cluster)
    profiles.save(name, settings)
    _print_profile(profiles, name, output)
    if output is Output.TEXT:
        step = Step(
            f"Select it with --profile {name}, or make it the default with {{command}}.",
            "profile use",
            (name,),
        )
        print_text(as_advice(step))


@app.command("list", epilog=EPILOG)
def list_profiles(output: ItemsOption = Output.TEXT) -> None:
    """List the saved profiles.

    Example: sequencer profile list
    """
    profiles = Profiles()
    names, default = profiles.names(), profiles.default()
    found = {name: _read(profiles, name) for name in names}
    if output is Output.JSON:
        print_json([_to_json(profiles, name, one) for name, one in found.items()])
    elif found:
        rows = [(name, "yes" if name == default else "", *_summary(one)) for name, one in found.items()]
        print_table(make_table(("profile", "default", "cluster", "reached at"), rows))
    else:
        step = Step("Save one with {command}.", "profile save", ("NAME", "--node", "HOST:PORT"))
        print_text(f"There is no profile. {as_advice(step)}")


@app.command(epilog=EPILOG)
def show(name: NameArgument, output: OutputOption = Output.TEXT) -> None:
    """Print the settings of a profile, and where its file is.

    Example: sequencer profile show prod
    """
    _print_profile(Profiles(), name, output)


@app.command(epilog=EPILOG)
def use(
    name: Annotated[str | None, typer.Argument(metavar="[NAME]", help="Name of the profile.")] = None,
    none: Annotated[bool, typer.Option("--none", help="Have no default profile.")] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Make a profile the default for commands that you type without connection options.

    Scripts never use the default, and neither do commands in a directory with .sequencer.

    Example: sequencer profile use prod
    """
    if (name is None) != none:
        raise typer.BadParameter("give either the name of a profile or --none.")
    Profiles().use(name)
    if output is Output.JSON:
        print_json({"ok": True, "default": name})
    elif name is None:
        print_text("There is no default profile now.")
    else:
        print_text(
            f"Profile {name} is the default for commands that you type, except in directories with .sequencer. "
            f"Scripts need --profile {name} or SEQUENCER_PROFILE={name}."
        )


@app.command(epilog=EPILOG)
def delete(name: NameArgument, output: OutputOption = Output.TEXT) -> None:
    """Delete a profile. The files that it names stay.

    Example: sequencer profile delete staging
    """
    Profiles().delete(name)
    if output is Output.JSON:
        print_json({"ok": True, "name": name})
    else:
        print_text(f"Profile {name} was deleted.")


def _print_profile(profiles: Profiles, name: str, output: Output) -> None:
    profile = profiles.read(name)
    if output is Output.JSON:
        print_json(_to_json(profiles, name, profile))
        return
    print_text(
        f"Profile {name}{', the default,' if profiles.default() == name else ''} is in {profiles.path(name)}:"
    )
    for key, value in msgspec.to_builtins(profile).items():
        print_text(f"  {key}: {value if isinstance(value, str) else ', '.join(value)}")


def _read(profiles: Profiles, name: str) -> Profile | ConfigError:
    """Return a profile or its error, so that one invalid file does not hide the other profiles."""
    try:
        return profiles.read(name)
    except ConfigError as error:
        return error


def _summary(found: Profile | ConfigError) -> tuple[str, str]:
    if isinstance(found, ConfigError):
        return "", str(found)
    return found.cluster, ", ".join(found.admin_endpoints or found.addresses) or found.directory


def _to_json(profiles: Profiles, name: str, found: Profile | ConfigError) -> dict[str, object]:
    return {
        "name": name,
        "is_default": name == profiles.default(),
        "path": str(profiles.path(name)),
        "settings": msgspec.structs.asdict(found) if isinstance(found, Profile) else None,
        "error": None if isinstance(found, Profile) else str(found),
    }
