"""Configuration of the Kafka connectors, and the settings that their clients get."""

import importlib
import re
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, Final, Literal

import msgspec

from sequencer._problems import Problem
from sequencer._system._addresses import is_loopback_address
from sequencer.connectors._added_fields import inherits_field
from sequencer.errors import ConfigError
from sequencer.reader import Reader

TOPIC_NAME: Final = re.compile(r"(?!\.\.?\Z)[A-Za-z0-9._-]{1,249}")
TOPIC_RULE: Final = "use 1 to 249 letters, digits, dots, hyphens and underscores"

_GUARANTEE: Final = "exactly-once delivery depends on it"
_RESERVED: Final = {
    "bootstrap.servers": "set `brokers` instead",
    "metadata.broker.list": "set `brokers` instead",
    "transactional.id": "set `transactional_id` instead",
    "auto.offset.reset": "a missing offset must stop the source; `begin` says where a new source starts",
    "allow.auto.create.topics": "set `create_topics` instead",
    **dict.fromkeys(("enable.idempotence", "acks", "request.required.acks", "isolation.level"), _GUARANTEE),
    **dict.fromkeys(("enable.auto.commit", "auto.commit.enable", "enable.auto.offset.store"), _GUARANTEE),
    **dict.fromkeys(("enable.partition.eof", "delivery.report.only.error", "consume.callback"), _GUARANTEE),
}
_CALLBACKS: Final = ("default.topic.config", "error_cb", "on_delivery", "logger")
_SECRET: Final = re.compile(r"password|passphrase|secret|\.pem$|jaas|oauthbearer\.config|token$")


class KafkaSettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The settings that both directions have. Derive from `SinkSettings` or `SourceSettings` to add your own."""

    brokers: str
    """Addresses of some brokers: `host:port,host:port`."""
    client: dict[str, Any] = {}
    """Properties for librdkafka, such as `security.protocol`. Those on which the guarantees depend are refused."""
    timeout_s: Annotated[float, msgspec.Meta(gt=0)] = 20.0
    """Time without an answer after which Kafka counts as down."""

    def __post_init__(self) -> None:
        if not self.brokers.strip():
            raise ValueError("`brokers` is empty; name at least one broker, as host:port")
        for name, value in _flatten(self.client):
            if reason := why_reserved(name):
                raise ValueError(f"remove `{name}` from `client`: {reason}")
            if not isinstance(value, str | int | float):
                raise ValueError(
                    f"`{name}` in `client` must be a text, a number or a boolean; "
                    "return others from `client_properties`"
                )

    def __repr__(self) -> str:
        return f"{type(self).__name__}(brokers={self.brokers!r}, ...)"

    @property
    def _is_local(self) -> bool:
        """Whether all `brokers` are on loopback."""
        hosts = (one.strip().rpartition("://")[2] for one in self.brokers.split(","))
        return all(is_loopback_address(one) for one in hosts if one)

    def properties(self) -> dict[str, str | int | float]:
        """Return the brokers and the properties of `client` under librdkafka's names."""
        return {**dict(_flatten(self.client)), "bootstrap.servers": self.brokers}

    def without_secrets(self, text: str) -> str:
        """Remove the passwords and keys of `client` from a text of librdkafka."""
        return without_secrets(text, self.client)


class SinkSettings(KafkaSettings, frozen=True, kw_only=True):
    """Configuration of a `KafkaSink`."""

    transactional_id: str = ""
    """Names this sink in Kafka, and must never change. By default it is `sequencer.NAME`, with the reader's name."""
    checkpoint_topic: str = ""
    """Compacted topic for the checkpoint. By default it is the transactional id with `.checkpoint`."""
    create_topics: bool = False
    """Create a topic with the broker's defaults when the first record names it. Otherwise the sink stops there."""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.checkpoint_topic and not TOPIC_NAME.fullmatch(self.checkpoint_topic):
            raise ValueError(f"`checkpoint_topic` is no name of a topic; {TOPIC_RULE}")


class SourceSettings(KafkaSettings, frozen=True, kw_only=True):
    """Configuration of a `KafkaSource`."""

    topics: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
    """The topics to read, each with all its partitions."""
    begin: Literal["earliest", "latest"] = "earliest"
    """Where the source begins in a topic that it has never read."""
    first_offsets: dict[str, list[Annotated[int, msgspec.Meta(ge=0)]]] = {}
    """For some topics, the first offset to read in each partition. They replace `begin`, and serve a move."""

    def __post_init__(self) -> None:
        super().__post_init__()
        for topic in self.topics:
            if not TOPIC_NAME.fullmatch(topic):
                raise ValueError(f"{topic!r} in `topics` is no name of a topic; {TOPIC_RULE}")
        if unknown := configured_offsets(self).keys() - set(self.topics):
            raise ValueError(f"`first_offsets` names {min(unknown)!r}, which is not in `topics`")


def configured_offsets(settings: SourceSettings) -> dict[str, list[int]]:
    """Return `first_offsets`, unless a subclass has its own field of that name."""
    return settings.first_offsets if inherits_field(settings, SourceSettings, "first_offsets") else {}


def why_reserved(name: str) -> str:
    """Return why users may not set a property; empty if they may."""
    # librdkafka also accepts the properties of topics with this prefix.
    plain = name.removeprefix("topic.")
    return _RESERVED.get(plain, _GUARANTEE if plain.startswith(_CALLBACKS) else "")


def without_secrets(text: str, properties: Mapping[str, Any]) -> str:
    """Remove the passwords and keys among some properties from a text."""
    for name, value in _flatten(properties):
        if _SECRET.search(name) and value != "":
            text = text.replace(str(value), "***")
    return text


def check_config_type(cls: type[Reader], base: type[KafkaSettings]) -> None:
    """Check that the configuration of a connector has the fields of `base`.

    Raises:
        ConfigError: It lacks them.
    """
    if not (isinstance(cls.config_type, type) and issubclass(cls.config_type, base)):
        raise ConfigError(
            f"{cls.__qualname__}.config_type must derive from {base.__name__}.", path="config_type"
        )


def require_library() -> None:
    """Import confluent-kafka. Only a connector that is created needs it, not its class.

    Raises:
        ConfigError: It is missing.
    """
    try:
        # Now, because the import would stall an event loop.
        for module in ("confluent_kafka", "confluent_kafka.admin"):
            importlib.import_module(module)
    except ImportError as error:
        text = (
            "The Kafka connectors need confluent-kafka, which is in the extra `kafka` of this package. Install it: "
            "`pip install confluent-kafka`."
        )
        problem = Problem("package_missing", text, {"module": "confluent_kafka"})
        raise problem.error(ConfigError, path="confluent_kafka") from error


def _flatten(table: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Join the keys of nested tables, because TOML reads an unquoted `sasl.username` as a table."""
    for key, value in table.items():
        if isinstance(value, Mapping):
            yield from _flatten(value, f"{prefix}{key}.")
        else:
            yield f"{prefix}{key}", value
