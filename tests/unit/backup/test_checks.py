"""Windows of services, verification beside deletions, and repairs. The stores are in memory, or are directories."""

import json
import random
import re
import shutil

import pytest
from sequencer._problems import problem_of
from sequencer.archiving._restore_check import RestoreCheck
from sequencer.backup import (
    BackupStores,
    CoreStates,
    LogPiece,
    LogPoint,
    Span,
    StoredCluster,
    repair_log,
    summarize,
    time_of,
)
from sequencer.backup._exports import hash_of
from sequencer.backup._notes import note_cut
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.errors import StorageError
from sequencer.object_store import new_key
from sequencer.types import Position, Term
from support.environment import immediate
from support.expected import expect
from support.fakes.faulty_store import FaultyStore
from support.logs.aged import AgedArchive
from support.logs.stored import OLD, StoredLog, damage


@pytest.fixture
def aged(tmp_path):
    return AgedArchive(tmp_path, FaultyStore())


def live(aged, *names):
    part = aged.store_part()
    aged.store_state()
    for name in names:
        aged.store_snapshot(name)
    return part


def stores_of(*memories):
    stores = BackupStores(["s3://memory"], memories[0].open().environment)
    stores.stores = [memory.open(f"s3://memory{number}") for number, memory in enumerate(memories)]
    return stores


def spans(ranges):
    return [(one.start, one.end) for one in ranges]


def test_each_service_has_a_window_of_its_own(aged):
    aged.register("bank")
    aged.register("risk")
    parts = [live(aged, *names) for names in ((), (), (), ("bank",), ())]
    aged.register("late")
    parts.append(live(aged))
    aged.archive.delete(parts[2:3])
    found = summarize(aged.archive)
    bank, late, risk = found.services
    assert [one.end for one in found.ranges] == [one.end for one in risk.window] == [parts[1].end]
    assert "risk" in found.obstacle
    expect(found.obstacle)
    assert spans(bank.window)[1:] == [(parts[3].end, aged.position)]
    assert (bank.replay_from, bank.has_snapshot, risk.replay_from) == (parts[3].end, True, None)
    assert spans(late.window) == [(late.replay_from, aged.position)]
    assert not late.has_snapshot
    assert late.replay_since is not None
    for position in (parts[3].end, aged.position):
        StoredCluster([aged.store], OLD, is_ignored="risk".__eq__).state_at(LogPoint(position=position))
    with pytest.raises(StorageError) as raised:
        StoredCluster([aged.store], OLD, is_ignored="risk".__eq__).state_at(LogPoint(position=parts[2].end))
    assert (problem_of(raised.value).code, problem_of(raised.value).facts["names"]) == (
        "no_snapshot",
        ["bank"],
    )


@pytest.mark.parametrize("harm", ["lost", "damaged"])
def test_a_survey_that_finds_an_obstacle_overrules_the_check_before_it(aged, harm):
    aged.register("bank")
    parts = [live(aged) for _ in range(3)]
    check = RestoreCheck(aged.archive, lambda: aged.state, immediate(aged.clock))
    check.check()
    assert not check.obstacle
    (name,) = (one for one in aged.memory.objects if one.endswith(parts[1 if harm == "lost" else 2].name))
    aged.memory.lose([name]) if harm == "lost" else aged.memory.damage(name)
    aged.clock.sleep(1)
    check._survey_and_choose_pause()
    verdict = check.verdict
    assert ("verify --repair" in verdict.obstacle) == verdict.is_unreadable == (harm == "damaged")
    expect(verdict.obstacle)
    assert verdict.checked_at == verdict.survey.began_at
    assert all(one.end < aged.position for one in verdict.survey.window.ranges)


@pytest.mark.parametrize("moment", ["while it reads", "while it stores"])
def test_a_check_stores_no_state_behind_a_closed_gate_unless_closing_says_so(aged, moment):
    aged.register("bank")
    parts = [aged.store_part() for _ in range(3)]
    aged.archive.delete(parts[:1])
    check = RestoreCheck(aged.archive, lambda: aged.state, immediate(aged.clock))
    states, answers = CoreStates(aged.store, cluster=OLD), []

    def close_once(verb, *_):
        if not answers and (moment == "while it reads" or verb == "put"):
            answers.append(check.gate.close())

    aged.memory.before_request = close_once
    check.turn()
    assert (answers, len(states.all())) == (([True], 0) if moment == "while it reads" else ([False], 1))
    assert check.gate.close()
    check.gate.open()
    aged.clock.sleep(60)
    check.turn()
    assert [one.position for one in states.all()] == [aged.position]


