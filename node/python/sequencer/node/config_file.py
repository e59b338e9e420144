"""Reads a configuration from TOML, and writes it as TOML for users and as JSON for the native node."""

import json
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_args, get_type_hints

import msgspec

from sequencer._native import CLUSTER_VERSION
from sequencer._text._text_files import EncodingError, parse_toml, read_text_file
from sequencer.errors import ConfigError
from sequencer.node.config import NodeConfig
from sequencer.node.config_check import check_config

TOKEN_BYTES_MIN = 32

# Fields for the Python process alone. The native node would reject them as unknown.
FIRST_VERSION_VARIABLE = "SEQUENCER_TEST_FIRST_VERSION"
_PYTHON_ONLY = ("admin", "admin_token_file", "tls_directory")
_WHERE = re.compile(r"^(?P<what>.*?)(?: - at `(?P<path>[^`]*)`)?$", re.DOTALL)
_NAMED_FIELD = re.compile(r"(?:unknown|required) field `(?P<name>[^`]+)`")


def read_config(path: Path) -> NodeConfig:
    """Read and check a configuration file.

    Returns:
        Configuration with all defaults and with absolute paths.

    Raises:
        ConfigError: The file cannot be read, or a field is invalid; the error names the first one.
    """
    return _anchored(read_written_config(path), path.absolute().parent)


def read_written_config(path: Path) -> NodeConfig:
    """Read and check a configuration file like `read_config`, but keep relative paths.

    Raises:
        ConfigError: As `read_config`.
    """
    try:
        text = read_text_file(path)
    except (OSError, EncodingError) as error:
        raise ConfigError(f"{path} cannot be read: {error}.", path="") from error
    try:
        return parse_config(text)
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}", path=error.path) from error


def parse_config(text: str) -> NodeConfig:
    """Parse and check a configuration in TOML.

    Raises:
        ConfigError: A field is invalid; the error names the first one. Its path is empty if the text is not TOML.
    """
    try:
        tree = parse_toml(text)
    except ValueError as error:
        raise ConfigError(f"Invalid TOML: {error}.", path="") from error
    # Unlike a field, a variable does not stop a node of the first release.
    tree["tls_directory"] = tree.get("tls_directory") or os.environ.get("SEQUENCER_NODE_TLS_DIR", "")
    try:
        config = msgspec.convert(tree, NodeConfig, strict=True)
    except msgspec.ValidationError as error:
        raise _config_error(str(error)) from error
    check_config(config)
    return config


def read_admin_token(config: NodeConfig) -> str | None:
    """Read the token of the admin endpoint. Return None if no file is configured.

    Raises:
        ConfigError: The file cannot be read, or the token is too short.
    """
    if not config.admin_token_file:
        return None
    field = "admin_token_file"
    try:
        token = read_token_file(Path(config.admin_token_file))
    except (OSError, ValueError) as error:
        raise ConfigError(
            f"{field}: {config.admin_token_file} cannot be read: {error}.", path=field
        ) from error
    if len(token) < TOKEN_BYTES_MIN:
        raise ConfigError(
            f"{field}: {config.admin_token_file} contains {len(token)} bytes. A token needs at least {TOKEN_BYTES_MIN} "
            "random bytes.",
            path=field,
        )
    return token


def read_token_file(path: Path) -> str:
    """Read a token without surrounding white space. Server and client of the admin endpoint use the same function.

    Raises:
        OSError: The file cannot be read.
        ValueError: The file is empty, or contains characters that HTTP headers cannot carry.
    """
    token = read_text_file(path).strip()
    if not token:
        raise ValueError("it is empty")
    if not token.isascii():
        raise ValueError("it contains characters that are not ASCII")
    if not token.replace("\t", " ").isprintable():
        raise ValueError("it contains several lines, or control characters; write the token in one line")
    return token


def read_first_version() -> int:
    """Return the newest cluster version at which a new cluster may begin. Only tests of older versions lower it.

    Raises:
        ConfigError: The variable names no version of this release.
    """
    text = os.environ.get(FIRST_VERSION_VARIABLE) or str(CLUSTER_VERSION)
    if text not in map(str, range(1, CLUSTER_VERSION + 1)):
        why = f"{FIRST_VERSION_VARIABLE} is {text!r}, but this release has the cluster versions 1 to {CLUSTER_VERSION}."
        raise ConfigError(f"{why} Unset it.", path=FIRST_VERSION_VARIABLE)
    return int(text)


