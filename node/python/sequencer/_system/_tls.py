"""TLS for HTTP, with the same certificates and rules as the connections to the log; see docs/reference/security.md."""

import os
import ssl
from pathlib import Path

from sequencer._native import certified_name
from sequencer.errors import ConfigError

VARIABLE = "SEQUENCER_TLS_DIR"
FILES = ("ca.crt", "tls.crt", "tls.key")
MEMBERS = "members"
HANDSHAKE = b"\x16"
"""First byte of a TLS connection."""


def own_directory() -> str:
    """Return the directory with the certificates of this program; empty without TLS."""
    return os.environ.get(VARIABLE, "")


class Tls:
    """The current content of a directory of certificates, for one side of connections.

    Args:
        is_renewal: Whether it replaces a certificate in use, and so must be valid already.

    Raises:
        ConfigError: A file is missing or invalid, or the other side would refuse the certificate.
    """

    def __init__(self, directory: str, *, is_server: bool, is_renewal: bool = False) -> None:
        _, self.domain = certified_name(directory, is_renewal=is_renewal)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
        self.context.minimum_version, self.context.verify_mode = ssl.TLSVersion.TLSv1_3, ssl.CERT_REQUIRED
        # Callers check the name with `identity_of`. As in the native code, ca.crt may contain an intermediate CA.
        self.context.check_hostname = False
        self.context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        if is_server:
            self.context.num_tickets = 0
            self.context.sslobject_class = _AlertingObject
        authorities, chain, key = (Path(directory, name) for name in FILES)
        try:
            self.context.load_verify_locations(authorities)
            self.context.load_cert_chain(chain, key)
        except OSError as error:
            raise ConfigError(
                f"The certificates in {directory} cannot be used: {error}.", path="tls"
            ) from error

    def identity_of(self, other: ssl.SSLSocket | ssl.SSLObject) -> str:
        """Return the identity of the other side; empty if it belongs to another domain."""
        names = (other.getpeercert() or {}).get("subjectAltName", ())
        identity, _, domain = next((str(one[1]) for one in names if one[0] == "DNS"), "").partition(".")
        return identity if domain.lower() == self.domain else ""


class RenewedTls:
    """Reads a directory of certificates for each connection, so that renewals need no restart."""

    def __init__(self, directory: str, *, is_server: bool) -> None:
        self._directory, self._is_server = directory, is_server
        self._last: Tls | None = None

    def current(self) -> Tls:
        """Return the content of the directory, or the last one that could work.

        Raises:
            ConfigError: No content could work yet.
        """
        try:
            self._last = Tls(self._directory, is_server=self._is_server, is_renewal=self._last is not None)
        except ConfigError:
            if self._last is None:
                raise
        return self._last


def certificate_problem(error: BaseException) -> str | None:
    """Return which side of a failed connection has refused which certificate; None if it has another cause."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate, or a CA in ca.crt, is invalid here ({error.verify_message})"
    reason = getattr(error, "reason", None) if isinstance(error, ssl.SSLError) else None
    if not isinstance(reason, str):
        return None
    if reason.endswith("ALERT_CERTIFICATE_EXPIRED"):
        return "it refuses this program's certificate, which has expired by its clock"
    if reason.endswith(("ALERT_UNKNOWN_CA", "ALERT_DECRYPT_ERROR")):
        return "it refuses this program's certificate: no CA that it trusts has signed it"
    if reason.endswith("ALERT_BAD_CERTIFICATE"):
        return "it refuses this program's certificate, which is invalid, or not valid yet by its clock"
    if "ALERT" in reason and "CERTIFICATE" in reason:
        return f"it refuses this program's certificate ({reason})"
    return None


class _AlertingObject(ssl.SSLObject):
    """Lets asyncio send the alert that explains a failed handshake. By itself, it closes the connection first."""

    _has_failed = False

    def do_handshake(self) -> None:
        if self._has_failed:
            raise ConnectionAbortedError
        try:
            super().do_handshake()
        except ssl.SSLCertVerificationError:
            self._has_failed = True
            # Now asyncio sends the pending bytes, and waits for the next ones.
            raise ssl.SSLWantReadError from None
