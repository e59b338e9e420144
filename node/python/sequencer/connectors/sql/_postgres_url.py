"""Turns a URL of libpq into what asyncpg takes. No error quotes a value, since that may be part of a password."""

import contextlib
import os
import re
import ssl
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

from sequencer._system import _paths
from sequencer._system._addresses import is_loopback_address

_FILES: Final = ("sslrootcert", "sslcert", "sslkey", "sslcrl")
_AT_LOGIN: Final = re.compile(
    "host|port|dbname|database|user|password|passfile|service|options|target_session_attrs|krbsrvname|gsslib"
    f"|{'|'.join(_FILES)}|sslmode|sslpassword|sslnegotiation|ssl_m.._protocol_version"
    "|replication|(?i:application_name|client_encoding|idle_session_timeout|default_transaction_.*|tcp_keepalives_.*"
    "|log_.*connections|post_auth_delay|ignore_system_indexes|jit_.*_support|.*_preload_libraries)"
)
"""Parameters of asyncpg, and settings that would have no effect within a transaction."""
_WITHOUT_EFFECT: Final = re.compile(
    "keepalives.*|fallback_application_name|load_balance_hosts|sslcompression|sslsni|gssdelegation"
    "|pgbouncer|supa|connection_limit|pool_timeout"
)
"""Tuning of libpq, and hints that managed services add for other clients."""
_UNSUPPORTED: Final = {
    "channel_binding": ("disable", "prefer"),
    "gssencmode": ("disable", "prefer"),
    "sslcertmode": ("allow",),
    **dict.fromkeys(("require_auth", "requirepeer", "sslcrldir", "hostaddr"), ()),
}
"""Demands that asyncpg cannot meet, with the values that demand nothing."""
_MODES: Final = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
_OPTION: Final = re.compile(r"(?<!\S)(?:-c\s*|--)([\w.-]+)=((?:\\.|\S)*)")


class UrlError(Exception):
    """A parameter is invalid. The text names it, and says what to do."""


class Login(NamedTuple):
    """How to connect.

    Attributes:
        urls: URLs for asyncpg, to try in turn.
        timeout_s: Time for each of them.
        settings: Settings for each transaction. A pooler would refuse or drop them at the login.
    """

    urls: list[str]
    timeout_s: int | None
    settings: dict[str, str]


def read_url(url: str) -> Login:
    """Read a URL, the variables of libpq that asyncpg misreads or ignores, and look for the files that they name.

    Raises:
        UrlError, ValueError: The URL is invalid.
    """
    parts = urlsplit(url)
    given = dict(parse_qsl(parts.query, strict_parsing=True))
    for name, harmless in _UNSUPPORTED.items():
        if name in given and given.pop(name) not in harmless:
            raise UrlError(
                f"asyncpg lacks {name}. Remove it; sslmode=verify-full proves the server's identity"
            )
    timeout = given.pop("connect_timeout", os.environ.get("PGCONNECT_TIMEOUT") or "0")
    if not timeout.removeprefix("-").isdecimal():
        raise UrlError("connect_timeout must be a whole number of seconds")
    options = given.pop("options", "")
    # Names of settings ignore case. A parameter overrides `options`, in which the last value counts.
    for written, value in reversed(_OPTION.findall(options)):
        if (name := written.replace("-", "_").lower()) not in map(str.lower, given):
            given[name] = re.sub(r"\\(.)", r"\1", value)
    # The proxy of a managed service may route by the rest.
    if rest := _OPTION.sub("", options).strip():
        given["options"] = rest
    user, at, hosts = parts.netloc.rpartition("@")
    _choose_trust(given, hosts or given.get("host") or os.environ.get("PGHOST", ""))
    query = urlencode(
        {name: given.pop(name) for name in list(given) if _AT_LOGIN.fullmatch(name)}, quote_via=quote
    )
    timeout_s = max(int(timeout), 0) or None
    return Login(
        [
            f"postgresql://{user}{at}{one}{parts.path}?{query}"
            for one in (hosts.split(",") if timeout_s else [hosts])
        ],
        timeout_s,
        {name: value for name, value in given.items() if not _WITHOUT_EFFECT.fullmatch(name)},
    )


def _is_local(host: str) -> bool:
    """Return whether a host, with or without a port, is a Unix socket or on loopback."""
    return not host or unquote(host).startswith("/") or is_loopback_address(host)


def _choose_trust(given: dict[str, str], hosts: str) -> None:
    """Set `sslmode`, which verifies a server on another host by default, and `sslrootcert` for the system's CAs."""
    # Such a parameter that demands nothing takes no demand of the environment away.
    spelled = dict.fromkeys(("false", "0"), os.environ.get("PGSSLMODE") or "prefer")
    spelled |= dict.fromkeys(("true", "1", ""), "require")
    for name in filter(given.__contains__, ("ssl", "requiressl")):
        value = given.pop(name).lower()
        given.setdefault("sslmode", spelled.get(value, value))
    mode, root = (
        given.get(name, os.environ.get(f"PG{name.upper()}", "")) for name in ("sslmode", "sslrootcert")
    )
    mode = mode.replace("_", "-")
    # The file of a service may name any host.
    is_elsewhere = (
        not all(map(_is_local, hosts.split(","))) or "service" in given or "PGSERVICE" in os.environ
    )
    if not mode and is_elsewhere:
        mode = given["sslmode"] = "verify-full"
    if mode and mode not in _MODES:
        raise UrlError(f"sslmode must be one of {', '.join(_MODES)}")
    has_own = root or "service" in given or _paths.exists(Path(os.path.expanduser("~/.postgresql/root.crt")))  # noqa: PTH111  # there may be no home
    if root == "system" or (mode.startswith("verify") and not has_own):
        # Anybody can get a certificate from a public CA, so it proves nothing without the name.
        if mode not in ("", "verify-full"):
            raise UrlError(
                "the system's CAs need sslmode=verify-full. Set that, or name a CA's file in sslrootcert"
            )
        system = ssl.get_default_verify_paths()
        bundle = system.cafile or f"{system.capath or system.openssl_capath}/ca-certificates.crt"
        if not os.access(bundle, os.R_OK):
            raise UrlError("the system has no file of CAs. Name one in sslrootcert or in SSL_CERT_FILE")
        given.update(sslmode="verify-full", sslrootcert=bundle)
    if mode in _MODES[3:] or root == "system":
        _check_files(given)


def _check_files(given: dict[str, str]) -> None:
    """Refuse a file at which asyncpg would raise an `OSError`, as if the server were down."""
    for name in filter(given.__contains__, _FILES):
        with contextlib.suppress(OSError):
            if b"-----BEGIN" in Path(given[name]).read_bytes():
                continue
        raise UrlError(f"{name} must name a PEM file that the reader can read")
