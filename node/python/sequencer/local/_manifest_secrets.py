"""Keeps secrets out of a manifest, which people commit, and which everybody who may see a resource can read."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from sequencer._project import Entry
from sequencer._text._text_files import parse_toml
from sequencer._text._variables import Expansion
from sequencer.errors import ConfigError

_SECRET_NAME: Final = re.compile(
    r"(password|passphrase|secret|token|authorization|(api|access|private|secret)[_.-]?key|jaas\.config|key\.pem)$"
    r"|(passwords|secrets)($|\.)",
    re.IGNORECASE,
)
_IN_URL: Final = re.compile(r"://[^/:@\s]*:([^/\s]+)@|(?:^|[?&;\s])(?:(?:ssl)?password|token)=([^&;\s]+)")
_WITH_DEFAULT: Final = re.compile(r"\$\{(\w+):?-[^{}]+\}")


def refuse_secrets(entry: Entry, config: Mapping[str, Any]) -> None:
    """Check the settings and the variables of a program.

    Raises:
        ConfigError: One has a secret.
    """
    listed: list[dict[str, Any]] = entry.read("env", list[dict[str, Any]], [])
    variables = {str(one.get("name")): one.get("value") for one in listed}
    for name, text in _texts(variables):
        if text and (_SECRET_NAME.search(name) or _IN_URL.search(text.replace("$(", "/"))):
            raise entry.error(
                f"the variable {name} would be in the manifest. Take it from a Secret, with --secret."
            )
    for name, text in _texts(config):
        expansion = Expansion(_required(text) if _SECRET_NAME.search(name) else text, {})
        in_urls = _IN_URL.findall(re.sub(r"\$\{[^}]*\}", "${}", expansion.text))
        passwords = [one for found in in_urls for one in found if one]
        is_secret = _SECRET_NAME.search(name) and expansion.text and not expansion.gaps
        if is_secret or any("${" not in one for one in passwords):
            raise entry.error(
                f"the secret in `{name}` would be in the manifest. Write a variable such as ${{NAME}} there, and "
                "take that from a Secret, with --secret. If it is no secret, give the variable a value in env."
            )


def without_default_secrets(text: str, config: Mapping[str, Any]) -> str:
    """Remove the defaults of secrets from the text of a configuration. They are for development, and public.

    Raises:
        ConfigError: One is written with escapes.
    """
    for name, value in _texts(config):
        if _SECRET_NAME.search(name):
            text = text.replace(value, _required(value))
    for name, value in _texts(parse_toml(text)):
        if _SECRET_NAME.search(name) and value != _required(value):
            raise ConfigError(f"The default of `{name}` would be in the manifest. Remove it.", path=name)
    return text


def _required(text: str) -> str:
    return _WITH_DEFAULT.sub(r"${\1}", text)


def _texts(value: object, name: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(value, str):
        yield name, value
    elif isinstance(value, Mapping):
        for key, one in value.items():
            yield from _texts(one, f"{name}.{key}".lstrip("."))
    elif isinstance(value, list):
        for one in value:
            yield from _texts(one, name)
