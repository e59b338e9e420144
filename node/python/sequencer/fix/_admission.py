"""Decides from the files of this gateway whether a Logon comes from a counterparty."""

import hmac
import ipaddress
from typing import Any, NamedTuple

from sequencer.fix._setup import Party


class Caller(NamedTuple):
    """What a connection and its Logon claim."""

    address: str
    certificate: dict[str, Any] | None
    """The verified client certificate, as `ssl` describes it."""
    username: str
    password: bytes


# fault: wrong-password-gets-an-answer
def objection(party: Party, caller: Caller) -> str:
    """Return why a caller is not this counterparty; empty if it is."""
    config = party.config
    if party.networks is not None and not any(_address(caller.address) in one for one in party.networks):
        return f"its address {caller.address} is not in `allow`"
    if config.certificate_name and config.certificate_name.lower() not in _names(caller.certificate or {}):
        return f"its certificate is not for {config.certificate_name}"
    if config.username and not _spells(caller.username.encode("latin-1"), config.username):
        return "its Username (553) is wrong"
    if party.password and not _spells(caller.password, party.password):
        return "its password is wrong" if caller.password else "it has no Password (554)"
    return ""


def _spells(sent: bytes, text: str) -> bool:
    """Engines send characters outside ASCII in UTF-8, or in Latin-1."""
    encodings = ("utf-8", "latin-1") if max(text) <= "\xff" else ("utf-8",)
    return any(hmac.compare_digest(sent, text.encode(one)) for one in encodings)


def _address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    found = ipaddress.ip_address(text.partition("%")[0])
    # A port for both families shows IPv4 clients in this form.
    return found.ipv4_mapped or found if isinstance(found, ipaddress.IPv6Address) else found


def _names(certificate: dict[str, Any]) -> set[str]:
    pairs = [
        *certificate.get("subjectAltName", ()),
        *(pair for part in certificate.get("subject", ()) for pair in part),
    ]
    return {value.lower() for kind, value in pairs if kind in ("DNS", "commonName")}
