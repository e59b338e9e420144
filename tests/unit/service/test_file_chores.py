"""A replica replaces, rewrites and deletes files outside its loop, because these calls wait for the disk.

Input: rehearsals, switches in both directions and markers, on a stepped cluster with real files and a real store.
Checked: who makes each such call, and what the directories contain afterwards.
"""

from pathlib import Path

import pytest
from sequencer._records._switch_records import Converted, Exported
from sequencer.canary.report_file import STANDBY_REPORT, read_report
from sequencer.environment import Environment
from sequencer.service._file_chores import FileChores
from support.machines.switching_bank import FeeTill, FreeTill, SwitchingBank
from support.stepped.scheduler import SteppedExecutor


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path)
    bank.options["stores"] = (str(tmp_path / "store"),)
    bank.start_version(FreeTill, 1)
    bank.deposit(100)
    bank.start_version(FeeTill, 2, standby=True)
    yield bank
    bank.kill()


def left_exports(bank):
    return list(bank.directory.rglob("outgoing-export-*"))


def test_the_loop_of_a_replica_never_waits_for_the_disk_around_a_switch(bank, monkeypatch):
    in_loop, aside = set(), set()

    def record(method):
        original = getattr(Path, method)

        def recorded(path, *arguments, **named):
            executors = [one for replica in bank.replicas.values() for one in replica.program.executors]
            name = path.name.rstrip("-0123456789")
            # The link of an upload is a second name, whose deletion frees nothing.
            if not name.startswith("upload-"):
                (aside if any(one.is_running for one in executors) else in_loop).add((method, name))
            return original(path, *arguments, **named)

        monkeypatch.setattr(Path, method, recorded)

    for method in ("replace", "write_text", "unlink"):
        record(method)
    for version in (2, 1):
        bank.rehearse(version)
        bank.cluster.run(1)
        assert isinstance(bank.switch(version), Converted)
        bank.deposit(10)
        bank.cluster.run(3)
    assert in_loop == set()
    assert aside >= {
        ("replace", "standby.new"),
        ("write_text", "marker-time"),
        ("write_text", "secured-epoch"),
        ("unlink", "outgoing-export"),
    }
    assert left_exports(bank) == []
    assert read_report(bank.replicas[20].host.settings.state / STANDBY_REPORT).epoch == 3
    bank.check_books()


def test_a_late_deletion_spares_the_next_export_for_the_same_request(bank):
    bank.kill(11)
    bank.cluster.run(1)
    host, program = bank.replicas[10].host, bank.replicas[10].program
    exporter, request = host.exporter, bank.records(Exported)[-1][1].request
    wanted = dict(bank.records(object))[request]
    for _ in range(2):
        exporter.clear()
        exporter.want(request, wanted)
        exporter.begin(host.kernel, lambda: host.kernel, (), None)
    for executor in program.executors:
        while executor.pending:
            executor.run_next()
    assert left_exports(bank) == [exporter._deliveries[request].path]


def test_only_the_newest_of_the_waiting_writes_of_a_file_happens():
    chores, written = FileChores(Environment(executor=lambda *_: SteppedExecutor())), []
    for what, content in [("report", 1), ("time", 2), ("report", 3)]:
        chores.rewrite(what, lambda content=content: written.append(content))
    assert written == []
    chores.close()
    assert sorted(written) == [2, 3]