def test_the_archiver_continues_its_window_and_surveys_again_after_a_change(aged):
    aged.register("bank")
    parts = [live(aged) for _ in range(3)]
    check = RestoreCheck(aged.archive, lambda: aged.state, immediate(aged.clock))

    def survey():
        aged.clock.sleep(6)
        check.turn()
        check.turn()
        return check.verdict.survey

    assert check.verdict.survey is None
    first = survey()
    parts += [live(aged) for _ in range(2)]
    second = survey()
    assert second.began_at == first.began_at
    assert second.window == StoredCluster([aged.store], OLD).window()
    assert second.window.ranges[0].last == time_of(aged.state.time_ns)
    aged.archive.delete(parts[2:3])
    assert [one.end for one in survey().window.ranges] == [parts[1].end]
    live(aged, "bank")
    assert spans(survey().window.ranges)[1:] == [(aged.position, aged.position)]
    aged.memory.is_down = True
    assert survey() is None

    def hang_once(*_):
        aged.memory.before_request = lambda *_: None
        aged.clock.sleep(7200)

    aged.memory.heal()
    aged.memory.before_request = hang_once
    aged.clock.sleep(30)
    survey()
    aged.memory.is_down = True
    aged.clock.sleep(300)
    assert survey() is None


def test_verify_names_gaps_but_not_what_retention_has_given_up(aged):
    aged.register("bank")
    parts = [live(aged, "bank") for _ in range(6)]
    aged.archive.delete([parts[0], parts[4]])
    gaps = ((0, parts[0].end), (parts[4].first, parts[4].end))
    stores = stores_of(aged.memory)
    assert stores.verify().logs[0].gaps == gaps
    for folder in ("log", "core", "services"):
        aged.damage(aged.names(folder)[0])
    assert not stores.verify().is_intact
    note_cut(aged.store, OLD, parts[2].end, parts[2].end)
    found = stores.verify()
    assert (found.is_intact, found.logs[0].gaps) == (True, gaps[1:])


@pytest.mark.parametrize("folder", ["core", "services"])
def test_what_is_deleted_during_a_verification_is_no_damage(aged, folder):
    aged.register("bank")
    for _ in range(3):
        live(aged, "bank")
    doomed = aged.names(folder)[:2]
    aged.memory.before_request = lambda _, name: name == doomed[1] and aged.memory.lose(doomed)
    assert stores_of(aged.memory).verify().is_intact
    assert doomed[1] not in aged.memory.objects


