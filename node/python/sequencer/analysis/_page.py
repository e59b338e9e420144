"""Writes an analysis as one page of HTML.

Invariants:
- Text stays text: `_tag` escapes every string that is not `_Html`. The page has no script, and its policy allows only
  its own style sheet, so a browser fetches nothing for it.
- The size of the page is bounded: each list has a limit, and says so where it applies.
"""

import base64
import hashlib
import math
import os
import secrets
from collections.abc import Iterable, Iterator, Sequence
from importlib.resources import files
from pathlib import Path
from typing import Final

from sequencer._problems import Step, as_sentences, in_shell
from sequencer._system import _paths
from sequencer._text._plots import Panel, escape, inline
from sequencer.analysis._text import count_text, ns_text, period_text, time_text
from sequencer.analysis._timelines import LETTERS, plot_service, plot_traffic
from sequencer.analysis._values import Analysis, Chain, EventKind, ServiceAnalysis
from sequencer.errors import StorageError

_START: Final = (
    '<!doctype html>\n<html lang="en"><head><meta charset="utf-8">'
    '<meta name="generator" content="sequencer analyze">'
)
_VERDICTS_MAX: Final = 50
_ROWS_MAX: Final = 100
_PLOTS_MAX: Final = 12


class _Html(str):
    """Markup, in contrast to text."""

    __slots__ = ()


def write_report(path: str | Path, analysis: Analysis) -> None:
    """Write the page of `render_report` to a file. An earlier report stays until the new one is complete.

    Raises:
        StorageError: The file exists, and is neither empty nor an earlier report; or it cannot be written.
    """
    check_target(Path(path))
    target = Path(os.path.realpath(path))
    incomplete = target.with_name(f".report-{secrets.token_hex(8)}.incomplete")
    try:
        try:
            incomplete.write_bytes(render_report(analysis).encode())
            incomplete.replace(target)
        finally:
            incomplete.unlink(missing_ok=True)
    except OSError as error:
        raise StorageError(f"{path} cannot be written: {error.strerror}. Choose another file.") from error


def check_target(path: Path) -> None:
    """Raise `StorageError` if a report must not, or cannot, be written to a path."""
    if not _paths.is_dir(path.parent):
        raise StorageError(
            f"{path} cannot be written, because {path.parent} is no directory. Choose another file."
        )
    if _paths.is_file(path):
        with path.open("rb") as file:
            if file.read(len(_START)) in (b"", _START.encode()):
                return
    if _paths.exists(path):
        raise StorageError(f"{path} exists, and is not a report. Choose another name, or remove it.")


def render_report(analysis: Analysis) -> str:
    """Return an analysis as a page of HTML of at most 3 MiB, which needs no other file and no network."""
    style = files(__package__).joinpath("report.css").read_text(encoding="utf-8")
    digest = base64.b64encode(hashlib.sha256(style.encode()).digest()).decode()
    policy = f"default-src 'none'; style-src 'sha256-{digest}'; base-uri 'none'; form-action 'none'"
    sections = (_verdicts, _traffic, _services, _chains, _events, _schemas) if analysis.frames else ()
    body = _tag(
        "main",
        _tag("header", *_header(analysis)),
        *(_tag("section", *parts) for section in (*sections, _unknown) if (parts := list(section(analysis)))),
    )
    return (
        f'{_START}<meta http-equiv="Content-Security-Policy" content="{policy}">'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f"<title>Analysis of the log</title><style>{style}</style></head><body>{body}</body></html>\n"
    )


def _header(analysis: Analysis) -> Iterator[_Html]:
    yield _tag("h1", "Analysis of the log")
    when = period_text(analysis.first_ns, analysis.last_ns) if analysis.frames else "without any frame"
    cluster = analysis.cluster or "unknown"
    yield _tag("p.dim", f"Cluster {cluster}, positions {analysis.start} to {analysis.end}, {when}.")
    figures = {
        "log time": ns_text(analysis.last_ns - analysis.first_ns),
        "frames": f"{analysis.frames:,}",
        "messages": f"{analysis.total.messages:,}",
        "outputs": f"{analysis.total.outputs:,}",
        "services": f"{len(analysis.services):,}",
    }
    yield _tag("dl", *(_tag("div", _tag("dt", name), _tag("dd", value)) for name, value in figures.items()))
    yield from (_tag("p.note", note) for note in analysis.notes)


