"""The object stores of a cluster on Kubernetes, as this host can use them.

A store with an `http://` endpoint usually runs inside Kubernetes, so the tunnel carries its requests. All others are
reached directly.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Self
from urllib.parse import parse_qsl, urlencode, urlsplit

from sequencer.errors import FailedError
from sequencer.kubernetes._calls import ForbiddenError, Kubectl, NotFoundError
from sequencer.kubernetes._resources import Cluster, read_secret

_ENDPOINTS = {
    "s3": ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"),
    "az": ("AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"),
}
"""Variables that count if a URL names no endpoint, the most important one first."""
_TAKEN = re.compile(
    r"AWS_(ACCESS_KEY_ID|SECRET_ACCESS_KEY|SESSION_TOKEN|(DEFAULT_)?REGION|ENDPOINT(_URL(_S3)?)?|UNSIGNED_PAYLOAD"
    r"|VIRTUAL_HOSTED_STYLE_REQUEST)"
    r"|GOOGLE_(SERVICE_ACCOUNT_KEY|BEARER_TOKEN)"
    r"|AZURE_(STORAGE_(ACCOUNT_NAME|ACCOUNT_KEY|SAS_KEY|TOKEN|ENDPOINT)|ENDPOINT|CLIENT_ID|CLIENT_SECRET|TENANT_ID)"
    r"|SEQUENCER_STORE_KEY"
)
"""Keys of the Secret that become variables. Others could name files or programs of this host, such as LD_PRELOAD."""
_PROVIDERS = ("AWS_", "GOOGLE_", "AZURE_")


@dataclass(frozen=True)
class Stores:
    """The stores of `spec.backup`.

    Attributes:
        variables: Credentials and settings from `spec.backup.credentialsSecret`.
        problem: Why that Secret cannot be read; None if it can. Most commands work without it.
    """

    urls: Sequence[str] = ()
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)
    problem: FailedError | None = None

    def replaced(self, names: Iterable[str]) -> list[str]:
        """Return the user's variables that must not be mixed with those of the Secret, such as a session token."""
        providers = tuple(one for one in _PROVIDERS if any(key.startswith(one) for key in self.variables))
        return [name for name in names if name.startswith(providers) and _TAKEN.fullmatch(name)]

    def forwards(self) -> list[str]:
        """Return `host:port` of the endpoints that need the tunnel."""
        return sorted({address for url in self.urls if (address := _plain_address(self._endpoint(url)))})

    def through(self, ports: Mapping[str, int]) -> Self:
        """Return these stores with the tunnel's ports on loopback in place of their addresses."""

        def moved(url: str) -> str:
            endpoint = self._endpoint(url)
            if not (address := _plain_address(endpoint)):
                return url
            place, _, query = url.partition("?")
            near = f"http://127.0.0.1:{ports[address]}{urlsplit(endpoint).path}"
            return f"{place}?{urlencode(dict(parse_qsl(query)) | {'endpoint': near}, safe=':/')}"

        return replace(self, urls=[moved(url) for url in self.urls])

    def _endpoint(self, url: str) -> str:
        given = (self.variables.get(name, "").strip() for name in _ENDPOINTS.get(url.partition(":")[0], ()))
        return dict(parse_qsl(url.partition("?")[2])).get("endpoint") or next(filter(None, given), "")


def read_stores(kubectl: Kubectl, cluster: Cluster) -> Stores:
    """Read the stores of a cluster, with their credentials."""
    backup = cluster.spec.backup
    if backup is None or backup.credentials_secret is None:
        return Stores(() if backup is None else backup.stores)
    try:
        found = read_secret(kubectl, backup.credentials_secret)
    except (ForbiddenError, NotFoundError) as error:
        return Stores(backup.stores, problem=error)
    taken = {key: value.decode(errors="replace") for key, value in found.items() if _TAKEN.fullmatch(key)}
    return Stores(backup.stores, taken)


def _plain_address(endpoint: str) -> str:
    """Return `host:port` of an `http://` endpoint; empty for any other."""
    found = re.match(r"http://([\w.-]+|\[[0-9a-f:.]+\])(?::(\d+))?(/|$)", endpoint, re.IGNORECASE)
    return "" if found is None else f"{found[1]}:{found[2] or 80}"
