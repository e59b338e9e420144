"""Runs the native scan over a log, and assembles the result."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import Final

import msgspec

from sequencer._native import LogScan
from sequencer.analysis._chains import is_same_wait, read_chain, schema_name
from sequencer.analysis._events import Events
from sequencer.analysis._measured import Measured
from sequencer.analysis._text import count_text
from sequencer.analysis._values import Analysis, Chain, SchemaCount, ServiceAnalysis, Traffic
from sequencer.analysis._verdicts import UNKNOWN, find_unanswered, judge
from sequencer.errors import CorruptionError, SequencerError
from sequencer.replay import LogHistory
from sequencer.state_machine.message_types import MessageTypes
from sequencer.types import Position

_SCHEMAS_MAX: Final = 20
_CHAINS_MAX: Final = 10


def analyze_log(
    log: LogHistory,
    *,
    begin: int | None = None,
    until: int | None = None,
    types: Iterable[type[msgspec.Struct]] | MessageTypes = (),
    names: Mapping[int, str] = MappingProxyType({}),
    with_payloads: bool = True,
    on_progress: Callable[[Position], None] = lambda _: None,
) -> Analysis:
    """Analyze a log in one pass with bounded memory, as `sequencer analyze` does.

    Args:
        log: A `RecordedLog`, `ClusterLog` or `StoredLog` of `sequencer.replay`.
        begin: Position of the first frame. None is the first one that the node or a store has; if that is not the
            start of the log, a note says so.
        until: Position at which the last frame ends; None for the end of the log.
        types: Message classes, which name schemas and decode the messages of the chains.
        names: Names of services by id, for those that were registered before `begin`.
        with_payloads: Whether the chains contain the values of decoded messages.
        on_progress: Called with the position up to which the log was read.

    Raises:
        ConfigError: No frame begins at `begin`, or none ends at `until`, or no store has the log from `begin` on.
        CorruptionError: The log is damaged.
        StorageError: The log cannot be read, or its node has trimmed it meanwhile.
    """
    types = types if isinstance(types, MessageTypes) else MessageTypes(types)
    notes = []
    if begin is None:
        begin = log.earlier.first()
        if until is not None and until < begin:
            log.earlier.require(Position(0))
        try:
            log.earlier.require(Position(0), "accept that the analysis begins at {first}")
        except SequencerError as error:
            notes.append(f"The log before position {begin} is left out. {error}")
    scan, events = LogScan(), Events({**types.services, **names}, is_whole=begin == 0)
    end = Position(begin)
    try:
        for part in log.stream(end, None if until is None else Position(until)):
            if not part.frames:
                events.add_gap()
            for frame in scan.add(part.at, part.previous_term, part.frames):
                events.add(frame)
            on_progress(end := part.end)
    except CorruptionError as error:
        if end == begin:
            raise
        raise CorruptionError(
            f"{error} With --to {end}, the analysis ends before the damage.", position=end
        ) from error
    measured = msgspec.json.decode(scan.finish(), type=Measured)
    services = [
        ServiceAnalysis(
            id=number,
            name=events.service_name(number),
            total=one.total,
            last_output_ns=one.last_output_ns,
            last_progress_ns=one.last_progress_ns,
            timeline=dict(one.timeline or ()),
        )
        for number, one in measured.services.items()
    ]
    total = Traffic(
        messages=sum(one.messages for _, one in measured.traffic),
        outputs=sum(one.outputs for _, one in measured.traffic),
    )
    chains: list[Chain] = []
    for ends in measured.chains:
        try:
            chain = read_chain(log, ends, events, types, with_payloads=with_payloads)
        except SequencerError as error:
            # A running node may have trimmed its log since the scan. The figures still hold.
            notes.append(
                f"The chains end early, because the one from {ends.root} cannot be read again. {error}"
            )
            break
        if chain and not any(is_same_wait(chain, one) for one in chains):
            chains.append(chain)
        if len(chains) == _CHAINS_MAX:
            break
    return Analysis(
        cluster=log.cluster,
        start=begin,
        end=end,
        frames=measured.frames,
        first_ns=measured.first_ns,
        last_ns=measured.last_ns,
        bin_ns=measured.width_ns,
        total=total,
        timeline=dict(measured.traffic),
        services=sorted(services, key=lambda one: (-one.total.outputs, one.name)),
        schemas=[
            SchemaCount(id=number, name=schema_name(number, types), count=count)
            for number, count in Counter(measured.schemas).most_common(_SCHEMAS_MAX)
        ],
        events=events.in_order(),
        event_counts=dict(events.counts),
        chains=sorted(chains, key=lambda one: -one.total_ns),
        verdicts=judge(measured, events.service_name),
        unanswered=find_unanswered(measured, events.service_name, lambda one: schema_name(one, types)),
        unknown=list(UNKNOWN),
        notes=[*notes, *_omissions(total, services)],
    )


def _omissions(total: Traffic, services: list[ServiceAnalysis]) -> Iterator[str]:
    if count := sum(one.total.outputs - one.total.measured for one in services):
        yield f"The round trips omit {count_text(count, 'output')} with a cause outside of the analyzed range."
    if count := total.outputs - sum(one.total.outputs for one in services):
        yield f"Only {len(services):,} services are analyzed, which leaves out {count_text(count, 'output')}."