def _verdicts(analysis: Analysis) -> Iterator[_Html]:
    yield _tag("h2", "Verdicts")
    for missed in analysis.unanswered[:_VERDICTS_MAX]:
        yield _box("div.verdict", "unanswered", missed.text, missed.advice)
    yield from _more(len(analysis.unanswered), _VERDICTS_MAX, "services with unanswered inputs")
    for one in analysis.verdicts[:_VERDICTS_MAX]:
        element = "div.verdict critical" if one.is_critical else "div.verdict"
        yield _box(element, one.kind.replace("_", " "), one.text, one.advice)
    yield from _more(len(analysis.verdicts), _VERDICTS_MAX, "verdicts")
    if analysis.verdicts or analysis.unanswered:
        return
    advice = "The last section lists what a log cannot tell."
    if any(one.total.measured for one in analysis.services):
        text = "No output proves a stuck or lagging service or a growing backlog, and the log's clock has no jump."
        yield _box("div.verdict fine", "none", text, advice)
    else:
        text = "No output has its cause in this range, so the log tells nothing about the speed of a service."
        yield _box("div.verdict", "unknown", text, advice)


def _box(element: str, label: str, text: str, advice: str) -> _Html:
    return _tag(element, _tag("p", _tag("b", label), " ", text), _tag("p.dim", *_with_code(advice)))


def _traffic(analysis: Analysis) -> Iterator[_Html]:
    yield _tag("h2", "Traffic")
    letters = ", ".join(f"{LETTERS[kind]} {kind}" for kind in EventKind if kind in analysis.event_counts)
    yield _tag(
        "p.dim",
        f"Each point covers {ns_text(analysis.bin_ns)}; times are in UTC. ",
        letters and f"Dashed lines mark events: {letters}. ",
        "Shading marks verdicts." if analysis.verdicts else "",
    )
    yield _figure(plot_traffic(analysis))


def _services(analysis: Analysis) -> Iterator[_Html]:
    if not analysis.services:
        return
    yield _tag("h2", "Services")
    yield _tag(
        "p.dim",
        "A round trip lasts from a cause to its output in the log. It includes the wait for the service.",
    )
    ranks = {one.service: rank for rank, one in reversed(list(enumerate(analysis.verdicts)))}
    ranks |= {one.service: -1 for one in analysis.unanswered}
    services = sorted(analysis.services, key=lambda one: ranks.get(one.name, math.inf))
    yield _table(
        ("service", ">outputs", ">median", ">p99", ">p99.9", ">longest", ">last output or progress"),
        (
            (
                one.name,
                f"{one.total.outputs:,}",
                *(
                    ns_text(value) if one.total.measured else "-"
                    for value in (one.total.p50_ns, one.total.p99_ns, one.total.p999_ns, one.total.max_ns)
                ),
                _heard_text(one),
            )
            for one in services[:_ROWS_MAX]
        ),
    )
    yield from _more(len(services), _ROWS_MAX, "services")
    plotted = [one for one in services if one.timeline][:_PLOTS_MAX]
    for one in plotted:
        yield _tag(
            "article", _tag("h3", one.name), _tag("div.pair", *map(_figure, plot_service(analysis, one)))
        )
    if (count := sum(one.total.outputs > 0 for one in services)) > len(plotted):
        yield _tag("p.dim", f"{len(plotted)} of the {count:,} services with outputs have plots.")


def _heard_text(service: ServiceAnalysis) -> str:
    heard_ns = max(service.last_output_ns or 0, service.last_progress_ns or 0)
    return time_text(heard_ns) if heard_ns else "none"


def _chains(analysis: Analysis) -> Iterator[_Html]:
    if analysis.chains:
        yield _tag("h2", "Slowest chains of causes")
        text = (
            "Each frame has caused the next, or has made a timer due: the output of a timer follows whichever frame "
            "came at its time, even one that the service does not handle. Chains that waited together count as one. "
        )
        step = Step("{command} shows the causes of a frame.", "trace", ("POSITION",))
        yield _tag("p.dim", text, *_with_code(as_sentences([step], in_shell())))
        yield from (_chain(analysis, one, is_open=index < 3) for index, one in enumerate(analysis.chains))


