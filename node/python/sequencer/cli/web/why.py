"""The page "Why did this happen?": the tree of `trace` as a waterfall."""

import time
from collections.abc import Iterator
from contextlib import closing
from typing import Final, NamedTuple

from sequencer._native import Frame
from sequencer.catalogue.decoding import CatalogueTypes
from sequencer.catalogue.values import Use
from sequencer.cli.times import parse_within
from sequencer.cli.web.address import Address
from sequencer.cli.web.messages import Field, fields_of, row_of, title_of
from sequencer.cli.web.rendering import render
from sequencer.cli.web.source import Source
from sequencer.monitoring import Hop, Trace, make_trace
from sequencer.replay import ClusterLog
from sequencer.types import Position

TRACE_S: Final = 10.0
"""Longest search for effects."""


class Bar(NamedTuple):
    """One hop. Its bar reaches from its cause to itself, in percent of the whole trace.

    Attributes:
        handlers: The services that handle it, or whose timers it has fired.
    """

    hop: Hop
    depth: int
    left: float
    width: float
    handlers: list[str]
    title: str
    fields: list[Field] | None


class _BudgetedLog:
    """A log that ends when the time for a trace is over."""

    def __init__(self, log: ClusterLog) -> None:
        self._log, self._until_s = log, time.monotonic() + TRACE_S
        self.is_cut = False

    def frames_from(self, position: Position) -> Iterator[list[Frame]]:
        with closing(self._log.frames_from(position)) as batches:
            for batch in batches:
                yield batch
                if time.monotonic() > self._until_s:
                    self.is_cut = batch[-1].end < self._log.committed
                    return


def page(source: Source, address: Address, digits: str) -> str:
    """Return the message at a position, with its causes and effects."""
    position, within = Position(int(digits)), address.text("within") or "10s"
    source.check_cluster(address.text("cluster"), position)
    within_s, types = parse_within(within), source.types()
    # Its newest effects may be younger than the last status.
    source.status(is_fresh=True)
    log = source.log()
    budgeted = _BudgetedLog(log)
    trace = make_trace(budgeted, position, types, types.services, within_ns=round(within_s * 1e9))
    bars = _bars(trace, types)
    times = [bar.hop.timestamp_ns for bar in bars]
    return render(
        "why",
        row=row_of(log.part_at(position).decode()[0], types),
        trace=trace,
        bars=bars,
        span_ns=max(times) - min(times),
        within=within,
        is_cut=budgeted.is_cut,
        address=address.having(cluster=source.cluster),
        cluster=source.cluster,
        command=source.command("trace", position, *(("--within", within) if address.text("within") else ())),
    )


def _bars(trace: Trace, types: CatalogueTypes) -> list[Bar]:
    """Return the hops in the order of the tree. The loop avoids recursion, because the tree may be deep."""
    hops, waiting = (
        [(hop, depth) for depth, hop in enumerate(trace.causes)],
        [(trace.root, len(trace.causes))],
    )
    while waiting:
        hop, depth = waiting.pop()
        hops.append((hop, depth))
        waiting += [(effect, depth + 1) for effect in reversed(hop.effects)]
    first_ns = hops[0][0].timestamp_ns
    scale = 100 / (max(hop.timestamp_ns for hop, _ in hops) - first_ns or 1)
    handlers: dict[int, list[str]] = {}
    for part in types.catalogue.parts:
        for schema in {one.schema for one in part.current(Use.HANDLES) if part.kind == "service"}:
            handlers.setdefault(schema, []).append(part.name)
    return [
        Bar(
            hop,
            depth,
            left=(hop.timestamp_ns - (hop.after_cause_ns or 0) - first_ns) * scale,
            width=(hop.after_cause_ns or 0) * scale,
            handlers=sorted(
                {*handlers.get(hop.schema_id, ())}
                | {one.source_name for one in hop.effects if one.source_name and one.kind == "output"}
            ),
            title=title_of(hop.schema_id, types) if hop.message_type else "",
            fields=fields_of(types.classes.get(hop.schema_id), hop.message)
            if isinstance(hop.message, dict)
            else None,
        )
        for hop, depth in hops
    ]
