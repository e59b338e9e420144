"""`--since` and `--where` select exactly the frames that a plain filter does, and `replay --show` prints a state.

Input: seeded logs in real segment files and stores, with runs of equal timestamps. No node runs.
"""

import json
import random
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from enum import Enum
from itertools import pairwise
from uuid import UUID

import pytest
import typer
from msgspec import Struct
from msgspec.msgpack import encode
from sequencer import MemoryLog, Request, Requests, StateMachine, Table, handles, message
from sequencer._native import HEADER_BYTES, encode_frame, encode_new_term, scan_log
from sequencer._records import _log_times
from sequencer.backup import LogArchive
from sequencer.cli.app import run
from sequencer.cli.times import parse_since
from sequencer.monitoring._field_conditions import FieldCondition
from sequencer.monitoring.frame_filter import FrameFilter
from sequencer.object_store import ObjectStore
from sequencer.replay import _later_log
from sequencer.replay.log_directory import LogDirectory
from sequencer.state_machine import ExpiringTable
from sequencer.state_machine.log_time import to_datetime, to_ns
from sequencer.state_machine.message_types import MessageTypes
from sequencer.types import FrameKind
from support.expected import expect
from support.logs import recorded_shop
from support.logs.files import CLUSTER, LogWriter

START_NS = 1_800_000_000 * 10**9


def printed(capsys, *words):
    code, said = run([*map(str, words), "-o", "json"]), capsys.readouterr()
    assert code == 0, said.err
    return list(map(json.loads, said.out.splitlines()))


def write_timed(folder, seed, trimmed):
    """Write a log whose first `trimmed` frames only a store has. Return the time of each frame by its position."""
    dice, times, frames, at, now_ns = random.Random(seed), {}, [], 0, START_NS  # noqa: S311
    for number in range(400):
        now_ns += dice.choice((0, 0, 0, 1000, 10**9))
        head = {"at": at, "term": 1, "source_id": 7, "source_sequence": number + 1, "epoch": 1}
        if number:
            frames.append(
                encode_frame(FrameKind.MESSAGE, bytes(dice.randrange(400)), timestamp_ns=now_ns, **head)
            )
        else:
            frames.append(encode_new_term(at=0, term=1, previous_term=0, leader=1, timestamp_ns=now_ns))
        times[at], at = now_ns, at + len(frames[-1])
    places = list(times)
    (folder / "store").mkdir()
    archive = LogArchive(ObjectStore(str(folder / "store")), cluster=str(UUID(bytes=CLUSTER)))
    for first, end in pairwise(
        [0, *sorted(dice.sample(range(1, trimmed), 9)), trimmed + 3] if trimmed else []
    ):
        archive.save(b"".join(frames[first:end]), places[first], min(first, 1))
    log = LogWriter(folder / "node/log", places[trimmed], min(trimmed, 1))
    for frame in frames[trimmed:]:
        log._append(frame)
        log.term = 1
    log.write()
    return times


