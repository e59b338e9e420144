"""Collects the files of a FIX gateway for a ConfigMap. Its pods mount that, and read changes without a restart."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from sequencer._text._text_files import parse_toml, read_text_file
from sequencer._text._variables import is_one_variable
from sequencer.fix import FixConfig
from sequencer.fix._config import lack_of_proof
from sequencer.local._manifest_secrets import without_default_secrets

MOUNT_PATH: Final = "/etc/gateway"
CONFIG_KEY: Final = "gateway.toml"
_KEY: Final = re.compile(r"\w[-.\w]*", re.ASCII)
_BYTES_MAX: Final = 250_000
"""`kubectl apply` repeats an object in an annotation, as JSON, and annotations end at 256 KiB."""
_ADVICE: Final = (
    'Put it into a Secret, add mounts = [{secret = "NAME", path = "/etc/fix", live = true}] to this table'
)


def fix_files(file: Path, config: FixConfig) -> dict[str, str]:
    """Return the configuration and the public files beside it that it names, by their names in the pod.

    Raises:
        ValueError: A file cannot be read, is too large or secret, or would be missing in the pod.
    """
    for place, name in _secret_files(config):
        if not Path(name).is_absolute():
            raise ValueError(f"{place} in {file} names a secret file. {_ADVICE}, and name /etc/fix/KEY.")
    for name, one in config.counterparties.items():
        if one.password and not is_one_variable(one.password):
            raise ValueError(
                f"the password of {name} in {file} would be in the manifest. {_ADVICE}, and set "
                f'password_file = "/etc/fix/{name}".'
            )
        if why := lack_of_proof(config, one):
            raise ValueError(f"counterparties.{name} in {file}: {why}.")
    files = {CONFIG_KEY: without_default_secrets(text := read_text_file(file), parse_toml(text))}
    for path in sorted({Path(name) for name in _public_files(config) if not Path(name).is_absolute()}):
        if not _KEY.fullmatch(str(path)) or str(path) == CONFIG_KEY:
            raise ValueError(
                f"a pod would lack {path}. Put it beside {file} under a name of letters, digits and -._, or name its "
                "absolute path in the image, below /app."
            )
        try:
            files[str(path)] = text = read_text_file(file.parent / path)
        except OSError as error:
            raise ValueError(f"{file} names {path}, which cannot be read: {error.strerror}.") from error
        if "PRIVATE KEY-----" in text:
            raise ValueError(f"{path} contains a private key. {_ADVICE}, and name /etc/fix/KEY.")
    text = json.dumps(files)
    # kubectl writes each of these characters as six.
    if len(text) + 5 * sum(map(text.count, "<>&")) > _BYTES_MAX:
        largest = max(files, key=lambda name: len(files[name]))
        raise ValueError(
            f"{file} and its files are too large for a ConfigMap, above all {largest}. Name large dictionaries by "
            "their absolute path in the image, below /app."
        )
    return files


def _secret_files(config: FixConfig) -> Iterator[tuple[str, str]]:
    if config.tls is not None:
        yield "tls.key", config.tls.key
    for name, one in config.counterparties.items():
        if one.password_file:
            yield f"counterparties.{name}.password_file", one.password_file


def _public_files(config: FixConfig) -> Iterator[str]:
    if config.tls is not None:
        yield from filter(None, (config.tls.certificate, config.tls.client_ca))
    for one in config.counterparties.values():
        yield from [one.dictionary] if isinstance(one.dictionary, str) else one.dictionary
