"""Objects that a store lists but does not return. The stores are in memory; test_store_errors.py has the answers."""

import random
import re

import pytest
from sequencer._problems import problem_of
from sequencer.admin import Connection
from sequencer.archiving._restore_check import RestoreCheck
from sequencer.backup import LogPoint, StoredCluster, restore_cluster, summarize
from sequencer.errors import NotAuthorizedError, StorageError
from sequencer.hosting.downloads import Downloads
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.hosting.uploads import Uploads
from sequencer.monitoring.doctor._probes import _probe_store
from sequencer.object_store._bucket_errors import Answer, ColdObjectError, _cold
from sequencer.types import FrameKind, service_id
from support.environment import immediate
from support.expected import expect
from support.logs.aged import AgedArchive
from support.logs.stored import NEW, OLD

LARGE = 128 << 10


def grown(directory, sizes, snapshots=()):
    aged = AgedArchive(directory)
    aged.register("bank")
    aged.parts = []
    for number, size in enumerate(sizes):
        aged.parts.append(aged.store_part(size=size))
        aged.store_state()
        if number in snapshots:
            aged.store_snapshot("bank")
    return aged


def freeze(aged, names):
    def refuse(kind, name):
        if kind == "get" and name in names:
            raise _cold(name, Answer(403, "InvalidObjectState", "", "GLACIER")).error(ColdObjectError)

    aged.memory.before_request = refuse


def refusal(*archives, position=None):
    try:
        StoredCluster([one.store for one in archives], OLD).state_at(LogPoint(position=position))
    except (NotAuthorizedError, StorageError) as error:
        return problem_of(error)
    return None


def doctor(aged):
    connection = Connection(cluster=OLD, addresses=("127.0.0.1:9",))
    return _probe_store(connection, aged.store.environment, "s3://memory", None, 1)


def obstacle(aged):
    check = RestoreCheck(aged.archive, lambda: aged.state, immediate(aged.clock))
    check.check()
    return check.obstacle


@pytest.mark.parametrize("seed", range(30))
def test_the_checks_agree_with_a_restore_under_a_lifecycle_rule(tmp_path, seed):
    dice = random.Random(seed)  # noqa: S311  # a test must be repeatable
    aged = grown(tmp_path, dice.choices([8, 8, LARGE], k=12), dice.sample(range(12), dice.randrange(3)))
    objects, least = aged.memory.objects, dice.choice([0, LARGE, LARGE])
    before = objects[dice.choice(aged.names("log"))][1]
    freeze(aged, {name for name, (data, time) in objects.items() if time < before and len(data) >= least})
    works, ranges = refusal(aged) is None, StoredCluster([aged.store], OLD).ranges()
    assert works == (not obstacle(aged)) == any(one.end == aged.position for one in ranges)
    assert works or "GLACIER" in obstacle(aged)
    for part in aged.parts:
        if any(one.start <= part.end <= one.end for one in ranges):
            assert refusal(aged, position=part.end) is None


@pytest.mark.parametrize("remedy", ["retrieve", "snapshot"])
@pytest.mark.parametrize("kind", ["log", "snapshot"])
def test_a_cold_object_is_named_until_its_advice_is_followed(tmp_path, kind, remedy):
    aged = grown(tmp_path, [8, LARGE, 8, 8], [2] if kind == "snapshot" else [])
    if kind == "snapshot":
        aged.archive.delete(aged.parts[:1])
    freeze(aged, cold := {aged.names("log" if kind == "log" else "services")[1]})
    problem = refusal(aged)
    assert (problem.code, problem.facts) == ("cold_object", {"storage_class": "GLACIER", "names": ["bank"]})
    assert problem.text in obstacle(aged) == summarize(aged.archive).obstacle
    assert not doctor(aged).is_restorable
    StoredCluster([aged.store], OLD, is_ignored="bank".__eq__).state_at(LogPoint())
    cold.clear() if remedy == "retrieve" else aged.store_snapshot("bank")
    assert (refusal(aged), obstacle(aged), summarize(aged.archive).end) == (None, "", aged.position)
    assert doctor(aged).is_restorable and not doctor(aged).error


def test_the_oldest_cold_part_is_named_so_that_one_retrieval_suffices(tmp_path):
    aged = grown(tmp_path, [8, LARGE, 8, LARGE, 8, 8])
    freeze(aged, cold := aged.names("log")[:4])
    for text in (obstacle(aged), summarize(aged.archive).obstacle):
        assert cold[0] in text


@pytest.mark.parametrize("snapshots", [[], [0]])
def test_another_store_stands_in(tmp_path, snapshots):
    cold, warm = (grown(tmp_path, [8, LARGE, 8], snapshots) for _ in range(2))
    freeze(cold, {*cold.names("log")[:2], *cold.names("services")[1:]})
    assert refusal(cold).code == "cold_object"
    assert refusal(cold, warm) is None
    assert not StoredCluster([cold.store, warm.store], OLD).obstacle(cold.state)


