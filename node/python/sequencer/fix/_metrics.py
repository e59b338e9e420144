"""Metrics of a FIX gateway for Prometheus. They are read in another thread, which only copies and never changes.

The path of an order counts nothing: the numbers of a session are its counters.
"""

import time
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.samples import Sample

from sequencer._wordings import Wording
from sequencer.fix._records import Step
from sequencer.fix._status import is_open

if TYPE_CHECKING:
    from sequencer.fix._acceptor import Acceptor

_SAMPLES_PER_STEP: Final = 32
_PAUSE_S: Final = 0.0002
_RARE: Final = " A series begins with its first event."


class _Family(NamedTuple):
    kind: type[GaugeMetricFamily | CounterMetricFamily]
    labels: tuple[str, ...]
    text: str


def _gauge(text: str, *labels: str) -> _Family:
    return _Family(GaugeMetricFamily, labels, text)


def _counter(text: str, *labels: str) -> _Family:
    return _Family(CounterMetricFamily, ("session", *labels), text)


_FAMILIES: Final = {
    "is_logged_on": _gauge("Whether the counterparty is logged on. Only at the active gateway.", "session"),
    "is_expected": _gauge(
        "Whether the session is configured, and open by its schedule or without one. Only at the active gateway.",
        "session",
    ),
    "is_held": _gauge("Whether the session waits for a release. Only at the active gateway.", "session"),
    "unsent_messages": _gauge(
        "Outgoing numbers that wait for the connection, also in a resend. Only at the active gateway.",
        "session",
    ),
    "unconfirmed_bytes": _gauge(
        "Reports that wait in memory until the counterparty confirms them. Only at the active gateway.",
        "session",
    ),
    "discarded_messages": _gauge(
        "Reports that releases up to 0.4.0 have dropped, at most; else absent. Only at the active gateway.",
        "session",
    ),
    "messages": _counter(
        "Numbers that the session has used since its last reset, `in` or `out`. Only at the active gateway.",
        "direction",
    ),
    "is_in_doubt": _gauge(
        "1 while this gateway cannot compute the session's messages; else absent.", "session"
    ),
    "lacks_messages": _gauge(
        "1 while this gateway cannot rebuild some messages of the day; else absent.", "session"
    ),
    "rejects": _counter(
        "Reject (`session`) and BusinessMessageReject (`rate`, `business`) messages of the gateway, and both of the "
        f"`counterparty`.{_RARE}",
        "kind",
    ),
    "resend_requests": _counter(
        f"ResendRequests of the counterparty (`in`) and the gateway (`out`).{_RARE}", "direction"
    ),
    "failed_resends": _counter(f"Connections that were ended because a message was unavailable.{_RARE}"),
    "garbled": _counter(f"Messages that were ignored, for example for a wrong checksum.{_RARE}"),
    "refused_logons": _counter(
        f"Refused connections; those of no counterparty have an empty `session`.{_RARE}"
    ),
    "mapping_errors": _counter(
        f"Failures of the mapping on an incoming message, or in `on_disconnect`.{_RARE}"
    ),
    "unrejected_notices": _counter(
        "Notices that no counterparty is told of: for a cancel on disconnect, or with an empty `session` for a command "
        f"that the log no longer has.{_RARE}"
    ),
    "config_is_ignored": _gauge(
        "Whether the gateway's files are invalid, or it is active and terms in them are not in force."
    ),
    "config_reloads": _Family(
        CounterMetricFamily, (), "Times that the gateway has read changed, valid files."
    ),
    "orders_are_blocked": _gauge(
        "Whether orders get a reject because their service has halted. Only at the active gateway."
    ),
    "save_is_failing": _gauge(
        "Whether the last attempt to write the files of the day's messages has failed."
    ),
    "certificate_end_seconds": _gauge(
        "When the certificate of the FIX port expires, since the Unix epoch. Only with TLS."
    ),
}

Value = tuple[str, tuple[str, ...], float]
"""Key of a family, values of its labels, and the number."""


def events_in(step: Step) -> Iterator[str]:
    """Yield the counters that a step of the session layer raises, each as `family` or `family/label`."""
    if step.kind == "refusal":
        yield "refused_logons"
    # MsgType is the third field.
    match step.received.split(b"\x01", 3)[2:3]:
        case [b"35=2"]:
            yield "resend_requests/in"
        case [b"35=3" | b"35=j"]:
            yield "rejects/counterparty"
    for code, body in step.replies:
        match code:
            case b"2":
                yield "resend_requests/out"
            case b"3":
                yield "rejects/session"
            case b"j":
                is_rate = Wording.RATE_EXCEEDED.is_in(body.decode("latin-1"))
                yield "rejects/rate" if is_rate else "rejects/business"


def read_values(
    acceptor: Acceptor, unsent: Mapping[str, int], *, has_config_trouble: bool, reloads: int
) -> Iterator[Value]:
    """Yield the current values. Each dictionary is copied in one step, which no other thread can interrupt."""
    setup, sessions, wall_ns = acceptor.setup, acceptor.state.sessions.copy(), acceptor.clocks()[0]
    yield (
        "config_is_ignored",
        (),
        has_config_trouble or bool(acceptor.link.role_epoch and acceptor.duties.ignored),
    )
    yield "config_reloads", (), reloads
    if acceptor.link.role_epoch:
        yield "orders_are_blocked", (), bool(acceptor.halts.blocked)
    yield "save_is_failing", (), bool(acceptor.store.failures.why)
    if setup.certificate_end_s:
        yield "certificate_end_seconds", (), setup.certificate_end_s
    for name in acceptor.state.doubts.copy():
        yield "is_in_doubt", (name,), 1
    for name, files in acceptor.store.days.copy().items():
        if files.trouble:
            yield "lacks_messages", (name,), 1
    for (name, event), count in dict.copy(acceptor.counts).items():
        family, *labels = event.split("/")
        if not name or name in sessions:
            yield family, (name, *labels), count
    for name, session in sessions.items() if acceptor.link.role_epoch else ():
        yield "is_logged_on", (name,), session.is_logged_on and name in acceptor.connections
        yield "is_expected", (name,), name in setup.parties and is_open(session, wall_ns)
        yield "is_held", (name,), session.is_held
        yield "unsent_messages", (name,), unsent.get(name, 0)
        yield "unconfirmed_bytes", (name,), session.unsent.size
        if session.discarded:
            yield "discarded_messages", (name,), session.discarded
        yield "messages", (name, "in"), session.next_in - 1
        yield "messages", (name, "out"), session.next_out - 1


class _Samples(list[Sample]):
    """Pauses while it is formatted. Otherwise the event loop would wait 5 ms for the interpreter, again and again."""

    def __iter__(self) -> Iterator[Sample]:
        return _with_pauses(super().__iter__())


def _with_pauses[T](items: Iterable[T]) -> Iterator[T]:
    for count, item in enumerate(items, 1):
        if not count % _SAMPLES_PER_STEP:
            time.sleep(_PAUSE_S)
        yield item


def metrics_of(values: Iterable[Value], labels: Mapping[str, str]) -> list[Metric]:
    """Return all families, with these values, and with the labels of the gateway."""
    families = {
        key: one.kind(f"sequencer_fix_{key}", one.text, labels=[*labels, *one.labels])
        for key, one in _FAMILIES.items()
    }
    for family in families.values():
        family.samples = _Samples()
    for key, own, value in _with_pauses(values):
        families[key].add_metric([*labels.values(), *own], float(value))
    return list(families.values())
