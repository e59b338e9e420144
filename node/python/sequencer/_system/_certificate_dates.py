"""Reads the validity periods of certificates, which Python's `ssl` module shows only for the other side's.

Nothing here decides whether a certificate is trusted; the TLS libraries do that.

Source: RFC 5280, section 4.1.
"""

import base64
import re
from datetime import UTC, datetime
from typing import Annotated, Literal, NamedTuple

from msgspec import Meta, Struct

_PEM = re.compile(rb"-----BEGIN CERTIFICATE-----(.*?)-----END CERTIFICATE-----", re.DOTALL)
_VERSION_TAG = 0xA0
_UTC_TIME_TAG = 0x17


class Validity(Struct, frozen=True, kw_only=True):
    """Validity period of one certificate of a chain."""

    of: Annotated[
        Literal["identity", "ca"],
        Meta(
            description="`identity`: the program's own certificate; `ca`: that of a CA which it depends on."
        ),
    ]
    begin: datetime
    end: datetime


class _Certificate(NamedTuple):
    issuer: bytes
    subject: bytes
    begin: datetime
    end: datetime


def read_validities(chain: bytes, authorities: bytes) -> tuple[Validity, ...]:
    """Return the periods of a certificate, of its intermediate CAs, and of the CA that has issued them.

    Other CAs do not count, because one that is being replaced may expire without harm.

    Args:
        chain: Content of tls.crt.
        authorities: Content of ca.crt.

    Returns:
        The periods, the program's own first; none if a certificate cannot be read.
    """
    try:
        own, *between = map(_parse, _PEM.findall(chain))
        trusted = list(map(_parse, _PEM.findall(authorities)))
    except ValueError, IndexError:
        return ()
    issuers = [one for one in trusted if one.subject == [own, *between][-1].issuer]
    needed = [*between, *sorted(issuers, key=lambda one: one.end)[-1:]]
    return (
        Validity(of="identity", begin=own.begin, end=own.end),
        *(Validity(of="ca", begin=one.begin, end=one.end) for one in needed),
    )


def _parse(text: bytes) -> _Certificate:
    certificate = _elements(base64.b64decode(text))[0][1]
    fields = [value for tag, value in _elements(_elements(certificate)[0][1]) if tag != _VERSION_TAG]
    _serial, _algorithm, issuer, validity, subject = fields[:5]
    begin, end = (_time(*one) for one in _elements(validity))
    return _Certificate(issuer, subject, begin, end)


def _elements(data: bytes) -> list[tuple[int, bytes]]:
    """Split DER into tags and values."""
    found, at = [], 0
    while at < len(data):
        tag, size, at = data[at], data[at + 1], at + 2
        if size >= 0x80:
            digits = size - 0x80
            size, at = int.from_bytes(data[at : at + digits], "big"), at + digits
        found.append((tag, data[at : at + size]))
        at += size
    return found


def _time(tag: int, value: bytes) -> datetime:
    text = value.decode("ascii")
    if tag == _UTC_TIME_TAG:
        text = ("19" if text[:2] >= "50" else "20") + text
    return datetime.strptime(text, "%Y%m%d%H%M%SZ").replace(tzinfo=UTC)
