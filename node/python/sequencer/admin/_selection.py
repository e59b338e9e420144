"""Decides which cluster flags, variables and profiles select; docs/guides/connect.md states the rules for users.

1. One source names the cluster: the flags, else the variables, else ./.sequencer, else the default profile.
2. Flags for credentials, TLS and stores apply to whichever cluster that is.
3. A profile takes nothing from variables.
4. A token or secret in variables does not apply if the variables name another cluster than the flags.
5. A directory of certificates may name its cluster, as the operator's Secrets for programs do. Its addresses count as
   variables if nothing else names a cluster, and its UUID completes addresses from anywhere.
"""

import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from sequencer._cluster_file import CLUSTER_FILE, DEFAULT_DIRECTORY, read_local_cluster
from sequencer._problems import Problem, Step
from sequencer._system import _paths, _tls
from sequencer._text._text_files import EncodingError, read_text_file
from sequencer.admin._profiles import Profile, Profiles
from sequencer.errors import ConfigError

CONTRADICTION = "connection"
"""`ConfigError.path` for settings that contradict each other, or that are incomplete."""
MOUNT = Path("/etc/sequencer-tls")
"""Directory at which a pod mounts the Secret of its identity, and then needs no variable."""


@dataclass(frozen=True)
class Selection:
    """Settings of the selected cluster.

    Attributes:
        profile: Name of the profile that they come from; empty for none.
        ignored: Variables with a token or secret that do not apply, because they may be meant for another cluster.
    """

    settings: Profile
    profile: str = ""
    ignored: tuple[str, ...] = ()


def select_cluster(flags: Profile, *, profile: str = "", fallback: str = "") -> Selection:
    """Combine flags, variables and profiles.

    Args:
        profile: Value of --profile.
        fallback: Profile to use in place of ./.sequencer, if no flag and no variable is set.

    Raises:
        ConfigError: One source names two clusters, or a profile cannot be read.
    """
    variables, named = _read_variables(), os.environ.get("SEQUENCER_PROFILE", "")
    if not (profile or named or any(_has_address(one) or one.directory for one in (flags, variables))):
        variables = _with_mounted_cluster(variables, flags.tls or variables.tls or str(MOUNT))
    elif not profile:
        flags, variables = (_with_certified_id(one, flags.tls or variables.tls) for one in (flags, variables))
    if profile and (_has_address(flags) or flags.directory):
        text = "--profile selects a cluster, so it cannot be used with --node, --connect or --dir."
        step = Step(
            "To add addresses to the profile, edit its file; {command} prints the path.",
            "profile show",
            (profile,),
        )
        raise Problem("usage", text, {"profile": profile}, (step,)).error(contradiction)
    ignored: tuple[str, ...] = ()
    if _has_address(flags) or flags.directory:
        place = flags
        if named or (_has_address(variables) and not _is_same_cluster(flags, variables)):
            ignored = tuple(filter(os.environ.get, ("SEQUENCER_ADMIN_TOKEN_FILE", "SEQUENCER_SECRET_FILE")))
            variables = replace(variables, identity="", secret_file="", token_file="", replica_addresses=())
    elif profile:
        return _from_profile(profile, flags)
    elif sum(map(bool, (named, _has_address(variables), variables.directory))) > 1:
        names = ("SEQUENCER_PROFILE", "SEQUENCER_ADMIN", "SEQUENCER_ADDRESSES", "SEQUENCER_DIR")
        raise contradiction(
            f"The variables {' and '.join(filter(os.environ.get, names))} may select different clusters. Unset one, "
            "or select the cluster with a flag."
        )
    elif _has_address(variables):
        _check_no_other_local_cluster(variables)
        place = variables
    elif named or (fallback and flags == variables == Profile()):
        return _from_profile(named or fallback, flags)
    else:
        place = Profile()
    directory = flags.directory or variables.directory or str(DEFAULT_DIRECTORY)
    found = replace(
        variables,
        admin_endpoints=place.admin_endpoints or _endpoints_in(directory, place),
        addresses=place.addresses,
        cluster=place.cluster,
        directory="" if _has_address(place) else directory,
    )
    return Selection(_with_flags(found, flags), ignored=ignored)


