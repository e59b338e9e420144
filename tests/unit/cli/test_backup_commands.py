"""`sequencer backup` on stores that are damaged, mistyped or read-only, and on directories with files of the user.

The commands run in this process, except for founders. The stores are directories.
"""

import json
import re
import shutil
from uuid import uuid4

import pytest
from sequencer._native import encode_new_term
from sequencer.admin import Profile, Profiles
from sequencer.backup import LogArchive, SnapshotFacts, read_origin, replacement_of
from sequencer.cli.app import run
from sequencer.cli.backup import restore as backup_restore
from sequencer.cli.exits import ExitCode
from sequencer.errors import ConfigError, NotAuthorizedError, StorageError
from sequencer.local import setup as local_setup
from sequencer.local.setup import ClusterSettings, free_ports, prepare
from sequencer.object_store import ObjectStore, new_key
from sequencer.types import service_id
from support.expected import expect
from support.logs.stored import NEW, OLD, PARTS, StoredLog, damage
from support.processes.dev_cluster import sequencer

REPLACE = ("--replace", "--assume-dead", "--wait", 0)


@pytest.fixture
def stored(tmp_path):
    return StoredLog(tmp_path / "store")


@pytest.fixture
def backup(tmp_path, capsys, monkeypatch):
    """Return a function that runs a command, and returns its exit code and all that it printed."""
    monkeypatch.chdir(tmp_path)
    # It would redirect the logging of the whole test process.
    monkeypatch.setattr(backup_restore, "start_logging", lambda *_, **__: None)

    def call(*words, store="store"):
        code = run(["backup", *map(str, words), "--store", str(tmp_path / store)])
        return code, "".join(capsys.readouterr())

    return call


def problem_in(said):
    """Return the problem that a command has printed with `-o json`."""
    return next(json.loads(line)["problem"] for line in said.splitlines() if line.startswith("{"))


def numbers_in(text):
    return [int(one) for one in re.findall(r"\b\d+\b", text)]


def restore(backup, into, *options):
    return backup("restore", "--into", into, "--nodes", 1, *options)


@pytest.mark.parametrize(
    "words",
    [
        ["verify"],
        ["status"],
        ["fetch", "--into", "x"],
        ["restore", "--into", "x"],
    ],
)
def test_a_store_that_is_missing_or_empty_passes_no_check(backup, tmp_path, words):
    assert backup(*words, store="stroe")[0] == ExitCode.CONFIGURATION
    assert list(tmp_path.iterdir()) == []
    (tmp_path / "empty").mkdir()
    assert backup(*words, store="empty")[0] != ExitCode.OK


@pytest.mark.parametrize(
    "harm",
    [damage, lambda path: path.unlink(), lambda path: shutil.rmtree(path.parent)],
    ids=["damaged", "missing", "no log"],
)
def test_all_checks_fail_if_the_log_cannot_be_restored(backup, stored, harm):
    stored.save_snapshot(4)
    stored.save_snapshot(5)
    code, said = backup("verify")
    assert code == ExitCode.OK
    expect(said.splitlines()[-1], numbers=True)
    harm(stored.path(0))
    assert backup("verify")[0] == ExitCode.FAILED
    code, said = backup("drill", "sequencer.service.echo:Echo", "--service", "bank")
    assert code != ExitCode.OK
    expect(said)
    expect(backup("status")[1])
    expect(backup("verify", "bank")[1])


def test_verify_finds_a_damaged_part_that_no_restore_of_the_end_needs(backup, stored):
    stored.save_state(4)
    stored.save_snapshot(4)
    damage(stored.path(2))
    assert restore(backup, "new")[0] == ExitCode.OK
    assert backup("verify", "--cluster", OLD)[0] == ExitCode.FAILED


def test_verify_advises_a_repair_until_one_was_tried_also_beside_accepted_damage(backup, stored):
    for part in (1, 2):
        damage(stored.path(part))
    accepted = ("--accept", f"log-{stored.at[1]}-{stored.at[2]}")
    advice = [backup("verify", *words)[1].splitlines()[-1] for words in ((), accepted, ("--repair",))]
    assert [("--repair" in one, "add --accept" in one) for one in advice] == [
        (True, False),
        (True, True),
        (False, True),
    ]


