"""Reads the metrics of service processes."""

import msgspec
from prometheus_client.parser import text_string_to_metric_families

from sequencer._problems import Problem, Step
from sequencer.environment import Transport
from sequencer.errors import FailedError, SequencerError

METRICS_TIMEOUT_S = 2.0
_METRICS_BYTES_MAX = 8 << 20
_PREFIX = "sequencer_service_"


class Processing(msgspec.Struct, frozen=True, kw_only=True):
    """Processing times of messages of one schema in one process, from samples since its start.

    Attributes:
        p50_us_max: Upper bound of the median, which is the limit of a histogram bucket; None above all limits.
        p99_us_max: Upper bound of the 99th percentile, likewise.
    """

    schema_id: int
    count: int
    mean_us: float
    p50_us_max: float | None
    p99_us_max: float | None


class HostLook(msgspec.Struct, frozen=True, kw_only=True):
    """One replica, according to the metrics of its process.

    Attributes:
        bad_inputs: Number of undecodable messages that the replica has skipped since its start.
    """

    url: str
    service: str
    version: int
    replica: int
    position: int
    lag_bytes: int
    outbox: int
    is_in_charge: bool
    is_stopped: bool
    has_diverged: bool
    bad_inputs: int
    processing: tuple[Processing, ...]


def metrics_url(place: str, *, is_tls: bool = False) -> str:
    """Return the URL of a metrics address, which is host:port or a URL. `is_tls` selects the scheme of the former.

    Raises:
        FailedError: The address is invalid.
    """
    url = place if "://" in place else f"{'https' if is_tls else 'http'}://{place}"
    if "/" not in url.partition("://")[2]:
        url += "/metrics"
    if not url.startswith(("http://", "https://")):
        text = f"{place!r} is not a metrics address."
        step = Step("Write host:port or http://host:port/metrics.")
        raise Problem("invalid_address", text, {"address": place}, (step,)).error(FailedError)
    return url


def read_hosts(url: str, text: str) -> list[HostLook]:
    """Parse the metrics of the replicas at one URL. Return an empty list if there are none.

    Raises:
        ValueError: The text is not in the Prometheus format.
    """
    values: dict[tuple[str, str, str], dict[str, float]] = {}
    buckets: dict[tuple[str, str, str], dict[int, dict[str, float]]] = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            labels = sample.labels
            if not sample.name.startswith(_PREFIX) or "replica" not in labels or "version" not in labels:
                continue
            key = (labels["service"], labels["version"], labels["replica"])
            name = sample.name.removeprefix(_PREFIX)
            if name.startswith("processing_seconds_"):
                of_schema = buckets.setdefault(key, {}).setdefault(int(labels["schema"]), {})
                of_schema[labels.get("le", name)] = float(sample.value)
            elif name == "bad_inputs_total":
                of_replica = values.setdefault(key, {})
                of_replica[name] = of_replica.get(name, 0.0) + float(sample.value)
            elif len(labels) == len(key):
                values.setdefault(key, {})[name] = float(sample.value)
    return [_host(url, key, found, buckets.get(key, {})) for key, found in values.items()]


def fetch_hosts(transport: Transport, url: str, tls: str) -> list[HostLook] | str:
    """Return the metrics of the replicas at one URL, or the reason why there are none."""
    try:
        answer = transport.request(
            "GET", url, tls=tls, timeout_s=METRICS_TIMEOUT_S, bytes_max=_METRICS_BYTES_MAX
        )
        if answer.status != 200:
            return f"Metrics cannot be read from {url}: HTTP status {answer.status} {answer.reason}."
        found = read_hosts(url, answer.body.decode())
    except (SequencerError, ValueError) as error:
        return f"Metrics cannot be read from {url}: {str(error).rstrip('.')}."
    return found or f"{url} has no metrics of a replica. Use the --metrics address of `sequencer service`."


def _host(
    url: str, key: tuple[str, str, str], values: dict[str, float], buckets: dict[int, dict[str, float]]
) -> HostLook:
    service, version, replica = key
    return HostLook(
        url=url,
        service=service,
        version=int(version),
        replica=int(replica),
        position=int(values.get("position_bytes", 0)),
        lag_bytes=int(values.get("lag_bytes", 0)),
        outbox=int(values.get("outbox_outputs", 0)),
        is_in_charge=bool(values.get("is_in_charge", 0)),
        is_stopped=bool(values.get("is_stopped", 0)),
        has_diverged=bool(values.get("has_diverged", 0)),
        bad_inputs=int(values.get("bad_inputs_total", 0)),
        processing=tuple(_processing(schema, found) for schema, found in sorted(buckets.items())),
    )


def _processing(schema_id: int, found: dict[str, float]) -> Processing:
    count, total_s = found.pop("processing_seconds_count", 0.0), found.pop("processing_seconds_sum", 0.0)
    bounds = sorted((float(bound), upto) for bound, upto in found.items() if not bound.startswith("p"))

    def within(part: float) -> float | None:
        bound = next((bound for bound, upto in bounds if upto >= part * count), float("inf"))
        return None if bound == float("inf") else bound * 1e6

    return Processing(
        schema_id=schema_id,
        count=int(count),
        mean_us=total_s / count * 1e6 if count else 0.0,
        p50_us_max=within(0.5),
        p99_us_max=within(0.99),
    )