@pytest.mark.parametrize("trimmed", [0, 40, 300])
def test_a_time_is_found_on_the_disk_and_in_the_stores(tmp_path, capsys, monkeypatch, trimmed):
    monkeypatch.setattr(_log_times, "_STEP_BYTES", 2048)
    times, store = write_timed(tmp_path, trimmed, trimmed), str(tmp_path / "store")
    log, values = LogDirectory(tmp_path / "node", [store]), sorted({*times.values()})
    for time_ns in (
        1,
        *values[::7],
        *(one + 1 for one in values[::-7]),
        times[log.start],
        times[log.start] + 1,
    ):
        at = log._position_before(time_ns)
        older = [place for place in times if times[place] < time_ns]
        assert at in (older or [0])
        # Only a stored part is longer than a step.
        assert not older or at < log.start or older[-1] - at <= 2 * 2048
    for time_ns in values[:: len(values) // 2]:
        since = to_datetime(time_ns).isoformat()
        found = printed(capsys, "log", "dump", "--log", tmp_path / "node", "--store", store, "--since", since)
        assert [one["position"] for one in found] == [at for at in times if times[at] >= time_ns]


@pytest.mark.parametrize("has_forgeries", [False, True])
def test_a_long_segment_is_not_scanned_and_no_payload_passes_as_frames(tmp_path, monkeypatch, has_forgeries):
    def frame(at, time_ns, payload):
        return encode_frame(
            FrameKind.MESSAGE, payload, at=at, term=log.term, timestamp_ns=time_ns, source_id=7
        )

    def counting(directory, at, *others):
        found = scan_log(directory, at, *others)
        scanned.append(found[2][-1] - at if found[2] else 0)
        return found

    monkeypatch.setattr("support.logs.files.SEGMENT_BYTES", 16 << 20)
    monkeypatch.setattr(_log_times, "scan_log", counting)
    dice, log, times, now_ns = random.Random(5), LogWriter(tmp_path), {}, START_NS  # noqa: S311
    while log.end < 30 << 20:
        now_ns += dice.choice((0, 1000, 10**9))
        times[log.end] = now_ns
        if log.end >= log.term * (7 << 20):
            log.new_term(log.term + 1, now_ns)
            continue
        payload = dice.randbytes(dice.choice((0, 8, 4096, 40_000)))
        if has_forgeries and dice.random() < 0.2:
            # These frames have the right checksums for their places, and any times.
            payload, false_ns = b"", dice.choice((START_NS, now_ns, now_ns + 10**12))
            for _ in range(dice.randrange(1, 200)):
                payload += frame(log.end + HEADER_BYTES + len(payload), false_ns, bytes(4096))
        log._append(frame(log.end, now_ns, payload))
    log.write()
    for time_ns in dice.sample(sorted({*times.values()})[1:], 40):
        scanned = []
        at, last = (
            _log_times.position_before(tmp_path, time_ns),
            max(one for one in times if times[one] < time_ns),
        )
        assert at in times and 0 <= last - at <= 1 << 20
        assert has_forgeries or sum(scanned) < 5 << 20


def test_a_time_in_front_of_the_readable_log_is_refused(tmp_path, capsys):
    write_timed(tmp_path, 1, 40)
    assert run(["log", "dump", "--log", str(tmp_path / "node"), "--since", "2020-01-01"]) == 1
    assert "--store" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("15m", "2027-01-31T09:45Z"),
        ("9:30", "2027-01-31T09:30Z"),
        ("10:15", "2027-01-30T10:15Z"),
        ("10:15+01:00", "2027-01-31T09:15Z"),
        ("2027-01-02", "2027-01-02T00:00Z"),
        ("2027-01-02T03:04:05.000006Z", "2027-01-02T03:04:05.000006Z"),
        ("1900-01-01", "1970-01-01T00:00Z"),
        *((one, None) for one in ("", "81504", "20270102", "25:00", "yesterday", "9" * 12 + "h", "-5m")),
    ],
)
def test_the_forms_of_a_time(text, expected):
    now = datetime(2027, 1, 31, 10, tzinfo=UTC)
    if expected is None:
        with pytest.raises(typer.BadParameter):
            parse_since(text, now)
    else:
        assert parse_since(text, now) == to_ns(datetime.fromisoformat(expected))


class Side(Enum):
    BUY = "buy"


@dataclass(frozen=True)
class Note:
    text: str


class Line(Struct, frozen=True, array_like=True):
    price: Decimal
    note: Note = Note("a=b")


@message(schema=1)
class Order(Struct, frozen=True):
    request: Request
    account: str
    number: int = 2**53 + 1
    lines: tuple[Line, ...] = (Line(Decimal("1.50")), Line(Decimal("NaN")))
    side: Side = Side.BUY
    is_open: bool = True
    limit: float | None = None
    sizes: dict[int, float] = {}
    due: datetime = datetime(2027, 5, 1, 8, tzinfo=UTC)


@message(schema=2)
class Taken(Struct, frozen=True):
    account: str


@pytest.mark.parametrize(
    ("text", "holds"),
    [
        *(
            (one, True)
            for one in ("side=BUY", "is_open=True", "due=2027-05-01T10:00+02:00", "due=2027-05-01T08:00")
        ),
        *((one, False) for one in ("side=SELL", "due=2027-05-01T08:00+02:00")),
        *((one, True) for one in ("account=7", f"number={2**53 + 1}", "lines.price=1.5", "lines.price=NaN")),
        *(
            (one, True)
            for one in ("lines.note.text=a=b", "side=buy", "is_open=true", "limit=null", "sizes.3=0.1")
        ),
        *(
            (one, False)
            for one in ("account=7.0", f"number={2**53}", "number=x", "is_open=1", "limit=0", "x=null")
        ),
        *(
            (one, False)
            for one in ("account.upper=7", "lines.x=1", "sizes.4=0.1", "number=sNaN", "limit.x=null")
        ),
    ],
)
def test_a_condition_compares_what_json_shows(text, holds):
    assert FieldCondition(text).holds(Order(Request("k"), "7", sizes={3: 0.1})) == holds


class Desk(StateMachine, name="desk"):
    requests: Requests[Taken]
    lines: Table[tuple[str, int], Line]
    recent: ExpiringTable[str, int]
    accounts: set[str]
    untouched: int = 0
    mixed: dict[int | str, int]

    def __init__(self):
        self.accounts, self.mixed = set(), {1: 1, "1": 2}

    @handles(Order, once=timedelta(days=1))
    def order(self, order: Order, ctx):
        self.lines[order.account, order.number] = order.lines[0]
        self.recent.put(order.account, 1, ctx, keep=timedelta(seconds=15))
        self.accounts.add(order.account)
        if order.is_open:
            self.requests.answer(order.request, Taken(order.account), ctx)


