"""A store in a bucket of S3, Google Cloud Storage or Azure, reached with obstore."""

import contextlib
import os
import re
import ssl
from collections.abc import Iterable, Iterator, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any, Final

import obstore
from obstore import store as providers
from obstore.exceptions import AlreadyExistsError, BaseError

from sequencer._system._store_provider import PAGE_NAMES, PARTS_AT_ONCE, READS_AT_ONCE, Content, StoredObject
from sequencer.errors import ConfigError, SequencerError
from sequencer.object_store._bucket_errors import Answer, explain, reason_of
from sequencer.object_store._location import Location
from sequencer.object_store._sealing import PART_BYTES

_REQUEST_S: Final = 30
_RETRY_S: Final = 20
_RETRIES: Final = 6
_CLASSES: Final[dict[str, Any]] = {
    "s3": providers.S3Store,
    "gs": providers.GCSStore,
    "az": providers.AzureStore,
}
_CREDENTIALS: Final = {
    "s3": {
        "AWS_ACCESS_KEY_ID": "access_key_id",
        "AWS_SECRET_ACCESS_KEY": "secret_access_key",
        "AWS_SESSION_TOKEN": "session_token",
    },
    "gs": {"GOOGLE_SERVICE_ACCOUNT": "service_account", "GOOGLE_BEARER_TOKEN": "bearer_token"},
    "az": {
        "AZURE_STORAGE_ACCOUNT_KEY": "account_key",
        "AZURE_STORAGE_SAS_KEY": "sas_key",
        "AZURE_STORAGE_TOKEN": "token",
        "AZURE_CLIENT_ID": "client_id",
        "AZURE_CLIENT_SECRET": "client_secret",
        "AZURE_TENANT_ID": "tenant_id",
    },
}
"""Variables that people paste or fill from files, often with a line end; and their settings in obstore."""


class Bucket:
    """A `Provider` for a folder in a bucket. Opening it sends no request.

    Raises:
        ConfigError: A setting in the URL or the environment is invalid.
    """

    def __init__(self, location: Location) -> None:
        self._location = location
        self._store = self._connect()

    def _connect(self, **settings: str) -> providers.ObjectStore:
        location = self._location
        options: providers.ClientConfig = {
            "read_timeout": timedelta(seconds=_REQUEST_S),
            # Reads that run at once share a slow network.
            "timeout": timedelta(seconds=READS_AT_ONCE * _REQUEST_S),
            "allow_http": location.endpoint.lower().startswith("http://"),
        }
        if location.scheme == "s3" and (bundle := os.environ.get("AWS_CA_BUNDLE", "").strip()):
            options["root_certificate"] = _read_authorities(bundle)
        retries: providers.RetryConfig = {
            "max_retries": _RETRIES,
            "retry_timeout": timedelta(seconds=_RETRY_S),
            "backoff": {"max_backoff": timedelta(seconds=5)},
        }
        try:
            store: providers.ObjectStore = _CLASSES[location.scheme](
                location.bucket,
                prefix=location.folder or None,
                config=_settings(location) | settings,
                client_options=options,
                retry_config=retries,
            )
        except (BaseError, ValueError, OSError) as error:
            raise ConfigError(
                f"The store {location} cannot be used: {reason_of(error)}.", path="store"
            ) from None
        return store

    def put(self, name: str, content: Content, *, may_replace: bool) -> bool:
        def attempt() -> bool:
            try:
                obstore.put(
                    self._store,
                    name,
                    content(),
                    mode="overwrite" if may_replace else "create",
                    chunk_size=PART_BYTES,
                    max_concurrency=PARTS_AT_ONCE,
                )
            except AlreadyExistsError:
                return False
            except BaseError as error:
                # Some servers check the lock of an object before the condition of a write.
                if may_replace or not Answer.of(error).is_locked:
                    raise
                return False
            return True

        try:
            return attempt()
        except (BaseError, OSError) as error:
            answer = Answer.of(error)
            wants_checksum = answer.status == 400 and re.search("checksum|md5", answer.reason, re.IGNORECASE)
            if self._location.scheme != "s3" or not wants_checksum:
                raise
        # Buckets with Object Lock demand checksums. Others get none: they cost time, and some servers refuse them.
        self._store = self._connect(checksum_algorithm="sha256")
        return attempt()

    def get(self, name: str) -> memoryview:
        try:
            return memoryview(obstore.get(self._store, name).bytes())
        except FileNotFoundError as error:
            if Answer.of(error).lacks_bucket:
                # Callers would take it for a missing object.
                raise OSError(str(error)) from None
            raise

    def size(self, name: str) -> int:
        return obstore.head(self._store, name)["size"]

    def get_range(self, name: str, start: int, end: int) -> bytes:
        return bytes(obstore.get_range(self._store, name, start=start, end=end))

    def list(self, prefix: str, after: str) -> Iterator[StoredObject]:
        for batch in obstore.list(self._store, prefix, offset=after or None, chunk_size=PAGE_NAMES):
            for one in batch:
                yield StoredObject(one["path"], one["size"], one["last_modified"])

    def folders(self, prefix: str) -> Iterable[str]:
        found = obstore.list_with_delimiter(self._store, prefix)["common_prefixes"]
        return [folder.rpartition("/")[2] for folder in found]

    def delete(self, names: Sequence[str]) -> None:
        try:
            obstore.delete(self._store, list(names))
        except FileNotFoundError:
            # Google and Azure end a batch at a missing object.
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    obstore.delete(self._store, name)

    def explain(self, error: BaseException, failure: str) -> SequencerError | None:
        return explain(error, failure, self._location)


def _settings(location: Location) -> dict[str, str]:
    """Return the settings that replace those which obstore reads from the environment by itself."""
    settings = {}
    for variable, setting in _CREDENTIALS[location.scheme].items():
        if given := os.environ.get(variable):
            settings[setting] = value = given.strip()
            if not value or not value.isprintable():
                raise ConfigError(
                    f"{variable} contains a line end or another invisible character. Set it again.",
                    path=variable,
                )
    for option, setting in (("endpoint", "endpoint"), ("region", "region"), ("account", "account_name")):
        if value := location.option(option):
            settings[setting] = value
    if location.scheme == "s3":
        # Signing the content would take most of the client's time. Readers verify it with hashes of their own.
        settings["unsigned_payload"] = os.environ.get("AWS_UNSIGNED_PAYLOAD", "true")
        if "endpoint" in settings:
            # obstore prefers this variable to `endpoint`.
            settings["aws_endpoint_url_s3"] = settings["endpoint"]
    return settings


def _read_authorities(path: str) -> bytes:
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(path)
        return Path(path).read_bytes()
    except OSError as error:
        raise ConfigError(
            f"AWS_CA_BUNDLE must name a file with certificates as PEM, but {path} cannot be used: {error.strerror}.",
            path="AWS_CA_BUNDLE",
        ) from None
