"""After a trim or a restore, every reader of a node's disk reads the earlier log from the stores, or fails.

Input: the log of a shop, whose first part is only in a store, cut into objects at seeded positions. Stores, the
restore, files and the kernel are real; no node runs.
"""

import json
import random
import re
import shutil
from itertools import pairwise
from pathlib import Path
from uuid import uuid4

import msgspec
import pyarrow.parquet as pq
import pytest
from sequencer._native import LogWriter, encode_frame, encode_new_term
from sequencer._problems import problem_of
from sequencer.backup import LogArchive, restore_cluster
from sequencer.cli.app import run
from sequencer.errors import ConfigError
from sequencer.local import LocalCluster
from sequencer.local.cluster import write_cluster
from sequencer.object_store import ObjectStore
from sequencer.replay import RecordedLog
from sequencer.state_machine import StateMachine, handles, message
from sequencer.types import FrameKind, service_id
from support.expected import expect
from support.logs.builder import LogBuilder

SHOP = service_id("shop")
SALES = 12


@message(schema=1)
class Sale(msgspec.Struct, frozen=True):
    number: int


@message(schema=2)
class Total(msgspec.Struct, frozen=True):
    cents: int


class Shop(StateMachine):
    cents: int = 0

    @handles(Sale)
    def sell(self, sale: Sale, ctx) -> None:
        self.cents += sale.number
        ctx.emit(Total(self.cents))


class Wrong(Shop, name="Shop"):
    @handles(Sale)
    def sell(self, sale: Sale, ctx) -> None:
        self.cents += sale.number
        ctx.emit(Total(self.cents + (sale.number == SALES)))


class History:
    """A cluster of `sequencer dev`. Its disk has only the last sale."""

    def __init__(self, directory, how, seed=0):
        self.store, self.node, self.cluster = directory / "store", directory / "node-1", str(uuid4())
        self.store.mkdir()
        self.term, self.sales = 1, []
        built = LogBuilder()
        built.registration(SHOP, "shop")
        stored = built.data
        for number in range(1, SALES):
            stored += self.sale(number, len(stored))
        self.start = len(stored)
        if how == "trim":
            disk = self.sale(SALES, self.start)
            # The last object reaches into the disk.
            stored += disk
        cuts = [0, *sorted(random.Random(seed).sample(self.sales[1 : SALES - 1], 3)), len(stored)]  # noqa: S311
        store = ObjectStore(str(self.store))
        for first, end in pairwise(cuts):
            LogArchive(store, cluster=self.cluster).save(stored[first:end], first, min(first, 1))
        self.objects, self.cuts = sorted(self.store.rglob("*.frames")), cuts
        if how == "restore":
            self.cluster, self.term = str(uuid4()), 2
            self.start = restore_cluster([store], cluster=self.cluster).origin.start
            disk = encode_new_term(
                at=self.start, term=2, previous_term=1, leader=1, timestamp_ns=built.time_ns
            )
            disk += self.sale(SALES, self.start + len(disk))
        writer = LogWriter(self.node / "log", self.cluster, self.start, 1)
        writer.append(disk)
        writer.finish()
        write_cluster(directory, LocalCluster(cluster=self.cluster, insecure=True, nodes=()))

    def sale(self, number, at):
        self.sales.append(at)
        head = {"term": self.term, "epoch": 1, "source_sequence": number, "schema_version": 1}
        head["timestamp_ns"] = LogBuilder().time_ns
        sale, total = map(msgspec.msgpack.encode, (Sale(number), Total(sum(range(number + 1)))))
        first = encode_frame(FrameKind.MESSAGE, sale, at=at, source_id=5, schema_id=1, **head)
        return first + encode_frame(
            FrameKind.OUTPUT, total, at=at + len(first), source_id=SHOP, schema_id=2, cause=at, **head
        )

    def readers(self):
        types, log = f"--types={__name__}:Sale", f"--log={self.node}"
        return {
            "export": ["log", "export", types, log, "sales.parquet"],
            "dump": ["log", "dump", "--log", str(self.node), types, "-ojson"],
            "verify": ["log", "verify", str(self.node), "-ojson"],
            "replay": ["replay", f"{__name__}:Shop", log, "-ojson"],
            "trace": ["trace", str(self.sales[0]), log, "-ojson"],
        }


