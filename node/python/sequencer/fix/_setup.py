"""A checked configuration, with the contents of all files that it names."""

import ipaddress
import logging
import re
import ssl
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from sequencer._system._certificate_dates import read_validities
from sequencer._text._text_files import EncodingError, read_small_file, read_text_file
from sequencer.errors import ConfigError
from sequencer.fix._config import CounterpartyConfig, FixConfig, TlsConfig, lack_of_proof
from sequencer.fix._dictionary import Packed, pack, unpack
from sequencer.fix._mapping import Translator
from sequencer.fix._message import Counterparty
from sequencer.fix._terms import PLAIN, Dialect, Identity, Terms

_LOG = logging.getLogger(__name__)
_NAME: Final = re.compile(r"[A-Za-z0-9][\w.-]{0,63}", re.ASCII)
_COMP_ID: Final = re.compile(r"[!-~]([ -~]{0,126}[!-~])?")

Stamps = dict[Path, tuple[int, int, int] | None]
"""Time of change, size and inode of files; None for a missing one."""


class Party(NamedTuple):
    """A counterparty according to the files of this gateway."""

    config: CounterpartyConfig
    terms: Terms
    """The version of the mapping is 0 if the file names none."""
    dictionary: Packed
    written_ns: int
    """When its terms were last written. Terms never replace those of a newer file."""
    password: str
    networks: tuple[ipaddress.IPv4Network | ipaddress.IPv6Network, ...] | None

    @property
    def counterparty(self) -> Counterparty:
        """What the mapping knows of it."""
        return self.terms.counterparty


def _dated(party: Party, before: Party | None, now_ns: int) -> Party:
    """Terms that change while the gateway runs are new, also if `mv` or `cp -p` has put an old file back."""
    if before is None or party.terms != before.terms:
        return party._replace(written_ns=now_ns)
    return party._replace(written_ns=max(party.written_ns, before.written_ns))


def read_stamps(paths: Iterable[Path]) -> Stamps:
    """Return what shows a change of these files."""
    stamps: Stamps = {}
    for path in paths:
        try:
            found = path.stat()
            stamps[path] = found.st_mtime_ns, found.st_size, found.st_ino
        except OSError:
            stamps[path] = None
    return stamps