def store_first_part(stored, new):
    origin = read_origin(stored.store, new)
    term = {"term": origin.term + 1, "previous_term": origin.term, "leader": 1}
    frame = encode_new_term(at=origin.start, timestamp_ns=stored.log.time_ns, **term)
    return LogArchive(stored.store, cluster=new).save(frame, origin.start, origin.term).end


def test_the_loss_in_a_replaced_cluster_is_accepted_once_its_successor_is_stored_and_stays_a_gap(
    backup, stored, tmp_path
):
    new = json.loads(restore(backup, "new", *REPLACE, "-o", "json")[1])["cluster"]
    damage(stored.path(2))
    hole = stored.at[2:4]
    accepted = ("--accept", f"log-{hole[0]}-{hole[1]}")
    code, said = backup("verify", *accepted)
    assert code == ExitCode.FAILED and "is accepted." not in said

    end = store_first_part(stored, new)
    assert backup("verify", *accepted)[0] == ExitCode.FAILED, "the new cluster needs that log too"
    assert backup("verify", "--cluster", OLD, *accepted)[0] == ExitCode.FAILED
    assert json.loads(backup("status", "--cluster", new, "-o", "json")[1])[0]["damaged"]

    (tmp_path / "snapshot").write_bytes(b"service")
    stored.snapshots(cluster=new).save(
        tmp_path / "snapshot", SnapshotFacts("bank", 1, end, digest=9, replica=0)
    )
    assert backup("verify", *accepted)[0] == backup("verify")[0] == ExitCode.OK
    records = map(json.loads, backup("verify", "-o", "json")[1].splitlines())
    logs = {one["cluster"]: (one["end"], one["gaps"]) for one in records if "gaps" in one}
    assert logs == {OLD: (0, [hole]), new: (end, [hole])}
    (status,) = json.loads(backup("status", "--cluster", new, "-o", "json")[1])
    assert [(one["start"] <= hole[0], one["end"]) for one in status["ranges"]] == [
        (True, hole[0]),
        (False, end),
    ]
    assert not status["damaged"]
    advice = restore(backup, "far", "--cluster", new, "--at", end + 64)[1]
    assert hole[0] in numbers_in(advice), "the points that a refusal names end at the gap"


def test_the_status_of_a_restored_cluster_has_the_damage_in_the_log_that_it_inherits(backup, stored):
    stored.save_state(4)
    stored.save_snapshot(4)
    new = json.loads(restore(backup, "new", "-o", "json")[1])["cluster"]
    store_first_part(stored, new)
    damage(stored.path(2))
    assert backup("verify")[0] == ExitCode.FAILED
    (status,) = json.loads(backup("status", "--cluster", new, "-o", "json")[1])
    assert status["damaged"] == [f"log-{stored.at[2]}-{stored.at[3]}"]
    assert not any(one["start"] <= stored.at[3] <= one["end"] for one in status["ranges"])


def test_verify_says_where_the_log_of_a_store_ends(backup, stored):
    stored.path(len(stored.at) - 2).unlink()
    (log,) = map(json.loads, backup("verify", "-o", "json")[1].splitlines())
    assert (log["is_intact"], log["end"]) == (True, stored.at[-2])
    assert stored.at[-2] in numbers_in(backup("verify")[1])


def test_verify_gives_each_damaged_part_a_line(backup, stored):
    for part in (1, 2):
        damage(stored.path(part))
    lines = backup("verify")[1].splitlines()
    for part in (1, 2):
        assert any(line.endswith(f"[log-{stored.at[part]}-{stored.at[part + 1]}]") for line in lines)


def test_an_audit_of_a_log_without_its_start_does_not_blame_the_snapshots(backup, stored):
    stored.save_state(4)
    stored.save_snapshot(4)
    stored.path(0).unlink()
    code, said = backup("drill", "sequencer.service.echo:Echo", "--service", "bank", "--all-epochs")
    assert code != ExitCode.OK
    assert "--all-epochs" in said and 0 in numbers_in(said)
    expect(said)


def test_a_warning_of_verify_names_its_object(stored):
    stored.save_snapshot(4)
    (data,) = stored.directory.rglob("*.data")
    data.unlink()
    done = sequencer("backup", "verify", "--store", stored.url)
    assert re.search(rf"\(why: .*{data.name}", done.stderr)


