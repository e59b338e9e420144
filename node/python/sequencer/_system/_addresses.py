"""Tells the addresses of this host from those that others can reach."""

import ipaddress
from urllib.parse import urlsplit


def is_loopback(host: str) -> bool:
    """Return whether only this host can connect to `host`. Names other than localhost may resolve to any address."""
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def is_loopback_address(address: str) -> bool:
    """As `is_loopback`, for a host with or without a port."""
    return is_loopback(address) or is_loopback(urlsplit(f"//{address}").hostname or "")