@pytest.fixture
def desk(tmp_path):
    """Return the option that selects a log with three orders, and their positions."""
    log, disk, places = MemoryLog(start_ns=START_NS), LogWriter(tmp_path / "node/log"), []
    log.start(Desk)
    for key, account in enumerate(("bob", "ann", "bob")):
        log.advance(10)
        order = Order(Request(str(key)), account, lines=(Line(Decimal("1.50")),), is_open=key != 1)
        places.append(log.publish(order))
    for frame in log.frames:
        disk.frame(frame)
    disk.write()
    return f"--log={tmp_path / 'node'}", places


def test_conditions_select_among_all_classes_and_name_what_they_cannot_search(desk, capsys):
    dump = ("log", "dump", desk[0], f"--types={__name__}")
    found = printed(capsys, *dump, "--where=account=bob")
    assert [one["type"] for one in found] == ["Order", "Taken"] * 2
    (one,) = printed(capsys, *dump, "--where=account=bob", "--where=request.key=2")
    assert one["position"] == desk[1][2]
    assert run([*dump, "--where=acount=bob"]) == 0
    expect(capsys.readouterr().err)
    for nothing in ("--where=is_open=yes", "--since=2099-01-01"):
        assert run([*dump, nothing]) == 0
        expect(capsys.readouterr().err, numbers=True)
    assert run(["log", "dump", desk[0], f"--types={__name__}:Taken", "--where=account=ann"]) == 0
    expect(capsys.readouterr().err, numbers=True)
    for wrong in (["--where=account"], ["--where=.a=1"], ["--since=5m", "--from=0"]):
        assert run([*dump, *wrong]) == 2


def test_the_state_in_front_of_a_message_is_shown(desk, capsys):
    (shown,) = printed(capsys, "replay", f"{__name__}:Desk", desk[0], "--show", "--to", desk[1][2])
    line = {"price": "1.50", "note": {"text": "a=b"}}
    assert (shown["position"], shown["replayed_from"], shown["differs_at"]) == (desk[1][2], 0, None)
    (waiting,) = shown["state"]["Desk"].pop("requests")["unanswered"]
    assert waiting["key"] == "1"
    assert shown["state"]["Desk"] == {
        "accounts": ["ann", "bob"],
        "lines": {f'["{one}",{2**53 + 1}]': line for one in ("ann", "bob")},
        "mixed": [[1, 1], ["1", 2]],
        "recent": {"ann": 1},
        "untouched": 0,
    }


def test_a_shown_state_is_checked_against_the_outputs_behind_it(tmp_path, capsys, monkeypatch):
    log = MemoryLog()
    log.start(recorded_shop.Shop)
    recorded_shop.fill(log, 70, 12)
    recorded_shop.record(log.frames, tmp_path)
    order = next(one for one in log.frames if one.payload == encode(recorded_shop.Order("item 0", 77)))
    behind = log.frames[log.frames.index(order) + 1]
    assert (behind.kind, behind.cause) == (FrameKind.OUTPUT, order.position)

    def differs_at(machine, until):
        code = f"{recorded_shop.__name__}:{machine}"
        return printed(capsys, "replay", code, "--log", tmp_path, "--show", "--to", until)[0]["differs_at"]

    assert differs_at("Shop", behind.position) is None
    for machine in ("Wrong", "Silent", "Chatty"):
        assert differs_at(machine, order.position) is None
        assert differs_at(machine, behind.position) >= behind.position
    monkeypatch.setattr(_later_log, "_SEARCH_BYTES", 0)
    silent = ["replay", f"{recorded_shop.__name__}:Silent", "--log", str(tmp_path), "--show"]
    assert run([*silent, "--to", str(behind.position)]) == 0
    expect(capsys.readouterr().err)


def test_a_search_names_the_older_versions_that_lack_its_field():
    @message(schema=70)
    class First(Struct, frozen=True):
        euros: int

    @message(schema=70, version=2)
    class Second(Struct, frozen=True):
        cents: int

    def searching(condition):
        wanted = FrameFilter((), (), (), MessageTypes([First, Second]), conditions=[condition])
        return wanted.unknown_fields(), list(wanted.blind_spots())

    unknown, (blind_spot,) = searching("cents=100")
    assert unknown == []
    expect(blind_spot, numbers=True)
    assert (searching("euros=1"), searching("euro=1")) == (([], []), (["euro"], []))