def test_a_cluster_is_named_by_a_uuid_in_any_spelling(backup, stored):
    assert restore(backup, "new", "--cluster", "\x1b")[0] == ExitCode.USAGE
    assert restore(backup, "new", "--cluster", OLD.upper())[0] == ExitCode.OK


def test_variables_that_name_a_running_cluster_hide_none_of_the_stored_ones(
    backup, stored, monkeypatch, capsys
):
    for name, value in (("ADDRESSES", "127.0.0.1:1"), ("CLUSTER", NEW), ("STORE", stored.url)):
        monkeypatch.setenv(f"SEQUENCER_{name}", value)
    for words in (["status"], ["verify"], ["status", "--cluster", OLD]):
        assert run(["backup", *words]) == ExitCode.OK
        assert OLD in capsys.readouterr().out
    assert run(["backup", "status", "--cluster", NEW]) == ExitCode.FAILED


def test_status_shows_a_gap(backup, stored):
    stored.path(2).unlink()
    runs = [[0, stored.at[2]], [stored.at[3], stored.at[-1]]]
    said = backup("status")[1]
    assert re.search(r"\D+".join(str(at) for one in runs for at in one), said)
    expect(said)
    assert json.loads(backup("status", "-o", "json")[1])[0]["stored"] == runs


def test_verify_needs_the_key_of_old_log(backup, tmp_path, monkeypatch):
    monkeypatch.setenv("SEQUENCER_STORE_KEY", new_key())
    StoredLog(tmp_path / "store")
    monkeypatch.setenv("SEQUENCER_STORE_KEY", new_key())
    code, said = backup("verify")
    assert code == ExitCode.FAILED
    expect(said)


def test_a_snapshot_with_a_damaged_manifest_is_deleted_as_verify_advises(backup, stored):
    for part in (3, 4):
        damage(stored.save_snapshot(part))
    code, said = backup("verify")
    assert code == ExitCode.FAILED
    position, service = stored.at[4], service_id("bank")
    assert {position, service} <= set(numbers_in(said))
    expect(said)
    assert backup("delete", service, position)[0] == backup("delete", "bank", stored.at[3])[0] == ExitCode.OK
    assert backup("verify")[0] == ExitCode.OK
    assert not list(stored.directory.rglob("*.data"))


def test_the_points_that_status_and_a_refusal_print_are_restored_exactly(backup, stored):
    damage(stored.path(4))
    for number, said in enumerate((restore(backup, "no")[1], backup("status")[1])):
        first, last, start, end = re.search(r"(\d{4}-\S+\d)\D+(\d{4}-\S+\d)\D+(\d+)\D+(\d+)", said).groups()
        assert int(end) == stored.at[4]
        for at, position in ((first, start), (last, end), (start, start), (end, end)):
            code, done = restore(backup, f"{number}-{at}", "--at", at, "-o", "json")
            assert code == ExitCode.OK, done
            assert json.loads(done)["position"] == int(position)
        if number == 0:
            damage(stored.path(4))


def test_a_replacement_that_failed_at_its_last_step_is_repeated(backup, stored, monkeypatch):
    def fail(*_):
        raise StorageError("the disk is full")

    with monkeypatch.context() as patch:
        patch.setattr(local_setup, "write_cluster", fail)
        assert restore(backup, "new", *REPLACE)[0] == ExitCode.FAILED
    code, said = restore(backup, "other", *REPLACE, "-o", "json")
    assert (code, problem_in(said)["code"]) == (ExitCode.CONFIGURATION, "not_replaceable")
    code, said = restore(backup, "new", *REPLACE, "-o", "json")
    assert code == ExitCode.OK
    assert json.loads(said)["cluster"] in next(stored.directory.rglob("replaced.json")).read_text()


def test_the_replacement_of_a_silent_cluster_ends_as_unfinished_and_its_advice_works(backup, stored):
    code, said = restore(backup, "new", "--replace", "--wait", 0, "-o", "json")
    assert (code, problem_in(said)["code"]) == (ExitCode.UNAVAILABLE, "restore_unfinished")
    assert "--assume-dead" in said
    code, said = restore(backup, "new", *REPLACE, "--at", stored.at[4])
    assert code == ExitCode.OK
    assert re.search(rf"\b{stored.at[4]}\D+{stored.log.end}\b", said)
    expect(said)


