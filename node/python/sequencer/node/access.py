"""Reads `access.toml` and the certificates beside it, again after each change; see docs/reference/security.md."""

import hashlib
import logging
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Literal

import msgspec
from msgspec import Meta, Struct

from sequencer._system._certificate_dates import read_validities
from sequencer._system._tls import FILES, MEMBERS, Tls
from sequencer._text._text_files import EncodingError, parse_toml, read_text_file
from sequencer.errors import ConfigError
from sequencer.node.config import NodeNumber
from sequencer.types import service_id

logger = logging.getLogger(__name__)

RULES_FILE = "access.toml"
Schemas = Literal["all"] | tuple[Annotated[int, Meta(ge=0, le=65535)], ...]
Name = str | Annotated[int, Meta(ge=1, le=2**32 - 1)]
Names = Literal["all"] | tuple[Name, ...]


class Permissions(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, rename={"class_": "class"}):
    """Permissions of one identity; by default none."""

    publish: Schemas = ()
    read: Names = ()
    ask: Names = ()
    sessions: str | None = None
    groups: Names = ()
    run: Name | None = None
    register: Schemas = ()
    monitor: bool = False
    administer: bool = False
    class_: Annotated[int, Meta(ge=0, le=65534)] = 0

    def to_native(self, identity: str) -> dict[str, object]:
        """Return the form for the native node: ids instead of names, and None for all."""

        def ids(names: Names) -> list[int] | None:
            return None if names == "all" or self.administer else [_id(name) for name in names]

        return {
            name: ids(getattr(self, name)) for name in ("publish", "read", "ask", "groups", "register")
        } | {
            "sessions": f"{identity}/" if self.sessions is None else self.sessions,
            "run": None if self.run is None else _id(self.run),
            "administer": self.administer,
            "class": self.class_,
        }


class Rules(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Content of `access.toml`."""

    plain_members: tuple[NodeNumber, ...] = ()
    plain_programs: bool = False
    identities: dict[str, Permissions] = {}


def parse_rules(text: str) -> Rules:
    """Parse the rules. Members may always administer.

    Raises:
        ConfigError: The text is invalid.
    """
    try:
        rules = msgspec.convert(parse_toml(text), Rules)
    except (ValueError, msgspec.ValidationError) as error:
        raise ConfigError(f"{RULES_FILE} is invalid: {error}.", path="tls_directory") from error
    return msgspec.structs.replace(
        rules, identities=rules.identities | {MEMBERS: Permissions(administer=True)}
    )


class Access:
    """The last valid content of a node's `tls_directory`.

    Attributes:
        native: The rules as JSON for the native node.
        validities: Validity periods of the certificate in use and of its CAs.
        trouble: Reason why the present files are not in use; empty if they are.

    Raises:
        ConfigError: A file is missing or invalid, or other members would refuse the certificate.
    """

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._digest = self.trouble = ""
        self._has_rules = False
        self._load(lambda _: None)

    def refresh(self, apply: Callable[[bytes], None]) -> None:
        """Pass changed files to the native node. Invalid ones are reported once, and change nothing."""
        try:
            self._load(apply)
            self.trouble = ""
        except ConfigError as error:
            if str(error) != self.trouble:
                logger.error(
                    "the previous certificates and rules stay in use", extra={"facts": {"why": str(error)}}
                )
            self.trouble = str(error)

    def _load(self, apply: Callable[[bytes], None]) -> None:
        try:
            text = read_text_file(Path(self._directory, RULES_FILE))
            authorities, chain = (Path(self._directory, name).read_bytes() for name in FILES[:2])
        except (OSError, EncodingError) as error:
            raise ConfigError(
                f"tls_directory: {self._directory} cannot be read: {error}.", path="tls_directory"
            ) from error
        if (digest := hashlib.sha256(authorities + chain + text.encode()).hexdigest()[:16]) == self._digest:
            return
        is_renewal = bool(self._digest)
        if not text.strip() and is_renewal and self._has_rules:
            # Editors and `cp` empty a file before they write it. Applying that would close all clients' connections.
            raise ConfigError(
                f"{RULES_FILE} is empty. To remove all identities, write the line [identities].",
                path="tls_directory",
            )
        rules, tls = parse_rules(text), Tls(self._directory, is_server=True, is_renewal=is_renewal)
        identities = {name: one.to_native(name) for name, one in rules.identities.items()}
        fields = {"identities": identities, "directory": self._directory, "digest": digest}
        native = msgspec.json.encode(msgspec.structs.asdict(rules) | fields)
        apply(native)
        self._digest, self.rules, self.tls, self.native = digest, rules, tls, native
        self.validities = read_validities(chain, authorities)
        logger.info("certificates and rules are loaded", extra={"facts": {"digest": digest}})
        self._has_rules = bool(text.strip())
        if not self._has_rules:
            logger.warning("access.toml is empty, so only members may connect")


def _id(name: Name) -> int:
    return service_id(name) if isinstance(name, str) else name
