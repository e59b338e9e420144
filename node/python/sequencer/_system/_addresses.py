"""Tells the addresses of this host from those that others can reach."""

import ipaddress


def is_loopback(host: str) -> bool:
    """Return whether only this host can connect to `host`. Names other than localhost may resolve to any address."""
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