def test_a_skipped_store_need_not_exist(backup, stored, tmp_path):
    lost = ("--store", tmp_path / "lost")
    assert restore(backup, "new", *lost)[0] == ExitCode.CONFIGURATION
    code, said = restore(backup, "new", *lost, "--skip-store", tmp_path / "lost")
    assert code == ExitCode.OK
    expect(said)


def test_a_restore_says_that_it_must_write_to_the_store(backup, stored, monkeypatch):
    # Permissions do not bind the root user, and a read-only mount needs privileges.
    def refuse(*_):
        raise NotAuthorizedError("The store is read-only.")

    monkeypatch.setattr(ObjectStore, "create", refuse)
    code, said = restore(backup, "new")
    assert code == ExitCode.FAILED
    expect(said)


@pytest.mark.parametrize("name", ["", "node-1.toml", "node-1.log", "node-1/notes"])
def test_files_of_the_user_are_in_the_way_before_anything_is_changed(backup, stored, tmp_path, name):
    mine = tmp_path / "project" / name
    mine.parent.mkdir(parents=True, exist_ok=True)
    mine.write_text("mine")
    before = set(tmp_path.rglob("*"))
    assert restore(backup, "project", "--replace")[0] == ExitCode.CONFIGURATION
    with pytest.raises(ConfigError):
        prepare(tmp_path / "project", ClusterSettings(nodes=1))
    assert (set(tmp_path.rglob("*")), mine.read_text()) == (before, "mine")


def test_only_a_directory_without_files_of_the_user_is_hidden_from_git(backup, stored, tmp_path):
    for name, file in (("restored", ".gitignore"), ("dev", "notes")):
        (tmp_path / name).mkdir()
        (tmp_path / name / file).write_text("mine")
    assert restore(backup, "restored")[0] == restore(backup, "new")[0] == ExitCode.OK
    prepare(tmp_path / "dev", ClusterSettings(nodes=1))
    found = {path.parent.name: path.read_text() for path in tmp_path.glob("*/.gitignore")}
    assert found == {"restored": "mine", "new": "*\n"}


def test_fetch_overwrites_nothing_leaves_no_half_log_and_names_a_gap(backup, stored, tmp_path):
    stored.save_snapshot(4)
    (tmp_path / "file").touch()
    (tmp_path / "used/services").mkdir(parents=True)
    for into in ("file", "used"):
        assert backup("fetch", "--into", into, "--snapshots")[0] != ExitCode.OK
    damage(stored.path(2))
    assert backup("fetch", "--into", "log")[0] == ExitCode.FAILED
    stored.path(2).unlink()
    code, said = backup("fetch", "--into", "log")
    assert code == ExitCode.OK
    expect(said)


def test_deleting_a_damaged_snapshot_keeps_its_intact_copy(backup, stored, tmp_path):
    manifest = stored.save_snapshot(4)
    shutil.copytree(stored.directory, tmp_path / "second")
    damage(next(manifest.with_suffix("").iterdir()))
    both = ("--store", tmp_path / "second")
    code, said = backup("delete", "bank", stored.at[4], *both)
    assert code == ExitCode.OK
    expect(said)
    expect(backup("verify", *both)[1].splitlines()[-1], numbers=True)
    assert backup("delete", "bank", stored.at[4], *both)[0] == ExitCode.OK
    assert not list(tmp_path.rglob("*.data"))


def test_a_snapshot_behind_the_stored_log_shows_that_its_end_is_missing(backup, stored, caplog):
    stored.save_snapshot(PARTS)
    expect(backup("verify")[1])
    stored.path(PARTS - 1).unlink()
    said = backup("verify")[1]
    expect(said)
    assert restore(backup, "new")[0] == ExitCode.OK
    warning = caplog.records[-1].facts["why"]
    assert stored.log.end in numbers_in(warning) and warning in said


def test_a_restored_cluster_finds_its_store_from_any_directory(backup, stored, tmp_path, monkeypatch):
    assert run(["backup", "restore", "--into", "new", "--nodes", "1", "--store", "store"]) == ExitCode.OK
    monkeypatch.chdir(tmp_path / "new")
    assert run(["backup", "verify", "--dir", "."]) == ExitCode.OK