class Setup:
    """See the module's description.

    Args:
        path: File of the configuration; None if it has none.
        stamps: Gets the stamp of each file before it is read, also if the configuration is invalid.
        now_ns: Time of the reading, in nanoseconds since the Unix epoch.
        before: The configuration that this one replaces in a running gateway.

    Attributes:
        parties: Counterparties by name.
        tls: Context for new connections; None for none.
        certificate_end_s: When its certificate or one of its chain expires, since the Unix epoch; 0 without one.

    Raises:
        ConfigError: A setting or a file is invalid.
    """

    def __init__(
        self,
        config: FixConfig,
        path: Path | None,
        translators: Mapping[int, Translator],
        stamps: Stamps,
        now_ns: int,
        before: Setup | None = None,
    ) -> None:
        self.config, self._path, self._translators, self._stamps = config, path, translators, stamps
        self._now_ns = now_ns
        self._dictionaries: dict[tuple[Path, ...], Packed] = {}
        self.parties: dict[str, Party] = {}
        self._by_ids: dict[tuple[str, str, str], list[Party]] = {}
        self.certificate_end_s = 0.0
        place = "tls"
        try:
            self.tls = None if config.tls is None else self._read_tls(config.tls)
            for name, one in config.counterparties.items():
                place = f"counterparties.{name}"
                party = self._read_party(name, one)
                if before is not None:
                    party = _dated(party, before.parties.get(name), now_ns)
                self.parties[name] = party
                if other := self.overlapping(party.terms.identity):
                    raise ValueError(
                        f"it has the same version and ids as {other}; give each a sub_id of its own"
                    )
                self._by_ids.setdefault(party.terms.identity.ids, []).append(party)
        except (OSError, ValueError) as error:
            is_file = isinstance(error, OSError) and error.filename
            why = (
                f"{error.filename} cannot be read: {error.strerror}"
                if isinstance(error, OSError) and is_file
                else error
            )
            raise ConfigError(f"{path or 'The configuration'}: {place}: {why}.", path=place) from error
        self._warn_of_unknown_messages()

    def find(self, logon: Identity) -> Party | None:
        """Return the counterparty to which a Logon belongs."""
        return next((one for one in self._by_ids.get(logon.ids, ()) if one.terms.identity.takes(logon)), None)

    def overlapping(self, identity: Identity) -> str:
        """Return the name of a counterparty that these ids could mean; empty for none."""
        parties = self._by_ids.get(identity.ids, ())
        return next((one.counterparty.name for one in parties if identity.overlaps(one.terms.identity)), "")

    def _file(self, name: str) -> Path:
        # The path is not resolved, because Kubernetes replaces a link to change a file.
        path = Path(name) if self._path is None else self._path.parent / name
        if path not in self._stamps:
            self._stamps.update(read_stamps([path]))
        return path

    def _read_party(self, name: str, one: CounterpartyConfig) -> Party:
        ours = one.our_comp_id or self.config.comp_id
        if not _NAME.fullmatch(name):
            raise ValueError("a name has up to 64 letters, digits, dots, dashes and underscores")
        if any(name.lower() == other.lower() for other in self.parties):
            raise ValueError("another name differs from it only in case, so their files could get mixed up")
        if not one.dictionary:
            raise ValueError("dictionary must name at least one file")
        if not (_COMP_ID.fullmatch(one.comp_id) and _COMP_ID.fullmatch(ours)):
            raise ValueError("a CompID has 1 to 128 printable ASCII characters, and no space at either end")
        if one.mapping is not None and one.mapping not in self._translators:
            versions = ", ".join(map(str, self._translators))
            raise ValueError(
                f"this gateway has no mapping {one.mapping}, only {versions}; deploy the code first"
            )
        if why := lack_of_proof(self.config, one):
            raise ValueError(why)
        if one.certificate_name and not (self.config.tls and self.config.tls.client_ca):
            raise ValueError("certificate_name needs tls.client_ca")
        if (one.heartbeat_s_min or 0) > one.heartbeat_s_max:
            raise ValueError("heartbeat_s_min must not be above heartbeat_s_max")
        if one.lowest_heartbeat_s > one.heartbeat_s_max:
            raise ValueError("cancel_on_disconnect_s needs heartbeats; raise heartbeat_s_max")
        usable = (it for version, it in self._translators.items() if one.mapping in (None, version))
        if (
            one.cancel_on_disconnect_s is not None
            and not one.drop_copy_of
            and not any(it.can_cancel for it in usable)
        ):
            raise ValueError("cancel_on_disconnect_s needs a mapping with `on_disconnect`")
        if one.schedule is not None:
            one.schedule.check()
        files = tuple(
            map(self._file, [one.dictionary] if isinstance(one.dictionary, str) else one.dictionary)
        )
        if files not in self._dictionaries:
            self._dictionaries[files] = pack(files)
        stamps = [self._stamps.get(file) for file in (self._path, *files)] if self._path else []
        counterparty = Counterparty(
            name=name,
            version=one.version,
            comp_id=one.comp_id,
            our_comp_id=ours,
            account=str(one.account) or name,
            options=dict(sorted(one.options.items())),
        )
        dialect = self._read_dialect(one)
        terms = Terms(
            counterparty if dialect == PLAIN else (counterparty, dialect),
            self._dictionaries[files].digest,
            one.mapping or 0,
            one.schedule,
        )
        try:
            terms.reset_after(self._now_ns)
        except ValueError as error:
            raise ValueError(f"reset_at must be 'never' or a time, but {error}") from None
        return Party(
            one,
            terms,
            self._dictionaries[files],
            min(self._now_ns, max((stamp[0] for stamp in stamps if stamp), default=self._now_ns)),
            self._read_password(one),
            None
            if one.allow is None
            else tuple(ipaddress.ip_network(text, strict=False) for text in one.allow),
        )

    def _read_dialect(self, one: CounterpartyConfig) -> Dialect:
        others, copied = self.config.counterparties, sorted(set(one.drop_copy_of or ()))
        if not all(_COMP_ID.fullmatch(text) for text in (one.sub_id, one.our_sub_id) if text):
            raise ValueError("a SubID has up to 128 printable ASCII characters, and no space at either end")
        if one.reset_at and one.schedule is None:
            raise ValueError("reset_at needs a schedule; without one, the gateway never resets the numbers")
        for name in copied:
            if name not in others or others[name].drop_copy_of:
                raise ValueError(f"drop_copy_of has {name!r}, but no counterparty that trades has this name")
        if copied and one.cancel_on_disconnect_s is not None:
            raise ValueError("a drop copy cannot cancel orders; remove cancel_on_disconnect_s")
        return Dialect(
            sub_id=one.sub_id,
            our_sub_id=one.our_sub_id,
            is_utf8=one.encoding == "utf-8",
            has_microseconds=one.timestamps == "microseconds",
            reset_at=one.reset_at,
            copies=tuple(copied),
        )

    def _read_password(self, one: CounterpartyConfig) -> str:
        if not one.password_file:
            return one.password
        if one.password:
            raise ValueError("it has both password and password_file; keep one")
        try:
            password = read_text_file(self._file(one.password_file)).strip()
        # These errors would quote a byte of the password, or a password that was mistaken for the name of a file.
        except EncodingError:
            raise ValueError("its password_file has another encoding; save it as UTF-8") from None
        except OSError as error:
            raise ValueError(f"its password_file cannot be read: {error.strerror}") from None
        if not password or "\n" in password:
            raise ValueError("its password_file must have one line, with the password")
        return password

    def _read_tls(self, tls: TlsConfig) -> ssl.SSLContext:
        files = [self._file(name) for name in (tls.certificate, tls.key, tls.client_ca) if name]
        # The errors of `ssl` name no file.
        chain, *_ = [read_small_file(file) for file in files]
        validities = read_validities(chain, b"")
        for one in validities[:1]:
            if not one.begin.timestamp() <= self._now_ns / 1e9 < one.end.timestamp():
                raise ValueError(
                    f"{files[0]} is valid only from {one.begin:%F %R} to {one.end:%F %R} UTC; renew it"
                )
        self.certificate_end_s = min((one.end.timestamp() for one in validities), default=0.0)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        # QuickFIX/J 2.3.1 reads nothing behind a session ticket of TLS 1.3, so it would never see our Logon.
        context.num_tickets = 0
        try:
            # With a password, OpenSSL never asks on the terminal.
            context.load_cert_chain(files[0], files[1], password="")
            if tls.client_ca:
                context.load_verify_locations(files[2])
                context.verify_mode = ssl.CERT_REQUIRED
        except ssl.SSLError as error:
            raise ValueError(
                f"the files must be in PEM, and the key must match the certificate and have no passphrase ({error})"
            ) from error
        return context

    def _warn_of_unknown_messages(self) -> None:
        dictionaries = [unpack(packed.data) for packed in self._dictionaries.values()]
        for translator in self._translators.values():
            for name in translator.receivers:
                if dictionaries and not any(one.find_message(name) for one in dictionaries):
                    _LOG.warning(
                        "%s receives %s, but no dictionary has such a message.", translator.name, name
                    )