def _chain(analysis: Analysis, chain: Chain, *, is_open: bool) -> _Html:
    first, last = chain.hops[0], chain.hops[-1]
    kinds = dict.fromkeys(
        one.kind for one in analysis.events if first.position < one.position < last.position
    )
    slowest = chain.slowest
    summary = _tag(
        "summary",
        _tag("b", ns_text(chain.total_ns)),
        f" {' → '.join(hop.source for hop in chain.hops)} ",
        f"({ns_text(slowest.after_cause_ns)} at {slowest.source}) " if len(chain.hops) > 2 else "",
        _tag("span.dim", time_text(first.time_ns), f", across: {', '.join(kinds)}" if kinds else ""),
    )
    hops = (
        _tag(
            "li",
            _tag(
                "span.delay slowest" if hop is slowest else "span.delay",
                ("…" if chain.has_earlier_causes else "start")
                if hop is first
                else f"+{ns_text(hop.after_cause_ns)}",
            ),
            _tag(
                "div",
                _tag("bdi", hop.source),
                _tag("span.dim", f" {hop.kind.replace('_', ' ')} at {hop.position}"),
                hop.content and _tag("code", hop.content),
            ),
        )
        for hop in chain.hops
    )
    return _Html(f"<details{' open' if is_open else ''}>{summary}{_tag('ol', *hops)}</details>")


def _events(analysis: Analysis) -> Iterator[_Html]:
    if analysis.events:
        yield _tag("h2", "Events")
        yield _table(
            ("time", "~event", ">position"),
            (
                (time_text(one.time_ns), f"{LETTERS[one.kind]} · {one.text}", str(one.position))
                for one in analysis.events
            ),
        )
        for kind, count in analysis.event_counts.items():
            if count > (kept := sum(one.kind is kind for one in analysis.events)):
                yield _tag(
                    "p.dim", f"The table and the plots have the last {kept} of {count_text(count, kind)}."
                )


def _schemas(analysis: Analysis) -> Iterator[_Html]:
    if total := analysis.total.messages + analysis.total.outputs:
        yield _tag("h2", "Most frequent messages and outputs")
        yield _table(
            ("class", ">schema", ">frames", ">share"),
            (
                (one.name, str(one.id), f"{one.count:,}", f"{one.count / total:.1%}")
                for one in analysis.schemas
            ),
        )


def _unknown(analysis: Analysis) -> Iterator[_Html]:
    yield _tag("h2", "Unknown from the log alone")
    yield _tag(
        "ul",
        *(_tag("li", one.text, " ", _tag("span.dim", *_with_code(one.advice))) for one in analysis.unknown),
    )


def _tag(name: str, *children: str) -> _Html:
    """Return an element. Its classes follow its name after a dot."""
    name, _, classes = name.partition(".")
    content = "".join(one if isinstance(one, _Html) else escape(one) for one in children)
    return _Html(
        f'<{name} class="{classes}">{content}</{name}>' if classes else f"<{name}>{content}</{name}>"
    )


def _with_code(advice: str) -> list[str]:
    """Return an advice with its commands as code. Advice contains no text from the log."""
    return [_tag("code", part) if index % 2 else part for index, part in enumerate(advice.split("`"))]


def _figure(panel: Panel) -> _Html:
    return _tag("figure", _Html(inline(panel)))


def _table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> _Html:
    """Return a table. In front of a column's name, `>` aligns it to the right, and `~` lets its lines wrap."""

    def row(tag: str, cells: Iterable[str]) -> _Html:
        tags = (tag + {">": ".number", "~": ".wrap"}.get(one[0], "") for one in columns)
        return _tag("tr", *(_tag(name, cell) for name, cell in zip(tags, cells, strict=True)))

    heading = row("th", (one.lstrip(">~") for one in columns))
    return _tag("div.scroll", _tag("table", heading, *(row("td", one) for one in rows)))


def _more(count: int, shown: int, plural: str) -> Iterator[_Html]:
    if count > shown:
        yield _tag("p.dim", *_with_code(f"These are {shown} of {count:,} {plural}; `-o json` prints all."))
