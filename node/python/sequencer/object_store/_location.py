"""URLs of object stores, such as `s3://bucket/folder?region=eu-central-1`.

A URL names a bucket, a folder in it, and the options of the provider. It never contains credentials, because URLs are
logged. These come from the environment, with the names that the provider's own tools use, or from the provider's
mechanism for workloads, such as roles of instances.
"""

import os
import re
from pathlib import Path
from typing import Final, NamedTuple, Self
from urllib.parse import parse_qsl, unquote, urlsplit

from sequencer.errors import ConfigError

_OPTIONS: Final[dict[str, dict[str, tuple[str, ...]]]] = {
    "s3": {
        "endpoint": ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"),
        "region": ("AWS_REGION", "AWS_DEFAULT_REGION"),
    },
    "gs": {},
    "az": {
        "account": ("AZURE_STORAGE_ACCOUNT_NAME",),
        "endpoint": ("AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"),
    },
    "file": {},
}
"""Options by provider, each with the variables that count if the URL lacks it, the most important one first."""
_NAME: Final = re.compile(r"[\w.-]+", re.ASCII)
_ENDPOINT: Final = re.compile(
    r"https?://([\w.-]+|\[[0-9a-f:.]+\])(:(?P<port>\d{1,5}))?(/[\w./~%:@+=-]*)?", re.ASCII | re.IGNORECASE
)
_NEARLY_URL: Final = re.compile(r"[\w+.-]+:|(s3|gs|az|file)\W?//|[\"'$%~]|.*\?\w+=", re.IGNORECASE)
"""Beginning of a relative path that is rather a mistyped URL, or something that a shell should have replaced."""
_SECOND_STORE: Final = re.compile(r"[,;] ?([.~]*/|\w+://)")
_EXAMPLES: Final = "s3://bucket/folder, gs://bucket/folder, az://container/folder or file:///directory"


class Location(NamedTuple):
    """Address of an object store."""

    scheme: str
    bucket: str
    """Bucket or container; empty for a directory."""
    folder: str
    """Prefix of all object names, or the path of the directory."""
    options: dict[str, str]

    @classmethod
    def parse(cls, url: str) -> Self:
        """Parse a URL. A path without a scheme is a directory, unless it looks like a mistyped URL.

        Raises:
            ConfigError: The URL names no store, or has an unknown or invalid option.
        """
        if not url or url != url.strip() or re.search(r"[\x00-\x1f\x7f]|://.*%00", url):
            fault = "has a space at an end, or an invisible character" if url else "is empty"
            raise ConfigError(
                f"The name of the store {_shown(url)!r} {fault}. Write {_EXAMPLES}.", path="store"
            )
        if _SECOND_STORE.search(url):
            raise ConfigError(
                f"{_shown(url)!r} seems to name several stores. Repeat --store, or separate them with spaces in "
                "SEQUENCER_STORE. In a URL, write %2C for a comma and %3B for a semicolon.",
                path="store",
            )
        unknown = f"{_shown(url)!r} is not the URL of an object store. Write {_EXAMPLES}."
        if url.startswith("/") or "://" not in url:
            path = os.path.expanduser(url)  # noqa: PTH111  # `Path.expanduser` raises for an unknown user
            if not path.startswith(("/", "./", "../")) and _NEARLY_URL.match(path):
                raise ConfigError(f"{unknown} For a directory of that name, begin with ./", path="store")
            return cls("file", "", str(Path(path).absolute()), {})
        try:
            parts = urlsplit(url)
            known = _OPTIONS[parts.scheme]
        except ValueError, KeyError:
            raise ConfigError(unknown, path="store") from None
        if parts.username is not None or parts.password is not None:
            raise ConfigError(
                f"The URL of the store {_shown(url)!r} contains credentials, which would appear in logs. Pass them in "
                "the environment, for example as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.",
                path="store",
            )
        if "#" in url or (parts.scheme == "file" and "?" in url):
            raise ConfigError(
                f"The URL of the store {_shown(url)!r} contains # or ?, which would end its path. Write %23 for # and "
                "%3F for ?, or name a directory by its path, without file://.",
                path="store",
            )
        pairs = parse_qsl(parts.query, keep_blank_values=True)
        options = dict(pairs)
        if len(options) < len(pairs):
            raise ConfigError(f"The URL of the store {_shown(url)!r} has an option twice.", path="store")
        for name in options:
            if name not in known:
                allowed = f"valid options are {', '.join(sorted(known))}" if known else "it has no options"
                raise ConfigError(
                    f"The URL of the store {_shown(url)!r} has the unknown option {name!r}; {allowed}. Pass "
                    "credentials in the environment.",
                    path="store",
                )
        if parts.scheme == "file":
            if parts.netloc or not parts.path.startswith("/"):
                raise ConfigError(
                    f"{_shown(url)!r} is not a directory of this host. Write file:///directory, with three slashes.",
                    path="store",
                )
            return cls("file", "", unquote(parts.path, errors="surrogateescape"), options)
        if not parts.netloc:
            raise ConfigError(f"{_shown(url)!r} contains no bucket. Write {_EXAMPLES}.", path="store")
        if not _NAME.fullmatch(parts.netloc) or re.search(r"&(endpoint|region|account)=", parts.path):
            raise ConfigError(
                f"{_shown(url)!r} contains no valid bucket and folder. The server and other options follow a "
                "question mark, as in s3://bucket/folder?endpoint=https://host:9000&region=us-east-1.",
                path="store",
            )
        location = cls(parts.scheme, parts.netloc, unquote(parts.path).strip("/"), options)
        for name in options:
            location.option(name)
        return location

    def option(self, name: str) -> str:
        """Return an option from the URL, or else from the environment; empty if neither has it.

        Raises:
            ConfigError: Its value is invalid.
        """
        value, source, path = self.options.get(name), f"The option {name} of the store {self}", "store"
        if value is None:
            given = [one for one in _OPTIONS[self.scheme].get(name, ()) if one in os.environ]
            if not given:
                return ""
            # obstore would use an empty variable, so it is an error unless another one replaces it.
            source = path = next((one for one in given if os.environ[one].strip()), given[0])
            value = os.environ[source].strip()
        found = (_ENDPOINT if name == "endpoint" else _NAME).fullmatch(value)
        if found is None or int(found.groupdict().get("port") or 0) > 65535:
            wanted = "http://host:port or https://host:port" if name == "endpoint" else "its name alone"
            raise ConfigError(
                f"{source} is {_shown(value)!r}, which is no {name}. Write {wanted}.", path=path
            )
        return value

    @property
    def endpoint(self) -> str:
        """Endpoint from the URL or the environment; empty for the provider's own."""
        return self.option("endpoint")

    def __str__(self) -> str:
        """Return the URL without its options."""
        folder = self.folder.lstrip("/").translate({ord(one): f"%{ord(one):02X}" for one in "%#?"})
        return f"{self.scheme}://{self.bucket}/{folder}".rstrip("/")


def _shown(url: str) -> str:
    """Return a URL without parts that may be secret."""
    head, slashes, rest = url.partition("://") if "://" in url else ("", "", url)
    return f"{head}{slashes}{rest.partition('?')[0].rpartition('@')[2]}"