def config_to_json(config: NodeConfig, *, first_version: int = CLUSTER_VERSION) -> bytes:
    """Encode the configuration for the native node, including all defaults.

    Args:
        first_version: Newest cluster version at which a new cluster may begin.
    """
    tree = msgspec.to_builtins(config) | {"first_version": first_version}
    for name in _PYTHON_ONLY:
        del tree[name]
    for peer in tree["peers"]:
        peer.pop("admin", None)
    return msgspec.json.encode(tree)


def config_to_toml(config: NodeConfig) -> str:
    """Write the fields that differ from their defaults as TOML, in the order of the fields."""
    tree = msgspec.to_builtins(config)
    defaults = {
        field.encode_name: msgspec.to_builtins(field.default)
        for field in msgspec.structs.fields(NodeConfig)
        if field.default is not msgspec.NODEFAULT
    }
    changed = {name: value for name, value in tree.items() if name not in defaults or value != defaults[name]}
    return "\n".join(_toml_lines(changed, defaults)) + "\n"


def _toml_lines(tree: dict[str, Any], defaults: dict[str, Any]) -> Iterator[str]:
    """Render plain values first, because TOML assigns all lines after a table header to that table."""
    for name, value in tree.items():
        if not isinstance(value, dict | tuple):
            yield f"{name} = {_toml_value(value)}"
    for name, value in tree.items():
        if isinstance(value, dict):
            yield f"\n[{name}]"
            for key, inner in value.items():
                if inner != defaults[name][key]:
                    yield f"{key} = {_toml_value(inner)}"
        elif isinstance(value, tuple):
            for entry in value:
                yield f"\n[[{name}]]"
                yield from (f"{key} = {_toml_value(inner)}" for key, inner in entry.items())


def _toml_value(value: str | int | bool) -> str:
    # A JSON string is a valid basic string in TOML, with two exceptions: TOML requires an escape for DEL, and does not
    # support surrogate pairs.
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")


def _anchored(config: NodeConfig, folder: Path) -> NodeConfig:
    """Resolve relative paths against the directory of the configuration file, not the working directory."""

    def anchor(text: str) -> str:
        return str(folder / text) if text else text

    credentials = tuple(
        msgspec.structs.replace(credential, secret_file=anchor(credential.secret_file))
        for credential in config.credentials
    )
    return msgspec.structs.replace(
        config,
        directory=anchor(config.directory),
        admin_token_file=anchor(config.admin_token_file),
        tls_directory=anchor(config.tls_directory),
        credentials=credentials,
    )


def _config_error(text: str) -> ConfigError:
    """Convert an error text of msgspec to a path and a sentence.

    Example of a text: "Expected `int`, got `str` - at `$.limits.sessions`".
    """
    match = _WHERE.match(text)
    what, path = (match["what"], match["path"] or "$") if match else (text, "$")
    path = path.removeprefix("$").removeprefix(".")
    named = _NAMED_FIELD.search(what)
    if named:
        path = f"{path}.{named['name']}" if path else named["name"]
        if "unknown" in what:
            return ConfigError(
                f"{path}: This field does not exist. Correct its name, or remove it.", path=path
            )
        return ConfigError(f"{path}: This field is required. Add it.", path=path)
    if what.startswith("Invalid enum value"):
        what += f". Write one of {', '.join(_choices(path))}"
    return ConfigError(f"{path}: {what}.", path=path)


def _choices(path: str) -> list[str]:
    """Return the values of the enumeration at a path, such as `credentials[0].role`."""
    kind: Any = NodeConfig
    for name in re.findall(r"[a-z_]+|\[", path):
        kind = get_args(kind)[0] if name == "[" else get_type_hints(kind)[name]
    return [f'"{one}"' for one in kind]


def above_eviction(config: NodeConfig) -> NodeConfig:
    """Raise the reserve by the free space at which the kubelet evicts pods, if the log is on the kubelet's disk.

    The operator sets `SEQUENCER_EVICTION` to the size of that disk and to that space, as `BYTES:BYTES`.
    """
    size, _, limit = os.environ.get("SEQUENCER_EVICTION", "").partition(":")
    if not limit or abs(shutil.disk_usage(config.directory).total - int(size)) > 1 << 20:
        return config
    limits = msgspec.structs.replace(config.limits, reserve_bytes=config.limits.reserve_bytes + int(limit))
    return msgspec.structs.replace(config, limits=limits)
