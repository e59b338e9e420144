"""What users can override in both directions."""

from collections.abc import Mapping


class KafkaConnector:
    """Common base class of `KafkaSink` and `KafkaSource`."""

    def client_properties(self) -> Mapping[str, object]:
        """Return more properties for confluent-kafka, such as `oauth_cb`. They take precedence over `client`.

        It runs in a thread before each connection, so it may fetch a password that expires. `open` may not have run.
        Properties on which the guarantees depend are refused.
        """
        return {}
