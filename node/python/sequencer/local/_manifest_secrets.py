"""Keeps secrets out of a manifest, which people commit, and which everybody who may see a resource can read."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from sequencer._project import EdgeEntry, Entry
from sequencer._text._text_files import parse_toml
from sequencer._text._variables import Expansion
from sequencer.errors import ConfigError

_LOGIN_WORD: Final = r"(?:pass(?:word|wd|phrase)|(?<![a-z])(?:pass|pwd))"
_KEY: Final = (
    r"(?:api|access|account|private|secret|store|signing|hmac|encryption|master|shared|subscription)[_.-]?key"
)
_SECRET_NAME: Final = re.compile(
    rf"(?:{_LOGIN_WORD}|secret|token|authorization|cookie|{_KEY}|key\.pem|(?-i:_KEY))(?:$|s(?=$|\.))"
    rf"|(?:password|secret|{_KEY})(?=\.)",
    re.IGNORECASE,
)
_IN_TEXT: Final = re.compile(
    # In a URL of the web, a port in front of a path with `@` is no password.
    r"(?:(?<!http)(?<!https)://[^/:\s]*:|://[^/:\s]*:(?!\d+[/?]))(\S+)@"
    r"|https?://([^/:\s]+)@|:(\S+)@tcp\(|authorization: *(?:\w+ +)?(\S+)"
    # `$1` is a parameter of SQL.
    rf"|(?:(?:^|[?&;,{{\s#\"'])[\w.-]*(?:{_LOGIN_WORD}|secret|token|cookie|{_KEY})[\"']? *[=:] *|[?&;](?:sig|key)=)"
    r"(?!\$\d)([^&;,\s]+)"
    # Secrets that show what they are: PEM, JWT, and those with the prefix of a service.
    r"|(PRIVATE KEY-----|(?-i:\beyJ[\w-]+\.eyJ|\b(?:[sr]k_(?:live|test)_|whsec_|gh[opsu]_|xox[abp]-)\w{8}))"
    r"|^(?:bearer|basic) +([\w.~+/=${}-]{16,})$",
    re.IGNORECASE,
)
_VARIABLE: Final = re.compile(r"\$\{[^}]*\}|\$\([^)]*\)")
_SCHEME: Final = re.compile(r"^\w+ (?=\$)")
_TEXT_OR_COMMENT: Final = re.compile(
    r"""\"{3}.*?\"{3}|'{3}.*?'{3}|"(?:[^"\\]|\\.)*"|'[^']*'|(#[^\n]*)""", re.DOTALL
)
_WITH_DEFAULT: Final = re.compile(r"\$\{(\w+):?-[^{}]+\}")
_ALTERNATIVE: Final = re.compile(r"\$\{(\w+):?\+")

_ADVICE: Final = {
    "config": "Write a variable such as ${NAME} there, and take that from a Secret, with --secret. If it is no secret, "
    "give the variable a value in env.",
    "env": "Take the variable from a Secret, with --secret.",
}
_OTHER_ADVICE: Final = (
    "Leave it out there, and name a Secret with it: with --secret, or in the field for credentials."
)


def refuse_secrets(entry: Entry, spec: Mapping[str, Any]) -> None:
    """Check the texts of a valid resource, and the configuration of its program.

    Raises:
        ConfigError: One has a secret.
    """
    fields = {
        **spec,
        "config": entry.read_config() if isinstance(entry, EdgeEntry) else {},
        "env": {one["name"]: one.get("value") for one in spec.get("env", ())},
    }
    for field, value in fields.items():
        for name, written in _texts(value, "" if field in _ADVICE else field):
            # Other fields only name Secrets.
            secret = _SECRET_NAME.search(name) if field in _ADVICE else None
            # Only a configuration loses its defaults. An alternative is in the manifest like a default.
            kept = _without_defaults(name, written) if field == "config" else written
            text = Expansion(_ALTERNATIVE.sub(r"${\1-", kept), {}).text
            if _has_secret(text) or (secret and _is_literal(_SCHEME.sub("", text))):
                # In a table of tokens, the keys may be the secrets.
                place = name[: secret.end()] if secret else name
                advice = _ADVICE.get(field, _OTHER_ADVICE)
                raise entry.error(f"the secret in `{place}` would be in the manifest. {advice}")


def without_default_secrets(text: str, config: Mapping[str, Any]) -> str:
    """Remove the defaults of secrets from the text of a configuration. They are for development, and public.

    Raises:
        ConfigError: One is written with escapes, or a comment has a secret.
    """
    for name, value in _texts(config):
        text = text.replace(value, _without_defaults(name, value))
    for comment in _TEXT_OR_COMMENT.finditer(text):
        if _has_secret(comment[1] or ""):
            line = text.count("\n", 0, comment.end()) + 1
            raise ConfigError(
                f"The secret in the comment of line {line} would be in the manifest. Remove it.",
                path="config",
            )
    for name, value in _texts(parse_toml(text)):
        if value != _without_defaults(name, value):
            raise ConfigError(f"The default of `{name}` would be in the manifest. Remove it.", path=name)
    return text


def _has_secret(text: str) -> bool:
    """Return whether a URL, a connection string or a header has a secret that is no variable."""
    found = _IN_TEXT.findall(_VARIABLE.sub("${}", text))
    return any(_is_literal(one) for groups in found for one in groups)


def _is_literal(text: str) -> bool:
    """Return whether a text is more than variables, and quotes or colons around them."""
    return bool(_VARIABLE.sub("", text).strip("\"': "))


def _without_defaults(name: str, text: str) -> str:
    """Remove the default of each variable that is a secret by its own name, or by that of its setting."""
    is_secret = _SECRET_NAME.search
    return _WITH_DEFAULT.sub(
        lambda it: f"${{{it[1]}}}" if is_secret(name) or is_secret(it[1]) else it[0], text
    )


def _texts(value: object, name: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(value, str) and not value.isdecimal():
        yield name, value
    elif type(value) in (int, str):
        # Other numbers are limits, such as `max_tokens`.
        if re.search(rf"(?:{_LOGIN_WORD}(?:s\..*)?|secret|token|{_KEY})$", name, re.IGNORECASE):
            yield name, str(value)
    elif isinstance(value, Mapping):
        for key, one in value.items():
            # Headers and variables come as pairs.
            own = value.get("name", key) if key == "value" else key
            yield from _texts(one, f"{name}.{own}".lstrip("."))
    elif isinstance(value, list):
        for before, one in zip([None, *value], value, strict=False):
            is_option = isinstance(before, str) and before.startswith("--") and "=" not in before
            yield from _texts(f"{before}={one}" if is_option else one, name)
