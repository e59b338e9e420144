"""Recognizes by the cause of a failed request that a port has answered, but in another protocol."""

import ssl
from http.client import BadStatusLine


def speaks_no_http(cause: BaseException | None) -> bool:
    """Return whether the other side has answered with something else than HTTP, as the port of the log does."""
    return isinstance(cause, BadStatusLine) and not isinstance(cause, ConnectionError)


def speaks_no_tls(cause: BaseException | None) -> bool:
    """Return whether the other side has answered a TLS handshake with plain text."""
    # The reason depends on the version of OpenSSL.
    reasons = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
    return isinstance(cause, ssl.SSLError) and getattr(cause, "reason", None) in reasons
