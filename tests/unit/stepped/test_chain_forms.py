"""A rollback with functions for rows has a chain of converted rows, whatever happens behind its rehearsal."""

from concurrent.futures import Future
from dataclasses import replace
from operator import attrgetter
from types import SimpleNamespace

import pytest
from life.application.oracle import AUDIT
from life.application.site import Site
from sequencer._records._switch_records import (
    ExportPurpose,
    ExportWanted,
)
from sequencer.admin._verdict_switch import VerdictSwitch
from sequencer.node import admin_switch_routes
from sequencer.service._switching import _lowered_rows
from sequencer.service._switching._export_delivery import ExportDelivery
from sequencer.service._switching._exporter import Exporter
from sequencer.state_machine import _table_conversion
from sequencer.types import service_id
from support.chain_scene import FIRST, play

TENTHS = replace(FIRST, renamed=(AUDIT,)).continuing(AUDIT, 1, FIRST)


def test_functions_convert_only_the_last_rows_in_the_pause_of_either_switch(monkeypatch):
    migrated, counts = _table_conversion._migrated, []

    def story(scene):
        def counting(kept, via, lost):
            if any(unit.process.host.switches.is_pending for unit in scene.site.of(AUDIT, 2)):
                counts.append(len(kept.rows))
            return migrated(kept, via, lost)

        scene.site.deploy(AUDIT, 2, TENTHS)
        scene.trade(3)
        monkeypatch.setattr(_table_conversion, "_migrated", counting)
        for verb in ("promote", "rollback"):
            scene.ground.run(2)
            counts.clear()
            scene.switch(verb, AUDIT)
            assert scene.last_switch_is_link(AUDIT)
            assert counts and max(counts) < 5

    play(story)


def rehearse(scene, version):
    request = ExportWanted(purpose=ExportPurpose.REHEARSAL, version=version)
    admin_switch_routes._append(scene.ground.cluster.surface, service_id(AUDIT), request, None)


def let_two_agree(monkeypatch):
    start = Site.start

    def agreeing(site, unit):
        unit.words = [*unit.words, *["--agree", 2] * (unit.service == AUDIT and "--agree" not in unit.words)]
        start(site, unit)

    monkeypatch.setattr(Site, "count", lambda *_: 2)
    monkeypatch.setattr(Site, "start", agreeing)


def promote_tenths(scene):
    scene.site.deploy(AUDIT, 2, TENTHS)
    scene.trade(3)
    scene.switch("promote", AUDIT)
    return [unit.process.host.exporter for unit in scene.site.of(AUDIT, 2)]


@pytest.mark.parametrize("loss", ["_chain.clear", "forget_chain"])
def test_a_replica_that_has_lost_its_clone_joins_converted_rows_only_with_such_rows(monkeypatch, loss):
    send = ExportDelivery._send
    monkeypatch.setattr(Site, "count", lambda *_: 2)

    def story(scene):
        def only_of(number):
            def send_or_wait(one, *given):
                if one._settings.replica == number:
                    send(one, *given)
                else:
                    # Each real request gets a reply, so a replica never waits for one that was not sent.
                    one.due_s = one._clock.monotonic() + 0.1

            return send_or_wait

        first, second = promote_tenths(scene)
        rehearse(scene, 1)
        scene.trade(1.2)
        attrgetter(loss)(second)()
        monkeypatch.setattr(ExportDelivery, "_send", only_of(first._settings.replica))
        rehearse(scene, 2)
        scene.trade(1.2)
        monkeypatch.setattr(ExportDelivery, "_send", only_of(second._settings.replica))
        rehearse(scene, 2)
        scene.trade(1.2)
        monkeypatch.setattr(ExportDelivery, "_send", send)
        assert {one._chain._head.clone.form for one in (first, second) if one._chain._head} == {1}
        scene.switch("rollback", AUDIT)

    play(story)


def test_a_rollback_waits_for_each_replica_whose_vote_needs_converted_rows(monkeypatch):
    prepare, attempts = admin_switch_routes._prepare_standbys, []
    let_two_agree(monkeypatch)

    def story(scene):
        def counting(*arguments):
            attempts.append(True)
            if len(attempts) == 2:
                slow._lowered._executor = executor
                future, task, known = held.pop()
                future.set_result(task(known))
            return prepare(*arguments)

        slow, held = promote_tenths(scene)[1], []
        executor = slow._lowered._executor
        slow._lowered._executor = SimpleNamespace(
            submit=lambda *given: held.append((Future(), *given)) or held[-1][0]
        )
        monkeypatch.setattr(admin_switch_routes, "_prepare_standbys", counting)
        scene.switch("rollback", AUDIT)
        assert len(attempts) >= 2 and scene.last_switch_is_link(AUDIT)

    play(story)


def behind_rehearsal(monkeypatch, action):
    append = VerdictSwitch._append

    def late(*given):
        action()
        return append(*given)

    monkeypatch.setattr(VerdictSwitch, "_append", late)


@pytest.mark.parametrize("count", [1, 2])
def test_replicas_that_have_missed_the_rehearsal_convert_their_rows_before_the_pause(monkeypatch, count):
    let_two_agree(monkeypatch)

    def story(scene):
        exporters = promote_tenths(scene)[:count]
        behind_rehearsal(monkeypatch, lambda: [one.forget_chain() for one in exporters])
        scene.switch("rollback", AUDIT)
        assert scene.last_switch_is_link(AUDIT)

    play(story)


@pytest.mark.parametrize("reserved_s", [0.0, 10.0])
def test_the_round_of_a_higher_version_puts_no_rows_into_the_pause_of_a_rollback(monkeypatch, reserved_s):
    monkeypatch.setattr(_lowered_rows, "_RESERVED_S_MIN", reserved_s)

    def story(scene):
        promote_tenths(scene)
        behind_rehearsal(monkeypatch, lambda: rehearse(scene, 3))
        scene.switch("rollback", AUDIT)
        assert scene.last_switch_is_link(AUDIT)

    play(story)


def test_a_higher_version_gets_its_round_if_no_rollback_follows_the_rehearsal():
    def story(scene):
        exporter = promote_tenths(scene)[0]
        rehearse(scene, 1)
        scene.trade(1.2)
        rehearse(scene, 3)
        scene.trade(3)
        assert exporter.rehearsed_for == 1
        assert scene.ground.run(10, lambda: exporter.rehearsed_for == 3)

    play(story)


def test_a_rollback_waits_for_converted_rows_as_long_as_its_caller_says(monkeypatch):
    monkeypatch.setattr("sequencer.admin._verdict_switch.REHEARSAL_S", 4.0)

    def story(scene):
        def roll_back(wait_s):
            return scene.site.run("service", "rollback", AUDIT, "--wait", wait_s)

        clock = promote_tenths(scene)[0]._clock
        ends_s = clock() + 16
        monkeypatch.setattr(Exporter, "is_converting", property(lambda _: clock() < ends_s))
        refused = roll_back(4)
        assert refused.code and "--wait" in refused.text
        assert roll_back(100).code == 0

    play(story)