def check_variables(settings: Profile) -> None:
    """Check that the settings from variables are complete.

    Raises:
        ConfigError: A variable is missing; `path` is its name.
    """

    def missing(name: str, advice: str) -> ConfigError:
        return ConfigError(f"The variable {name} is not set. {advice}", path=name)

    if settings.addresses and not (settings.cluster or settings.admin_endpoints):
        raise missing("SEQUENCER_CLUSTER", "SEQUENCER_ADDRESSES needs it: set it to the UUID of the cluster.")
    if settings.identity and not settings.secret_file:
        raise missing(
            "SEQUENCER_SECRET_FILE", "SEQUENCER_IDENTITY needs it: set it to the file with the secret."
        )
    if settings.secret_file and not settings.identity:
        raise missing(
            "SEQUENCER_IDENTITY", "SEQUENCER_SECRET_FILE needs it: set it to the name of the credentials."
        )
    is_default = settings.directory and not os.environ.get("SEQUENCER_DIR")
    if is_default and not _paths.exists(DEFAULT_DIRECTORY / CLUSTER_FILE):
        text = (
            f"The variable SEQUENCER_ADDRESSES is not set. Neither {Path(settings.tls or MOUNT, 'addresses')} nor "
            f"{DEFAULT_DIRECTORY / CLUSTER_FILE} exists, so nothing names a cluster."
        )
        steps = (
            Step(f"In a pod, mount the Secret CLUSTER-tls-clients at {settings.tls or MOUNT}."),
            Step("On your own host, start {command},", "dev"),
            Step(
                "or run the program with {command}.",
                "sequencer",
                ("connect", "--", "PROGRAM"),
                program="kubectl",
            ),
        )
        raise Problem("no_cluster_named", text, {}, steps).error(ConfigError, path="SEQUENCER_ADDRESSES")


def is_near_dev_cluster() -> bool:
    """Return whether the current directory, or the project around it, may have a cluster of `sequencer dev`.

    The default profile must not apply there: a user who has only changed to `tests/` still means that cluster. Replicas
    and gateways of any cluster keep their state in ./.sequencer too, and that alone does not count.
    """
    with suppress(OSError):
        for parent in Path.cwd().parents:
            if _paths.exists(parent / "pyproject.toml") and _paths.exists(
                parent / DEFAULT_DIRECTORY / CLUSTER_FILE
            ):
                return True
    try:
        names = {one.name for one in DEFAULT_DIRECTORY.iterdir()}
    except OSError:
        return os.path.lexists(DEFAULT_DIRECTORY)
    return not names or not names <= {"services", "gateways"}


def split_addresses(texts: list[str]) -> list[str]:
    """Return the addresses in all texts. Each may contain several, separated by commas."""
    return [part.strip() for text in texts for part in text.split(",") if part.strip()]


def check_stores(urls: tuple[str, ...]) -> None:
    """Check the URLs of stores.

    Raises:
        ConfigError: A URL names no store.
    """
    if not urls:
        return
    # The import takes long, and most commands need no store.
    from sequencer.object_store import Location

    if list(urls) == os.environ.get("SEQUENCER_STORE", "").split():
        for word in urls[1:]:
            if "://" not in word and not word.startswith(("/", "./", "../", "~")):
                raise ConfigError(
                    f"Spaces separate the stores in SEQUENCER_STORE, and {word.partition('?')[0]!r} is no URL. Write "
                    "%20 for a space in a URL, as in file:///mnt/my%20backups.",
                    path="SEQUENCER_STORE",
                )
    for url in urls:
        Location.parse(url)


def contradiction(text: str) -> ConfigError:
    """Return the error for settings that contradict each other, or that are incomplete."""
    return ConfigError(text, path=CONTRADICTION)


