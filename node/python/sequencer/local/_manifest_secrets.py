"""Keeps secrets out of a manifest, which people commit, and which everybody who may see a resource can read."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from sequencer._project import Entry
from sequencer._text._text_files import parse_toml
from sequencer._text._variables import Expansion
from sequencer.errors import ConfigError

_LOGIN_WORD: Final = r"(?:pass(?:word|wd|phrase)|(?<![a-z])(?:pass|pwd))"
_KEY: Final = r"(?:api|access|account|private|secret|store)[_.-]?key"
_SECRET_NAME: Final = re.compile(
    rf"({_LOGIN_WORD}|secret|token|authorization|{_KEY}|jaas\.config|key\.pem)$|(password|secret|api.?key)s($|\.)",
    re.IGNORECASE,
)
_IN_TEXT: Final = re.compile(
    # A port in front of a path with `@` is no password.
    r"://[^/:\s]*:(?!\d+[/?])(\S+)@|https?://([^/:\s]+)@|authorization: *(?:\w+ +)?(\S+)"
    rf"|(?:^|[?&;\s#])(?:[\w.-]*{_LOGIN_WORD} *= *|(?:[\w.-]*(?:secret|token|{_KEY})|sig)=)([^&;\s]+)",
    re.IGNORECASE,
)
_COMMENT: Final = re.compile(r"^\s*#.*", re.MULTILINE)
_WITH_DEFAULT: Final = re.compile(r"\$\{(\w+):?-[^{}]+\}")


def refuse_secrets(entry: Entry, config: Mapping[str, Any]) -> None:
    """Check the settings and the variables of a program.

    Raises:
        ConfigError: One has a secret.
    """
    listed: list[dict[str, Any]] = entry.read("env", list[dict[str, Any]], [])
    variables = {str(one.get("name")): one.get("value") for one in listed}
    for name, text in _texts(variables):
        if text and (_SECRET_NAME.search(name) or _has_secret(text)):
            raise entry.error(
                f"the variable {name} would be in the manifest. Take it from a Secret, with --secret."
            )
    for name, text in _texts(config):
        expansion = Expansion(_required(text) if _SECRET_NAME.search(name) else text, {})
        is_secret = _SECRET_NAME.search(name) and expansion.text and not expansion.gaps
        if is_secret or _has_secret(expansion.text):
            raise entry.error(
                f"the secret in `{name}` would be in the manifest. Write a variable such as ${{NAME}} there, and "
                "take that from a Secret, with --secret. If it is no secret, give the variable a value in env."
            )


def refuse_secrets_in(entry: Entry, spec: Mapping[str, Any]) -> None:
    """Check the other texts of a resource, such as URLs and arguments.

    Raises:
        ConfigError: One has a secret.
    """
    for name, text in _texts({key: one for key, one in spec.items() if key not in ("config", "env")}):
        if _has_secret(text):
            raise entry.error(
                f"the secret in `{name}` would be in the manifest. Leave it out there, and name a Secret with it: "
                "with --secret, or in the field for credentials."
            )


def without_default_secrets(text: str, config: Mapping[str, Any]) -> str:
    """Remove the defaults of secrets from the text of a configuration. They are for development, and public.

    Raises:
        ConfigError: One is written with escapes, or a comment has a secret.
    """
    for name, value in _texts(config):
        if _SECRET_NAME.search(name):
            text = text.replace(value, _required(value))
    for comment in _COMMENT.finditer(text):
        if _has_secret(comment[0]):
            line = text.count("\n", 0, comment.end()) + 1
            raise ConfigError(
                f"The secret in the comment of line {line} would be in the manifest. Remove it.",
                path="config",
            )
    for name, value in _texts(parse_toml(text)):
        if _SECRET_NAME.search(name) and value != _required(value):
            raise ConfigError(f"The default of `{name}` would be in the manifest. Remove it.", path=name)
    return text


def _has_secret(text: str) -> bool:
    """Return whether a URL, a connection string or a header has a secret that is no variable."""
    found = _IN_TEXT.findall(re.sub(r"\$\{[^}]*\}|\$\([^)]*\)", "${}", text))
    return any("${" not in one for groups in found for one in groups if one)


def _required(text: str) -> str:
    return _WITH_DEFAULT.sub(r"${\1}", text)


def _texts(value: object, name: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(value, str):
        yield name, value
    elif type(value) is int and re.search(f"{_LOGIN_WORD}$", name, re.IGNORECASE):
        yield name, str(value)
    elif isinstance(value, Mapping):
        for key, one in value.items():
            yield from _texts(one, f"{name}.{key}".lstrip("."))
    elif isinstance(value, list):
        for one in value:
            yield from _texts(one, name)
