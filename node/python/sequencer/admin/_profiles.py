"""Saved profiles: one file for each cluster, with addresses and the paths of secrets, but never a secret.

```text
$XDG_CONFIG_HOME/sequencer/profiles/NAME.toml
$XDG_CONFIG_HOME/sequencer/default-profile     the name that `sequencer profile use` has chosen
```
"""

import json
import os
import re
import tempfile
from pathlib import Path

import msgspec

from sequencer._problems import Problem, Step
from sequencer._system import _paths
from sequencer._system._platform import sync
from sequencer._text._text_files import EncodingError, parse_toml, read_text_file
from sequencer.errors import ConfigError

_NAME = re.compile("[A-Za-z0-9][A-Za-z0-9._-]{0,63}")


class Profile(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """The settings of a `Connection`, with paths in place of its secrets. An empty field is not set.

    Attributes:
        admin_endpoints: Admin endpoints of nodes, as host:port or URL.
        addresses: Addresses at which members serve the log, as host:port.
        cluster: UUID of the cluster.
        directory: Directory of a cluster that `sequencer dev` runs; it replaces the three fields above.
        identity: Name of the credentials for the log.
        secret_file: File with the secret of these credentials.
        token_file: File with the token for the admin endpoints.
        tls: Directory with ca.crt, tls.crt and tls.key.
        stores: URLs of the object stores with snapshots and the older log.
        replica_addresses: Metrics addresses of replicas, as host:port; needed only if those that the leader knows
            cannot be reached.
    """

    admin_endpoints: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    cluster: str = ""
    directory: str = ""
    identity: str = ""
    secret_file: str = ""
    token_file: str = ""
    tls: str = ""
    stores: tuple[str, ...] = ()
    replica_addresses: tuple[str, ...] = ()


def settings_directory() -> Path:
    """Return the folder of the user's own settings."""
    base = Path(os.environ.get("XDG_CONFIG_HOME", ""))
    return (base if base.is_absolute() else Path(os.path.expanduser("~/.config"))) / "sequencer"  # noqa: PTH111  # raises nothing without a home


class Profiles:
    """The saved profiles of a user. Each change replaces one file atomically.

    Args:
        directory: Default: `sequencer` in XDG_CONFIG_HOME, or in ~/.config.
    """

    def __init__(self, directory: str | Path | None = None) -> None:
        directory = settings_directory() if directory is None else directory
        self._profiles, self._default = Path(directory, "profiles"), Path(directory, "default-profile")

    def names(self) -> list[str]:
        """Return the names of all profiles, sorted."""
        return sorted(path.stem for path in self._profiles.glob("*.toml") if _NAME.fullmatch(path.stem))

    def path(self, name: str) -> Path:
        """Return the file of a profile.

        Raises:
            ConfigError: The name is invalid.
        """
        if not _NAME.fullmatch(name):
            raise ConfigError(
                f"{name!r} is not the name of a profile. Use up to 64 letters, digits, '.', '_' and '-', and begin "
                "with a letter or digit.",
                path="profile",
            )
        return self._profiles / f"{name}.toml"

    def read(self, name: str) -> Profile:
        """Return a profile. Relative paths in its file begin at the directory of that file.

        Raises:
            ConfigError: The profile does not exist, or is invalid.
        """
        path = self._existing(name)
        try:
            return _checked(msgspec.convert(parse_toml(read_text_file(path)), Profile), path.parent)
        except (OSError, EncodingError, ValueError, msgspec.ValidationError) as error:
            raise ConfigError(f"{path} cannot be read: {error}.", path="profile") from error

    def save(self, name: str, profile: Profile) -> None:
        """Create or replace a profile. Its paths are saved as absolute ones.

        Raises:
            ConfigError: The name is invalid, or the profile does not select one cluster.
        """
        try:
            fields = msgspec.to_builtins(_checked(profile, Path.cwd()))
        except ValueError as error:
            raise ConfigError(f"Profile {name} cannot be saved: {error}.", path="profile") from error
        # Strings and arrays of JSON are valid TOML, except for the character DEL.
        text = "".join(f"{key} = {json.dumps(value, ensure_ascii=False)}\n" for key, value in fields.items())
        _replace(self.path(name), text.replace("\x7f", "\\u007f"))

    def delete(self, name: str) -> None:
        """Delete a profile. If it is the default, there is no default afterwards.

        Raises:
            ConfigError: The profile does not exist.
        """
        path = self._existing(name)
        if self.default() == name:
            self.use(None)
        path.unlink()

    def default(self) -> str | None:
        """Return the name of the default profile; None if there is none."""
        try:
            return self._default.read_text(encoding="utf-8", errors="replace").strip() or None
        except FileNotFoundError, NotADirectoryError:
            return None

    def use(self, name: str | None) -> None:
        """Make a profile the default; with None, there is no default afterwards.

        Raises:
            ConfigError: The profile does not exist, or is invalid.
        """
        if name is None:
            self._default.unlink(missing_ok=True)
        else:
            self.read(name)
            _replace(self._default, f"{name}\n")

    def _existing(self, name: str) -> Path:
        if not _paths.exists(path := self.path(name)):
            text = f"There is no profile {name}. Profiles: {', '.join(self.names()) or 'none'}."
            step = Step("Save one with {command}.", "profile save", (name, "--node", "HOST:PORT"))
            raise Problem("no_profile", text, {"profile": name}, (step,)).error(ConfigError, path="profile")
        return path


def _checked(profile: Profile, start: Path) -> Profile:
    """Return the profile with absolute paths.

    Raises:
        ValueError: It does not select one cluster, or is incomplete.
    """
    if bool(profile.directory) == bool(profile.admin_endpoints or profile.addresses):
        raise ValueError("it needs either `directory`, or `admin_endpoints` or `addresses`")
    if bool(profile.identity) != bool(profile.secret_file):
        raise ValueError("`identity` and `secret_file` must be used together")
    if profile.addresses and not (profile.cluster or profile.admin_endpoints):
        raise ValueError("`addresses` need `cluster` or `admin_endpoints`")
    if any("@" in one for one in profile.admin_endpoints):
        raise ValueError("an admin endpoint must not contain credentials")
    paths = {name: getattr(profile, name) for name in ("directory", "secret_file", "token_file", "tls")}
    absolute = {name: _absolute(path, start) for name, path in paths.items() if path}
    stores = tuple(one if "://" in one else _absolute(one, start) for one in profile.stores)
    return msgspec.structs.replace(profile, stores=stores, **absolute)


def _absolute(path: str, start: Path) -> str:
    """Return a path without `..`, which needs the directory before it. Links behind the last `..` stay links."""
    parts = (start / os.path.expanduser(path)).parts  # noqa: PTH111  # raises nothing without a home
    up = max((at + 1 for at, part in enumerate(parts) if part == ".."), default=0)
    return str(Path(os.path.realpath(Path(*parts[:up])), *parts[up:]) if up else Path(*parts))


def _replace(path: Path, text: str) -> None:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    descriptor, temporary = tempfile.mkstemp(dir=path.parent, prefix=".")
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            sync(descriptor)
        Path(temporary).replace(path)
    finally:
        Path(temporary).unlink(missing_ok=True)
