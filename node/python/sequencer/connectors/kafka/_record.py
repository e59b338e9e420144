"""The effect of a Kafka sink."""

import msgspec


class Record(msgspec.Struct, frozen=True, gc=False):
    """A record that `KafkaSink.produce` has prepared. Tests of handlers compare these."""

    topic: str
    value: bytes | None
    key: bytes | None
    headers: list[tuple[str, str | bytes | None]]
