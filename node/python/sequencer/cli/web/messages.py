"""The page "Messages": the frames that `subscribe` prints, live or from a time on.

A search is a chain of short requests. Each answer has its rows, the range that was read so far, and the address of the
next request. So the first results come at once, and a search ends when its page is closed.
"""

import re
import time
from collections import deque
from contextlib import closing, suppress
from enum import Enum, EnumType
from functools import lru_cache
from typing import Final, NamedTuple, get_args

import msgspec
import typer

from sequencer._native import Frame
from sequencer._records._bodies import read_record
from sequencer._records._log_times import first_time
from sequencer.catalogue.decoding import CatalogueTypes
from sequencer.cli.frames import content_text
from sequencer.cli.times import parse_since
from sequencer.cli.web.address import Address
from sequencer.cli.web.rendering import render
from sequencer.cli.web.source import Source
from sequencer.monitoring.frame_filter import FrameFilter, Kind
from sequencer.monitoring.frames import is_from_service, kind_name, message_of, service_name
from sequencer.replay._follower_log import FollowerLog
from sequencer.state_machine.json_values import json_fields
from sequencer.types import Position

ROWS_MAX: Final = 100
"""A search stops at this many results, or after `SEARCH_S`, until the user asks for more."""
SEARCH_S: Final = 30.0
_REQUEST_S: Final = 1.0
_FIRST_RESULTS_S: Final = 0.1
_NEVER_NS: Final = 2**63 - 1
_DAY_NS: Final = 86_400 * 10**9
_TIME_WITHOUT_ZONE: Final = re.compile(r"\d\d?:[\d:.]+")
_RECENT_BYTES: Final = 1 << 20
_USUAL_KINDS: Final = (Kind("message"), Kind("output"), Kind("sequenced_query"))


class Field(NamedTuple):
    """A field of a message, with its JSON value. If that is the number of an enum, `label` has its name."""

    name: str
    value: object
    label: str


class Row(NamedTuple):
    """A frame as the page shows it.

    Attributes:
        fields: None unless a class decodes its message; otherwise `text` describes it.
    """

    frame: Frame
    source: str
    title: str
    fields: list[Field] | None
    text: str


def fields_of(struct: type[msgspec.Struct] | None, values: dict[str, object]) -> list[Field]:
    """Return the fields of a message, given their JSON values."""
    labels = {} if struct is None else _labels(struct)
    return [
        Field(name, value, labels.get((name, value), "") if type(value) is int else "")
        for name, value in values.items()
    ]


@lru_cache(maxsize=1024)
def _labels(struct: type[msgspec.Struct]) -> dict[tuple[str, object], str]:
    return {
        (field.name, member.value): member.name
        for field in msgspec.structs.fields(struct)
        for kind in (field.type, *get_args(field.type))
        if isinstance(kind, EnumType)
        for member in list[Enum](kind)
    }


def title_of(schema: int, types: CatalogueTypes) -> str:
    """Return the name by which a search selects all versions of a message."""
    return types.classes[schema].__name__ if schema in types.classes else f"schema {schema}"


def row_of(frame: Frame, types: CatalogueTypes) -> Row:
    """Decode a frame."""
    unnamed = f"{'service' if is_from_service(frame) else 'session'} {frame.source_id}"
    source = service_name(frame, types) or (unnamed if frame.source_id else "cluster")
    if (message := message_of(frame, types)) is not None:
        return Row(
            frame,
            source,
            title_of(frame.schema_id, types),
            fields_of(type(message), json_fields(message)),
            "",
        )
    title = "record" if read_record(frame) else kind_name(frame.kind)
    return Row(frame, source, title, None, content_text(frame, types))


def page(source: Source, address: Address) -> str:
    """Return the form, and the place of the results."""
    types, conditions = source.types(), _conditions(address)
    address = address.having(where=conditions)
    if address.text("since").strip().isdigit():
        address = address.having(since=None, **{"from": address.number("since")})
    since, begin = address.text("since").strip(), address.number("from")
    arguments = [
        word
        for name in ("class", "service")
        if address.text(name)
        for word in (f"--{name}", address.text(name))
    ]
    arguments += [word for one in conditions for word in ("--where", one)]
    if since:
        arguments += ["--since", since, "--no-follow"]
    else:
        arguments += ["--from-end"] if begin is None else ["--from", str(begin), "--no-follow"]
    since_ns, now_ns = None, time.time_ns()
    # The search names the mistake, below the form.
    with suppress(typer.BadParameter):
        since_ns = min(parse_since(since), _NEVER_NS)
    return render(
        "messages",
        address=address,
        since_ns=since_ns,
        now_ns=now_ns,
        is_yesterday=since_ns is not None
        and _TIME_WITHOUT_ZONE.fullmatch(since) is not None
        and since_ns // _DAY_NS < now_ns // _DAY_NS,
        is_live=not since and begin is None,
        classes=sorted({one.__name__ for one in types.classes.values()}),
        services=sorted(set(types.services.values())),
        command=source.command("subscribe", *arguments),
    )


