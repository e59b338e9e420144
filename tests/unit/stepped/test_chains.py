"""With tables and a store, a switch moves only the rows that have changed, and its state stays restorable.

Each story runs the application of `life.application`, whose oracle checks afterwards that no row was ever wrong.
"""

import math
import re
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest
from life.application.oracle import SHOP
from life.application.site import Site, module_of
from sequencer._native import Rows
from sequencer._records._switch_records import (
    BEFORE_SWITCH,
    Exported,
    ExportPlace,
    ExportPurpose,
    ExportWanted,
    SwitchRecord,
    read_records,
)
from sequencer._system import _migration_times
from sequencer.errors import UnavailableError
from sequencer.hosting import exports as hosted_exports
from sequencer.hosting.exports import ExportReader, ExportStores
from sequencer.node import admin_switch_routes
from sequencer.object_store import ObjectStore
from sequencer.service._switching import _export_chain, _export_files, _exporter
from sequencer.service._switching._export_delivery import ExportDelivery
from sequencer.service._switching._exporter import Exporter
from sequencer.service._switching._held_tables import HeldTables
from sequencer.service._switching._table_upkeep import TableUpkeep
from sequencer.state_machine import Kernel, _table_conversion
from sequencer.state_machine._links import ExportDraft
from sequencer.state_machine.exports import parent_of, read_export
from sequencer.types import service_id
from support.chain_scene import FIRST, WIDER, play
from support.expected import expect
from support.promotions import BRIEF