@pytest.fixture(params=["trim", "restore"])
def history(request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return History(tmp_path, request.param)


def test_every_reader_reads_the_stores(history, capsys):
    printed = {}
    for name, words in history.readers().items():
        assert run(words) == 0, capsys.readouterr().err
        printed[name] = capsys.readouterr().out
    assert pq.read_table("sales.parquet")["number"].to_pylist() == list(range(1, SALES + 1))
    frames = list(map(json.loads, printed["dump"].splitlines()))
    assert [frame["position"] for frame in frames if frame.get("type") == "Sale"] == history.sales
    verified = json.loads(printed["verify"])
    assert (verified["start"], verified["frames"]) == (0, len(frames))
    assert json.loads(printed["replay"])["outputs"] == SALES
    assert json.loads(printed["trace"])["effects"] == 1


def test_the_stores_are_read_without_a_node(history, capsys):
    shutil.rmtree(history.node)
    # A trimmed cluster has stored all sales, and a restored one only those of its ancestor.
    sales = SALES if history.term == 1 else SALES - 1
    stored = ["--stored", f"--store={history.store}", f"--cluster={history.cluster}"]
    export = ["log", "export", f"--types={__name__}:Sale", "sales.parquet"]
    for options in (stored, ["--stored", "--dir=."]):
        assert run([*export, *options]) == 0, capsys.readouterr().err
        assert pq.read_table("sales.parquet")["number"].to_pylist() == list(range(1, sales + 1))
    capsys.readouterr()
    assert run(["replay", f"{__name__}:Shop", *stored, "-ojson"]) == 0, capsys.readouterr().err
    assert json.loads(capsys.readouterr().out)["outputs"] == sales
    assert run(["replay", f"{__name__}:Shop", *stored, f"--to={history.sales[3]}", "-ojson"]) == 0
    assert json.loads(capsys.readouterr().out)["outputs"] == 3
    assert run(["replay", f"{__name__}:Wrong", *stored]) == (6 if sales == SALES else 0)

    history.objects[1].unlink()
    for words, named in (
        ([*export, *stored], history.cuts[2]),
        (["replay", f"{__name__}:Shop", *stored], history.cuts[2]),
        ([*export, *stored[:2], f"--cluster={(unknown := uuid4())}"], unknown),
    ):
        capsys.readouterr()
        assert run(words) != 0
        expect(error := capsys.readouterr().err)
        assert str(named) in error
    assert run([*export, *stored, "--log=."]) == 2
    assert {"--stored", "--log"} <= set(capsys.readouterr().err.split())
    assert run([*export, *stored, f"--from={history.cuts[2]}"]) == 0
    assert pq.read_table("sales.parquet")["position"][0].as_py() == history.cuts[2]


def test_two_stores_together_have_the_whole_log(history, capsys):
    old = shutil.copytree(history.store, history.store.with_name("old"))
    (old / history.objects[3].relative_to(history.store)).unlink()
    for path in history.objects[:2]:
        path.unlink()
    stores = [f"--store={history.store}", f"--store={old}"]
    for log in ([f"--log={history.node}"], ["--stored", f"--cluster={history.cluster}"]):
        assert run(["log", "export", f"--types={__name__}:Sale", *log, *stores, "sales.parquet"]) == 0
        assert pq.read_table("sales.parquet")["number"].to_pylist()[: SALES - 1] == list(range(1, SALES))
        assert run(["replay", f"{__name__}:Shop", *log, *stores]) == 0, capsys.readouterr().err


def test_a_replay_explains_and_inspects_on_both_sides_of_the_start(history, capsys):
    assert run(["replay", f"{__name__}:Wrong", f"--log={history.node}"]) == 6
    assert f"Sale(number={SALES})" in capsys.readouterr().out
    for at in history.sales[-2:]:
        assert run([*history.readers()["replay"], f"--test-at={at}"]) == 0


@pytest.mark.parametrize("fault", ["no beginning", "gap", "no end", "damage"])
def test_every_reader_fails_if_the_stores_lack_a_part(history, capsys, fault):
    shutil.copytree(history.store, "whole")
    if fault == "damage":
        history.objects[1].write_bytes(history.objects[1].read_bytes()[::-1])
    else:
        history.objects[{"no beginning": 0, "gap": 1, "no end": -1}[fault]].unlink()
    for name, words in history.readers().items():
        assert run(words) != 0, name
        error = capsys.readouterr().err
        if name == "export":
            assert not list(Path().glob("*.parquet")) + list(Path().glob(".export*"))
        if name in ("export", "dump", "verify") and fault != "damage":
            advised = re.findall(r"\d+", error)[-1]
            assert run([*words, "--from", advised]) == 0, name
        stores = [f"--store={history.store}", f"--store={Path('whole').absolute()}"]
        assert run([*words, *stores]) == 0, name


def test_without_a_store_only_the_checks_of_the_disk_succeed(history, capsys):
    shutil.rmtree(history.store)
    for name, words in (history.readers() | {"tail": ["log", "tail", "--log", str(history.node)]}).items():
        assert (run(words) == 0) == (name in ("verify", "tail")), name
        assert str(history.start) in capsys.readouterr().err
    log = RecordedLog(history.node)
    for read in (log.services, lambda: log.to_arrow(Sale)):
        with pytest.raises(ConfigError) as raised:
            read()
        assert raised.value.path == "from" and str(history.start) in str(raised.value)
    assert log.to_arrow(Sale, begin=log.start)["number"].to_pylist() == [SALES]
    assert not history.store.exists()


@pytest.mark.parametrize("how", ["trim", "restore"])
@pytest.mark.parametrize("seed", range(3))
def test_any_range_has_each_of_its_frames_once(tmp_path, how, seed):
    history = History(tmp_path, how, seed)
    log = RecordedLog(history.node)
    for first, begin in enumerate(history.sales):
        for last, until in list(enumerate(history.sales))[first:]:
            frames = [
                one for part in log.parts(log.survey(0, begin=begin, until=until)) for one in part.decode()
            ]
            assert [one.at for one in frames if one.schema_id == 1] == history.sales[first:last]
        for wrong in ({"begin": begin + 8}, {"begin": 0, "until": begin + 8}):
            with pytest.raises(ConfigError) as raised:
                log.survey(0, **wrong)
            assert problem_of(raised.value).code == "no_frame"