def search(source: Source, address: Address) -> str:
    """Return the next results, the oldest first."""
    began_s, types, log = time.monotonic(), source.types(), source.log()
    if (since := address.text("since").strip()) and address.number("since_ns") is None:
        address = address.having(since_ns=min(parse_since(since), _NEVER_NS))
    wanted = _filter(address, types)
    if (at := address.number("next")) is None:
        at = log._position_before(wanted.since_ns) if since else address.number("from") or log.earlier.first()
    elif at >= log.committed:
        log = source.log(reaching=at)
    frames, room = list[Frame](), ROWS_MAX - (address.number("found") or 0)
    first, first_ns, last_ns = address.number("first"), address.number("first_ns"), address.number("last_ns")
    with closing(log.frames_from(Position(at))) as batches:
        for batch in batches:
            if first is None and batch[-1].timestamp_ns >= wanted.since_ns:
                start = next(one for one in batch if one.timestamp_ns >= wanted.since_ns)
                first, first_ns = start.at, start.timestamp_ns
            frames += wanted.select(batch)
            last = frames[room - 1] if len(frames) >= room > 0 else batch[-1]
            at, last_ns = last.end, last.timestamp_ns
            limit_s = _FIRST_RESULTS_S if frames and room == ROWS_MAX else _REQUEST_S
            if len(frames) >= room or time.monotonic() - began_s > limit_s:
                break
    del frames[room:]
    found = ROWS_MAX - room + len(frames)
    spent_ms = (address.number("spent_ms") or 0) + round((time.monotonic() - began_s) * 1000)
    goes_on = at < log.committed and found < ROWS_MAX and spent_ms < SEARCH_S * 1000
    total = (address.number("total") or 0) + len(frames)
    undecodable = (address.number("undecodable") or 0) + wanted.undecodable
    following = address.having(
        next=at, first=first, first_ns=first_ns, last_ns=last_ns, total=total, undecodable=undecodable
    ).having(found=found if goes_on else 0, spent_ms=spent_ms if goes_on else 0)
    notes = _notes(wanted, undecodable)
    if first and not since and not address.number("from"):
        notes.append(f"The nodes and the selected stores have no log before position {first}.")
    return _results(
        source,
        following,
        log,
        frames,
        notes=notes,
        state="searching" if goes_on else "stopped" if at < log.committed else "complete",
    )


def live(source: Source, address: Address) -> str:
    """Return the newest results, the newest first. A row names any part of the log that is left out."""
    began_s, types, log = time.monotonic(), source.types(), source.log()
    wanted, frames = _filter(address, types), deque[Frame](maxlen=ROWS_MAX + 1)
    previous, first_ns = address.number("next"), address.number("first_ns")
    begin = at = _recent_position(log) if previous is None else max(previous, log.start)
    if at < log.committed:
        with closing(log.frames_from(Position(at))) as batches:
            for batch in batches:
                frames += wanted.select(batch)
                at, first_ns = batch[-1].end, first_ns or batch[0].timestamp_ns
                if time.monotonic() - began_s > _REQUEST_S:
                    break
    shown = list(frames)[-ROWS_MAX:]
    is_cut = len(frames) > ROWS_MAX or (previous is not None and begin > previous)
    total = (address.number("total") or 0) + len(shown)
    return _results(
        source,
        address.having(next=max(at, log.committed), first_ns=first_ns, total=total),
        log,
        shown[::-1],
        notes=_notes(wanted, wanted.undecodable),
        state="live",
        unread_from=at if at < log.committed else None,
        omitted_from=previous if is_cut else None,
    )


def _recent_position(log: FollowerLog) -> int:
    """Return the position of a frame that lies some hundred KiB before the end, if a node names one."""
    if log.committed - log.start > _RECENT_BYTES and (newest := log._hinted_before(_NEVER_NS)) is not None:
        return log._hinted_before(first_time(log.part_at(newest).frames, newest)) or newest
    return log.start


def _conditions(address: Address) -> list[str]:
    return list(dict.fromkeys(one for one in address.all("where") if one.strip()))


def _filter(address: Address, types: CatalogueTypes) -> FrameFilter:
    conditions = _conditions(address)
    classes, services = ([one for one in address.all(name) if one] for name in ("class", "service"))
    # Only a message has a class or fields, so its kind needs no check.
    kinds = () if address.text("all") or conditions or classes else _USUAL_KINDS
    since_ns = address.number("since_ns") or 0
    return FrameFilter(kinds, classes, services, types, conditions=conditions, since_ns=since_ns)


def _notes(wanted: FrameFilter, undecodable: int) -> list[str]:
    notes = [f"No known message has the field `{field}`." for field in wanted.unknown_fields()]
    notes += wanted.blind_spots()
    if undecodable:
        notes.append(
            f"{undecodable:,} messages were not searched: no known class reads them. Name it with `--types`."
        )
    return notes


def _results(
    source: Source, following: Address, log: FollowerLog, frames: list[Frame], **values: object
) -> str:
    types = source.types()
    chosen = {name: following.all(name) for name in ("class", "service", "where", "since", "from", "all")}
    return render(
        "results",
        rows=[row_of(frame, types) for frame in frames],
        following=following,
        address=Address("/messages", chosen),
        log=log,
        cluster=source.cluster,
        **{"unread_from": None, "omitted_from": None} | values,
    )