def test_samples_are_few_and_do_not_stay_on_the_objects_that_they_keep_warm(tmp_path):
    aged, read = grown(tmp_path, [8, LARGE] * 20), []
    aged.memory.before_request = lambda kind, name: kind == "get" and "/log/" in name and read.append(name)
    assert not StoredCluster([aged.store], OLD).obstacle(aged.state)
    assert 0 < len(read) <= 4
    freeze(aged, set(aged.names("log")) - set(read))
    for _ in range(4):
        aged.store_part(size=LARGE)
    assert "GLACIER" in obstacle(aged)


@pytest.mark.parametrize("ending", [".frames", ".data", ".state"])
def test_a_missing_permission_to_read_is_an_obstacle(tmp_path, ending):
    def refuse(kind, name):
        if kind == "get" and name.endswith(ending):
            raise NotAuthorizedError("The key of the bucket is disabled.")

    aged = grown(tmp_path, [8] * 3, [1])
    aged.memory.before_request = refuse
    assert "is disabled" in obstacle(aged)


@pytest.mark.parametrize("seed", range(40))
def test_old_cold_objects_of_any_kind_leave_the_newest_point_and_all_that_are_offered(tmp_path, seed):
    dice = random.Random(seed)  # noqa: S311  # a test must be repeatable
    aged = grown(tmp_path, [8] * 8, [*dice.sample(range(6), 2), 6])
    names = aged.names("log")[:6] + aged.names("core")[:6] + aged.names("services")[:4]
    kinds = [[one for one in names if one.endswith(end)] for end in (".frames", ".state", ".json", ".data")]
    freeze(aged, {one for kind in dice.sample(kinds, 2) for one in kind[: dice.randint(1, len(kind))]})
    found = summarize(aged.archive)
    assert (found.end, found.obstacle, obstacle(aged), refusal(aged)) == (aged.position, "", "", None)
    for part in aged.parts:
        if any(one.start <= part.end <= one.end for one in found.ranges):
            state = StoredCluster([aged.store], OLD).state_at(LogPoint(position=part.end))
            assert (
                StoredCluster([aged.store], OLD).state_at(LogPoint(time_ns=state.time_ns)).position
                == part.end
            )


def test_a_cold_state_that_no_log_replaces_is_named(tmp_path):
    aged = grown(tmp_path, [8] * 3, [2])
    aged.archive.delete(aged.parts[:1])
    freeze(aged, aged.names("core"))
    assert refusal(aged).code == "cold_object"


def test_a_cold_manifest_hides_no_gateway_group(tmp_path):
    aged, name = grown(tmp_path, [8] * 3, [2]), str(service_id("desk"))
    aged.store_snapshot("desk", is_gateway=True)
    aged.archive.delete(aged.parts[:1])
    freeze(aged, aged.names(f"services/{name}"))
    assert refusal(aged).facts == {"storage_class": "GLACIER", "names": [name]}
    restore_cluster([aged.store], cluster=NEW, ignored=[name])


def test_the_doctor_has_the_steps_for_a_gateway_that_needs_cold_log(tmp_path):
    aged = grown(tmp_path, [8])
    aged.store_snapshot("desk", is_gateway=True)
    aged.live(3, "bank")
    freeze(aged, aged.names("log")[:2])
    lack = doctor(aged).lack
    assert (lack.facts["names"], lack.steps) == (["desk"], refusal(aged).steps)
    aged.store_snapshot("desk", is_gateway=True)
    assert doctor(aged).is_restorable


def test_a_reader_that_needs_cold_log_is_a_warning_until_it_has_moved_on(tmp_path, caplog):
    aged = grown(tmp_path, [8])
    aged.log.add(FrameKind.CLUSTER_VERSION, b"4", epoch=4)
    aged.report(cursor := aged.position)
    aged.live(3, "bank")
    freeze(aged, aged.names("log")[:2])
    found = summarize(aged.archive)
    assert not found.obstacle and found.warning == doctor(aged).lack.render()
    assert str(cursor) in re.findall(r"\d+", found.warning)
    expect(found.warning)
    restore_cluster([aged.store], cluster=NEW, is_drill=True)
    assert {"why": found.warning} in [getattr(one, "facts", None) for one in caplog.records]
    aged.report(aged.position)
    aged.live(1)
    assert (summarize(aged.archive).warning, doctor(aged).lack) == ("", None)


def test_a_replica_waits_only_for_a_cold_snapshot_that_is_new_enough(tmp_path):
    aged = grown(tmp_path, [8] * 2, [0])
    freeze(aged, aged.names("services"))
    with SnapshotDirectory(tmp_path / "state") as directory:
        downloads = Downloads(directory, [aged.snapshots("bank")], cluster=OLD, version=1)
        assert not list(downloads.fetch(at_least=aged.parts[0].end)) and downloads.trouble
        assert not list(downloads.fetch(at_least=aged.position)) and not downloads.trouble


def test_a_cold_snapshot_keeps_no_newer_one_out_of_the_store(tmp_path):
    aged = grown(tmp_path, [8] * 2, [0])
    freeze(aged, aged.names("services"))
    (tmp_path / "snapshot").write_bytes(b"state")
    uploads = Uploads(tmp_path, [aged.snapshots("bank")], name="bank", replica=0, spacing_bytes=1 << 30)
    uploads.add(tmp_path / "snapshot", aged.position, version=1)
    uploads.turn()
    uploads.finish()
    assert list(uploads.positions.values()) == [aged.position]
