"""The name under which the log of a cluster knows a store."""

from urllib.parse import urlencode, urlsplit

from sequencer._system._addresses import is_loopback
from sequencer.object_store import Location, ObjectStore


def store_name(store: ObjectStore | str) -> str:
    """Return the URL of a store in one spelling, with only those options that tell two stores apart.

    The environment has no part in it, so a URL has the same name on every host.

    Raises:
        ConfigError: The URL names no store.
    """
    location = Location.parse(store) if isinstance(store, str) else store.location
    options = sorted(
        (name, value.rstrip("/")) for name, value in location.options.items() if name != "region"
    )
    return f"{location}?{urlencode(options, safe=':/[]')}" if options else str(location)


def is_tunnel_to(url: str, name: str) -> bool:
    """Return whether a URL names that store at a port of this host, as `kubectl sequencer` does."""
    near, far = Location.parse(url), Location.parse(name)
    endpoint = near.options.get("endpoint", "")
    moved = far._replace(options=far.options | {"endpoint": endpoint})
    return near == moved and is_loopback(urlsplit(endpoint).hostname or "")