def test_a_promotion_and_its_rollback_convert_only_the_rows_that_have_changed(monkeypatch):
    read_table, converted = _table_conversion.read_table, []

    def counting(kept, target, lost=None):
        converted.append(0 if kept.reading else len(kept.rows))
        return read_table(kept, target, lost)

    def story(scene):
        scene.start_canary()
        monkeypatch.setattr(_table_conversion, "read_table", counting)
        monkeypatch.setattr("sequencer.state_machine._attributes.read_table", counting)
        scene.trade(0.3)
        scene.ground.run(2)
        converted.clear()
        scene.switch("promote")
        assert scene.last_switch_is_link()
        # Only the trial of the way back, which has a migration, reads whole tables.
        assert converted and sorted(converted)[len(converted) // 2] == 0
        scene.switch("rollback")
        assert scene.last_switch_is_link()
        assert scene.links(2)

    play(story)


def test_parts_of_a_chain_that_are_too_large_for_the_log_reach_the_store_without_a_file(monkeypatch):
    save, has_files = ExportStores.save, []

    def watched(stores, content, exported, **options):
        if options["is_chained"]:
            units = [unit for version in (1, 2) for unit in scenes[0].site.of(SHOP, version)]
            folders = [unit.process.host.snapshots.directory.path for unit in units]
            files = [file for folder in folders for file in folder.glob("outgoing-*")]
            has_files.append(isinstance(content, Path) or exported.size in [f.stat().st_size for f in files])
        return save(stores, content, exported, **options)

    def story(scene):
        scenes.append(scene)
        monkeypatch.setattr(_export_files, "LOG_EXPORT_BYTES_MAX", -1)
        monkeypatch.setattr(ExportStores, "save", watched)
        scene.start_canary()
        scene.switch("promote")
        assert scene.last_switch_is_link() and not scene.base_problem(reads=True)
        scene.restart_from_nothing(2)
        assert has_files and not any(has_files)

    scenes = []
    play(story)


def test_a_switch_begins_only_once_the_standbys_have_ended_their_rounds_and_prepared(monkeypatch):
    on_switch, seen = TableUpkeep.on_switch, []

    def watched(upkeep):
        seen.append((bool(upkeep.prepared_for), bool(upkeep._host.canary.trial._running)))
        on_switch(upkeep)

    def story(scene):
        scene.start_canary()
        monkeypatch.setattr(TableUpkeep, "on_switch", watched)
        scene.switch("promote")
        scene.switch("rollback")

    play(story)
    assert seen == [(True, False)] * 4


def test_a_standby_that_does_not_prepare_only_delays_the_switch(monkeypatch):
    def story(scene):
        scene.start_canary()
        monkeypatch.setattr(TableUpkeep, "_prepare", lambda *_, **__: None)
        scene.switch("promote")
        assert scene.last_switch_is_link()

    play(story)


def test_a_switch_is_judged_again_behind_the_preparation_and_the_rounds_go_on_without_it(monkeypatch):
    prepare = admin_switch_routes._prepare_standbys

    def story(scene):
        def losing_a_standby(*arguments):
            prepare(*arguments)
            lost.process.kill()
            scene.ground.run(0.5)

        scene.start_canary()
        kept, lost = scene.site.of(SHOP, 2)
        with monkeypatch.context() as patch:
            patch.setattr(admin_switch_routes, "_prepare_standbys", losing_a_standby)
            result = scene.site.run("service", "promote", SHOP, *BRIEF)
        assert result.code == 1 and not any(isinstance(one, SwitchRecord) for one in scene.records(SHOP))
        compared = kept.process.host.canary.report.compared
        scene.site.start(lost)
        scene.trade(15)
        assert kept.process.host.canary.report.compared > compared
        scene.switch("promote")

    play(story)


def count_complete_loads(monkeypatch, scene):
    """Return a list that gets each export with all rows which a replica makes or unpacks during a switch."""
    found, load, export_all = [], hosted_exports.load_export, _exporter.complete_export

    def note(is_complete):
        if is_complete and any(one.process.host.switches.is_pending for one in scene.site.of(SHOP, 2)):
            found.append(True)

    monkeypatch.setattr(hosted_exports, "load_export", lambda it, old: note(not old) or load(it, old))
    monkeypatch.setattr(_exporter, "complete_export", lambda *given: note(True) or export_all(*given))
    return found


@pytest.mark.parametrize("is_read_first", [True, False])
def test_a_link_that_the_switch_overtakes_moves_no_rows_into_the_pause(monkeypatch, is_read_first):
    prepare, append, export = (
        admin_switch_routes._prepare_standbys,
        admin_switch_routes._append,
        Exporter.export_for_switch,
    )

    def story(scene):
        late, surface = [], scene.ground.cluster.surface

        def with_a_link_on_its_way(*arguments):
            is_prepared = prepare(*arguments)
            with monkeypatch.context() as patch:
                patch.setattr(ExportDelivery, "_send", lambda one, *_: late.append((one, one.exported)))
                append(
                    surface, service_id(SHOP), ExportWanted(purpose=ExportPurpose.REHEARSAL, version=1), None
                )
                assert scene.ground.run(2, lambda: late)
            return is_prepared

        def let_it_arrive():
            if late:
                delivery, record = late[0]
                delivery._send(record, None)
                late.clear()

        def appending(*arguments, **named):
            if is_read_first and isinstance(arguments[2], SwitchRecord):
                monkeypatch.setattr(Exporter, "clear", lambda one: let_it_arrive() or clear(one))
                monkeypatch.setattr(Exporter, "lacks_head", lambda *_: not has_arrived())
            return append(*arguments, **named)

        def has_arrived():
            records = scene.records(SHOP)
            behind = records[max(at for at, one in enumerate(records) if isinstance(one, SwitchRecord)) :]
            return any(isinstance(one, Exported) and one.place is ExportPlace.STORE for one in behind)

        clear = Exporter.clear
        scene.start_canary()
        monkeypatch.setattr(admin_switch_routes, "_prepare_standbys", with_a_link_on_its_way)
        monkeypatch.setattr(admin_switch_routes, "_append", appending)
        monkeypatch.setattr(Exporter, "export_for_switch", lambda *given: let_it_arrive() or export(*given))
        complete = count_complete_loads(monkeypatch, scene)
        scene.switch("promote")
        assert has_arrived() and not complete

    play(story)


def test_a_switch_waits_until_the_standbys_have_the_rows_of_a_new_chain(monkeypatch):
    prepare, load = admin_switch_routes._prepare_standbys, HeldTables.load

    def story(scene):
        attempts = []

        def slow(tables, export):
            if len(attempts) < 3 and isinstance(export.request, ExportWanted):
                raise UnavailableError("the download takes longer than two preparations")
            return load(tables, export)

        def at_the_end_of_the_chain(*arguments):
            if not attempts:
                for unit in scene.site.of(SHOP, 1):
                    chain = unit.process.host.exporter._chain
                    chain._head = chain._head._replace(clone=chain._head.clone._replace(last_period=-1))
                monkeypatch.setattr(HeldTables, "load", slow)
            attempts.append(True)
            return prepare(*arguments)

        scene.start_canary()
        monkeypatch.setattr(admin_switch_routes, "_prepare_standbys", at_the_end_of_the_chain)
        complete = count_complete_loads(monkeypatch, scene)
        scene.switch("promote")
        assert len(attempts) >= 3 and not complete

    play(story)


def test_messages_behind_an_announcement_are_compared_if_no_switch_follows():
    def story(scene):
        scene.start_canary()
        surface, canary = scene.ground.cluster.surface, scene.site.of(SHOP, 2)[0].process.host.canary
        request = ExportWanted(purpose=ExportPurpose.REHEARSAL, version=BEFORE_SWITCH)
        at = admin_switch_routes._append(surface, service_id(SHOP), request, None).facts["position"]
        assert scene.ground.run(2, lambda: canary.report.prepared_for == at)
        before = canary.report.compared
        scene.trade(3)
        assert canary.report.compared == before
        scene.ground.run(10)
        assert canary.report.compared == before + 10
        scene.switch("promote")

    play(story)


def test_standbys_ask_a_version_that_has_halted_for_no_more_links(monkeypatch):
    on_export = TableUpkeep.on_export

    def as_if_halted(upkeep, export, request, **options):
        record = msgspec.structs.replace(export.record, request=export.record.position + 8)
        on_export(upkeep, replace(export, record=record), request, is_loaded=True)

    def story(scene):
        def requests():
            return sum(isinstance(one, ExportWanted) and one.version == 1 for one in scene.records(SHOP))

        scene.start_canary()
        monkeypatch.setattr(TableUpkeep, "on_export", as_if_halted)
        scene.trade(1.2)
        before = requests()
        scene.trade(3)
        assert requests() == before > 0

    play(story)


def test_a_stored_export_that_is_no_chain_makes_no_replica_wait_at_the_switch(monkeypatch):
    lacks_head, answers = Exporter.lacks_head, []
    monkeypatch.setattr("sequencer.hosting.exports.SMALL_BYTES_MAX", 0)
    monkeypatch.setattr("sequencer.service._switching._exporter.is_chained", lambda _: False)
    monkeypatch.setattr(Exporter, "lacks_head", lambda *given: answers.append(lacks_head(*given)))

    def story(scene):
        scene.start_canary()
        scene.switch("promote")
        assert answers and not any(answers)

    play(story)


def test_a_replaced_version_frees_its_state():
    def story(scene):
        machines = [one.process.host.kernel.machines[0] for one in scene.site.of(SHOP, 1)]
        assert all(len(one.rows) for one in machines)
        scene.start_canary()
        scene.switch("promote")
        scene.ground.run(2)
        assert [vars(one) for one in machines] == [{}, {}]

    play(story)


def test_a_standby_requests_the_changes_between_two_rounds():
    def story(scene):
        scene.start_canary()
        scene.trade(12)
        before = len(scene.links())
        scene.trade(3)
        assert len(scene.links()) >= before + 4
        scene.ground.run(10)
        before = len(scene.links())
        scene.ground.run(1)
        assert len(scene.links()) <= before + 1

    play(story)


def test_a_replica_without_any_state_continues_the_chain_in_the_store():
    def story(scene):
        scene.start_canary()
        scene.switch("promote")
        assert (scene.base_problem(reads=False), scene.base_problem(reads=True)) == ("", "")
        scene.restart_from_nothing(2)

    play(story)


def test_a_link_in_the_log_is_loaded_as_a_complete_export():
    def story(scene):
        scene.start_canary()
        scene.switch("promote")
        cluster, service = scene.ground.cluster, service_id(SHOP)
        stores = ExportStores(
            [ObjectStore(scene.ground.store)], cluster=cluster.connection.cluster, service=service
        )
        exports = ExportReader(stores).read(read_records(cluster.log.data, 0, service=service))
        (export,) = (one for one in exports if isinstance(one.request, SwitchRecord))
        kernel = Kernel.restore(
            read_export(export.load()).snapshot, [module_of(FIRST).Shop], service=service, version=1
        )
        assert read_export(kernel.export(1)).digest == export.record.digest

    play(story)


@pytest.mark.parametrize("place", [0, -1])
def test_a_chain_is_restorable_only_with_every_link(place):
    def story(scene):
        def expect_problem(*, reads):
            expect(scene.base_problem(reads=reads).replace(scene.ground.store, "STORE"))

        scene.start_canary()
        scene.switch("promote")
        # The switch may overtake a link that is stored, but not in the log yet. Nothing continues that one.
        named = {f"{one.hash:016x}" for one in scene.records(SHOP) if isinstance(one, Exported)}
        link = [one for one in scene.links() if one.stem.partition("-")[2] in named][place]
        data = link.read_bytes()
        assert not scene.base_problem(reads=False)
        link.write_bytes(data[:-1] + bytes([data[-1] ^ 1]))
        expect_problem(reads=True)
        expect_problem(reads=False)
        link.unlink()
        expect_problem(reads=False)
        assert link.name in scene.base_problem(reads=True)
        link.write_bytes(data)

    play(story)


def test_a_new_chain_replaces_those_that_no_switch_has_used():
    def story(scene):
        scene.start_canary()
        first = scene.links()
        scene.ground.jump(_export_chain.PERIOD_S)
        scene.trade(6)
        assert not set(first) & set(scene.links())
        assert [parent_of(path.read_bytes()) is None for path in scene.links()[:2]] == [True, False]
        scene.switch("promote")
        used = scene.links()
        scene.start_canary(replace(WIDER, build=3, migration=("", 0)), 3)
        scene.ground.jump(_export_chain.PERIOD_S)
        scene.trade(6)
        assert (scene.links(), scene.base_problem(reads=True)) == (used, "")

    play(story)


def test_two_replicas_agree_on_a_switch_although_only_one_has_the_chain(monkeypatch):
    start = Site.start

    def agreeing(site, unit):
        unit.words = [*unit.words, *["--agree", 2] * (unit.service == SHOP and "--agree" not in unit.words)]
        start(site, unit)

    def story(scene):
        scene.start_canary()
        scene.switch("promote")
        assert scene.last_switch_is_link()
        export, is_first = Exporter.export_for_switch, iter([True])

        def forgetting(exporter, *arguments):
            # The first replica to export for the switch has just lost its clone.
            if next(is_first, False):
                exporter.forget_chain()
            export(exporter, *arguments)

        monkeypatch.setattr(Exporter, "export_for_switch", forgetting)
        scene.switch("rollback")
        assert not scene.last_switch_is_link()

    monkeypatch.setattr(Site, "start", agreeing)
    play(story)


def test_a_link_that_misses_a_removal_stops_the_switch(monkeypatch):
    chained = ExportDraft.chained

    def forgetful(draft, parent, before, pause, **options):
        # Compared with empty tables, each row is new, and none is removed.
        return chained(
            draft, parent, {name: one._replace(rows=Rows()) for name, one in before.items()}, pause, **options
        )

    def story(scene):
        monkeypatch.setattr(ExportDraft, "chained", forgetful)
        scene.start_canary()
        result = scene.site.run("service", "promote", SHOP, *BRIEF)
        assert result.code
        expect(result.text)

    play(story)


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("count", [1, 2])
def test_replicas_of_either_version_may_restart_during_a_chain(version, count):
    def story(scene):
        scene.start_canary()
        for unit in scene.site.of(SHOP, version)[:count]:
            unit.process.kill()
            scene.site.start(unit)
        scene.trade(3)
        scene.switch("promote")
        assert scene.last_switch_is_link()
        scene.restart_from_nothing(2)

    play(story)


@pytest.mark.parametrize("slow_s", [0, math.inf])
def test_the_status_names_a_slow_migration_with_its_direction(monkeypatch, slow_s):
    monkeypatch.setattr(_migration_times, "SLOW_S", slow_s)

    def story(scene):
        scene.start_canary()
        expect(text := scene.site.run("service", "canary", "status", SHOP, *BRIEF).text)
        assert re.findall(r"Shop[.]([a-z]+)", text) == ([] if slow_s else ["up", "down"])

    play(story)


def test_the_replicas_of_both_versions_report_ready_behind_each_switch():
    def story(scene):
        scene.start_canary()
        for verb in ("promote", "rollback"):
            scene.switch(verb)
            scene.trade(3)
            units = [*scene.site.of(SHOP, 1), *scene.site.of(SHOP, 2)]
            assert [one.process.host._duties._replica_reports._is_ready for one in units] == [True] * 4

    play(story)