def _read_variables() -> Profile:
    def read(name: str) -> str:
        return os.environ.get(name, "")

    return Profile(
        admin_endpoints=tuple(split_addresses([read("SEQUENCER_ADMIN")])),
        addresses=tuple(split_addresses([read("SEQUENCER_ADDRESSES")])),
        cluster=read("SEQUENCER_CLUSTER"),
        directory=read("SEQUENCER_DIR"),
        identity=read("SEQUENCER_IDENTITY"),
        secret_file=read("SEQUENCER_SECRET_FILE"),
        token_file=read("SEQUENCER_ADMIN_TOKEN_FILE"),
        tls=_tls.own_directory(),
        stores=tuple(read("SEQUENCER_STORE").split()),
        replica_addresses=tuple(split_addresses([read("SEQUENCER_REPLICA_ADDRESSES")])),
    )


def _with_mounted_cluster(variables: Profile, tls: str) -> Profile:
    if not (addresses := split_addresses([_read_beside_certificates(tls, "addresses")])):
        return variables
    return _with_certified_id(replace(variables, addresses=tuple(addresses), tls=tls), tls)


def _with_certified_id(settings: Profile, tls: str) -> Profile:
    if settings.cluster or settings.admin_endpoints or not (settings.addresses and tls):
        return settings
    return replace(settings, cluster=_read_beside_certificates(tls, "cluster"))


def _read_beside_certificates(tls: str, name: str) -> str:
    path = Path(tls, name)
    try:
        return read_text_file(path).strip()
    except FileNotFoundError, NotADirectoryError:
        return ""
    except (OSError, EncodingError) as error:
        raise ConfigError(f"{path} cannot be read: {error}.", path=str(path)) from error


def _has_address(settings: Profile) -> bool:
    return bool(settings.admin_endpoints or settings.addresses)


def _check_no_other_local_cluster(variables: Profile) -> None:
    """Refuse the addresses of an application beside another cluster in ./.sequencer, which earlier releases used."""
    if variables.admin_endpoints or not _paths.exists(DEFAULT_DIRECTORY / CLUSTER_FILE):
        return
    if read_local_cluster(DEFAULT_DIRECTORY).cluster.lower() != variables.cluster.lower():
        source = "SEQUENCER_ADDRESSES" if os.environ.get("SEQUENCER_ADDRESSES") else variables.tls
        raise contradiction(
            f"{source} selects another cluster than the one in {DEFAULT_DIRECTORY}. Select one with "
            f"--dir {DEFAULT_DIRECTORY}, or with --connect and --cluster."
        )


def _is_same_cluster(flags: Profile, variables: Profile) -> bool:
    """Return whether the flags only repeat addresses of the variables, or name another port of the same hosts.

    The latter counts only if the variables have no address of that kind, such as --node beside SEQUENCER_ADDRESSES.
    """
    hosts = set(map(_host, (*variables.admin_endpoints, *variables.addresses)))
    kinds = (flags.admin_endpoints, variables.admin_endpoints), (flags.addresses, variables.addresses)
    return _has_address(flags) and all(
        address in known if known else _host(address) in hosts for given, known in kinds for address in given
    )


def _host(address: str) -> str:
    return address.rpartition("://")[2].rsplit(":", 1)[0]


def _endpoints_in(directory: str, place: Profile) -> tuple[str, ...]:
    """Return the admin endpoints in a directory of `sequencer dev`, if it has the very cluster that `place` names."""
    if not (place.addresses and place.cluster):
        return ()
    try:
        found = read_local_cluster(Path(directory))
    except ConfigError:
        return ()
    return found.admin_endpoints if found.cluster == place.cluster else ()


def _from_profile(name: str, flags: Profile) -> Selection:
    return Selection(_with_flags(Profiles().read(name), flags), name)


def _with_flags(found: Profile, flags: Profile) -> Profile:
    if flags.cluster and found.cluster and flags.cluster.lower() != found.cluster.lower():
        raise contradiction(
            f"--cluster is {flags.cluster}, but the profile or the variables select cluster {found.cluster}."
        )
    # A name and its secret belong together.
    credentials = flags if flags.identity or flags.secret_file else found
    return replace(
        found,
        cluster=flags.cluster or found.cluster,
        identity=credentials.identity,
        secret_file=credentials.secret_file,
        token_file=flags.token_file or found.token_file,
        tls=flags.tls or found.tls,
        stores=flags.stores or found.stores,
        replica_addresses=flags.replica_addresses or found.replica_addresses,
    )