def found(tmp_path, directory, *options):
    """Run a founder that must end before it serves, and return the finished process."""
    (listen, admin), data = free_ports(2), uuid4()
    config = tmp_path / "node.toml"
    config.write_text(
        f'cluster="{NEW}"\nnode=1\ndata="{data}"\ndirectory="{directory}"\ninsecure=true\n'
        f'listen="127.0.0.1:{listen}"\nadmin="127.0.0.1:{admin}"\nfounders=[{{id=1,data="{data}"}}]\n'
    )
    return sequencer("node", "--config", str(config), "--init", "--stop-with-stdin", *options)


def test_a_founder_that_lacks_the_point_to_restore_does_not_begin_empty(stored, tmp_path):
    done = found(tmp_path, "data", "--restore-cluster", OLD, "--store", stored.url)
    assert (done.returncode, "--restore latest" in done.stderr) == (ExitCode.CONFIGURATION, True)
    assert not (tmp_path / "data").exists()


def test_a_founder_without_a_usable_directory_closes_nothing(stored, tmp_path):
    (tmp_path / "file").touch()
    before = stored.files()
    done = found(tmp_path, "file/data", "--restore", "latest", "--replace", "--store", stored.url)
    assert done.returncode != ExitCode.OK
    assert stored.files() == before


def test_a_profile_selects_its_own_cluster_in_a_store(backup, stored, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    for name, cluster in (("own", OLD), ("other", NEW)):
        Profiles().save(name, Profile(admin_endpoints=("127.0.0.1:1",), cluster=cluster))
    stored.save_snapshot(4)
    before = sorted(stored.directory.rglob("*"))
    for words in (
        ["status"],
        ["status", "-o", "json"],
        ["verify"],
        ["verify", "bank"],
        ["drill", "sequencer.service.echo:Echo", "--service", "bank"],
        ["fetch", "--into", "x"],
        ["restore", "--into", "x", "--replace"],
        ["delete", "bank", stored.at[4]],
    ):
        code, said = backup(*words, "--profile", "other")
        assert code != ExitCode.OK, words
        assert NEW in said
    expect(backup("list", "--profile", "other")[1])
    code, said = backup("delete", "bank", stored.at[4], "--node", f"127.0.0.1:{free_ports(1)[0]}")
    assert (code, "--cluster" in said) == (ExitCode.UNAVAILABLE, True)
    assert sorted(stored.directory.rglob("*")) == before
    for words in (["--profile", "own"], ["--profile", "other", "--cluster", OLD]):
        assert backup("verify", *words)[0] == backup("status", *words)[0] == ExitCode.OK
    assert OLD in restore(backup, "new", "--profile", "own", *REPLACE)[1]
    assert replacement_of(stored.store, OLD) is not None


def test_a_directory_selects_its_own_cluster_and_not_its_ancestor(backup, stored):
    copy = json.loads(restore(backup, "copy", "-o", "json")[1])["cluster"]
    drill = ["drill", "sequencer.service.echo:Echo", "--service", "bank"]
    assert backup(*drill, "--dir", "copy") == backup(*drill, "--cluster", copy) != backup(*drill)
    assert copy in backup("fetch", "--into", "own", "--dir", "copy")[1]
    assert OLD in backup("fetch", "--into", "old", "--dir", "copy", "--cluster", OLD)[1]
    assert copy in restore(backup, "new", "--dir", "copy", *REPLACE)[1]
    assert [replacement_of(stored.store, one) is not None for one in (copy, OLD)] == [True, False]


def test_a_snapshot_of_another_cluster_in_the_same_store_is_not_deleted(backup, stored, tmp_path):
    assert restore(backup, "new")[0] == ExitCode.OK
    stored.save_snapshot(4)
    for part in (4, 5):
        facts = SnapshotFacts("bank", 1, stored.at[part], digest=9, replica=0)
        stored.snapshots(cluster=NEW).save(tmp_path / "snapshot", facts)
    before = stored.files()
    for words in ([stored.at[5], "--dir", "new"], [stored.at[4]]):
        code, said = backup("delete", "bank", *words)
        assert (code, NEW in said, stored.files()) == (ExitCode.FAILED, True, before)
    assert NEW in backup("list")[1]
    assert backup("delete", "bank", stored.at[4], "--dir", "new")[0] == ExitCode.OK
    assert (len(list(stored.snapshots().newest())), len(list(stored.snapshots(cluster=NEW).newest()))) == (
        0,
        2,
    )
    assert backup("delete", "bank", stored.at[5], "--dir", "new", "--cluster", NEW)[0] == ExitCode.OK
