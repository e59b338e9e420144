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

    Raises:
        ConfigError: A file is missing or invalid.
    """

    def __init__(self, directory: str, *, is_server: bool) -> None:
        _, self.domain = certified_name(directory)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
        self.context.minimum_version, self.context.verify_mode = ssl.TLSVersion.TLSv1_3, ssl.CERT_REQUIRED
        # Callers check the name with `identity_of`. As in the native code, ca.crt may contain an intermediate CA.
        self.context.check_hostname = False
        self.context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        if is_server:
            self.context.num_tickets = 0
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
        return identity if domain == self.domain else ""