@pytest.mark.parametrize("seed", range(30))
def test_two_stores_repair_each_other(tmp_path, monkeypatch, seed):
    dice = random.Random(seed)  # noqa: S311  # a test must be repeatable
    if seed % 2:
        monkeypatch.setenv("SEQUENCER_STORE_KEY", new_key())
    both = [AgedArchive(tmp_path, FaultyStore(seed=seed)) for _ in range(2)]
    for aged in both:
        aged.register("bank")
        for _ in range(4):
            live(aged, "bank")
        aged.store_part()
        aged.store.create(f"clusters/{OLD}/services/1/exports/{0:020d}-{hash_of([b'x']):016x}.data", b"x")
    wanted = {name: aged.store.read(name) for name in aged.memory.objects if name.startswith("clusters")}
    for name in dice.sample(sorted(wanted), 6):
        # A snapshot needs both of its objects in one store.
        memory = both[int(name.partition("/snapshots/")[2][:20] or dice.randrange(16)) // 8 % 2].memory
        can_go = name.endswith((".frames", ".data")) and name != aged.names("log")[-1]
        memory.lose([name]) if can_go and dice.random() < 0.4 else memory.damage(name)
    stores = stores_of(*(aged.memory for aged in both))
    assert stores.repair()
    found = stores.verify()
    assert found.is_intact
    assert not any(one.gaps for one in found.logs)
    for aged in both:
        assert aged.read() == aged.log.data
        for name in (one for one in wanted if not one.endswith(".frames")):
            # Damage to the field with a manifest's hash harms nothing else.
            assert aged.store.read(name).startswith(wanted[name].partition(b',"check"')[0])
    assert stores.repair() == []


def test_one_store_is_repaired_from_the_nodes_and_from_its_own_log(aged):
    aged.register("bank")
    parts = [live(aged) for _ in range(4)]
    aged.damage(aged.names("log")[1])
    aged.damage(aged.names("core")[2])
    aged.archive.delete(parts[2:3])
    stores, before = stores_of(aged.memory), dict(aged.memory.objects)
    assert (stores.repair(), aged.memory.objects) == ([], before)

    def read(first, end):
        yield LogPiece(first, Term(1), bytes(aged.log.data[first:end]), Position(end))

    aged.store_snapshot("bank")
    shown, whole = [], aged.position - parts[2].size() + len(b"state")
    assert len(stores.repair(nodes={OLD: read}, on_progress=lambda *step: shown.append(step))) == 3
    assert (len(shown), sorted(shown), shown[-1]) == (4, shown, (whole, whole))
    assert stores.verify().is_intact


@pytest.mark.parametrize("cut", [8, 40])
def test_a_repair_that_ends_inside_a_frame_stores_only_whole_frames(tmp_path, cut):
    stored = StoredLog(tmp_path / "store")
    for part in (2, 3):
        stored.path(part).unlink()

    def read(first, end):
        yield LogPiece(first, Term(1), bytes(stored.log.data[first:end]), Position(end))

    end = Position(stored.at[3] + cut)
    repair = repair_log(stored.archive, Span(stored.at[1], end), nodes=read)
    assert repair == ([(stored.at[2], stored.at[3])], [(stored.at[3], end)], [])
    assert {part.end for part in stored.archive.own_parts()} <= set(stored.at)


@pytest.mark.parametrize("fork", [None, 1, 3])
def test_a_gap_is_not_filled_from_a_store_with_another_history(tmp_path, fork):
    own, other = StoredLog(tmp_path / "own"), StoredLog(tmp_path / "other", later_from=fork)
    assert own.at == other.at
    for part in (2, 3):
        own.path(part).unlink()
    gap = [Span(own.at[2], own.at[4])]
    repair = repair_log(own.archive, Span(own.at[0], own.at[-1]), others=[other.archive])
    assert repair == ((gap, [], []) if fork is None else ([], gap, []))


def test_the_commands_show_a_gap_and_repair_it_as_they_advise(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SEQUENCER_STORE_KEY", old := new_key())
    stored = StoredLog(tmp_path / "one")
    stored.save_state(4)
    manifest = stored.save_snapshot(4)
    shutil.copytree(tmp_path / "one", tmp_path / "two")

    def backup(*words):
        code, said = run(["backup", *words, "--store", stored.url]), capsys.readouterr()
        return code, " ".join((said.out + said.err).split())

    stored.path(2).unlink()
    expect(backup("status")[1])
    assert len(json.loads(backup("status", "-o", "json")[1])[0]["services"][0]["window"]) == 2
    damage(manifest)
    code, said = backup("verify")
    assert (code, "--repair" in said) == (ExitCode.FAILED, True)
    code, said = backup("verify", "--repair", "--store", str(tmp_path / "two"))
    assert code == ExitCode.OK, said
    # Counts and the number of the key matter, but positions and the id of the key do not.
    said = said.replace(str(tmp_path), "TMP").replace(OLD, "OLD")
    expect(re.sub(r"\b([0-9a-f]{8,}|\d{2,})\b", "#", said), numbers=True)
    assert json.loads(backup("status", "-o", "json")[1])[0]["stored"] == [[0, stored.log.end]]
    monkeypatch.setattr("sequencer.backup._encryption.LEASE_S", 0)
    monkeypatch.setenv("SEQUENCER_STORE_KEY", f"{(key := new_key())} {old}")
    expect(backup("encrypt")[1])
    monkeypatch.setenv("SEQUENCER_STORE_KEY", key)
    assert backup("verify")[0] == backup("encrypt", "--off")[0] == ExitCode.OK
    monkeypatch.delenv("SEQUENCER_STORE_KEY")
    assert backup("verify")[0] == ExitCode.OK
    assert backup("encrypt")[0] == ExitCode.CONFIGURATION
